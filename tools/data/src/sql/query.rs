//! The text of a query as tokens. It does not parse SQL.

use std::collections::BTreeSet;

use hostd_protocol::hex;
use hostd_schema::Cell;

use super::values::{INSTANT, big_digits};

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

    /// Whether it calls a function that has the name of a type.
    pub(super) fn calls(&self, function: &str) -> bool {
        let mut triples = self.tokens.windows(3);
        triples.any(|it| it[0].plain != "as" && it[1].plain == function && it[2].text == "(")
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

    /// Gives integers from 2^63 on the form that they have in rows. SQLite would round them.
    pub(super) fn keep_big_integers(&mut self) {
        for at in 1..self.tokens.len() {
            let number = self.tokens[at].text.parse::<u64>().unwrap_or(0);
            if i64::try_from(number).is_err() && self.tokens[at - 1].text != "-" {
                self.tokens[at].text = format!("x'{}'", hex(big_digits(number).as_bytes()));
            }
        }
    }

    /// Whether it has an integer that SQLite has not.
    pub(super) fn has_big_integers(&self) -> bool {
        self.tokens.windows(2).any(|pair| {
            let (sign, digits) = (if pair[0].text == "-" { "-" } else { "" }, &pair[1].plain);
            pair[1].class == Class::Number
                && digits.bytes().all(|it| it.is_ascii_digit())
                && format!("{sign}{digits}").parse::<i64>().is_err()
        })
    }

    /// The name of a result's column, without what was rewritten in its expression.
    pub(super) fn as_typed(&self, name: &str) -> String {
        let name = name.replace(&format!(" COLLATE {INSTANT} "), "");
        let big = self
            .tokens
            .iter()
            .filter(|it| it.class == Class::Number && it.text.starts_with('x'));
        big.fold(name, |name, it| name.replace(&it.text, &it.plain))
    }

    /// The tokens after one, without a `NOT` at their beginning.
    fn after(&self, at: usize) -> &[Token] {
        let rest = &self.tokens[at + 1..];
        &rest[usize::from(rest.first().is_some_and(|it| it.plain == "not"))..]
    }

    /// Name and text for the leading literals of each `name IN ('text', …)`, unless the name is an alias.
    pub(super) fn listed_texts(&self) -> Vec<(&str, &str)> {
        let mut listed = Vec::new();
        for (at, name) in self.tokens.iter().enumerate() {
            let is_alias = |pair: &[Token]| pair[0].plain == "as" && pair[1].plain == name.plain;
            if let [operator, open, items @ ..] = self.after(at)
                && (name.class, &*operator.plain, &*open.text) == (Class::Word, "in", "(")
                && !self.tokens.windows(2).any(is_alias)
            {
                for [item, next] in items.as_chunks().0 {
                    if item.class == Class::Text && [",", ")"].contains(&&*next.text) {
                        listed.push((&*name.plain, item.text.trim_matches('\'')));
                    }
                    if next.text != "," {
                        break;
                    }
                }
            }
        }
        listed
    }

    /// Lets `max(created) > '2026-01-31 12:00'` and its mirror image compare instants. Only columns have a collation of their own.
    pub(super) fn compare_instants(
        &mut self,
        is_instant_column: impl Fn(&str) -> bool,
        is_other_column: impl Fn(&str) -> bool,
    ) {
        let may_be_instant = |it: &Token| match it.class {
            Class::Word => it.plain != "not" && !is_other_column(&it.plain),
            _ => ["(", ")"].contains(&&*it.text),
        };
        let mut functions = Vec::new();
        for at in 1..self.tokens.len() {
            let left = &self.tokens[at];
            functions.extend((left.text == "(").then_some(at - 1));
            // The function that ends here, or the token itself.
            let head = &self.tokens[functions.pop_if(|_| left.text == ")").unwrap_or(at)];
            let [operator, right, rest @ ..] = self.after(at) else {
                continue;
            };
            let path = rest
                .as_chunks()
                .0
                .iter()
                .take_while(|[dot, _]| dot.text == ".");
            let right = path.last().map_or(right, |[_, name]| name);
            let passes_instant = left.text == ")"
                && ["min", "max", "coalesce", "ifnull"].contains(&&*head.plain)
                && is_instant_column(&self.tokens[at - 1].plain);
            let compares_instants = match &*operator.plain {
                "in" => left.text == ")" && rest.first().is_some_and(is_instant),
                "=" | "==" | "!=" | "<>" | "<" | "<=" | ">" | ">=" | "between" => {
                    (is_instant(right) && may_be_instant(left))
                        || ((is_instant(head) || passes_instant) && may_be_instant(right))
                }
                _ => false,
            };
            if compares_instants && operator.class != Class::Text {
                self.tokens[at].text.extend([" COLLATE ", INSTANT, " "]);
            }
        }
    }
}

fn is_instant(token: &Token) -> bool {
    match token.class {
        Class::Text => Cell::parse_instant(token.text.trim_matches('\'')).is_some(),
        _ => ["date", "datetime", "current_date", "current_timestamp"].contains(&&*token.plain),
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
