//! Chooses the steps that lie between two versions.

use hostd_schema::Schema;
use hostd_schema::steps::{Chain, Direction, Standing};

use crate::data::tables::indexes::Indexes;
use crate::sandbox::Plugin;

/// The way from one version's rows to another's, if the steps of one begin with those of the other.
pub fn chain_between(old: &Plugin, new: &Plugin, is_guarded: bool) -> Option<Chain> {
    let ran: Vec<_> = old.steps.names().map(|it| it.0).collect();
    match new.steps.standing(&ran) {
        Standing::Pending(_) if is_guarded => Some(guarded(old, new, 0)),
        Standing::Ahead(undone) if is_guarded => Some(guarded(old, new, undone.len())),
        Standing::Pending(first) => Some(forward(old.schema(), new, first)),
        Standing::Ahead(undone) => Some(backward(old, new, undone.len())),
        Standing::Diverged { .. } => None,
    }
}

#[hostd_planted::site("repeat-step", "skip-step")]
pub(crate) fn forward(old: &Schema, new: &Plugin, first: usize) -> Chain {
    let (code, range) = ((&*new.steps, &**new.schema()), first..new.steps.all().len());
    Chain::new([old, new.schema()], code, range, Direction::Up)
}

/// Takes back the last `count` steps.
pub(crate) fn backward(old: &Plugin, new: &Plugin, count: usize) -> Chain {
    let end = old.steps.all().len();
    let (code, range) = (
        (&*old.steps, &**old.schema()),
        end.saturating_sub(count)..end,
    );
    Chain::new([old.schema(), new.schema()], code, range, Direction::Down)
}

/// The way of a rollback to `new`, which takes back the last `count` steps and counts what it
/// would lose.
#[hostd_planted::site("unguarded-rollback")]
pub(crate) fn guarded(old: &Plugin, new: &Plugin, count: usize) -> Chain {
    let first = old.steps.all().len().saturating_sub(count);
    Chain::rollback([old.schema(), new.schema()], &old.steps, first)
}

impl Plugin {
    /// Whether it can read the rows that another version writes.
    pub fn reads_rows_of(&self, other: &Self) -> bool {
        let (own, version) = (self.description(), other.description().state_version);
        (own.state_version == version || own.reads_state_versions.contains(&version))
            && self.needs_no_step_after(other)
    }

    /// Whether it has exactly the steps of another version.
    pub fn has_steps_of(&self, other: &Self) -> bool {
        let [own, other] = [self, other].map(|it| it.steps.names().map(|it| it.0));
        own.eq(other)
    }

    /// Whether no step changes a row on the way from another version to this one.
    pub fn needs_no_step_after(&self, other: &Self) -> bool {
        self.has_steps_of(other) || chain_between(other, self, false).is_some_and(|it| it.is_idle())
    }

    /// Whether it has an index that another version does not maintain.
    pub fn adds_indexes_to(&self, other: &Self) -> bool {
        let added = Indexes::of(self.schema()).without(&Indexes::of(other.schema()).prefixes());
        !added.prefixes().is_empty()
    }
}
