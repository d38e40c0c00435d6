# Quarry's tasks; `make` lists them. Each one announces and installs its missing dependencies (Debian,
# Ubuntu). docs/dev/building.md describes the build.
#
# `make` lists the tasks that have a ## comment, and `make help-all` also those with a #- comment.

CARGO_BIN := $(or $(CARGO_HOME),$(HOME)/.cargo)/bin
# Empty after a first installation of Rust, until the user opens a new shell.
IS_ON_PATH := $(filter $(CARGO_BIN),$(subst :, ,$(PATH)))
# deploy/setup installs its pinned tools here.
TOOLS := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/quarry/tools
export PATH := $(TOOLS)/bin:$(CARGO_BIN):$(PATH)
# tests/clients and tests/oracle are separate workspaces, which share this directory.
export CARGO_TARGET_DIR := $(or $(CARGO_TARGET_DIR),$(CURDIR)/target)
export CMAKE_TOOLCHAIN_FILE := $(CURDIR)/tests/oracle/kernel.cmake

# Links the cached unity build of RocksDB, and builds it first if necessary.
CARGO := deploy/rocksdb --run cargo
CLIENTS := --manifest-path tests/clients/Cargo.toml
ORACLE := --manifest-path tests/oracle/Cargo.toml
# Every test task has the shipped profile and features, so that all share one build with `make install`.
TEST_BUILD := --release --locked
WRAPPER := "$(CURDIR)/tests/rustc-wrapper"
# The small limits are for the nodes that run inside a test program (docs/dev/testing.md).
TEST_ENV := RUSTC_WRAPPER=$(WRAPPER) QUARRY_TEST_WRAPPER="$(shell cksum $(WRAPPER))" QUARRY_TEST_LIMITS=small
TEST_CARGO := env $(TEST_ENV) $(CARGO)
NEXTEST := $(TEST_CARGO) nextest run $(TEST_BUILD)
WITH_SUMMARY := exec python3 -B tests/summary.py
BUILD_BINARY := $(TEST_CARGO) build $(TEST_BUILD) --bin quarry
TEST_CLIENTS = QUARRY_TEST_PYTHON="$(TOOLS)/clients/bin/python" cargo nextest run --release --locked $(CLIENTS) --success-output immediate
# tests/browser, in the environment that `deploy/setup browser` makes. It leaves no files in the checkout.
BROWSER_PYTHON := QUARRY="$(CARGO_TARGET_DIR)/release/quarry" "$(TOOLS)/browser/bin/python" -B
# The words of ARGS that can be part of the name of a test or of its file.
NAMES = $(shell printf '%s\n' $(ARGS) | grep -x '[A-Za-z0-9_:][A-Za-z0-9_:.-]*')
PYTEST_SELECTION = $(if $(ARGS),-k '$(subst $() , or ,$(or $(NAMES),not_selected))')
TEST_BROWSER = $(BROWSER_PYTHON) -m pytest tests/browser $(PYTEST_SELECTION)
TEST_PEER = QUARRY="$(CARGO_TARGET_DIR)/release/quarry" "$(TOOLS)/peer/bin/python" -B -m pytest tests/peer $(PYTEST_SELECTION)
TEST_PYTHON = "$(TOOLS)/python/bin/python" -B -m pytest tests/python
TEST_PAGES = node --import ./tests/pages/loader.mjs --test --test-reporter=spec \
  $(if $(ARGS),--test-name-pattern='$(subst $() ,|,$(or $(NAMES),not_selected))') tests/pages/*.test.mjs

include benches/tasks.mk

.DEFAULT_GOAL := help
.PHONY: $(shell awk -F: '/^[a-z-]+:/ { print $$1 }' $(MAKEFILE_LIST))

list_tasks = awk -F ':.* $(1) ' '/^[a-z-]+:.* $(1) / { printf "  make %-18s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

help:
	@$(call list_tasks,##)

run: ## Build Quarry and start a mining node; ARGS="--no-mine" passes arguments to `quarry up`
	@deploy/setup
	$(CARGO) run --release --locked -- up $(ARGS)

install: ## Build Quarry and install it in ~/.cargo/bin
	@deploy/setup
	$(CARGO) install --locked --path .
	$(if $(IS_ON_PATH),,@echo 'quarry is in $(CARGO_BIN), which is not on your PATH yet. Run: export PATH="$(CARGO_BIN):$$PATH"')

dist: ## Build a wheel, a tarball and a Debian package, with checksums, in target/dist
	@deploy/setup dist
	binary=$$(deploy/portable) && dist="$(CARGO_TARGET_DIR)/dist" && \
	  rm -f "$$dist"/quarry-*.tar.gz "$$dist"/quarry-node_*.deb "$$dist"/quarry_lab-*.whl && deploy/dist "$$binary" "$$dist"

check: lint test-pages test-unit ## Check the formatting, and run the linters and the unit tests

# These suites need more than the build does, so `make test` leaves them out.
FURTHER_SUITES := pages clients peer browser python oracle

# Tests that are selected by name run whole.
IS_SAMPLE = $(if $(filter-out 0,$(WHOLE))$(ARGS),,yes)
SAMPLE_ENV = $(if $(IS_SAMPLE),QUARRY_TEST_SIZE=sample PROPTEST_CASES=16)
SKIP_LONG_TESTS = $(addprefix --skip ,$(shell grep '^[a-z]' tests/long-tests.txt))

# Installing nextest means compiling it. Where it is missing or too old, `make test` uses Cargo's own runner.
HAS_NEXTEST = $(shell PATH="$(PATH)" cargo nextest show-config version > /dev/null 2>&1 && echo yes)
TEST_WITH_NEXTEST = $(NEXTEST) --workspace --tests $(if $(IS_SAMPLE),-- $(SKIP_LONG_TESTS),$(ARGS))
TEST_WITH_CARGO = $(TEST_CARGO) test $(TEST_BUILD) --workspace --tests --no-fail-fast -- $(if $(IS_SAMPLE),$(SKIP_LONG_TESTS),$(ARGS))

test: ## Run the tests that need only the build's tools and Python 3, with samples of the longest unless WHOLE=1; ARGS="reorg" selects tests by name (tests/README.md)
	@deploy/setup python3
	@$(SAMPLE_ENV) $(WITH_SUMMARY) --left-out '$(FURTHER_SUITES)' $(if $(HAS_NEXTEST),$(TEST_WITH_NEXTEST),$(TEST_WITH_CARGO))

# These suites are the tasks test-NAME. Each other suite is a test program of quarry or of quarry-chain.
TASK_SUITES := unit fuzz sim $(FURTHER_SUITES)
PROGRAM_SUITES := $(patsubst tests/%.rs,%,$(subst /main.rs,.rs,$(wildcard tests/*.rs tests/*/main.rs)))
SUITES := $(TASK_SUITES) $(PROGRAM_SUITES)
# SUITE is a regular expression for whole names, such as cli or '(cli|lab)'.
SELECTED := $(if $(SUITE),$(shell printf '%s\n' $(SUITES) | grep -xE -e '$(SUITE)'))

suite: $(addprefix test-,$(filter $(TASK_SUITES),$(SELECTED))) ## Build and run one suite, such as SUITE=unit, pages or cli; ARGS selects tests in it, and CRATE=wallet the unit tests of one crate
	$(if $(SELECTED),,$(error unknown SUITE '$(SUITE)': expected one of $(SUITES)))
ifneq ($(filter $(PROGRAM_SUITES),$(SELECTED)),)
	@deploy/setup runner
	$(WITH_SUMMARY) $(NEXTEST) $(addprefix --test ,$(filter $(PROGRAM_SUITES),$(SELECTED))) $(ARGS)
else
	@:
endif

# Selecting quarry too gives the dependencies the features of the whole build, so that they are not compiled again.
UNIT_TESTS = $(if $(CRATE),-p quarry $(addprefix -p quarry-,$(CRATE)) --lib,--lib --bins)

test-unit:
	@deploy/setup runner
	exec env $(TEST_ENV) $(if $(filter core http sim pages playground,$(CRATE)),cargo,$(CARGO)) nextest run $(TEST_BUILD) $(UNIT_TESTS) $(ARGS)

test-sim:
	@deploy/setup runner
	$(NEXTEST) -p quarry -p quarry-network --lib -E 'test(/^sync::tests::/)' $(ARGS)

test-pages:
	@deploy/setup node
	$(if $(and $(ARGS),$(SUITE)),@grep -H 'test[^a-z]' tests/pages/*.test.mjs | grep -qE '$(subst $() ,|,$(NAMES))' || { echo "error: no tests to run" >&2; exit 1; })
	$(TEST_PAGES)

test-browser:
	@deploy/setup browser
	$(BUILD_BINARY)
	$(TEST_BROWSER)

test-peer:
	@deploy/setup peer
	$(BUILD_BINARY)
	$(TEST_PEER)

test-python:
	@deploy/setup python
	$(BUILD_BINARY)
	QUARRY_BINARY="$(CARGO_TARGET_DIR)/release/quarry" $(TEST_PYTHON) $(PYTEST_SELECTION)

test-clients:
	@deploy/setup tests clients
	$(BUILD_BINARY)
	$(TEST_CLIENTS) $(if $(ARGS),--no-tests warn) $(ARGS)

test-oracle:
	@deploy/setup tests oracle
	$(NEXTEST) $(ORACLE) $(ARGS)

test-fuzz:
	@deploy/setup runner
	$(NEXTEST) -p quarry-fuzz --tests $(ARGS)

test-long: #- Run the long variants of the tests in `make test`
	@deploy/setup tests browsers
	NETWORK_TESTS_OPT_LEVEL=1 QUARRY_SIM_SEEDS=32 $(NEXTEST) --tests --run-ignored all _long_variant _for_every_seed _for_a_year
	$(MAKE) chaos-network SIZE=large
	$(BROWSER_PYTHON) -m pytest tests/browser -m long

test-electrum: #- Run Electrum and ElectrumX against a node, with the recipe of docs/development.md
	@deploy/setup tests electrum
	$(BUILD_BINARY)
	$(TEST_CLIENTS) --run-ignored only electrum_

test-wheel: dist #- Install the wheel in a new environment, and run nodes and the example notebook from it
	@deploy/setup python
	DIST="$(CARGO_TARGET_DIR)/dist" $(TEST_PYTHON) -m wheel -s

test-site: site #- Check the lessons' claims in 100 seeds, play them in three browsers, and compare the playground's records with the native ones
	@deploy/setup browsers node
	$(BUILD_BINARY)
	QUARRY_SITE="$(CARGO_TARGET_DIR)/site" node --import ./tests/pages/loader.mjs --test-reporter=spec tests/pages/claims/lessons.mjs
	QUARRY_SITE="$(CARGO_TARGET_DIR)/site" $(TEST_BROWSER) -m site --numprocesses 2

check-macos: #- Type-check the program for macOS on Apple silicon
	@deploy/setup
	BINDGEN_EXTRA_CLANG_ARGS="-ffreestanding -nostdinc -isystem $$(cc -print-file-name=include)" \
	  deploy/with-target aarch64-apple-darwin cargo check --locked --bin quarry --config deploy/check-macos.toml \
	  --target-dir "$(CARGO_TARGET_DIR)/macos"

test-all: ## Run `make test` and all other suites, the calibration, the check for macOS, and 5 s of fuzzing per target
	@deploy/setup tests helm
	$(MAKE) test WHOLE=1
	$(MAKE) --jobs 1 $(addprefix test-,$(FURTHER_SUITES))
	$(MAKE) test-long
	$(MAKE) test-site
	$(MAKE) calibrate
	$(MAKE) test-electrum
	$(MAKE) test-containers test-wheel
	$(MAKE) check-macos
	$(MAKE) fuzz SECONDS=5

test-containers: dist #- Test the image alone and under Compose, the Helm chart and the Debian package; needs Docker
	@deploy/setup tests helm kubernetes clients
	$(NEXTEST) --run-ignored all --no-capture --test containers $(ARGS)

compat: ## Check the documented names, the bytes on the wire, and the stored data of every release (docs/compatibility.md)
	@deploy/setup runner
	$(NEXTEST) --lib --test cli compat:: wire::tests:: persist::tests::

oracle: ## Long comparison with Bitcoin Core's kernel; BLOCKS (100000), TRANSACTIONS (0), SEED (1), JOBS (all cores)
	@deploy/setup oracle
	$(TEST_CARGO) run $(TEST_BUILD) $(ORACLE) --bin oracle -- --blocks $(or $(BLOCKS),100000) \
	  --transactions $(or $(TRANSACTIONS),0) --seed $(or $(SEED),1) --jobs $(or $(JOBS),$(shell nproc 2> /dev/null || getconf _NPROCESSORS_ONLN))

sim: ## Simulate SEEDS (1000) networks in virtual time, starting at seed FIRST (1)
	@deploy/setup tests
	NETWORK_TESTS_OPT_LEVEL=1 QUARRY_SIM_SEEDS=$(or $(SEEDS),1000) QUARRY_SIM_FIRST=$(or $(FIRST),1) \
	  $(TEST_CARGO) test $(TEST_BUILD) --lib -- --include-ignored --nocapture _converge _for_a_year

calibrate: ## Check the symmetry, intervals and theories of results, in CASES (320) random scenarios from seed FIRST (1)
	@deploy/setup tests
	$(TEST_CARGO) test $(TEST_BUILD) -p quarry-lab --lib calibration::examples
	QUARRY_CALIBRATE_CASES=$(or $(CASES),320) QUARRY_CALIBRATE_FIRST=$(or $(FIRST),1) \
	  $(TEST_CARGO) test $(TEST_BUILD) -p quarry-lab --lib -- --ignored --nocapture _calibrated

chaos: chaos-network chaos-payments chaos-dashboard chaos-class chaos-jobs ## Run the random walks and the parallel CI jobs

chaos-class: #- A random walk over the life of a class: STEPS (2000) from SEED (1)
	@deploy/setup tests
	QUARRY_CLASS_STEPS=$(or $(STEPS),2000) QUARRY_CLASS_SEED=$(or $(SEED),1) \
	  $(TEST_CARGO) test $(TEST_BUILD) --test lab -- --nocapture class_walk::

chaos-dashboard: #- Random walks through the dashboard and the student's page: SEEDS (11) of STEPS (200) from seed FIRST (1), JOBS (3) at once
	@deploy/setup browser
	$(BUILD_BINARY)
	$(BROWSER_PYTHON) tests/browser/walk.py --seeds $(or $(SEEDS),11) --steps $(or $(STEPS),200) \
	  --first $(or $(FIRST),1) --jobs $(or $(JOBS),3)

chaos-jobs: #- Run the manual's CI recipe as COUNT (200) jobs, JOBS (8) at once, each with restores and a polling client
	@deploy/setup tests
	QUARRY_CHAOS_COUNT=$(or $(COUNT),200) QUARRY_CHAOS_JOBS=$(or $(JOBS),8) $(TEST_CARGO) test $(TEST_BUILD) --test chaos -- --nocapture parallel_ci_jobs

# The arguments are the defaults of SEEDS, STEPS and JOBS, and the test's name.
network_walk = QUARRY_CHAOS_SEEDS=$(or $(SEEDS),$(1)) QUARRY_CHAOS_STEPS=$(or $(STEPS),$(2)) QUARRY_CHAOS_FIRST=$(or $(FIRST),1) \
  QUARRY_CHAOS_JOBS=$(or $(JOBS),$(3)) QUARRY_CHAOS_LOG='$(LOG)' \
  $(TEST_CARGO) test $(TEST_BUILD) --test chaos -- --nocapture --include-ignored $(4)

chaos-network: #- Random walks on node processes: SEEDS (20) of STEPS (250) from seed FIRST (1), JOBS (5) at once, then 5 of 30, 3 at once, on large networks; SIZE=small or large selects one part; LOG is the nodes' log filter
	@deploy/setup tests
	$(if $(filter large,$(SIZE)),,$(call network_walk,20,250,5,network_walk_))
	$(if $(filter small,$(SIZE)),,$(call network_walk,5,30,3,behind_a_firewall))

# Without user namespaces, as on macOS, the walks stay on loopback.
WALK = python3 -B tests/payments/walk.py
WALK_ON_LAN = $(if $(shell unshare -rn ip link 2>/dev/null),unshare -rn $(WALK) --lan,$(WALK))

chaos-payments: #- Pay through the command line on the release binary: SEEDS (20) random walks of PAYMENTS (500) from seed FIRST (1), JOBS (3) at once, with resets, restores and moves of wallets; then four miners, and orders that are retried
	@deploy/setup tests
	$(CARGO) build --release --locked
	$(WALK_ON_LAN) --quarry "$(CARGO_TARGET_DIR)/release/quarry" --seeds $(or $(SEEDS),20) \
	  --payments $(or $(PAYMENTS),500) --first $(or $(FIRST),1) --jobs $(or $(JOBS),3)
	python3 -B tests/payments/miners.py --quarry "$(CARGO_TARGET_DIR)/release/quarry" --payments 1000
	python3 -B tests/payments/orders.py --quarry "$(CARGO_TARGET_DIR)/release/quarry" --orders 1000

fuzz: ## Fuzz each target for SECONDS (60); TARGET="wire_messages" selects one
	@deploy/setup
	deploy/rocksdb --run fuzz/run $(or $(SECONDS),60) $(TARGET)

crash: ## Long crash, power-loss, full-disk and corruption tests; KILLS (1000), CUTS (100), FILLS (60), SIGNALS (100)
	@deploy/setup tests
	QUARRY_TEST_KILLS=$(or $(KILLS),1000) QUARRY_TEST_CUTS=$(or $(CUTS),100) QUARRY_TEST_FILLS=$(or $(FILLS),60) \
	  QUARRY_TEST_SIGNALS=$(or $(SIGNALS),100) QUARRY_TEST_STEP=1 QUARRY_TEST_POINTS=1 \
	  $(TEST_CARGO) test $(TEST_BUILD) --test durability -- --nocapture --test-threads 1 --skip soak::
	QUARRY_TEST_EVERY_DAMAGE=1 $(TEST_CARGO) test $(TEST_BUILD) --test cli -- --nocapture corruption_of_any_database_file

real-network: #- Run NODES (20) nodes in network namespaces through ROUNDS (3) partitions; needs root
	@deploy/setup tests
	QUARRY_TEST_NODES=$(or $(NODES),20) QUARRY_TEST_ROUNDS=$(or $(ROUNDS),3) \
	  $(TEST_CARGO) test $(TEST_BUILD) --test nodes -- --nocapture --test-threads 1 network_converges_after_joins slow_lossy_link

soak: #- Soak test for HOURS (24) at clock SPEED (1), or ROUNDS (1800 an hour) without pauses; writes SOAK (soak.csv)
	@deploy/setup tests
	QUARRY_TEST_SOAK_SECONDS=$$(awk 'BEGIN { printf "%d", $(or $(HOURS),24) * 3600 / $(or $(SPEED),1) }') \
	  QUARRY_TEST_SOAK_SPEED=$(or $(SPEED),1) \
	  QUARRY_TEST_SOAK_ROUNDS=$(or $(ROUNDS),0) QUARRY_TEST_SOAK_CSV=$(abspath $(or $(SOAK),soak.csv)) \
	  $(TEST_CARGO) test $(TEST_BUILD) --test durability -- --nocapture soak::

# The script reads the scenario schema, so it runs after the tests that write their own files.
docs: ## Regenerate the tables of the manual's reference
	@deploy/setup runner
	QUARRY_WRITE_REFERENCE=1 QUARRY_WRITE_RPC=1 $(NEXTEST) --lib --bins --test documents _is_up_to_date
	python3 -B docs/tools/generate.py "$(CARGO_TARGET_DIR)/release/quarry"

book: #- Build the manual as a website in target/book
	@deploy/setup book
	mdbook build docs --dest-dir "$(CARGO_TARGET_DIR)/book"

site: book ## Build a static website with the playground and the manual in target/site
	@deploy/setup site
	deploy/with-target wasm32-unknown-unknown deploy/site

screenshot: #- Run a class and a lab until they fork, and write docs/images/classroom.png and dashboard.png
	@deploy/setup browser
	$(CARGO) build --release --locked
	$(BROWSER_PYTHON) tests/browser/screenshot.py

plot: #- Run the README's simulation of selfish mining, and write docs/images/selfish-mining.png
	@deploy/setup browser
	$(CARGO) build --release --locked
	$(BROWSER_PYTHON) tests/browser/plot.py

papers: ## Reproduce the classic results, and write docs/papers.md with its plots
	@deploy/setup papers
	$(CARGO) build --release --locked
	"$(TOOLS)/papers/bin/python" -B benches/papers/main.py --quarry "$(CARGO_TARGET_DIR)/release/quarry"

difficulty: #- Simulate difficulty adjustment, and print the values behind the bounds of docs/reference/difficulty.md
	@deploy/setup tests
	$(TEST_CARGO) test $(TEST_BUILD) --test difficulty -- --show-output

# rustdoc uses one core, so the quick checks run beside it.
lint: ## Run every check that is not a test
	@deploy/setup checks shellcheck ruff mypy biome tsc actionlint
	@printf '%s\n' 'lint-workflows format deny lint-scripts' doc | xargs -P 2 -L 1 $(MAKE) --no-print-directory
	@$(MAKE) --no-print-directory clippy

format: #- Check formatting with rustfmt
	@deploy/setup checks
	cargo fmt --check --all
	cargo fmt --check $(CLIENTS)
	cargo fmt --check $(ORACLE)

# Clippy links nothing, so an override replaces the build script that compiles Bitcoin Core's kernel.
clippy: #- Run Clippy; warnings are errors
	@deploy/setup checks
	$(TEST_CARGO) clippy $(TEST_BUILD) --workspace --all-targets --all-features -- -D warnings
	$(TEST_CARGO) clippy $(TEST_BUILD) --all-targets $(ORACLE) \
	  --config "target.$$(rustc --print host-tuple).'libbitcoinkernel.a'.rustc-link-lib=[]" -- -D warnings
	cargo clippy --release --locked --all-targets $(CLIENTS) -- -D warnings

doc: #- Build the crates' documentation; warnings are errors
	@deploy/setup
	RUSTDOCFLAGS="-D warnings" $(TEST_CARGO) doc $(TEST_BUILD) --no-deps --document-private-items

DENY := $(foreach manifest,Cargo.toml tests/clients/Cargo.toml tests/oracle/Cargo.toml,\
  cargo deny --manifest-path $(manifest) --workspace --all-features check --config .deny.toml CHECKS &&) true

deny: #- Check dependencies for banned versions, licenses, sources and advisories (.deny.toml)
	@deploy/setup checks
	$(subst CHECKS,bans licenses sources,$(DENY))
	@if reason=$$(timeout 120 cargo deny fetch db 2>&1); then \
	  $(subst CHECKS,--disable-fetch advisories,$(DENY)); \
	else \
	  echo "skipped: advisories, because their database cannot be fetched:"; echo "$$reason" | tail -n 3; \
	fi

lint-scripts: #- Lint shell, Python and JavaScript files with ShellCheck, Ruff, mypy, Biome and TypeScript
	.ci/lint-scripts

lint-workflows: #- Check the GitHub workflows with actionlint
	@deploy/setup shellcheck actionlint
	actionlint .github/workflows/*.yml

docker: ## Build the image, on Linux from the binary of `make run`; BUILDER_IMAGE and RUNTIME_IMAGE override the base images
	deploy/image
	docker tag quarry quarry:$(shell sed -n 's/^appVersion: "\(.*\)"/\1/p' deploy/helm/Chart.yaml)

network: ## Start a mining network of NODES (3) containers
	deploy/network --num-nodes $(or $(NODES),3)

network-down: ## Stop that network and keep its chains and wallets
	deploy/network --down

help-all: ## List these and the specialised tasks: benchmarks, long runs, single linters and pictures
	@$(call list_tasks,#[#-])
