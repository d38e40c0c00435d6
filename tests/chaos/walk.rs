//! Runs one seed: its steps, the checks between them, and the report of a failure.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Instant;

use crate::convergence::Convergence;
use crate::health::COUNTER_DELAY;
use crate::observer::{Observer, Snapshot};
use crate::plan::Plan;
use crate::script;
use crate::shell::{Exit, Shell};
use crate::step::{Pace, Removal, Step};
use crate::topology::Family;

pub struct Options {
    pub family: Family,
    pub steps: usize,
    pub binary: PathBuf,
    /// Whether the binary may lack the counters of polls and penalties.
    pub are_counters_optional: bool,
    pub log_filter: Option<String>,
}

/// The numbers of steps by kind.
pub type Counts = BTreeMap<&'static str, usize>;

pub struct Outcome {
    pub topology: String,
    /// The steps whose commands succeeded.
    pub ran: Counts,
    /// The steps that a node rejected, as [`Step::may_be_rejected`] allows.
    pub rejected: Counts,
    /// The report of the failure, if the walk failed.
    pub failure: Option<String>,
}

pub fn run(seed: u64, options: &Options) -> Outcome {
    let prefix = format!("quarry-chaos-{seed}-");
    let dir = tempfile::TempDir::with_prefix(prefix).expect("a directory can be created");
    let mut walk = Walk::new(seed, dir.path(), options);
    let result = walk.run(options.steps);
    let failure = result.err().map(|error| walk.report(seed, &error));
    // The nodes must be dead before their directories are removed.
    drop(walk.shell);
    if failure.is_some() {
        let dir = dir.keep();
        for node in walk.plan.layout.topology.nodes() {
            let _ = fs::remove_dir_all(dir.join(format!("node{node}")));
        }
    }
    Outcome {
        topology: walk.plan.layout.topology.to_string(),
        ran: walk.ran,
        rejected: walk.rejected,
        failure,
    }
}

struct Walk {
    dir: PathBuf,
    plan: Plan,
    shell: Shell,
    observer: Observer,
    convergence: Convergence,
    /// The steps that run in the background, with their numbers.
    concurrent: Vec<(usize, Step)>,
    ran: Counts,
    rejected: Counts,
}

impl Walk {
    fn new(seed: u64, dir: &Path, options: &Options) -> Self {
        Self {
            dir: dir.to_owned(),
            plan: Plan::new(options.family, seed),
            shell: Shell::new(&options.binary, dir, options.log_filter.as_deref()),
            observer: Observer::new(dir, options.are_counters_optional),
            convergence: Convergence::new(),
            concurrent: Vec::new(),
            ran: Counts::new(),
            rejected: Counts::new(),
        }
    }

    fn run(&mut self, steps: usize) -> Result<(), String> {
        self.set_up()?;
        // Rejected steps do not count. The limit ends a walk in which most steps are rejected.
        while self.ran.values().sum::<usize>() < steps {
            if self.plan.number > 2 * steps + 10 {
                return Err(format!("too many steps were rejected: {:?}", self.rejected));
            }
            let (step, pace) = self.plan.next_step();
            self.take(step, pace)?;
        }
        self.finish()
    }

    fn set_up(&mut self) -> Result<(), String> {
        for line in script::setup(&self.plan.layout) {
            self.shell.require(&line)?;
        }
        for node in self.plan.layout.topology.nodes() {
            self.observer.on_started(node)?;
        }
        self.check().map(drop)
    }

    /// Ends every disruption, after which all nodes must have one tip, and stops the nodes.
    fn finish(&mut self) -> Result<(), String> {
        self.check()?;
        while let Some(step) = self.plan.next_repair() {
            self.take(step, Pace::Checked)?;
        }
        let step = self.plan.tie_break();
        self.take(step, Pace::Checked)?;
        // The star is a quick test of payments, and leaves late counters to the other walks.
        if self.plan.layout.topology.family != Family::Star {
            sleep(COUNTER_DELAY);
        }
        let chains = self.check()?.chains;
        if chains.values().any(|view| view.tip != chains[&1].tip) {
            return Err("the intact network has several tips".to_owned());
        }
        for node in self.plan.layout.topology.nodes() {
            self.shell.require(&script::stop(node))?;
            self.observer.on_stopped(node);
        }
        self.observer.check_health()
    }

    fn take(&mut self, step: Step, pace: Pace) -> Result<(), String> {
        let number = self.plan.number;
        let line = script::command(&self.plan.layout, number, &step);
        let label = format!("# {number}: {}", step.kind());
        if matches!(step, Step::Stop(_) | Step::Kill(_)) {
            // The node's counters and scores end with its process.
            self.observer.snapshot()?;
            self.observer.check_health()?;
        }
        if let Step::Reconsider { node, .. } = step
            && !self.observer.on_reconsidered(node)
        {
            // The invalidation was rejected.
            *self.rejected.entry(step.kind()).or_default() += 1;
        } else if pace == Pace::Concurrent {
            let line = format!("{{ {line}; }} & JOB[{number}]=$!  {label}");
            self.shell.require(&line)?;
            self.concurrent.push((number, step));
        } else {
            let exit = self.shell.run(&format!("{line}  {label}"))?;
            self.on_exit(number, &step, exit)?;
        }
        if pace == Pace::Checked {
            self.check()?;
        }
        Ok(())
    }

    /// Counts a step whose commands have ended, and passes its effects on to the checks.
    fn on_exit(&mut self, number: usize, step: &Step, exit: Exit) -> Result<(), String> {
        if let Err(error) = exit {
            if !step.may_be_rejected() {
                return Err(format!("step {number} failed with {error}"));
            }
            let error = error.replace('\n', " ");
            self.shell.note(&format!("# {number} was rejected with {error}"));
            *self.rejected.entry(step.kind()).or_default() += 1;
            return Ok(());
        }
        *self.ran.entry(step.kind()).or_default() += 1;
        let result = || {
            let saved = fs::read_to_string(self.dir.join(script::result_file(number)));
            saved.expect("the step saved its result").trim().to_owned()
        };
        match *step {
            Step::Start(node) => self.observer.on_started(node)?,
            Step::Stop(node) => self.observer.on_stopped(node),
            Step::Kill(node) => self.observer.on_killed(node),
            Step::Invalidate { node, .. } => self.observer.on_invalidated(node, result())?,
            Step::Reorg { node, removal: Some(Removal::Drop), .. } => {
                self.convergence.on_dropped(node, result())
            }
            _ => {}
        }
        Ok(())
    }

    /// Waits for the concurrent steps, and then checks every invariant.
    fn check(&mut self) -> Result<Snapshot, String> {
        for (number, step) in std::mem::take(&mut self.concurrent) {
            let exit = self.shell.run(&format!("wait ${{JOB[{number}]}}"))?;
            self.on_exit(number, &step, exit)?;
        }
        let started = Instant::now();
        let result = self.convergence.wait(&self.plan.layout, &mut self.observer);
        let result = result.and_then(|snapshot| self.observer.check_health().map(|()| snapshot));
        // The transcript has no checks, so it pauses for as long as they took.
        let seconds = started.elapsed().as_secs_f64();
        self.shell.note(&format!("sleep {seconds:.2}"));
        result
    }

    /// Describes a failure, and saves the commands beside the logs.
    fn report(&self, seed: u64, error: &str) -> String {
        let (commands, step) = (self.shell.transcript(), self.plan.number);
        fs::write(self.dir.join("steps.sh"), commands).expect("the directory is writable");
        let walk = |size| format!("chaos-network SIZE={size} FIRST={seed} SEEDS=1 STEPS={step}");
        let task = match self.plan.layout.topology.family {
            Family::Small => walk("small"),
            Family::Star => "suite SUITE=chaos ARGS=behind_a_hub".to_owned(),
            Family::Large => walk("large"),
        };
        format!(
            "# The commands of seed {seed}, for Bash. They leave the nodes running.\n{commands}\n\
             seed {seed} failed at step {step}: {error}\n{}\n\
             The node logs and these commands (steps.sh) are in {}\n\
             To repeat the walk: make {task}",
            self.observer.describe(),
            self.dir.display(),
        )
    }
}
