//! What all parts must know about an operation: who may ask for it, when a node serves it, how it is retried, and how logs
//! show it. [`Request::operation`](crate::Request::operation) and [`Command::operation`](crate::Command::operation) declare
//! each one, so that no other crate keeps a list of operations.

mod declarations;
#[cfg(test)]
mod tests;

use std::borrow::Cow;

pub use self::declarations::{CERTIFICATES, EXACT_RULES, ISSUERS, OUTBOX, TYPED_CALLERS};
use crate::{Failure, FailureCode};

type Text = Cow<'static, str>;

/// The declaration of an operation. Its right and its retry have no default, and each other default is the strict one.
#[derive(Clone, Debug)]
pub struct Operation {
    /// Who may ask for it.
    pub right: Right,
    /// What a client, or a node that forwards it, does if the answer is missing.
    pub retry: Retry,
    /// Its words in the audit log, without values and secrets.
    pub audit: Text,
    /// The audit log notes every outcome, and not only refusals.
    pub is_audited: bool,
    /// A node refuses it while the cluster lacks this.
    pub needs: Option<Feature>,
    /// A node answers it before it is a member.
    pub is_local: bool,
    /// A node answers it although it is overloaded.
    pub is_vital: bool,
    /// A node answers it while it waits for the cluster's first access rule.
    pub is_served_before_rules: bool,
    /// A node without a majority serves an administrator by the access rules that it knows.
    pub is_served_without_quorum: bool,
    /// Low-disk mode accepts its command.
    pub is_served_on_low_disk: bool,
    /// Kind and details of its command in `hostctl log show`, without secrets. If `None`, [`Self::audit`] is shown.
    pub shown: Option<(Text, Text)>,
}

/// The right that an operation needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    /// Any access rule. Whatever reads or writes data checks its keys as well.
    Enter,
    /// The rule `observe`.
    Observe,
    /// The rule `admin`, by the newest rules. The machine checks it again for a command.
    Administer,
    /// No client asks for it: a node logs the command by itself.
    Node,
}

/// Whether an operation changes anything, and whether it may be sent twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    /// A read that may go to several nodes.
    Read,
    /// A read that goes to one node.
    ReadOnce,
    /// A change that takes effect once, however often it is sent.
    Idempotent,
    /// A change that is sent once. Without an answer its outcome is unknown.
    ChangeOnce,
}

/// Something that clusters have from a cluster version on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Feature {
    /// The first cluster version with it.
    pub version: u32,
    /// What an older hostd does not do, such as "has no outbox". Outcomes of commands have this text, so it never changes.
    pub lack: &'static str,
}

impl Feature {
    /// The error in a cluster that lacks it.
    pub fn unsupported(self) -> Failure {
        let message = format!(
            "a node of this cluster runs an older hostd that {}: upgrade it first; `hostctl status` shows the versions",
            self.lack
        );
        Failure::new(FailureCode::Unsupported, message)
    }
}

fn declare(right: Right, retry: Retry, audit: impl Into<Text>) -> Operation {
    Operation {
        right,
        retry,
        audit: audit.into(),
        is_audited: right == Right::Administer,
        needs: None,
        is_local: false,
        is_vital: false,
        is_served_before_rules: false,
        is_served_without_quorum: false,
        is_served_on_low_disk: false,
        shown: None,
    }
}

impl Operation {
    fn since(mut self, feature: Feature) -> Self {
        self.needs = Some(feature);
        self
    }

    fn unaudited(mut self) -> Self {
        self.is_audited = false;
        self
    }

    fn local(mut self) -> Self {
        self.is_local = true;
        self
    }

    fn vital(mut self) -> Self {
        self.is_vital = true;
        self
    }

    fn before_rules(mut self) -> Self {
        self.is_served_before_rules = true;
        self
    }

    fn without_quorum(mut self) -> Self {
        self.is_served_without_quorum = true;
        self
    }

    fn on_low_disk(mut self) -> Self {
        self.is_served_on_low_disk = true;
        self
    }

    fn shown_as(mut self, kind: impl Into<Text>, details: impl Into<Text>) -> Self {
        self.shown = Some((kind.into(), details.into()));
        self
    }
}
