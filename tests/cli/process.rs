//! `up` and `network` as Unix processes: `--detach`, signals, job control, and input that is not
//! UTF-8.

use std::fs::{self, File};
use std::net::TcpListener;
use std::ops::Deref;

use test_support::cli::{DataDir, Node, wait_until};
use test_support::harness::{has_exited, process_state};

/// A command that runs until it is stopped.
struct Service {
    line: &'static str,
    /// The file that holds its process ID while it runs.
    file: &'static str,
    /// The text that its banner ends with.
    banner: &'static str,
}

const UP: Service = Service {
    line: "\"$quarry\" up --chain regtest --listen 127.0.0.1:0 --rpc-listen 127.0.0.1:0 \
           --explorer-listen 127.0.0.1:0",
    file: "regtest/node.json",
    banner: "stops the node",
};
const NETWORK: Service = Service {
    line: "\"$quarry\" network --chain regtest --nodes 1 --dashboard-listen 127.0.0.1:0",
    file: "network/lab.json",
    banner: "network exec 1",
};

/// Restores the signals that the test runner may have inherited as ignored.
const DEFAULT_SIGNALS: &str = "env --default-signal=HUP,INT,QUIT,TSTP,TTIN,TTOU";

/// A data directory whose node and network are stopped when the test ends.
struct Workspace(DataDir);

impl Workspace {
    fn new() -> Self {
        Self(DataDir::new())
    }

    fn pid(&self, file: &str) -> String {
        let file = self.file(file);
        wait_until("the process has started", || file.exists());
        let text = fs::read_to_string(file).expect("read the file");
        serde_json::from_str::<serde_json::Value>(&text).expect("JSON")["pid"].to_string()
    }

    fn signal(&self, name: &str, pid: &str) {
        self.shell(&format!("kill -{name} {pid}")).ok();
    }

    /// Waits for the process to exit, and checks that it has shut down gracefully.
    #[track_caller]
    fn assert_stops(&self, service: &Service, pid: &str) {
        wait_until("the process has exited", || has_exited(pid));
        assert!(!self.file(service.file).exists(), "{}", service.line);
    }

    fn shown(&self) -> String {
        let shown = fs::read(self.file("terminal.log")).unwrap_or_default();
        String::from_utf8_lossy(&shown).into_owned()
    }

    /// Types a command into an interactive shell, and waits until the shell has run it.
    fn enter(&self, terminal: &mut Node, line: &str) {
        terminal.type_in(&format!("{line}; touch \"$QUARRY_DATADIR/done\"\n"));
        wait_until(line, || fs::remove_file(self.file("done")).is_ok());
    }

    /// Starts `service` in an interactive `shell`, and returns its process ID.
    fn start_in(&self, shell: &str, service: &Service) -> (Node, String) {
        let line = format!("exec {DEFAULT_SIGNALS} HISTFILE=/dev/null {shell} -i");
        let mut terminal = self.on_terminal(&line);
        terminal.type_in(&format!("{}\n", service.line));
        wait_until("the banner", || self.shown().contains(service.banner));
        (terminal, self.pid(service.file))
    }

    /// Returns true if the terminal of process `pid` echoes and edits lines.
    fn edits_lines(&self, pid: &str) -> bool {
        let modes = self.shell(&format!("stty -a -F /proc/{pid}/fd/0")).ok();
        let is_on = |mode| modes.split_whitespace().any(|word| word == mode);
        is_on("icanon") && is_on("echo") && is_on("isig")
    }
}

impl Deref for Workspace {
    type Target = DataDir;

    fn deref(&self) -> &DataDir {
        &self.0
    }
}

impl Drop for Workspace {
    fn drop(&mut self) {
        self.run(&["--chain", "regtest", "stop"]);
        self.run(&["network", "down"]);
    }
}

fn is_suspended(pid: &str) -> bool {
    process_state(pid) == Some('T')
}

#[test]
fn detached_processes_hold_no_descriptor_of_the_caller() {
    for service in [UP, NETWORK] {
        let datadir = Workspace::new();
        // The harness reads to the end of standard output, which descriptor 3 would keep open.
        let line = format!(
            "cd \"$QUARRY_DATADIR\"; (flock 9; {} --detach) 9>held 3>&1; flock -n held true",
            service.line
        );
        datadir.shell(&line).ok();
        let directory = fs::read_link(format!("/proc/{}/cwd", datadir.pid(service.file)));
        let expected = datadir.path().canonicalize().expect("the directory exists");
        assert_eq!(directory.expect("the process runs"), expected);
    }
}

#[test]
fn detached_node_reads_relative_paths_and_descriptors_of_the_caller() {
    let datadir = Workspace::new();
    let line = format!(
        "cd \"$QUARRY_DATADIR\"; \"$quarry\" network-key new --out key && echo secret | \
         {} --detach --threads 1 --hash-rate 0 --network-key-file key --passphrase-file /dev/fd/7 7<&0",
        UP.line
    );
    datadir.shell(&line).ok();
    let phrase = datadir.shell("QUARRY_PASSPHRASE=secret \"$quarry\" wallet phrase");
    phrase.ok();
    datadir.run(&["wallet", "phrase"]).fails(1, &["encrypted"]);
}

#[test]
fn detached_processes_outlive_their_terminal_and_stop_gracefully_on_signals() {
    for service in [UP, NETWORK] {
        for signal in ["INT", "TERM", "HUP", "QUIT"] {
            let datadir = Workspace::new();
            let line = format!("{DEFAULT_SIGNALS} {} --detach", service.line);
            assert_eq!(datadir.on_terminal(&line).wait(), Some(0));
            let pid = datadir.pid(service.file);
            datadir.signal(signal, &pid);
            datadir.assert_stops(&service, &pid);
        }
    }
}

/// Signals a command that is waiting for its second process. Both must be gone when it returns.
fn interrupt(datadir: &Workspace, mut command: Node, signal: &str) {
    let listed =
        datadir.shell(&format!("grep -ls '^PPid:\t{}$' /proc/[0-9]*/status", command.pid()));
    let second = listed.stdout.split('/').nth(2).expect("a child process");
    command.signal(&format!("-{signal}"));
    assert_eq!(command.wait(), None, "{signal} must end the command");
    assert!(has_exited(second), "{signal}");
}

#[test]
fn signal_to_a_waiting_detach_stops_the_second_process() {
    for signal in ["INT", "TERM", "HUP", "QUIT"] {
        let datadir = Workspace::new();
        let start = |line: &str| {
            datadir.spawn_shell(&format!("ulimit -c 0; exec {DEFAULT_SIGNALS} {line} --detach"))
        };
        // The node waits for a passphrase that never comes.
        datadir.shell("mkfifo \"$QUARRY_DATADIR/pipe\"").ok();
        let flags = "--ephemeral --threads 1 --passphrase-file \"$QUARRY_DATADIR/pipe\"";
        let command = start(&format!("{} {flags}", UP.line));
        let _pipe = File::options()
            .read(true)
            .write(true)
            .open(datadir.file("pipe"))
            .expect("open the pipe");
        let ephemeral = datadir.file("regtest.ephemeral");
        wait_until("the node is starting", || ephemeral.exists());
        interrupt(&datadir, command, signal);
        assert!(!ephemeral.exists());

        // The lab waits for a node that never responds.
        let silent = TcpListener::bind("127.0.0.1:0").expect("bind a port");
        let command = start(&format!(
            "QUARRY_RPC_PASSWORD=p \"$quarry\" network attach {} --user u --dashboard-listen 127.0.0.1:0",
            silent.local_addr().expect("an address")
        ));
        datadir.pid(NETWORK.file);
        interrupt(&datadir, command, signal);
        assert!(!datadir.file(NETWORK.file).exists());
    }
}

#[test]
fn process_stops_if_its_summary_cannot_be_written() {
    for service in [UP, NETWORK] {
        for flags in ["--json", "--detach"] {
            let datadir = Workspace::new();
            let line = format!("{} {flags} >/dev/full", service.line);
            datadir.shell(&line).fails(1, &["cannot write"]);
            assert!(!datadir.file(service.file).exists(), "{line}");
        }
    }
}

/// Unlike Bash, `sh` may leave the terminal as a suspended job has left it.
#[test]
fn ctrl_z_and_sigtstp_suspend_with_the_terminal_restored_and_keys_work_after_fg() {
    for service in [UP, NETWORK] {
        let datadir = Workspace::new();
        let (mut terminal, pid) = datadir.start_in("sh", &service);
        for is_typed in [true, false] {
            if is_typed {
                terminal.type_in("\x1a");
            } else {
                datadir.signal("TSTP", &pid);
            }
            wait_until("the job is suspended", || is_suspended(&pid));
            assert!(datadir.edits_lines(&pid));
            terminal.type_in("fg\n");
            wait_until("the job reads keys", || !datadir.edits_lines(&pid));
        }
        terminal.type_in("q");
        datadir.assert_stops(&service, &pid);
        datadir.enter(&mut terminal, "stty -a >\"$QUARRY_DATADIR/modes\"");
        let modes = fs::read_to_string(datadir.file("modes")).expect("the output of stty");
        assert!(modes.contains(" icanon") && modes.contains(" echo "), "{modes}");
    }
}

#[test]
fn job_runs_in_the_background_and_reads_keys_again_after_sigstop() {
    for service in [UP, NETWORK] {
        for in_background in [false, true] {
            let datadir = Workspace::new();
            let (mut terminal, pid) = datadir.start_in("bash --norc --noediting", &service);
            datadir.signal("STOP", &pid);
            wait_until("the shell has the terminal", || datadir.edits_lines(&pid));
            if in_background {
                datadir.enter(&mut terminal, "bg");
                // The job must leave this input, which has a `q`, to the shell.
                let status = "\"$quarry\" --chain regtest status; \"$quarry\" network status";
                datadir.enter(&mut terminal, status);
                assert_eq!(process_state(&pid).filter(|state| "TZ".contains(*state)), None);
            }
            terminal.type_in("fg\n");
            wait_until("the job reads keys", || !datadir.edits_lines(&pid));
            terminal.type_in("q");
            datadir.assert_stops(&service, &pid);
        }
    }
}

#[test]
fn disowned_job_outlives_its_shell() {
    let datadir = Workspace::new();
    let (mut terminal, pid) = datadir.start_in("bash --norc --noediting", &UP);
    terminal.type_in("\x1a");
    wait_until("the job is suspended", || is_suspended(&pid));
    datadir.enter(&mut terminal, "bg; disown");
    terminal.type_in("exit 0\n");
    assert_eq!(terminal.wait(), Some(0));
    let height = || datadir.json(&["--chain", "regtest", "rpc", "getblockcount"]);
    datadir.run(&["--chain", "regtest", "mine", "1"]).ok();
    assert_eq!(height(), 1);
}

/// Ctrl-Z can reach a node in the instant before it has its own process group, and `fg` would then
/// leave it suspended.
#[test]
fn sigtstp_does_not_suspend_a_node_of_a_network() {
    let datadir = Workspace::new();
    let line = format!("{DEFAULT_SIGNALS} {} --detach", NETWORK.line);
    datadir.shell(&line).ok();
    let pid = datadir.pid("network/node-1/regtest/node.json");
    datadir.signal("TSTP", &pid);
    datadir.run(&["network", "exec", "1", "--", "status"]).ok();
    assert!(!is_suspended(&pid));
}

/// As under `ssh -t` or `docker run -it`.
#[test]
fn ctrl_z_does_not_suspend_a_process_that_no_shell_could_continue() {
    let datadir = Workspace::new();
    let mut terminal = datadir.on_terminal(&format!("exec {DEFAULT_SIGNALS} {}", UP.line));
    wait_until("the banner", || datadir.shown().contains(UP.banner));
    terminal.type_in("\x1a");
    datadir.signal("TSTP", &datadir.pid(UP.file));
    datadir.run(&["--chain", "regtest", "mine", "1"]).ok();
    wait_until("the status line", || datadir.shown().contains("height 1"));
    terminal.type_in("q");
    assert_eq!(terminal.wait(), Some(0));
}

#[test]
fn input_that_is_not_utf8_is_rejected_at_the_start() {
    let datadir = DataDir::new();
    let run = |line: &str| {
        let latin = "cd \"$QUARRY_DATADIR\"; bad=$(printf 'caf\\351'); mkdir -p $bad";
        datadir.shell(&format!("{latin}; q() {{ \"$quarry\" --json \"$@\"; }}; {line}"))
    };
    for (line, named) in [
        ("q --datadir $bad up --detach", "--datadir"),
        ("QUARRY_DATADIR=$bad q network --detach", "--datadir"),
        ("cd $bad; q --datadir . doctor", "--datadir"),
        ("QUARRY_DATADIR= XDG_DATA_HOME=$PWD/$bad q status", "--datadir"),
        ("HOME=$PWD/$bad q --datadir '~/x' status", "--datadir"),
        ("cd $bad; q --config x status", "--config"),
        ("q export-blocks $bad/x", "<FILE>"),
        ("q network-key new --out $bad/x", "--out"),
        ("q --chain $bad status", "argument 3"),
        ("QUARRY_CHAIN=$bad q status", "QUARRY_CHAIN"),
        ("QUARRY_PASSPHRASE=$bad q create-wallet", "QUARRY_PASSPHRASE"),
    ] {
        run(line).fails(2, &[named, "not valid UTF-8"]);
    }
    assert_eq!(datadir.snapshot(), []);
    // The remedy that the error names.
    run("ln -s $bad link; q --datadir link --chain regtest mine 1").ok();
}
