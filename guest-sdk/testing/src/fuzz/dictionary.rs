//! The constants in a plugin's source files. They have what its scripts leave out, such as the other types of a webhook's
//! events, the statuses that a handler knows, and limits.

use std::collections::BTreeSet;
use std::path::Path;

use hostd_schema::{Schema, Type};

use super::model::Column;

const EXTENSIONS: [&str; 5] = ["rs", "go", "ts", "js", "py"];
const NOT_ITS_OWN: [&str; 6] = [
    "hostd-sdk",
    "node_modules",
    "target",
    "test",
    "tests",
    "vendor",
];

/// The directory may be any, such as a home directory.
const DEPTH_MAX: usize = 3;
const FILE_BYTES_MAX: u64 = 256 << 10;
const WORDS_MAX: usize = 20_000;

/// How many words before and after one count as its alternatives.
const NEAR: usize = 12;

#[derive(Clone, Default)]
pub(super) struct Dictionary {
    /// Texts in quotes that are one word, in the order of the source. Each says whether something is compared with it.
    pub(super) words: Vec<(String, bool)>,
    pub(super) numbers: Vec<i128>,
    /// The words, and the variants of enums.
    states: BTreeSet<String>,
    /// The columns in which the scripts have stored texts of their own. A team that is named `paid` is in no other state for that.
    pub(super) free_texts: BTreeSet<Column>,
}

impl Dictionary {
    pub(super) fn new(directory: &Path, schema: &Schema) -> Self {
        let mut dictionary = Self::default();
        dictionary.read_directory(directory, DEPTH_MAX);
        dictionary.numbers.sort_unstable();
        dictionary.numbers.dedup();
        let states = &mut dictionary.states;
        states.extend(dictionary.words.iter().map(|it| it.0.clone()));
        states.extend(["true".into(), "false".into(), "0".into()]);
        let rows = schema.tables.iter().map(|it| &it.row);
        let mut types: Vec<_> = rows.chain(schema.types.values()).collect();
        while let Some(ty) = types.pop() {
            if let Type::Enum(variants) = ty {
                states.extend(variants.iter().map(|it| it.name.clone()));
            }
            types.extend(ty.children());
        }
        dictionary
    }

    fn read_directory(&mut self, directory: &Path, depth: usize) {
        let entries = directory.read_dir().into_iter().flatten().flatten();
        for path in entries.map(|it| it.path()).collect::<BTreeSet<_>>() {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            if name.starts_with('.')
                || NOT_ITS_OWN.contains(&&*name)
                || self.words.len() > WORDS_MAX
            {
                continue;
            }
            if path.is_dir() && depth > 0 {
                self.read_directory(&path, depth - 1);
            } else if EXTENSIONS
                .iter()
                .any(|it| path.extension() == Some(it.as_ref()))
                && path
                    .metadata()
                    .is_ok_and(|it| it.is_file() && it.len() <= FILE_BYTES_MAX)
                && let Ok(source) = std::fs::read(&path)
            {
                self.read(&String::from_utf8_lossy(&source));
            }
        }
    }

    fn read(&mut self, source: &str) {
        let is_word = |c: char| c.is_alphanumeric() || "_-.:/".contains(c);
        for line in source.lines().map(str::trim) {
            if ["//", "/*", "*", "import "]
                .iter()
                .any(|it| line.starts_with(it))
            {
                continue;
            }
            let parts: Vec<_> = line
                .split(if line.contains('"') { '"' } else { '\'' })
                .collect();
            for around in parts.windows(3).step_by(2) {
                let (before, word, after) =
                    (around[0].trim_end(), around[1], around[2].trim_start());
                if (1..=48).contains(&word.len())
                    && word.chars().all(is_word)
                    && !before.ends_with("json:")
                {
                    let is_compared = line.starts_with("case ")
                        || ["==", "!="].iter().any(|it| before.ends_with(it))
                        || ["=>", "| ", "if "].iter().any(|it| after.starts_with(it));
                    self.words.push((word.to_owned(), is_compared));
                }
            }
            let tokens = line.split(|c: char| !c.is_alphanumeric() && c != '_');
            let number = |token: &str| token.trim_end_matches('n').replace('_', "").parse::<u32>();
            self.numbers.extend(tokens.flat_map(number).map(i128::from));
        }
    }

    /// The words that the source may expect in place of this one. A likelier one is there several times.
    pub(super) fn alternatives(&self, word: &str) -> Vec<String> {
        let mut found = Vec::new();
        let group = word.split_once(['.', '_']).map(|it| &word[..=it.0.len()]);
        let places: Vec<_> = (0..self.words.len())
            .filter(|at| self.words[*at].0 == word)
            .collect();
        for (at, (other, is_compared)) in self.words.iter().enumerate() {
            let is_near = places.iter().any(|place| place.abs_diff(at) <= NEAR);
            let times = match (is_near, is_compared) {
                _ if other == word => 0,
                _ if group.is_some_and(|group| other.starts_with(group)) => 16,
                (true, true) => 6,
                (true, false) => 1,
                (false, _) => usize::from(*is_compared && places.is_empty()),
            };
            found.extend(std::iter::repeat_n(other.clone(), times));
        }
        found
    }

    pub(super) fn has(&self, word: &str) -> bool {
        self.states.contains(word)
    }

    /// A value itself if it can stand for a state, and else only its sign.
    pub(super) fn class_of<'a>(&self, value: &'a str) -> &'a str {
        match value {
            _ if self.has(value) => value,
            _ if value.starts_with('-') => "-",
            _ => "",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_other_cases_of_a_switch_are_the_likeliest_alternatives() {
        let mut dictionary = Dictionary::default();
        dictionary.read(
            "// \"comment\" 7\ncase 'charge.paid':\n  fail(\"late\", \"it is late\", 402, 1_000n)\ncase \"charge.failed\":",
        );
        assert_eq!(dictionary.numbers, [402, 1000]);
        let mut expected = vec!["late"];
        expected.extend(["charge.failed"; 16]);
        assert_eq!(dictionary.alternatives("charge.paid"), expected);
    }
}
