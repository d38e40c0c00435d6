# The benchmarks' tasks. The Makefile includes this file, and defines its variables.

bench: ## Measure startup: time to RPC and to the first mined block, and memory
	@deploy/setup
	$(CARGO) bench --profile release --locked --bench first_minute

bench-import: #- Time block file imports against Bitcoin Core's kernel and QUARRY_BITCOIND; QUARRY_BENCH="payments empty" selects parts
	@deploy/setup oracle
	$(CARGO) build --release --locked $(ORACLE) --bin kernel_import
	QUARRY_KERNEL_IMPORT="$(CARGO_TARGET_DIR)/release/kernel_import" $(CARGO) bench --profile release --locked --bench import

bench-slow-link: #- Time a 480 KB block over slow links, and count its bytes; QUARRY_BENCH="200kbit line" selects cases
	@deploy/setup
	$(CARGO) bench --profile release --locked --bench slow_link

bench-shared-link: #- Sync from one peer and from eight behind one slow link; needs tc; ARGS="--case 4mbit" selects cases
	@deploy/setup
	$(CARGO) build --release --locked
	unshare -rn python3 -B benches/long_chain/shared_link.py --quarry "$(CARGO_TARGET_DIR)/release/quarry" $(ARGS)

bench-shapes: #- Time blocks and payments among 12 nodes over delayed links; needs nft; ARGS="--shape hub --delay 0" selects, BINARY replaces the build, QUARRY_BITCOIND adds Bitcoin Core
	@deploy/setup tests
	$(if $(BINARY),,$(CARGO) build --release --locked)
	unshare -rn python3 -B benches/long_chain/shapes.py --quarry "$(or $(BINARY),$(CARGO_TARGET_DIR)/release/quarry)" $(ARGS)

bench-payments: #- Relay transactions through five nodes; QUARRY_BENCH_RATE (2000, or "most"), QUARRY_BENCH_SECONDS (60)
	@deploy/setup
	$(CARGO) bench --profile release --locked --bench payments

bench-sync: #- Time initial block download from one peer; QUARRY_BITCOIND adds Bitcoin Core, QUARRY_BEFORE an older binary
	@deploy/setup
	QUARRY_BENCH="$(or $(QUARRY_BENCH),sync long-sync)" $(CARGO) bench --profile release --locked --bench import

bench-long-life: #- Join a year of blocks and a fresh chain, move a wallet and restart beside forks; ARGS="--part join" selects parts, QUARRY_BEFORE adds an older binary
	@deploy/setup
	$(CARGO) build --release --locked
	python3 -B benches/long_chain/life.py --quarry "$(CARGO_TARGET_DIR)/release/quarry" $(ARGS)

bench-long-chain: bench-long-life #- The same, then measure a node that has mined BLOCKS ("300000 3150000") blocks, then sync and import; QUARRY_BITCOIND adds Bitcoin Core
	@deploy/setup
	$(CARGO) build --release --locked
	python3 -B benches/long_chain/main.py --quarry "$(CARGO_TARGET_DIR)/release/quarry" $(BLOCKS)
	QUARRY_BENCH="payments sync" $(CARGO) bench --profile release --locked --bench import

bench-costs: #- Measure the CPU time of a miner's wallet and of a start; ARGS="--part starts" selects parts, QUARRY_BEFORE adds an older binary
	@deploy/setup
	$(CARGO) build --release --locked
	python3 -B benches/long_chain/costs.py --quarry "$(CARGO_TARGET_DIR)/release/quarry" $(ARGS)

bench-follow: #- Time a wallet's stream of changes with 100 and with 100,000 payments
	@deploy/setup
	$(CARGO) build --release --locked
	python3 -B benches/long_chain/follow.py --quarry "$(CARGO_TARGET_DIR)/release/quarry" $(ARGS)

bench-growth: #- Time every interface at a usual size and at ten times that; QUARRY_BEFORE adds an older binary
	@deploy/setup
	$(CARGO) build --release --locked
	python3 -B benches/long_chain/growth.py --quarry "$(CARGO_TARGET_DIR)/release/quarry" $(ARGS)

bench-miner: #- Measure the hash rate of each supported SHA-256d kernel; ARGS="--rounds 21" passes arguments
	@deploy/setup
	$(CARGO) run --release --locked -- bench-miner $(ARGS)

bench-mining: #- Measure mining latency after a tip change, and generated blocks per second
	@deploy/setup
	$(CARGO) bench --profile release --locked --bench miner

bench-rpc: #- Measure RPC latency while a node mines and imports; QUARRY_BEFORE adds an older binary
	@deploy/setup
	$(CARGO) bench --profile release --locked --bench rpc

bench-mempool: #- Measure mempool throughput by RPC and gossip, and a full 300 MB mempool
	@deploy/setup
	$(CARGO) bench --profile release --locked --bench mempool

bench-dev-chain: #- Time a detached regtest node's start, a reorg and the restore of a snapshot
	@deploy/setup
	$(CARGO) bench --profile release --locked --bench dev_chain

bench-esplora: #- Measure Esplora API latency for an address with 100,000 transactions
	@deploy/setup
	$(CARGO) bench --profile release --locked --bench esplora

bench-lab: #- Measure the lab: startup, memory per node and the accuracy of its links
	@deploy/setup
	$(CARGO) bench --profile release --locked --bench lab

bench-sim: #- Measure the simulator's speed, memory, and agreement with theory and real nodes; QUARRY_BENCH="theory arrivals large scaling graph agreement" selects parts
	@deploy/setup
	$(CARGO) bench --profile release --locked --bench simulator

bench-dashboard: #- Time blocks from being found to being on the dashboard; NODES (8), HISTORY (0), BLOCKS (60); KBITS times its loading
	@deploy/setup browser
	$(CARGO) build --release --locked
	$(BROWSER_PYTHON) tests/browser/bench.py --nodes $(or $(NODES),8) --history $(or $(HISTORY),0) --blocks $(or $(BLOCKS),60) \
	  $(if $(KBITS),--kbits $(KBITS))

bench-site: site #- Measure the playground's size, its first step at 10 Mbit/s, and its response with 1,000 nodes
	@deploy/setup browser
	QUARRY_SITE="$(CARGO_TARGET_DIR)/site" $(BROWSER_PYTHON) tests/browser/bench_site.py

bench-class: #- Measure a class of scripted students; ARGS="load --students 30" selects parts (join, load, flood, lecture) and sizes
	@deploy/setup
	$(CARGO) build --release --locked
	python3 -B benches/classroom/main.py --quarry "$(CARGO_TARGET_DIR)/release/quarry" $(ARGS)
