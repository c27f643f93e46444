//! Turns calls into commands of the log, and back. It must not know how commands are proposed.

use std::mem::{swap, take};

use hostd_gateway::{Mode, Submission};
use hostd_protocol::{Command, Once, Principal};
use hostd_schema::ResolvedCall;
use serde_bytes::ByteBuf;

/// What the log gets in place of what the client has sent. A plain call has the default.
#[derive(Default)]
pub(crate) struct Settled {
    pub(crate) request_id: Option<Once>,
    pub(crate) substitutes: Vec<Substitute>,
}

/// The caller and the arguments with which one call is logged.
pub(crate) struct Substitute {
    /// The number of calls after it in its batch.
    pub(crate) behind: usize,
    pub(crate) principal: Principal,
    pub(crate) arguments: Vec<ByteBuf>,
}

impl Settled {
    /// Puts the substitutes into their commands, and keeps the client's values. A second call puts
    /// those back.
    fn exchange(&mut self, commands: &mut [Command]) {
        for substitute in &mut self.substitutes {
            let Some(Command::Call {
                principal,
                arguments,
                ..
            }) = commands.iter_mut().nth_back(substitute.behind)
            else {
                unreachable!("a batch ends with a command for each call");
            };
            swap(principal, &mut substitute.principal);
            swap(arguments, &mut substitute.arguments);
        }
    }
}

/// The commands for the log, and which of them are reads that need not be logged. They hold the names and arguments of the
/// calls until [`restore_calls`], so that nothing is copied.
pub(super) fn take_commands(
    calls: &mut [ResolvedCall],
    settled: &mut Settled,
    submission: &Submission<'_>,
) -> (Vec<Command>, Vec<bool>) {
    let (caller, mode) = (submission.caller, &submission.mode);
    let mut commands = Vec::with_capacity(calls.len() + 1);
    let mut is_read = Vec::with_capacity(calls.len() + 1);
    if let Mode::Transaction(watched) = mode {
        let count = u32::try_from(calls.len()).unwrap_or(u32::MAX);
        commands.push(Command::transaction(
            caller.identity.to_string(),
            count,
            watched.clone(),
        ));
        is_read.push(false);
    }
    let principal = Principal::new(&caller.identity, caller.claims.as_deref());
    for (principal, resolved) in std::iter::repeat_n(principal, calls.len()).zip(calls) {
        is_read.push(resolved.is_read() && !matches!(mode, Mode::Transaction(_)));
        let call = &mut resolved.call;
        commands.push(Command::Call {
            principal,
            plugin: call.plugin.take(),
            command: take(&mut call.command),
            arguments: take(&mut call.arguments),
            once: match (&settled.request_id, mode) {
                (Some(key), _) => Some(key.clone()),
                (_, Mode::Attempt) => call.once.clone().map(Once::into_attempt),
                _ => call.once.clone(),
            },
        });
    }
    settled.exchange(&mut commands);
    (commands, is_read)
}

pub(super) fn restore_calls(
    calls: &mut [ResolvedCall],
    settled: &mut Settled,
    mut commands: Vec<Command>,
) {
    settled.exchange(&mut commands);
    for (resolved, lent) in calls.iter_mut().rev().zip(commands.into_iter().rev()) {
        if let Command::Call {
            plugin,
            command,
            arguments,
            ..
        } = lent
        {
            let call = &mut resolved.call;
            (call.plugin, call.command, call.arguments) = (plugin, command, arguments);
        }
    }
}
