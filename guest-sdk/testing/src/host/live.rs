//! What a read would cost as a live query.

use std::fmt;
use std::time::Duration;

use hostd_machine::{Budget, Query};
use serde_bytes::ByteBuf;

use super::Host;

/// When a live query runs again, besides after a write to what it has read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reruns {
    /// It has asked who calls, so subscribers do not share a run.
    pub is_per_caller: bool,
    /// It has read a clock, so it runs again each second.
    pub is_each_second: bool,
    /// It has asked whether a time has passed, and runs again after so long. Rounded up to milliseconds.
    pub after: Option<Duration>,
}

impl Host {
    /// Runs a read as a live query, and returns when it would run again.
    ///
    /// # Errors
    /// The plugins have no such read command, it takes other arguments, or the access rules refuse it.
    pub fn reruns(
        &mut self,
        command: &str,
        arguments: &[&str],
    ) -> Result<Reruns, crate::Rejection> {
        // A live query sees the time of the log.
        let _ = self.apply(super::tick());
        let arguments: Vec<_> = arguments.iter().copied().map(ByteBuf::from).collect();
        let query = Query {
            principal: &self.caller,
            claims: self.claims.as_ref(),
            plugin: self.has_command(command).then_some(&*self.plugin),
            command,
            arguments: &arguments,
        };
        let ran = self.view().query_tracked(query, Budget::Full);
        let (outcome, _, dependencies) = ran.expect("a query on memory has no faults");
        let breaches = self.breaches_of(&self.view(), query);
        self.breaches.extend(breaches);
        if let Err(rejection) = outcome
            && (ends_live_query(&rejection.code) || !self.allows(&self.caller, command, &arguments))
        {
            return Err(rejection);
        }
        let millis = |time: u64| time.saturating_sub(self.now()).div_ceil(1_000_000);
        Ok(Reruns {
            is_per_caller: dependencies.asked_caller,
            is_each_second: dependencies.has_read_clock,
            after: dependencies.deadline.map(millis).map(Duration::from_millis),
        })
    }
}

fn ends_live_query(code: &crate::RejectionCode) -> bool {
    use crate::RejectionCode::{InvalidArgument, ReadOnly, UnknownCommand, WrongArity};
    matches!(
        code,
        UnknownCommand | WrongArity | InvalidArgument | ReadOnly
    )
}

impl fmt::Display for Reruns {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let whom = if self.is_per_caller {
            "for each caller"
        } else {
            "shared"
        };
        write!(formatter, "{whom}; runs again after writes")?;
        match self.after {
            _ if self.is_each_second => write!(formatter, " and each second"),
            Some(after) => write!(formatter, " and in {}", humantime::format_duration(after)),
            None => Ok(()),
        }
    }
}
