//! The lines that tell what a command did to timers and to requests of the outbox. A [`LogLine`](crate::LogLine) cannot gain
//! a field, so these facts are text, which older programs print as it is: `[timer-ran] 7 of shop, caused by 1200-3`.

use crate::{Logged, Revision};

const CAUSED_BY: &str = ", caused by ";

/// A line below a command about one timer, job or request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeferredLine<'a> {
    /// `timer`, also for a job, or `request`.
    pub sort: &'a str,
    /// What happened to it, such as `set` or `failed`.
    pub event: &'a str,
    /// The timer's name, or the request's number. It has no spaces.
    pub name: &'a str,
    /// More about it, for people.
    pub about: &'a str,
    /// The command that changed it last; `None` if it is new.
    pub cause: Option<Revision>,
}

impl<'a> DeferredLine<'a> {
    /// What stands for a name, or for a job's key, that may contain a secret. No name has parentheses.
    pub const HIDDEN: &'static str = "(secret)";

    /// Reads a line that is below a command. `None` if it is about something else.
    pub fn parse(logged: &'a Logged) -> Option<Self> {
        let Logged::Own { what, detail, .. } = logged else {
            return None;
        };
        let kind = what.split_once('-');
        let (sort, event) = kind.filter(|it| matches!(it.0, "timer" | "request"))?;
        let (name, rest) = detail.split_once(' ')?;
        let (about, cause) = rest.split_once(CAUSED_BY).unwrap_or((rest, ""));
        Some(Self {
            sort,
            event,
            name,
            about,
            cause: cause.parse().ok(),
        })
    }

    /// The reverse of [`Self::parse`].
    pub fn logged(&self) -> Logged {
        let cause = self.cause.map(|cause| format!("{CAUSED_BY}{cause}"));
        Logged::Own {
            principal: String::new(),
            what: format!("{}-{}", self.sort, self.event),
            detail: format!("{} {}{}", self.name, self.about, cause.unwrap_or_default()),
        }
    }

    /// Whether the timer or the request is still to run after this line's command.
    pub fn is_pending(&self) -> bool {
        matches!(self.event, "set" | "queued" | "postponed" | "retried")
    }
}
