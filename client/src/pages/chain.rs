//! The cursors between which the pages of a live list lie, by the rule in `docs/reference/live.md`.

use hostd_protocol::{CallError, Failure, FailureCode};

/// Pages that inserted rows can add to a list. Beyond them it drops its last ones.
const GROWTH_MAX: usize = 256;
/// After this many rounds of splits, the rows before the first gap are shown, so that fast writers cannot freeze a list.
const ROUNDS_MAX: u32 = 32;

/// An empty cursor is the beginning or the end of all rows.
#[derive(Debug, Default)]
struct Span {
    from: String,
    to: String,
    rows: Option<usize>,
}

impl Span {
    fn new(from: &str, to: &str, rows: Option<usize>) -> Self {
        let (from, to) = (from.into(), to.into());
        Self { from, to, rows }
    }
}

#[derive(Debug, Default)]
pub(super) struct Chain {
    spans: Vec<Span>,
    loads: usize,
    /// Rows of the largest page so far.
    size: usize,
    rounds: u32,
    /// The list has reached the last row, so it takes in those that are added behind it.
    follows_end: bool,
    /// The command has accepted a pair of cursors.
    has_pinned: bool,
}

impl Chain {
    pub(super) fn new() -> Self {
        Self {
            spans: vec![Span::default()],
            ..Self::default()
        }
    }

    /// The argument of each page.
    pub(super) fn cursors(&self) -> Vec<String> {
        let cursor = |span: &Span| match span.to.as_str() {
            "" => span.from.clone(),
            to => format!("{}.{to}", span.from),
        };
        self.spans.iter().map(cursor).collect()
    }

    /// Adds a page, unless the last one is open.
    pub(super) fn extend(&mut self) -> bool {
        let Some(last) = self.spans.last().filter(|last| !last.to.is_empty()) else {
            return false;
        };
        self.spans.push(Span::new(&last.to, "", None));
        (self.loads, self.follows_end) = (self.loads + 1, false);
        true
    }

    /// The command has refused a cursor. If it took them before, an upgrade has changed its query.
    pub(super) fn restart(&mut self) -> Result<(), CallError> {
        let before = std::mem::replace(self, Self::new());
        before.has_pinned.then_some(()).ok_or_else(unsupported)
    }

    /// Takes each page's number of rows and `next`, all of one revision. Returns how many of these pages can be shown.
    pub(super) fn advance(&mut self, pages: &[(usize, &str)]) -> Result<usize, CallError> {
        let (mut spans, mut shown) = (Vec::<Span>::new(), 0);
        let (mut has_gap, mut last_has_shrunk) = (false, false);
        for (span, &(rows, next)) in self.spans.iter().zip(pages) {
            if !next.is_empty() && next == span.from {
                return Err(unsupported());
            }
            self.size = self.size.max(rows);
            self.has_pinned |= !span.to.is_empty();
            shown += usize::from(!has_gap);
            let is_cut = !next.is_empty() && next != span.to;
            // Only removals cause joins. Otherwise pages that a command filters would be joined and split for ever.
            let has_shrunk = Some(rows) < span.rows;
            if let Some(last) = spans.last_mut()
                && let Some(sum) = last.rows.map(|before| before + rows)
                && !is_cut
                && (has_shrunk || last_has_shrunk)
                && sum <= self.size / 2
            {
                (last.to, last.rows, last_has_shrunk) = (next.into(), Some(sum), true);
            } else {
                spans.push(Span::new(&span.from, next, Some(rows)));
                last_has_shrunk = has_shrunk;
            }
            if next.is_empty() {
                self.follows_end = true;
                break;
            }
            if is_cut && (!span.to.is_empty() || self.follows_end) {
                spans.push(Span::new(next, &span.to, None));
                has_gap = true;
            }
        }
        spans.truncate(GROWTH_MAX + 2 * self.loads);
        self.spans = spans;
        self.rounds = if has_gap { self.rounds + 1 } else { 0 };
        let waits = has_gap && self.rounds < ROUNDS_MAX;
        Ok(if waits { 0 } else { shown })
    }
}

fn unsupported() -> CallError {
    let message = "the command does not take the cursors of live pages: it must call `page` once, or filter in a paged query; if the plugin was built with an SDK before 0.4, build it again with `hostctl plugin build`";
    Failure::new(FailureCode::Unsupported, message).into()
}
