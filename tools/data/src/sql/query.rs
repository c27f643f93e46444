//! The text of a query as tokens. It does not parse SQL.

use std::collections::BTreeSet;

/// Tokens of PostgreSQL's syntax, where `'` is any literal in quotes, and what SQLite has for them.
const HINTS: [(&[&str], &str); 11] = [
    (
        &["= any ("],
        "for value = ANY(list), write list MATCH value",
    ),
    (
        &["array ("],
        "for array(SELECT x …), write (SELECT json_group_array(x) …)",
    ),
    (&[": :"], "for x::date, write CAST(x AS DATE)"),
    (
        &["extract (", "date_part ("],
        "for extract(year FROM t), write CAST(strftime('%Y', t) AS INTEGER), and for the epoch unixepoch(t)",
    ),
    (
        &["date_trunc ("],
        "for date_trunc, write date(t) or date(t, 'start of month')",
    ),
    (
        &["interval '"],
        "for an interval, write datetime(t, '+7 days') to move a time, or duration('2h')",
    ),
    (
        &["date '", "time '", "timestamp '", "timestamptz '"],
        "for date '2026-01-31' and the like, write only the part in quotes",
    ),
    (&["ilike"], "for ILIKE, write LIKE, which ignores case"),
    (
        &["greatest (", "least ("],
        "for greatest and least, write max(a, b) and min(a, b), which are NULL if an argument is",
    ),
    (
        &["position (", "strpos ("],
        "for position(part IN text), write instr(text, part)",
    ),
    (&["now ("], "for now(), write datetime('now')"),
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Class {
    /// A keyword or a name, perhaps in quotes.
    Word,
    Text,
    Number,
    Sign,
}

struct Token {
    class: Class,
    /// White space and comments before it.
    space: String,
    text: String,
    /// Without quotes, and in lower case.
    plain: String,
}

/// The text of a query, as tokens.
pub struct Query {
    tokens: Vec<Token>,
    words: BTreeSet<String>,
}

impl Query {
    /// Splits any text. SQLite finds its errors later.
    pub fn new(mut rest: &str) -> Self {
        let (mut tokens, mut space) = (Vec::new(), String::new());
        while !rest.is_empty() {
            let (class, length) = first_token(rest);
            let text = &rest[..length];
            rest = &rest[length..];
            let Some(class) = class else {
                space.push_str(text);
                continue;
            };
            let plain = rusqlite::vtab::dequote(text).to_ascii_lowercase();
            tokens.push(Token {
                class,
                space: std::mem::take(&mut space),
                text: text.into(),
                plain,
            });
        }
        // SQLite also takes text for a name in some places.
        let words = tokens
            .iter()
            .filter(|it| matches!(it.class, Class::Word | Class::Text));
        Self {
            words: words.map(|it| it.plain.clone()).collect(),
            tokens,
        }
    }

    pub(super) fn text(&self) -> String {
        self.tokens
            .iter()
            .flat_map(|it| [&*it.space, &it.text])
            .collect()
    }

    /// Its beginning for the audit log, without comments and values. People write values in double quotes, too.
    pub fn outline(&self) -> String {
        let parts = self.tokens.iter().take(200).flat_map(|it| {
            let is_value =
                matches!(it.class, Class::Text | Class::Number) || it.text.starts_with('"');
            [
                if it.space.is_empty() { "" } else { " " },
                if is_value { "?" } else { &it.text },
            ]
        });
        parts.collect::<String>().trim().into()
    }

    /// Whether it has one of these keywords or names.
    pub(super) fn has(&self, words: &[&str]) -> bool {
        words
            .iter()
            .any(|word| self.words.contains(&word.to_ascii_lowercase()))
    }

    /// What to write in place of the syntax that only PostgreSQL has.
    pub(super) fn hints(&self) -> Vec<&'static str> {
        let tokens = self.tokens.iter().map(|it| {
            if it.class == Class::Text {
                "'"
            } else {
                &it.text
            }
        });
        let text = tokens.collect::<Vec<_>>().join(" ").to_ascii_lowercase() + " ";
        let hints = HINTS.iter().filter(|it| {
            it.0.iter()
                .any(|tokens| text.contains(&format!(" {tokens} ")))
        });
        hints.map(|it| it.1).collect()
    }

    /// Whether it selects `*`.
    pub(super) fn has_star(&self) -> bool {
        let mut pairs = self.tokens.windows(2);
        pairs.any(|pair| {
            pair[1].text == "*"
                && ["select", "distinct", "all", ",", "."].contains(&&*pair[0].plain)
        })
    }

    /// Replaces `plugin.table`, which needs no quotes for `-`, `@` or keywords. Returns whether it was there.
    pub(super) fn replace_table(&mut self, name: &str, replacement: &str) -> bool {
        let (mut is_found, mut at) = (false, 0);
        while at < self.tokens.len() {
            let is_inside = at > 0
                && self.tokens[at].space.is_empty()
                && ["-", "."].contains(&&*self.tokens[at - 1].text);
            if !is_inside
                && let Some(count) = spell(&self.tokens[at..], name).filter(|count| *count > 1)
            {
                self.tokens.drain(at + 1..at + count);
                let token = &mut self.tokens[at];
                (token.text, token.plain) = (replacement.into(), replacement.into());
                is_found = true;
            }
            at += 1;
        }
        is_found
    }
}

/// How many of the first tokens spell a name.
fn spell(tokens: &[Token], mut name: &str) -> Option<usize> {
    for (token, count) in tokens.iter().zip(1..) {
        name = name
            .strip_prefix(&token.plain)
            .filter(|_| token.class != Class::Text)?;
        if name.is_empty() {
            return Some(count);
        }
    }
    None
}

/// The class and the length of the first token. White space and comments have no class.
fn first_token(text: &str) -> (Option<Class>, usize) {
    let through = |from: usize, end: &str| {
        text[from..]
            .find(end)
            .map_or(text.len(), |at| from + at + end.len())
    };
    let is_letter = |c: char| c.is_ascii_alphanumeric() || !c.is_ascii() || c == '_' || c == '$';
    let word = |also: char| {
        text.find(|c| !is_letter(c) && c != also)
            .unwrap_or(text.len())
    };
    match text.as_bytes() {
        [b'-', b'-', ..] => (None, through(2, "\n")),
        [b'/', b'*', ..] => (None, through(2, "*/")),
        [first, ..] if first.is_ascii_whitespace() => (None, 1),
        [b'[', ..] => (Some(Class::Word), through(1, "]")),
        [first @ (b'\'' | b'"' | b'`'), ..] => {
            let (quote, mut length) = (&text[..1], 0);
            while text[length..].starts_with(quote) {
                length = through(length + 1, quote);
            }
            (
                Some(if *first == b'\'' {
                    Class::Text
                } else {
                    Class::Word
                }),
                length,
            )
        }
        [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => (Some(Class::Number), word('.')),
        _ if text.starts_with(is_letter) => (Some(Class::Word), word('@')),
        [b'<' | b'>' | b'=' | b'!', b'=' | b'>', ..] => (Some(Class::Sign), 2),
        _ => (Some(Class::Sign), 1),
    }
}

/// The same names, with `:1` and so on after those that have come before in any case.
pub(super) fn distinct<'a>(names: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let distinct = names.into_iter().map(|name| {
        let (mut free, mut count) = (name.to_owned(), 0);
        while !seen.insert(free.to_ascii_lowercase()) {
            count += 1;
            free = format!("{name}:{count}");
        }
        free
    });
    distinct.collect()
}
