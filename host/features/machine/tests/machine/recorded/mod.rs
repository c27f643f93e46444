//! Logs that released versions of hostd have applied, with their results. This build must compute the same, or its nodes
//! would be quarantined during a rolling upgrade.
//!
//! A recording contains its plugins, so it depends on no SDK or compiler. Never record one again to make this test pass:
//! put the change behind a new cluster version. `docs/internals/determinism.md` says how a new release is recorded.

pub(crate) mod instructions;
mod scenario;

use std::collections::BTreeSet;
use std::io::Read as _;
use std::sync::Arc;

use hostd_machine::Engine;
use hostd_protocol::{Command, Entry, Outcome, RejectionCode, Skipped, codec, hex, show};
use serde::{Deserialize, Serialize};

use crate::common::{Disk, Rig, compilers, engine};

/// Each is named after the commit that made it.
const RECORDINGS: &[&str] = &["a8cfe39", "2ad8567", "5e85c3a", "4903b62", "2604518e"];

/// The name of the target is part of the state. No recorded result depends on the real one.
const TARGET: &str = "x86_64-unknown-linux-gnu";

/// An entry and its results.
#[derive(Serialize, Deserialize)]
struct Step {
    entry: Entry,
    outcomes: Vec<Outcome>,
    fuel: Vec<u64>,
    /// Of the state at the last checkpoint.
    digest: [u8; 32],
}

impl Step {
    fn apply(rig: &mut Rig, entry: Entry) -> Self {
        let applied = rig.apply(&entry);
        Self {
            entry,
            outcomes: applied.outcomes,
            fuel: applied.fuel,
            digest: rig.digest().digest,
        }
    }

    fn describe(&self) -> String {
        let Entry::Batch(batch) = &self.entry else {
            return format!("checkpoint {}", hex(&self.digest));
        };
        let commands = batch.commands.iter().map(|command| match command {
            Command::Call {
                command, arguments, ..
            } => {
                let words = arguments.iter().map(|word| String::from_utf8_lossy(word));
                format!("{command} {}", words.collect::<Vec<_>>().join(" "))
            }
            other => format!("{other:?}").chars().take(60).collect(),
        });
        let commands = commands.collect::<Vec<_>>().join("; ");
        let outcomes: Vec<_> = self.outcomes.iter().map(show).collect();
        format!("{commands} => {outcomes:?}, fuel {:?}", self.fuel)
    }
}

fn open(engine: &Engine, disk: Disk) -> Rig {
    let engine = engine.with_target_name(TARGET).with_user_cache();
    Rig::with_engine(Arc::new(engine), disk)
}

fn read(commit: &str) -> Vec<Step> {
    let package = env!("CARGO_MANIFEST_DIR");
    let path = format!("{package}/tests/machine/recorded/{commit}.log.zst");
    let mut file = zstd::Decoder::new(std::fs::File::open(path).unwrap()).unwrap();
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes).unwrap();
    codec::decode(&bytes).expect("entries and outcomes keep their encoding")
}

#[test]
fn released_logs_replay_with_equal_outcomes_fuel_and_digests() {
    if let Some(file) = std::env::var_os("HOSTD_RECORD") {
        return std::fs::write(file, codec::encode(&scenario::record())).unwrap();
    }
    replay(&engine(), 2);
}

#[test]
#[ignore = "in the check `compilers`"]
fn released_logs_replay_on_other_compilers() {
    for (name, engine) in compilers::others() {
        println!("{name}");
        replay(&engine, 1);
    }
}

/// Before each command of a recording, the same command is applied with a skip. The machine must get through the whole log.
#[test]
fn skipped_commands_of_every_kind_run_no_code_and_are_rejected() {
    let mut node = open(&engine(), Disk::default());
    let mut rejected = BTreeSet::new();
    for recorded in read("5e85c3a") {
        if let Entry::Batch(batch) = &recorded.entry
            // A write of rows comes with its retry.
            && let [command] | [command @ Command::Rows { .. }, _] = &batch.commands[..]
            // A skipped step ends its migration, and later parts of the recording need the new version.
            && !matches!(command, Command::Work | Command::Bootstrap { .. })
        {
            let (mut batch, part) = (batch.clone(), Skipped::Work);
            batch.commands.push(Command::Skip { position: 0, part });
            let applied = node.apply(&Entry::Batch(batch));
            let what = recorded.describe();
            assert_eq!((applied.fuel[0], applied.events.len()), (0, 0), "{what}");
            let skipped = RejectionCode::Rejected("skipped".into());
            let outcomes = &applied.outcomes[..applied.outcomes.len() - 1];
            let is_skipped = |it: &Outcome| it.as_ref().is_err_and(|it| it.code == skipped);
            // A response is taken, and its request is kept as failed.
            let is_taken = matches!(command, Command::Respond(_))
                && recorded.fuel[0] > 0
                && outcomes[0] == recorded.outcomes[0];
            if is_taken || outcomes.iter().all(is_skipped) {
                let text = format!("{command:?}");
                rejected.extend(text.split([' ', '(']).next().map(str::to_owned));
            }
        }
        node.apply(&recorded.entry);
    }
    for kind in [
        "Bulk",
        "Call",
        "Migration",
        "Outbox",
        "Plugin",
        "Policy",
        "Respond",
        "Rows",
        "Settings",
        "Wake",
    ] {
        assert!(rejected.contains(kind), "{kind} is not in {rejected:?}");
    }
}

fn replay(engine: &Engine, nodes: usize) {
    let open = |disk| open(engine, disk);
    for commit in RECORDINGS {
        // The second node restarts at each checkpoint, so it also reads the rows that the release writes.
        let mut nodes: Vec<_> = (0..nodes).map(|_| open(Disk::default())).collect();
        for (index, recorded) in (1..).zip(read(commit)) {
            // A failed test shows these lines, and so the entries before a checkpoint that differs.
            println!("{index}: {}", recorded.describe());
            for (node, name) in nodes.iter_mut().zip(["a node", "a restarted node"]) {
                let step = Step::apply(node, recorded.entry.clone());
                assert!(
                    (&step.outcomes, &step.fuel, step.digest)
                        == (&recorded.outcomes, &recorded.fuel, recorded.digest),
                    "entry {index} differs at {name}; make the change depend on a new cluster version\n\
                     {commit}: {}\n    now: {}",
                    recorded.describe(),
                    step.describe()
                );
            }
            if matches!(recorded.entry, Entry::Checkpoint { .. }) && nodes.len() > 1 {
                let Rig { machine, disk } = nodes.remove(1);
                drop(machine);
                nodes.push(open(disk));
            }
        }
    }
}
