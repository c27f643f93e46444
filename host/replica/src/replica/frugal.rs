//! Writes while the leader's disk is almost full: only commands that free space or take access away are accepted.
//!
//! This is decided here, before a command is logged; logged commands are applied equally on every node. A plugin does
//! not say what its commands do to the size of its state. So a call is accepted if it brings no data, which means that
//! all its required arguments are keys and numbers: `DEL key`, `FLUSHALL`, `EXPIRE key 60`. The change of size is
//! measured when it is applied. A command that made the state larger, as `INCR` of a new key does, is refused from then
//! on until there is room.

use std::sync::Arc;

use hostd_machine::View;
use hostd_planted::{self as planted, Bug};
use hostd_protocol::{
    ArgumentKind, ArgumentType, Command, CommandDescription, Failure, FailureCode, PluginChange,
    PolicyChange, TokenChange,
};
use tokio::time::Instant;

use super::{handle::Replica, shortage::Name};
use crate::{messages::Refusal, propose::Ended};

impl Replica {
    /// Logs commands as [`Replica::write_observed`] does, if they take no more room than they free.
    pub(super) async fn write_frugally(
        &self,
        commands: &[&Command],
        after: Vec<u32>,
        deadline: Instant,
    ) -> Result<Ended, Refusal> {
        let shortage = &self.inner.shortage;
        let names: Vec<_> = commands.iter().copied().map(name).collect();
        let admitted = {
            let (view, growing) = (self.views().latest(), shortage.growing.lock());
            let mut named = commands.iter().zip(&names);
            named.all(|(command, name)| {
                let grows = name.as_ref().is_some_and(|name| growing.contains(name));
                !grows && brings_no_data(&view, command)
            })
        };
        if !admitted || planted::active(Bug::RefuseFreeing) {
            return Err(Refusal::untouched(self.no_space()));
        }
        // It changes nothing that would not change anyway. The state after it is the one with which the others are
        // compared.
        let commands = [&[&Command::Wake], commands].concat();
        let every = (1..=commands.len() as u32).collect();
        let mut ended = self.log_observed(&commands, every, deadline).await?;
        drop(ended.outcomes.remove(0));
        let grows = |states: &[Arc<View>]| match states {
            [before, .., after] => size(after) > size(before),
            _ => false,
        };
        if grows(&ended.views) {
            let calls = names.into_iter().zip(ended.views.windows(2));
            let grew = calls.filter_map(|(name, states)| name.filter(|_| grows(states)));
            shortage.growing.lock().extend(grew);
        }
        let wanted = after
            .iter()
            .map_while(|after| ended.views.get(*after as usize));
        ended.views = wanted.map(Arc::clone).collect();
        Ok(ended)
    }

    /// The error for a write for which there is no room.
    pub(crate) fn no_space(&self) -> Failure {
        Failure::new(
            FailureCode::NoSpace,
            format!(
                "the disk of node {}, which leads, is almost full; nothing was started. Only commands that free space are \
                 accepted, such as DEL, and those that take access away. Make room in the file system of {}: other writes \
                 then go on by themselves",
                self.id(),
                self.inner.config.state_file.display()
            ),
        )
    }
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
    view.plugins().iter().map(|plugin| plugin.data_bytes).sum()
}

fn brings_no_data(view: &View, command: &Command) -> bool {
    match command {
        // Clients need a session to call anything. How many there are is limited.
        Command::Wake
        | Command::OpenSession { .. }
        | Command::CloseSession { .. }
        | Command::Transaction { .. }
        | Command::TransactionOfDatabases { .. } => true,
        Command::Plugin { change, .. } => matches!(
            change,
            PluginChange::Remove { .. }
                | PluginChange::Forget { .. }
                | PluginChange::Discard { .. }
        ),
        // Nobody keeps access because a disk is full. A revoked certificate takes a short row, once for each client.
        Command::Policy { change, .. } => matches!(
            change,
            PolicyChange::Revoke(_)
                | PolicyChange::RemoveUser { .. }
                | PolicyChange::RevokeCertificates { .. }
        ),
        Command::Timers { change, .. } => change.action == hostd_protocol::TimerAction::Drop,
        Command::Token { change, .. } => matches!(change, TokenChange::Revoke { .. }),
        Command::Call {
            plugin,
            command,
            arguments,
            ..
        } => {
            let described = view.resolve(plugin.as_deref(), command, arguments);
            described.is_ok_and(needs_no_data)
        }
        _ => false,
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
    use redb::backends::InMemoryBackend;

    use super::*;

    #[test]
    fn access_can_be_taken_away_and_not_given() {
        let engine = Arc::new(Engine::new().unwrap());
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
