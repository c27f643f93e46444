//! Low-disk mode: while the leader's disk is almost full, it accepts only commands that free space or revoke access.
//!
//! This is decided here, before a command is logged; logged commands are applied equally on every node. A plugin does
//! not say what its commands do to the size of its state. So a call is accepted if it brings no data, which means that
//! all its required arguments are keys and numbers: `DEL key`, `FLUSHALL`, `EXPIRE key 60`. The change of size is
//! measured when it is applied. A command that made the state larger, as `INCR` of a new key does, is refused from then
//! on until the mode ends.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use hostd_machine::View;
use hostd_protocol::{
    ArgumentKind, ArgumentType, Command, CommandDescription, Failure, FailureCode,
};
use parking_lot::Mutex;

use super::pipeline::Writes;
use crate::{config::ReplicaConfig, proposer::Completed};

/// A plugin, if the caller names one, and its command, in lowercase.
type Name = (Option<String>, String);

/// Whether the mode is on, and what it has learnt since.
#[derive(Debug, Default)]
pub(crate) struct LowDisk {
    is_on: AtomicBool,
    /// Commands that have made the state larger.
    growing: Mutex<BTreeSet<Name>>,
}

/// What [`LowDisk::record_growth`] needs to know of admitted writes.
pub(super) struct GrowthCheck {
    names: Vec<Option<Name>>,
    /// The views that the pipeline itself asked for.
    views_after: Vec<u32>,
}

impl LowDisk {
    pub(crate) fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    pub(crate) fn set(&self, is_on: bool) {
        self.is_on.store(is_on, Ordering::Relaxed);
        if !is_on {
            self.growing.lock().clear();
        }
    }

    /// Decides whether writes may be proposed; `None` if one of them may grow the state. Admitted writes are changed
    /// so that the state can be measured before and after each.
    #[hostd_planted::site("refuse-freeing")]
    pub(super) fn admit(&self, view: &View, writes: &mut Writes<'_>) -> Option<GrowthCheck> {
        let names: Vec<_> = writes.commands.iter().copied().map(name).collect();
        let growing = self.growing.lock();
        let admitted = writes.commands.iter().zip(&names).all(|(command, name)| {
            let grows = name.as_ref().is_some_and(|name| growing.contains(name));
            !grows && brings_no_data(view, command)
        });
        if !admitted {
            return None;
        }
        // `Wake` changes nothing that would not change anyway. The view after it is the baseline.
        writes.commands.insert(0, &Command::Wake);
        let every = (1..=writes.commands.len() as u32).collect();
        let views_after = std::mem::replace(&mut writes.views_after, every);
        Some(GrowthCheck { names, views_after })
    }

    /// Remembers the commands that grew the state, and removes from the result what [`LowDisk::admit`] has added.
    pub(super) fn record_growth(&self, check: GrowthCheck, applied: &mut Completed) {
        drop(applied.outcomes.remove(0));
        let grows = |states: &[Arc<View>]| match states {
            [before, .., after] => size(after) > size(before),
            _ => false,
        };
        if grows(&applied.views) {
            let calls = check.names.into_iter().zip(applied.views.windows(2));
            let grew = calls.filter_map(|(name, states)| name.filter(|_| grows(states)));
            self.growing.lock().extend(grew);
        }
        let wanted = check.views_after.iter();
        let wanted = wanted.map_while(|after| applied.views.get(*after as usize));
        applied.views = wanted.map(Arc::clone).collect();
    }
}

/// The error for a write that low-disk mode refuses.
pub(crate) fn no_space(config: &ReplicaConfig) -> Failure {
    Failure::new(
        FailureCode::NoSpace,
        format!(
            "the disk of node {}, which leads, is almost full; nothing was started. Only commands that free space are \
                 accepted, such as DEL, and those that take access away. Make room in the file system of {}: other writes \
                 then go on by themselves",
            config.id,
            config.state_file.display()
        ),
    )
}

/// The command that a call names.
fn name(command: &Command) -> Option<Name> {
    let Command::Call {
        plugin, command, ..
    } = command
    else {
        return None;
    };
    let plugin = plugin.as_ref().map(|plugin| plugin.to_lowercase());
    Some((plugin, command.to_lowercase()))
}

/// Bytes that plugins have stored.
fn size(view: &View) -> u64 {
    view.plugins()
        .list()
        .iter()
        .map(|plugin| plugin.data_bytes)
        .sum()
}

fn brings_no_data(view: &View, command: &Command) -> bool {
    match command {
        Command::Call {
            plugin,
            command,
            arguments,
            ..
        } => {
            let described = view.resolve(plugin.as_deref(), command, arguments);
            described.is_ok_and(needs_no_data)
        }
        _ => command.operation().1.is_served_on_low_disk,
    }
}

/// Whether a command can be called with nothing but keys and numbers.
fn needs_no_data(described: &CommandDescription) -> bool {
    described.arguments.iter().all(|argument| {
        let is_number = matches!(argument.value, ArgumentType::Integer | ArgumentType::Double);
        let is_needed = matches!(
            argument.kind,
            ArgumentKind::Required | ArgumentKind::Repeated
        );
        !is_needed || argument.is_key || is_number
    })
}

#[cfg(test)]
mod tests {
    use hostd_machine::{Engine, Machine};
    use hostd_protocol::{PolicyChange, TokenChange};
    use redb::backends::InMemoryBackend;

    use super::*;

    #[test]
    fn access_can_be_taken_away_and_not_given() {
        let engine = Arc::new(Engine::new(hostd_machine::FEATURES).unwrap());
        let machine = Machine::open(engine, InMemoryBackend::new()).unwrap();
        let view = machine.views().latest();
        let name = || "bob".to_owned();
        let changes = [
            (PolicyChange::Revoke(Vec::new()), true),
            (PolicyChange::RemoveUser { name: name() }, true),
            (PolicyChange::RevokeCertificates { name: name() }, true),
            (PolicyChange::Allow(Vec::new()), false),
            (PolicyChange::AcceptCertificates { name: name() }, false),
        ];
        for (change, accepted) in changes {
            let command = Command::Policy {
                principal: "admin".into(),
                change,
            };
            assert_eq!(brings_no_data(&view, &command), accepted, "{command:?}");
        }
        let revoked = Command::Token {
            principal: "admin".into(),
            change: TokenChange::Revoke { id: "t".into() },
        };
        assert!(brings_no_data(&view, &revoked));
    }
}
