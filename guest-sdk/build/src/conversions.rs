//! Finds *conversions* in a plugin's sources, and removes them. They are how the SDKs before 0.8
//! migrated by schema version.
//!
//! The three languages nest their brackets alike, so this needs no parser for any of them.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use regex_lite::{Captures, Regex};

use crate::{Language, sources};

/// A file that has conversions.
#[derive(Debug)]
pub struct Found {
    /// Its path.
    pub file: PathBuf,
    /// The number of each line at which something is removed.
    pub lines: Vec<usize>,
    /// Its text without the conversions.
    pub remaining: String,
}

/// How a language spells conversions, in regular expressions.
struct Syntax {
    /// Comments and literals, in which nothing else counts.
    skipped: &'static str,
    /// Lists, each up to its opening bracket, and the items to remove. The first is the plugin's options.
    lists: &'static [[&'static str; 2]],
    /// The beginnings of methods and statements to remove.
    statements: &'static str,
    /// The characters with which the last line of one can end.
    endings: &'static [char],
}

const RUST: Syntax = Syntax {
    skipped: r##"//.*|/\*(?s:.*?)\*/|r#"(?s:.*?)"#|"(?s:\\.|[^"\\])*"|'(?:\\.|[^'\\])'"##,
    lists: &[
        [r"#\[(?:hostd_sdk::)?plugin\(", r"^migrates\s*="],
        [
            r"\buse hostd_sdk(?:::\w+)*::\{",
            r"^(?:(?:state::)?(?:Change|SameKey)|migrate|migrate_key)$",
        ],
    ],
    statements: r"(?m)^(?:[ \t]*(?:/|#\[).*\n)*?[ \t]*(?:#\[(?:hostd_sdk::)?migrate(?:_key)?[\](]|use hostd_sdk::(?:state::(?:Change|SameKey)|migrate|migrate_key);)",
    endings: &[';', '}'],
};

const GO: Syntax = Syntax {
    skipped: r#"//.*|/\*(?s:.*?)\*/|`[^`]*`|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'"#,
    lists: &[[r"\bhostd\.Plugin\{", r"^Migrates\s*:"]],
    statements: r"(?m)^(?:[ \t]*/.*\n)*[ \t]*(?:(?:var )?\w+ :?= )?hostd\.Migrate(?:Table|Job|Counter|Keys)?[(\[]",
    endings: &[';', ')'],
};

const TYPESCRIPT: Syntax = Syntax {
    skipped: r#"//.*|/\*(?s:.*?)\*/|`(?s:\\.|[^`\\])*`|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'"#,
    lists: &[
        [
            r"\bplugin\(\s*\{",
            r"^(?:async )?(?:migrates|conversions|migrateKey|migrate|drops)\b",
        ],
        [
            r"\bimport\s*\{",
            r"^(?:convertTable|convertJob|type Conversion)$",
        ],
    ],
    statements: r"(?m)^(?:[ \t]*/.*\n)*(?:export )?const \w+[^=\n]*=[\s/]*\[?[\s/]*convert(?:Table|Job)\(",
    endings: &[';', ')', ']'],
};

/// The files of a project that have conversions. There are none unless the plugin lists schema
/// versions from which it migrates.
///
/// # Errors
/// A source cannot be read.
pub fn find(project: &Path, language: Language) -> io::Result<Vec<Found>> {
    let syntax = match language {
        Language::Rust => &RUST,
        Language::Go => &GO,
        Language::TypeScript => &TYPESCRIPT,
    };
    let (mut all, mut migrates) = (Vec::new(), false);
    for file in sources::of(project)? {
        // A file that is not UTF-8 has no code that compiles.
        let Ok(text) = String::from_utf8(std::fs::read(&file)?) else {
            continue;
        };
        let code = syntax.code_of(&text);
        migrates |= !items(&code, syntax.lists[0]).is_empty();
        let (lines, remaining) = without(&text, syntax.conversions_in(&code));
        all.extend((!lines.is_empty()).then_some(Found {
            file,
            lines,
            remaining,
        }));
    }
    Ok(if migrates { all } else { Vec::new() })
}

/// Adds what to do to the error of a build, if the project has conversions.
pub(crate) fn advise(error: anyhow::Error, project: &Path, language: Language) -> anyhow::Error {
    match find(project, language).unwrap_or_default().first() {
        Some(Found { file, lines, .. }) => error.context(format!(
            "{}:{}: steps have replaced conversions; run `hostctl migration adopt` to move the project to them",
            crate::from_here(file).display(),
            lines[0]
        )),
        None => error,
    }
}

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("the patterns of this file are valid")
}

impl Syntax {
    /// A text of the same length, with `/` for each byte of a comment and `_` for each of a literal.
    fn code_of(&self, text: &str) -> String {
        let blank = |found: &Captures<'_>| {
            let filler = if found[0].starts_with('/') { '/' } else { '_' };
            let is_kept = |byte| byte == b'\n' && filler == '/';
            (found[0].bytes())
                .map(|it| if is_kept(it) { '\n' } else { filler })
                .collect::<String>()
        };
        regex(self.skipped).replace_all(text, blank).into_owned()
    }

    fn conversions_in(&self, code: &str) -> Vec<Range<usize>> {
        let mut ranges: Vec<_> = self.lists.iter().flat_map(|it| items(code, *it)).collect();
        for found in regex(self.statements).find_iter(code) {
            let ends = |before: &str| {
                before
                    .trim_end_matches(['/', ' ', '\r'])
                    .ends_with(self.endings)
            };
            let mut breaks = outside_brackets(code, found.start());
            let end = breaks.find(|it| it.0 >= found.end() && it.1 == '\n' && ends(&code[..it.0]));
            // The last statement of a block can share its line with the closing bracket.
            let end_of_block = || {
                let mut rest = outside_brackets(code, found.start());
                let bracket = rest.find(|it| ")]}".contains(it.1));
                bracket.map_or(code.len(), |it| it.0)
            };
            ranges.push(found.start()..end.map_or_else(end_of_block, |it| it.0 + 1));
        }
        ranges
    }
}

/// The characters from `start` on that are in no further brackets, up to the one that closes the
/// enclosing ones.
fn outside_brackets(code: &str, start: usize) -> impl Iterator<Item = (usize, char)> {
    let depths = code[start..]
        .char_indices()
        .scan(0, move |depth, (at, char)| {
            let before = *depth;
            *depth += i32::from("([{".contains(char)) - i32::from(")]}".contains(char));
            (before >= 0).then_some((start + at, char, before))
        });
    depths.filter(|it| it.2 == 0).map(|it| (it.0, it.1))
}

/// The wanted items of all lists that begin so, each with the space before it and the comma after it.
fn items(code: &str, [opening, wanted]: [&str; 2]) -> Vec<Range<usize>> {
    let (wanted, mut ranges) = (regex(wanted), Vec::new());
    for list in regex(opening).find_iter(code) {
        let mut start = list.end();
        for (end, char) in outside_brackets(code, start).filter(|it| ",)]}".contains(it.1)) {
            let item = code[start..end].trim_end();
            if wanted.is_match(item.trim_start_matches(|it: char| it == '/' || it.is_whitespace()))
            {
                // The last item has no comma of its own.
                let comma = usize::from(code[..start].ends_with(','));
                ranges.push(if char == ',' {
                    start..end + 1
                } else {
                    start - comma..start + item.len()
                });
            }
            start = end + 1;
        }
    }
    ranges
}

/// The lines at which these ranges of a text begin, and the text without them.
fn without(text: &str, mut ranges: Vec<Range<usize>>) -> (Vec<usize>, String) {
    ranges.sort_by_key(|it| it.start);
    let (mut lines, mut remaining, mut next) = (Vec::new(), String::new(), 0);
    for Range { start, end } in ranges {
        let first = end
            - text[start..end]
                .trim_start_matches(|it: char| it == ',' || it.is_whitespace())
                .len();
        lines.push(text[..first].matches('\n').count() + 1);
        remaining += &text[next..start.max(next)];
        next = next.max(end);
        // One blank line is enough where a method has been.
        if remaining.ends_with("\n\n") && text[next..].starts_with(['\n', '}']) {
            remaining.pop();
        }
    }
    lines.dedup();
    (lines, remaining + &text[next..])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(language: Language, before: &str, after: &str) {
        for newline in ["\n", "\r\n"] {
            let project = tempfile::tempdir().unwrap();
            let file = Path::new("plugin").with_extension(crate::steps::extension(language));
            std::fs::write(project.path().join(file), before.replace('\n', newline)).unwrap();
            let found = find(project.path(), language).unwrap();
            let remaining = found.first().map_or(before, |it| &it.remaining);
            let lines = |text: &str| {
                text.lines()
                    .filter(|it| !it.is_empty())
                    .collect::<Vec<_>>()
                    .join("\n")
            };
            assert_eq!(lines(remaining), lines(after));
        }
    }

    #[test]
    fn rust_loses_methods_options_and_imports() {
        let before = r#"use hostd_sdk::state::{Change, KeyRange};
#[plugin(state_version = 2, migrates = [1, 3])]
impl Shop {
    /// Stays.
    #[write]
    fn a<'a>(ctx: &'a Context) {}

    /// Goes.
    #[migrate_key(table = "users", drops = ["}"])]
    #[allow(unused)]
    fn user(old: Old)
        -> Change<User> {
        if old.name == "{" { Change::Remove } else { make('}') } // }
    }

    #[migrate]
    fn all(ctx: &Context, from: u32) {}
}
"#;
        let after = "use hostd_sdk::state::{ KeyRange};\n#[plugin(state_version = 2)]\nimpl Shop {\n    /// Stays.\n    #[write]\n    \
                     fn a<'a>(ctx: &'a Context) {}\n}";
        check(Language::Rust, before, after);
    }

    #[test]
    fn go_loses_calls_with_their_chains() {
        let before = "func init() {\n\thostd.Register(hostd.Plugin{\n\t\tMigrates: []uint32{1},\n\t\tName: \"a\",\n\t})\n\t// Goes.\n\t\
                      hostd.MigrateTable(\"t\", t, func(old Old) (*New, error) {\n\t\treturn nil, nil\n\t}).\n\t\tDrops(`)`)\n\t\
                      hostd.MigrateUp(\"s\", \"t\", up)\n}\n";
        let after = "func init() {\n\thostd.Register(hostd.Plugin{\n\t\tName: \"a\",\n\t})\n\thostd.MigrateUp(\"s\", \"t\", up)\n}";
        check(Language::Go, before, after);
    }

    #[test]
    fn the_code_after_a_block_stays() {
        let before = "var p = hostd.Plugin{Migrates: v}\nfunc init() {\n\thostd.MigrateKeys(f) }\nfunc main() {}\n";
        let after = "var p = hostd.Plugin{}\nfunc init() {\n}\nfunc main() {}";
        check(Language::Go, before, after);
    }

    #[test]
    fn typescript_keeps_a_command_named_migrate() {
        let before = "import { convertJob, plugin } from \"@hostd/sdk\";\nconst all = [\n  convertJob(a, { old }),\n];\n\
                      export default plugin({\n  migrates: [1],\n  conversions: all,\n  commands: { migrate, drops },\n  \
                      migrateKey(from, key) { return []; }\n});\n";
        let after = "import { plugin } from \"@hostd/sdk\";\nexport default plugin({\n  commands: { migrate, drops }\n});";
        check(Language::TypeScript, before, after);
    }

    #[test]
    fn a_plugin_that_lists_no_versions_stays_as_it_is() {
        let source = "use hostd_sdk::state::Change;\n// #[plugin(migrates = [1])]\n";
        check(Language::Rust, source, source);
    }
}
