//! Reads `bugs.txt`, which describes its format.

use std::sync::LazyLock;

/// The file as messages name it.
pub(crate) const FILE: &str = "host/support/planted/bugs.txt";

/// A bug or a fault. See `hostd_planted::Bug`.
#[derive(Default)]
pub(crate) struct Declaration {
    pub(crate) number: usize,
    pub(crate) name: &'static str,
    pub(crate) description: &'static str,
    pub(crate) is_fault: bool,
    pub(crate) only: Vec<&'static str>,
    pub(crate) load: Vec<&'static str>,
    pub(crate) seed: Option<u64>,
    pub(crate) seconds: Option<u32>,
    pub(crate) script: Option<&'static str>,
    pub(crate) check: &'static str,
    pub(crate) finding: &'static str,
    pub(crate) hunks: Vec<Hunk>,
}

/// One replacement in one function. `old` and `new` both include the context.
#[derive(Default)]
pub(crate) struct Hunk {
    pub(crate) line: usize,
    pub(crate) file: &'static str,
    pub(crate) function: &'static str,
    pub(crate) old: String,
    pub(crate) new: String,
}

/// All declarations. The file is part of this crate, so cargo compiles all sites again when it changes.
pub(crate) fn all() -> Result<&'static [Declaration], String> {
    static ALL: LazyLock<Result<Vec<Declaration>, String>> =
        LazyLock::new(|| parse(include_str!("../../bugs.txt")));
    ALL.as_deref().map_err(String::clone)
}

fn parse(text: &'static str) -> Result<Vec<Declaration>, String> {
    let mut all = Vec::new();
    for (line, text) in (1..).zip(text.lines()) {
        if !text.is_empty() && !text.starts_with('#') && add_line(&mut all, line, text).is_none() {
            return Err(format!(
                "{FILE}:{line}: this line does not have the format that the top of the file describes"
            ));
        }
    }
    for Declaration {
        number,
        name,
        hunks,
        ..
    } in &all
    {
        if all[..*number].iter().any(|earlier| earlier.name == *name) {
            return Err(format!("{FILE}: `{name}` is declared twice; rename one"));
        }
        if hunks.iter().all(|hunk| hunk.old == hunk.new) {
            return Err(format!("{FILE}: `{name}` changes nothing; add a hunk"));
        }
    }
    Ok(all)
}

/// `None` if the line is malformed or misplaced.
fn add_line(all: &mut Vec<Declaration>, line: usize, text: &'static str) -> Option<()> {
    let (word, rest) = text.split_once(' ')?;
    match word {
        "bug" | "fault" => {
            let (name, description) = rest.split_once(": ")?;
            all.push(Declaration {
                number: all.len(),
                name,
                description,
                is_fault: word == "fault",
                ..Declaration::default()
            });
        }
        "only" => all.last_mut()?.only.extend(rest.split(',')),
        "load" => all.last_mut()?.load.extend(rest.split(',')),
        "seed" => all.last_mut()?.seed = Some(rest.parse().ok()?),
        "seconds" => all.last_mut()?.seconds = Some(rest.parse().ok()?),
        "script" => all.last_mut()?.script = Some(rest),
        "check" => all.last_mut()?.check = rest,
        "finding" => all.last_mut()?.finding = rest,
        "in" => {
            let (file, function) = rest.split_once(" fn ")?;
            all.last_mut()?.hunks.push(Hunk {
                line,
                file,
                function,
                ..Hunk::default()
            });
        }
        "" | "-" | "+" => {
            let hunk = all.last_mut()?.hunks.last_mut()?;
            if word != "+" {
                hunk.old.extend([rest, "\n"]);
            }
            if word != "-" {
                hunk.new.extend([rest, "\n"]);
            }
        }
        _ => return None,
    }
    Some(())
}
