//! Runs the methods with `#[may_see]` and `#[may_change]`, which the host calls as reads named `may-see:TABLE` and
//! `may-change:TABLE`.

use crate::arguments::Arguments;
use crate::invariants::CheckedRow;
use crate::{Rejection, Result, View};

/// What a call does to a row, for a method with [`#[may_change]`](macro@crate::may_change).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change<R> {
    /// The row before the call; `None` if the call inserts it.
    pub before: Option<R>,
    /// The row after the call; `None` if the call deletes it.
    pub after: Option<R>,
    /// The names of the fields that an update changes, without shared ones. Empty for an insert or a delete.
    pub fields: Vec<String>,
}

/// An ownership check.
#[derive(Debug)]
pub struct OwnershipInfo {
    /// The table whose rows it checks.
    pub table: &'static str,
    /// `see` or `change`.
    pub action: &'static str,
    /// The fields that everybody may see or change.
    pub fields: &'static [&'static str],
    /// The commands that it does not check.
    pub except: &'static [&'static str],
    /// Calls its method with the stored row that is asked about, and the call's further words.
    pub run: fn(&View, &[u8], &mut Arguments) -> bool,
}

/// Decodes the row before and after a change, each empty or the byte 1 and the stored row, and then the names of the changed fields.
pub fn decode_change<R: CheckedRow>(words: &mut Arguments) -> Change<R> {
    let [before, after] = [(); 2].map(|()| words.word()?.get(1..).map(R::from_row));
    let name = || Some(String::from_utf8_lossy(&words.word()?).into_owned());
    let fields = core::iter::from_fn(name).collect();
    Change {
        before,
        after,
        fields,
    }
}

/// The return types of an ownership check.
#[diagnostic::on_unimplemented(
    message = "an ownership check cannot return `{Self}`",
    note = "return `bool` or `Result<bool>`: true if the caller may"
)]
pub trait OwnershipResult {
    /// Whether the caller may. A rejection means no.
    fn allows(self) -> bool;
}

#[diagnostic::do_not_recommend]
impl OwnershipResult for bool {
    fn allows(self) -> bool {
        self
    }
}

#[diagnostic::do_not_recommend]
impl<E: Into<Rejection>> OwnershipResult for Result<bool, E> {
    fn allows(self) -> bool {
        self.unwrap_or(false)
    }
}

/// Runs the check that a read names, if it names one.
#[cold]
#[inline(never)]
pub(crate) fn run(
    groups: &[&[OwnershipInfo]],
    command: &[u8],
    arguments: &mut Arguments,
) -> Option<bool> {
    let name = str::from_utf8(command.strip_prefix(b"may-")?).ok()?;
    let named = name.split_once(':')?;
    let mut all = groups.iter().copied().flatten();
    let check = all.find(|one| (one.action, one.table) == named)?;
    let row = arguments.word().unwrap_or_default();
    Some((check.run)(&View::new(), &row, arguments))
}

/// The groups, or none if they are all empty: a plugin without ownership checks then has no code for them.
pub const fn all_ownership(
    groups: &'static [&'static [OwnershipInfo]],
) -> &'static [&'static [OwnershipInfo]] {
    match groups {
        [[], later @ ..] => all_ownership(later),
        _ => groups,
    }
}
