//! Checks that sessions and revisions of one cluster are not valid in another that was made from its state.

use hostd_machine::{Input, Machine, Position};
use hostd_protocol::{
    Batch, Command, Entry, Once, Outcome, RejectionCode, Reply, Revision, Start, Watch,
};

use crate::fixtures::CLIENT;
use crate::world::{Violation, World};

/// The first sessions of the simulated cluster, which are tried in each new one.
const OLD_SESSIONS: u64 = 500;

/// Opens a session in a new cluster, and tries those of all others there. Then asks the old cluster for a watch from a
/// revision of the new one.
pub(super) fn check(world: &mut World, mut machine: Machine) -> Result<(), String> {
    let begin = machine.position().ok_or("there is no checkpoint")?;
    let foreign: Vec<u64> = (1..=OLD_SESSIONS)
        .chain(world.restored_sessions.iter().copied())
        .collect();
    let principal = CLIENT.to_owned();
    let mut commands = vec![Command::OpenSession { principal }];
    commands.extend(foreign.iter().copied().map(write));
    let outcomes = apply(&mut machine, begin, commands)?;
    for (session, outcome) in foreign.iter().zip(&outcomes[1..]) {
        if !matches!(outcome, Err(refused) if refused.code == RejectionCode::SessionExpired) {
            return Err(format!(
                "the new cluster accepts session {session} of another one"
            ));
        }
    }
    if let Ok(Reply::Integer(session)) = outcomes[0] {
        world.restored_sessions.push(session.cast_unsigned());
    }
    watch_old_cluster(world, Revision::start_of(begin.index + 1));
    Ok(())
}

fn write(session: u64) -> Command {
    Command::Call {
        principal: CLIENT.into(),
        plugin: None,
        command: "ticket".to_owned(),
        arguments: Vec::new(),
        once: Some(Once::Session {
            session,
            sequence: 1,
            acknowledged: 0,
        }),
    }
}

fn apply(
    machine: &mut Machine,
    last: Position,
    commands: Vec<Command>,
) -> Result<Vec<Outcome>, String> {
    let next = Position {
        index: last.index + 1,
        ..last
    };
    let batch = Batch {
        time: machine.time(),
        seed: [0; 16],
        commands,
    };
    let applied = machine.apply(next, Input::Entry(Entry::Batch(batch)));
    Ok(applied.map_err(|fault| fault.to_string())?.outcomes)
}

fn watch_old_cluster(world: &World, from: Revision) {
    let watch = Watch::topics("").starting(Start::From(from));
    world.operator.ask(
        world,
        move |client| Box::pin(async move { client.watch(watch).next().await.map(drop) }),
        move |world, answer| match answer {
            Ok(()) => {
                let text = format!("a watch begins at revision {from} of another cluster");
                world.fail(Violation::new("snapshots", text));
            }
            Err(error) if error.code() == "compacted" => {
                world.counters.add("revisions of other clusters refused", 1);
            }
            Err(_) => {}
        },
    );
}
