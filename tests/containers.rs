//! Deployment tests. Most need Docker and take minutes, so `make test` runs only those in
//! `without_docker`, and `make test-all` runs all. The scripts in `tests/containers` do the work.

use std::path::Path;
use std::process::{Command, Stdio};

use test_support::harness::{self, Process};

/// Exit status of a script that cannot run on this machine. It prints `SKIPPED:` and the reason.
const SKIPPED: i32 = 77;

fn run_script(path: &str) {
    let release_dir = Path::new(harness::binary()).parent().expect("the binary is in a directory");
    // The scripts read `QUARRY_TEST_*` variables, so they inherit the environment.
    let mut script = Command::new("bash");
    script.arg(path).arg(release_dir).current_dir(env!("CARGO_MANIFEST_DIR")).stdin(Stdio::null());
    let status = Process::spawn(&mut script).wait();
    assert!(
        status.success() || status.code() == Some(SKIPPED),
        "{path} failed; its output is above"
    );
}

/// Builds the image from the `Dockerfile` and runs five nodes under Compose.
///
/// ```text
///   1 2 3 4       find each other by mDNS
///   1 2 3 4 5     5 joins late; all mine and pay each other
///   1 2 3 4 | 5   5 is partitioned: two chains, then the one with the most work
///   1 2 3 | 4 5   the same with two groups, three times
///   1 · 3 4 5     2 is paused
///   1 2 3 4 5     all restart, one by one and then together
/// ```
///
/// Covers scenario P17.
#[test]
#[ignore = "`make test-containers` runs it"]
fn five_containers_converge_after_partitions_restarts_and_a_pause() {
    run_script("tests/containers/network.sh");
}

/// Runs five nodes and the lab under Compose. The lab partitions them, so that the chain forks, and
/// heals them, so that one side reorganizes.
#[test]
#[ignore = "`make test-containers` runs it"]
fn attached_lab_partitions_and_heals_five_containers() {
    run_script("tests/containers/lab.sh");
}

/// Uses plain Compose to scale a young network, add other containers, and kill the lab.
#[test]
#[ignore = "`make test-containers` runs it"]
fn compose_network_keeps_its_chain_and_stays_open() {
    run_script("tests/containers/open.sh");
}

/// Runs `docker compose up` in the root of a checkout below another project, and the guide's pytest
/// recipe.
#[test]
#[ignore = "`make test-containers` runs it"]
fn compose_in_the_root_serves_a_fixed_link_and_an_application() {
    run_script("tests/containers/root.sh");
}

/// Plays a team's months with one network: a guest, the faucet, scaling, restarts and a backup.
#[test]
#[ignore = "`make test-containers` runs it"]
fn team_shares_a_compose_network_and_restores_it() {
    run_script("tests/containers/team.sh");
}

/// Starts from the printed link: a guest joins, a BDK wallet pays the manual's shop, and the operator
/// double-spends that payment. Also replaces six blocks.
#[test]
#[ignore = "`make test-containers` runs it"]
fn one_link_connects_a_team_and_one_command_undoes_its_payment() {
    run_script("tests/containers/connect.sh");
}

/// Three random walks of 30 steps scale, stop, kill, remove and recreate containers, and back up and
/// restore.
#[test]
#[ignore = "`make test-containers` runs it"]
fn entrance_leads_to_the_same_wallets_whatever_the_operator_does() {
    run_script("tests/containers/walk.sh");
}

/// Runs Prometheus as a service of the project, with the manual's jobs and `deploy/alerts.yml`.
#[test]
#[ignore = "`make test-containers` runs it"]
fn alerts_fire_when_the_team_is_hurt_but_not_on_a_scale_down() {
    run_script("tests/containers/alerts.sh");
}

/// Runs the `docker run` command that docs/containers.md gives to users of macOS and Windows.
#[test]
#[ignore = "`make test-containers` runs it"]
fn documented_docker_run_serves_the_whole_lab() {
    run_script("tests/containers/desktop.sh");
}

/// Installs the Helm chart on a cluster that the script creates.
#[test]
#[ignore = "`make test-containers` runs it"]
fn helm_chart_runs_a_mining_network() {
    run_script("tests/containers/kubernetes.sh");
}

/// Needs the output of `make dist`.
#[test]
#[ignore = "`make test-containers` runs it"]
fn debian_package_installs_and_mines_in_a_bare_container() {
    run_script("tests/containers/package.sh");
}

/// Needs the output of `make dist`.
#[test]
#[ignore = "`make test-containers` runs it"]
fn service_runs_under_systemd_with_a_backup_an_upgrade_and_a_removal() {
    run_script("tests/containers/systemd.sh");
}

mod without_docker {
    use super::run_script;

    #[test]
    fn helm_chart_renders_its_values_alone_and_as_a_dependency() {
        run_script("tests/containers/chart.sh");
    }

    #[test]
    fn build_finds_its_commit_in_a_checkout_an_archive_or_a_variable() {
        run_script("tests/containers/commit.sh");
    }

    #[test]
    fn image_has_the_current_binary_or_is_built_from_source() {
        run_script("tests/containers/compile-once.sh");
    }

    #[test]
    fn tests_reuse_a_release_build_but_releases_never_reuse_a_test_build() {
        run_script("tests/containers/test-build.sh");
    }

    #[test]
    fn plain_cargo_links_the_cached_rocksdb_only_while_it_is_valid() {
        run_script("tests/containers/plain-cargo.sh");
    }

    #[test]
    fn rocksdb_is_compiled_unless_a_conda_client_delivers_it() {
        run_script("tests/containers/rocksdb.sh");
    }

    #[test]
    fn summary_names_failed_and_skipped_tests_and_keeps_the_exit_status() {
        run_script("tests/containers/summary.sh");
    }

    #[test]
    fn notices_cover_the_linked_libraries() {
        run_script("tests/containers/notices.sh");
    }
}
