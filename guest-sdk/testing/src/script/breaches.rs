//! Ends a script in which a call breaks an ownership check, unless the line `breaches` shows that.

use hostd_machine::Breach;

use super::Line;

/// The breaches that no line has shown yet.
#[derive(Default)]
pub(super) struct Unshown {
    /// Whether the running block has the line `breaches`.
    pub(super) waits: bool,
    lines: Vec<String>,
}

impl Unshown {
    /// Takes those of the line that has just run.
    pub(super) fn check(&mut self, new: &[Breach]) -> Line<()> {
        self.lines.extend(Breach::lines(new));
        if self.waits { Ok(()) } else { self.verdict() }
    }

    /// The line `breaches`.
    pub(super) fn show(&mut self) -> Vec<String> {
        std::mem::take(&mut self.lines)
    }

    pub(super) fn verdict(&mut self) -> Line<()> {
        if self.lines.is_empty() {
            return Ok(());
        }
        let advice = "Correct the command or its ownership check. If this is intended, add the line `breaches` after the call";
        Err(format!("{}\n{advice}", self.show().join("\n")).into())
    }
}
