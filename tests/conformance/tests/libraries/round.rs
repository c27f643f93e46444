//! Runs a program against a follower, and kills the leader in the middle of its attempts.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use cluster_tests::{Cluster, WAIT_TIMEOUT};

use crate::ledger::{Effect, Ledger};
use crate::program::Program;
use crate::tap::{GIVES_UP_AFTER, Notes, Tap};

/// How many attempts are open at once.
const OPEN_MAX: usize = 8;

/// How many attempts begin right before the kill, and how many after it.
const ATTEMPTS: usize = 24;

/// How often a program is run at most.
const ROUNDS_MAX: usize = 3;

/// Parts of the errors that Redis 7.0 answers too. Libraries expect them.
const EXPECTED_ERRORS: &[&str] = &["NOSCRIPT", "maint_notifications"];

/// Checks that every confirmed attempt of a program takes effect exactly once.
///
/// On a busy machine, an election may take so long that hostd answers `CLUSTERDOWN` or `ERR timeout`, or that a client
/// gives up. Then a library may repeat a write, or drop a job that it has taken, as it would with Redis. A round that
/// fails after such a delay proves nothing, so it is run again. Any other failure is final.
pub(crate) fn check(
    cluster: &mut Cluster,
    name: &str,
    effect: Effect,
    command: impl Fn() -> Command,
) -> Result<()> {
    let mut rounds = 1;
    loop {
        let start = Instant::now();
        let mut round = Round::start(cluster, effect, command())?;
        let outcome = round.run(cluster);
        let Notes { delays, errors } = round.tap.notes();
        let report = format!("{name}, with delays {delays:?}");
        match outcome {
            Ok(()) => {
                let (done, failed) = (round.ledger.done(), round.ledger.failed());
                let time = start.elapsed();
                println!("{report}: {done} attempts done, {failed} failed, in {time:.1?}");
                return Ok(());
            }
            Err(error) if !delays.is_empty() && rounds < ROUNDS_MAX => {
                println!("{report}: {error:#}; it is run again");
                rounds += 1;
            }
            Err(error) => {
                let tails = round.program.tails() + &cluster.tails(10);
                return Err(anyhow!(
                    "{report} and errors {errors:?}: {error:#}\n{tails}"
                ));
            }
        }
    }
}

/// One run of a program.
struct Round {
    program: Program,
    /// The node that the program talks to.
    node: u64,
    tap: Tap,
    ledger: Ledger,
}

impl Round {
    /// Starts the program against three running nodes without keys.
    fn start(cluster: &mut Cluster, effect: Effect, mut command: Command) -> Result<Self> {
        for id in cluster.ids() {
            if !cluster.node(id)?.is_running() {
                cluster.restart(id)?;
            }
        }
        cluster.wait_voters(3)?;
        cluster.hostctl().timeout("1m").call(&["flushall"])?;
        let node = cluster.follower()?;
        let tap = Tap::before(cluster.address(node)?.parse()?)?;
        let program = Program::start(command.env("REDIS_URL", tap.url()), cluster.directory())?;
        Ok(Self {
            program,
            node,
            tap,
            ledger: Ledger::new(effect),
        })
    }

    fn run(&mut self, cluster: &mut Cluster) -> Result<()> {
        self.attempt(OPEN_MAX)?;
        self.wait_until_open(0)?;
        let leader = self.other_leader(cluster)?;
        self.attempt(ATTEMPTS)?;
        cluster.node(leader)?.kill()?;
        let longest = self.attempt(ATTEMPTS)?;
        if longest > GIVES_UP_AFTER {
            self.tap.note_delay(format!("a pause of {longest:.1?}"));
        }
        self.wait_until_open(0)?;
        self.program.close_input();
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while let Some(line) = self.program.line(deadline)? {
            self.ledger.read(line)?;
        }
        self.judge()
    }

    /// The leader, which is not the program's node.
    fn other_leader(&self, cluster: &Cluster) -> Result<u64> {
        // A busy machine may have caused an election.
        for _ in 0..3 {
            let leader = cluster.wait_leader()?;
            if leader != self.node {
                return Ok(leader);
            }
            cluster.hostctl().run(["member", "transfer"])?;
        }
        Err(anyhow!("node {} stays the leader", self.node))
    }

    /// Begins this many attempts, and ends while the last ones are open. Returns the longest pause.
    fn attempt(&mut self, attempts: usize) -> Result<Duration> {
        let mut longest = Duration::ZERO;
        for _ in 0..attempts {
            let start = Instant::now();
            self.wait_until_open(OPEN_MAX - 1)?;
            longest = longest.max(start.elapsed());
            self.program.ask(self.ledger.begin())?;
        }
        Ok(longest)
    }

    /// Reads the output until at most this many attempts are open.
    fn wait_until_open(&mut self, attempts: usize) -> Result<()> {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while self.ledger.open().len() > attempts {
            let open = || format!("attempts {:?} are open", self.ledger.open());
            let line = self.program.line(deadline).with_context(open)?;
            self.ledger
                .read(line.context("the program has ended too early")?)?;
        }
        Ok(())
    }

    fn judge(&self) -> Result<()> {
        self.ledger.balance()?;
        let Notes { delays, errors } = self.tap.notes();
        for error in errors {
            let text = error.to_lowercase();
            let is_expected = |part: &&str| text.contains(&part.to_lowercase());
            ensure!(
                EXPECTED_ERRORS.iter().any(is_expected),
                "the library has hidden the error `{error}`"
            );
        }
        let failed = self.ledger.failed();
        ensure!(
            failed == 0 || !delays.is_empty(),
            "{failed} attempts have failed although the cluster answered in time"
        );
        ensure!(failed < ATTEMPTS, "the library has not recovered");
        Ok(())
    }
}
