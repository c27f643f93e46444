//! Runs the methods with `#[invariant]`, which the host calls as reads named `invariant:NAME`.

use crate::arguments::Arguments;
use crate::table::{Declared, decode_row};
use crate::{Rejection, Result, View};

/// Returns a [`Rejection`] with the code `broken` unless a condition is true. It is the short way for an
/// [invariant](macro@crate::invariant) to fail.
///
/// The message is written as for `format!`. Without one, it quotes the condition.
#[macro_export]
macro_rules! ensure {
    ($condition:expr $(,)?) => {
        $crate::ensure!($condition, "`{}` is false", ::core::stringify!($condition))
    };
    ($condition:expr, $($message:tt)+) => {
        if !$condition {
            let rejection = $crate::Rejection::new("broken", ::std::format!($($message)+));
            return ::core::result::Result::Err(rejection.into());
        }
    };
}

/// An invariant.
#[derive(Debug)]
pub struct InvariantInfo {
    /// Its name.
    pub name: &'static str,
    /// What holds; may be empty.
    pub summary: &'static str,
    /// The table of which it checks each row.
    pub table: Option<&'static str>,
    /// Calls its method. The bytes are the stored row, if it has a table.
    pub run: fn(&View, &[u8]) -> Result<()>,
}

/// What an invariant or an ownership check can take after the view.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a table of this plugin",
    note = "invariants and ownership checks have no arguments: they take the row of a table that #[plugin(tables = […])] lists"
)]
pub trait CheckedRow {
    /// The name of its table.
    const TABLE_NAME: &'static str;

    /// Decodes a stored row.
    fn from_row(row: &[u8]) -> Self;
}

#[diagnostic::do_not_recommend]
impl<R: Declared> CheckedRow for R {
    const TABLE_NAME: &'static str = R::TABLE.name;

    fn from_row(row: &[u8]) -> Self {
        decode_row::<R, R>(None, row)
    }
}

/// The return types of a method with `#[invariant]`. Any reply means that it holds, so `false` must not be one.
#[diagnostic::on_unimplemented(
    message = "an invariant cannot return `{Self}`",
    note = "return `Result<()>`, and fail with `ensure!(condition, \"message\")`"
)]
pub trait InvariantResult {
    /// Its outcome.
    fn into_outcome(self) -> Result<()>;
}

impl InvariantResult for () {
    fn into_outcome(self) -> Result<()> {
        Ok(())
    }
}

#[diagnostic::do_not_recommend]
impl<E: Into<Rejection>> InvariantResult for Result<(), E> {
    fn into_outcome(self) -> Result<()> {
        self.map_err(Into::into)
    }
}

/// Runs the invariant that a read names, if it names one.
#[cold]
#[inline(never)]
pub(crate) fn run(
    groups: &[&[InvariantInfo]],
    command: &[u8],
    arguments: &mut Arguments,
) -> Option<Result<()>> {
    let name = command.strip_prefix(b"invariant:")?;
    let mut all = groups.iter().copied().flatten();
    let invariant = all.find(|one| one.name.as_bytes() == name)?;
    let row = arguments.word().unwrap_or_default();
    Some((invariant.run)(&View::new(), &row))
}

/// The invariant at a position, counted through all groups.
const fn nth<'a>(
    mut groups: &[&'a [InvariantInfo]],
    mut index: usize,
) -> Option<&'a InvariantInfo> {
    while let [group, later @ ..] = groups {
        if index < group.len() {
            return Some(&group[index]);
        }
        (groups, index) = (later, index - group.len());
    }
    None
}

/// The groups, or none if they are all empty: a plugin without invariants then has no code for them.
///
/// # Panics
/// If two invariants have the same name. That happens while the plugin is compiled.
pub const fn all_invariants(
    groups: &'static [&'static [InvariantInfo]],
) -> &'static [&'static [InvariantInfo]] {
    let mut count = 0;
    while let Some(one) = nth(groups, count) {
        count += 1;
        let mut later = count;
        while let Some(other) = nth(groups, later) {
            assert!(
                !one.name.eq_ignore_ascii_case(other.name),
                "two invariants of the plugin have the same name"
            );
            later += 1;
        }
    }
    if count == 0 { &[] } else { groups }
}
