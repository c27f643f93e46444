//! The custom section by which hostd names the author's lines when a call traps or runs out of fuel. Its format is in
//! docs/reference/plugins/other-languages.md.
//!
//! It has only the author's own files, by relative paths. So it is small, and the same on every machine.

use wasm_encoder::{ComponentSection as _, CustomSection, Encode as _};

/// A file, and a line in it.
pub(crate) type Place = (String, u32);

/// The content of the section.
#[derive(Default)]
pub(crate) struct SourceLines {
    files: Vec<String>,
    rows: Vec<u8>,
    /// The function, the file and the line of the last row.
    last: [u32; 3],
}

impl SourceLines {
    /// Says where the code of a function comes from, from an offset in its body on. `None` is code of others. Calls must be
    /// in the order of the code.
    pub(crate) fn add(&mut self, function: u32, offset: usize, place: Option<&Place>) {
        let (file, line) = place.map_or((0, 0), |(file, line)| {
            let known = self.files.iter().position(|known| known == file);
            let position = known.unwrap_or_else(|| {
                self.files.push(file.clone());
                self.files.len() - 1
            });
            (position as u32, *line)
        });
        // A function begins without a line.
        if [function, file, line] == self.last || (line == 0 && function != self.last[0]) {
            return;
        }
        self.last = [function, file, line];
        for number in [function, offset as u32, file, line] {
            number.encode(&mut self.rows);
        }
    }

    pub(crate) fn append_to(self, component: &mut Vec<u8>) {
        if self.rows.is_empty() {
            return;
        }
        let mut data = Vec::new();
        self.files.len().encode(&mut data);
        self.files.iter().for_each(|file| file.encode(&mut data));
        data.extend(self.rows);
        let section = CustomSection {
            name: "hostd-lines".into(),
            data: data.into(),
        };
        section.append_to_component(component);
    }
}
