//! Finds the author's source lines at which a call has stopped. They go to the log, never into an outcome.
//!
//! The build writes them into a custom section of the component: see docs/reference/plugins/other-languages.md.

use serde::{Deserialize, Serialize};
use wasmparser::{BinaryReader, BinaryReaderError};
use wasmtime::WasmBacktrace;

pub(super) const SECTION: &str = "hostd-lines";

/// The lines of a component's main module.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct SourceLines {
    files: Vec<String>,
    /// A function's index, an offset in its body, and the file and line of the code from there on. Sorted. Line 0 is code that
    /// the author has not written.
    rows: Vec<[u32; 4]>,
}

impl SourceLines {
    /// Reads the section. A malformed one has no lines.
    pub(super) fn parse(section: &[u8]) -> Self {
        let read = || -> Result<Self, BinaryReaderError> {
            let (mut reader, mut lines) = (BinaryReader::new(section, 0), Self::default());
            for _ in 0..reader.read_var_u32()? {
                lines.files.push(reader.read_string()?.to_owned());
            }
            while !reader.eof() {
                let mut number = || reader.read_var_u32();
                lines
                    .rows
                    .push([number()?, number()?, number()?, number()?]);
            }
            lines.rows.sort_unstable();
            Ok(lines)
        };
        read().unwrap_or_default()
    }

    /// The offsets of a function's rows, in their order, for a rewriter to move them.
    pub(super) fn offsets_in(&mut self, function: u32) -> impl Iterator<Item = &mut u32> {
        let first = self.rows.partition_point(|row| row[0] < function);
        let rows = self.rows[first..].iter_mut();
        rows.take_while(move |row| row[0] == function)
            .map(|row| &mut row[1])
    }

    /// Gives the functions other indexes, in the same order.
    pub(super) fn renumber(&mut self, moved: impl Fn(u32) -> u32) {
        for row in &mut self.rows {
            row[0] = moved(row[0]);
        }
    }

    /// The author's places in a backtrace, such as `src/lib.rs:12`, each once. The innermost comes first.
    pub(super) fn places(&self, backtrace: &WasmBacktrace) -> Vec<String> {
        let mut places = Vec::new();
        for frame in backtrace.frames() {
            // The other modules are adapters.
            let is_main = frame.module().get_export("memory").is_some();
            let offset = frame.func_offset().unwrap_or(0) as u32;
            if let Some(place) = self.place(frame.func_index(), offset)
                && is_main
                && !places.contains(&place)
            {
                places.push(place);
            }
        }
        places
    }

    fn place(&self, function: u32, offset: u32) -> Option<String> {
        let behind = (self.rows).partition_point(|row| (row[0], row[1]) <= (function, offset));
        let &[found, _, file, line] = self.rows[..behind].last()?;
        let file = self.files.get(file as usize)?;
        (found == function && line > 0).then(|| format!("{file}:{line}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_holds_up_to_the_next_one_of_its_function() {
        let section = b"\x01\x04a.rs\x07\x00\x00\x0c\x07\x09\x00\x00\x07\x14\x00\x0d";
        let lines = SourceLines::parse(section);
        let place = |function, offset| lines.place(function, offset).unwrap_or_default();
        let places = [(6, 0), (7, 8), (7, 9), (7, 99), (8, 0)].map(|(f, at)| place(f, at));
        assert_eq!(places, ["", "a.rs:12", "", "a.rs:13", ""]);
        for length in 0..section.len() {
            assert_ne!(SourceLines::parse(&section[..length]).rows.len(), 3);
        }
    }
}
