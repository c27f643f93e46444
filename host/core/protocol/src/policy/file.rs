//! Reads access rules from a file with one rule a line.

use thiserror::Error;

use super::{Rule, RuleError};
use crate::text;

/// Most bytes of a file of rules: room for as many as a cluster can have.
pub const RULES_FILE_BYTES_MAX: u64 = 64 << 20;

/// Why a file of rules cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RulesFileError {
    /// It is no text.
    #[error(transparent)]
    Text(#[from] text::NotText),
    /// A line is no rule.
    #[error("line {line}: {error}")]
    Line {
        /// Counted from 1.
        line: usize,
        /// What is wrong with it.
        error: RuleError,
    },
}

/// Reads the rules of a file. Empty lines are skipped, and comments: what follows a `#` that begins a line
/// or stands behind a space. A line or a path can be in quotation marks, as spreadsheets write them: a `#` between
/// them is part of the rule, and `""` is one quotation mark. [`Rule::to_line`] writes such a line.
///
/// # Errors
/// Names the first line that cannot be read.
pub fn read_rules(file: &[u8]) -> Result<Vec<Rule>, RulesFileError> {
    let text = text::decode(file)?;
    let lines = text.lines().map(rule_of);
    let rules = lines.enumerate().filter(|(_, line)| !line.is_empty());
    rules
        .map(|(before, line)| {
            let words: Vec<&str> = line.split_whitespace().collect();
            // Only the first allows spaces in a path, and only the second `r` and `w`.
            let rule = line.parse::<Rule>();
            let rule = rule.or_else(|error| Rule::from_words(&words).map_err(|_| error));
            let rule = rule.and_then(|rule| rule.check_line().map(|()| rule));
            rule.map_err(|error| RulesFileError::Line {
                line: before + 1,
                error,
            })
        })
        .collect()
}

impl Rule {
    /// The line of a file that [`read_rules`] reads as this rule: in quotation marks if a part of it would be a comment
    /// or lose its own quotation marks.
    pub fn to_line(&self) -> String {
        let line = self.to_string();
        if rule_of(&line).parse::<Self>().as_ref() == Ok(self) {
            return line;
        }
        format!("\"{}\"", line.replace('"', "\"\""))
    }
}

/// A line without its comment, and without the quotation marks around all of it or around its path.
fn rule_of(line: &str) -> String {
    let begins_word =
        |(at, _): &(usize, &str)| line[..*at].chars().last().is_none_or(char::is_whitespace);
    let first = |mark: &str| line.match_indices(mark).find(begins_word).map(|(at, _)| at);
    let comment = first("#").unwrap_or(line.len());
    let quoted = first("\"").filter(|at| *at < comment).and_then(|at| {
        let (before, quoted) = line.split_at(at);
        Some(before.to_owned() + &unquoted(&quoted[1..])?)
    });
    let rule = quoted.unwrap_or_else(|| line[..comment].to_owned());
    rule.trim().to_owned()
}

/// The text before the closing quotation mark; `None` if there is none, or if more than a comment follows it.
fn unquoted(mut rest: &str) -> Option<String> {
    let mut text = String::new();
    loop {
        let (before, after) = rest.split_once('"')?;
        text += before;
        let Some(more) = after.strip_prefix('"') else {
            let end = after.trim_start();
            let is_comment = end.starts_with('#') && end.len() < after.len();
            return (end.is_empty() || is_comment).then_some(text);
        };
        text.push('"');
        rest = more;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Vec<String>, String> {
        let rules = read_rules(text.as_bytes()).map_err(|error| error.to_string())?;
        Ok(rules.iter().map(Rule::to_string).collect())
    }

    #[test]
    fn rules_are_the_same_however_they_were_saved() {
        let expected = ["admin admin", "alice read /app", "bob write /my docs"];
        for text in [
            "admin admin\nalice read /app\nbob write /my docs\n",
            "\u{feff}admin admin\r\nalice read /app\r\nbob write /my docs\r\n",
            "# who may\n\n  admin\tadmin  \nalice\tread\t/app\t\n\tbob write /my docs /",
            "\"admin admin\"\n\"alice read /app\"\nbob write \"/my docs\"",
            "admin admin # the boss\nalice /app read\t# an app\nbob write /my docs/ #",
        ] {
            assert_eq!(read(text).unwrap(), expected, "{text:?}");
        }
        assert_eq!(read("alice read /a#b").unwrap(), ["alice read /a#b"]);
        assert_eq!(read("# nothing\n").unwrap(), [""; 0]);
    }

    #[test]
    fn read_and_write_may_be_abbreviated() {
        for (line, rule) in [
            ("alice /app r", "alice read /app"),
            ("alice /app/ w # hers", "alice write /app"),
            ("alice r /app", "alice read /app"),
            ("alice w /app", "alice write /app"),
            ("alice r write", "alice write r"),
            ("alice read w", "alice read w"),
        ] {
            assert_eq!(read(line).unwrap(), [rule], "{line}");
        }
        assert!(read("alice /app rw").is_err());
        assert!("alice /app r".parse::<Rule>().is_err(), "not in the log");
    }

    #[test]
    fn every_rule_is_read_back_from_its_line() {
        for (words, line) in [
            (&["bob", "read", "/x#y"][..], "bob read /x#y"),
            (&["bob", "read", "/x #y"], "\"bob read /x #y\""),
            (&["bob", "read", "#news"], "\"bob read #news\""),
            (&["#bob", "admin"], "\"#bob admin\""),
            (&["bob", "read", "/a \"b\""], "\"bob read /a \"\"b\"\"\""),
            (
                &["bob", "call", "kv.get", "/a \"b #\" c"],
                "\"bob call kv.get /a \"\"b #\"\" c\"",
            ),
        ] {
            let rule = Rule::from_words(words).unwrap();
            assert_eq!(rule.to_line(), line);
            for file in [line.to_owned(), format!(" {line}\t # \"who\" # may\r\n")] {
                assert_eq!(
                    read_rules(file.as_bytes()),
                    Ok(vec![rule.clone()]),
                    "{file}"
                );
            }
        }
    }

    #[test]
    fn an_invalid_line_is_refused_with_its_number() {
        for (text, why) in [
            ("admin admin\n\nalice fly", "line 3: 'fly' is no rule"),
            (
                "alice,read,/app",
                "line 1: a rule needs an identity and what it may do",
            ),
            (
                "'alice read /app'",
                "line 1: \"'alice\" begins with a quotation mark",
            ),
            (
                "a admin\nalice read “/app”",
                "line 2: \"“/app”\" begins with a quotation mark",
            ),
            (
                "alice read /app\tbob",
                "line 1: \"/app\\tbob\" has a character that cannot be seen",
            ),
            (
                "alice\u{200b} read /app",
                "line 1: \"alice\\u{200b}\" has a character that cannot be seen",
            ),
            (
                "alice read /my\u{a0}docs",
                "line 1: \"/my\\u{a0}docs\" has a character that cannot be seen",
            ),
            (
                "alice read \"/a\" \"/b\"",
                "line 1: \"\\\"/a\\\" \\\"/b\\\"\" begins with a quotation mark",
            ),
            (
                "alice read \"/x #y",
                "line 1: \"\\\"/x\" begins with a quotation mark",
            ),
            (
                "alice read \"/x\"#y",
                "line 1: \"\\\"/x\\\"#y\" begins with a quotation mark",
            ),
        ] {
            let refused = read(text).unwrap_err();
            assert!(refused.starts_with(why), "{text:?}: {refused}");
        }
        let latin = read_rules(b"admin admin\nj\xf6rg read /").unwrap_err();
        assert!(latin.to_string().starts_with("line 2 is not UTF-8"));
    }
}
