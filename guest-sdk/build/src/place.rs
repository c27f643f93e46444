//! Finds the line of a query's problem in the plugin's sources.
//!
//! A query may be joined from several constants, so only its text leads there. That works alike in each language.

use std::fs;
use std::path::{Path, PathBuf};

use crate::{Inputs, Language, Options};

/// `PATH:LINE` of a position in a query's SQL, if a source of the plugin in this directory has the text there.
pub fn place_of_sql(sql: &str, position: usize, directory: &Path) -> Option<String> {
    let mut inputs = Inputs::default();
    Language::of(directory)
        .ok()?
        .add_inputs(directory, &Options::default(), &mut inputs)
        .ok()?;
    let places = inputs.files.iter().filter_map(|file| {
        let (bytes, line) = best_match(sql, position, &fs::read_to_string(file).ok()?)?;
        Some((bytes, format!("{}:{line}", from_here(file).display())))
    });
    places
        .max_by_key(|(bytes, _)| *bytes)
        .map(|(_, place)| place)
}

/// A path relative to the current directory, if it is below it.
pub fn from_here(path: &Path) -> PathBuf {
    let here = std::env::current_dir().ok();
    here.as_deref()
        .and_then(|here| path.strip_prefix(here).ok())
        .unwrap_or(path)
        .to_owned()
}

/// Where a source has the most of the text around a position of the SQL: how many bytes, and the line of that position.
fn best_match(sql: &str, position: usize, source: &str) -> Option<(usize, usize)> {
    const BYTES_MIN: usize = 8;
    // JavaScript, Go and Rust read the line ends of Windows as plain ones.
    let source = source.replace("\r\n", "\n");
    let (before, after) = sql.as_bytes().split_at(position);
    let equal = |at: usize| {
        let (left, right) = source.as_bytes().split_at(at);
        let ahead = after
            .iter()
            .zip(right)
            .take_while(|(one, other)| one == other)
            .count();
        let behind = before
            .iter()
            .rev()
            .zip(left.iter().rev())
            .take_while(|(one, other)| one == other);
        // The text of one query can be the beginning of another's.
        let ends_literal =
            ahead == after.len() && right.get(ahead).is_some_and(|it| b"\"'`".contains(it));
        if ahead == 0 {
            0
        } else {
            ahead + behind.count() + usize::from(ends_literal)
        }
    };
    let (bytes, at) = (0..source.len())
        .map(|at| (equal(at), at))
        .max()
        .filter(|(bytes, _)| *bytes >= BYTES_MIN)?;
    Some((
        bytes,
        1 + source
            .bytes()
            .take(at)
            .filter(|byte| *byte == b'\n')
            .count(),
    ))
}

#[cfg(test)]
mod tests {
    use super::best_match;

    #[test]
    fn a_word_is_found_in_the_constant_that_has_its_surroundings() {
        let source = "const titel = 1;\r\nconst FIELDS = `a.id,\r\n  a.titel`;\r\nconst sql = `select ${FIELDS} from articles a`;";
        let sql = "select a.id,\n  a.titel from articles a";
        let line = |word| best_match(sql, sql.find(word).unwrap(), source).map(|it| it.1);
        assert_eq!([line("titel"), line("articles")], [Some(3), Some(4)]);
        assert_eq!(best_match(sql, 0, "set"), None);
    }

    #[test]
    fn a_query_is_not_taken_for_a_longer_one() {
        let source =
            "a(`select x from t limit 1`)\nb(`select x from t`)\nc(`select x from t limit 2`)";
        assert_eq!(best_match("select x from t", 7, source).unwrap().1, 2);
    }
}
