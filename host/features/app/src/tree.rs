//! The values of a TOML file, each with its key and its line. Numbers keep their digits.

use std::path::Path;
use std::sync::Arc;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::error::{Error, Place};

/// The environment of `hostd dev`, script tests and the fuzzer.
pub(crate) const DEV: &str = "dev";

/// A value. The items of a list have the list's key.
#[derive(Clone)]
pub(crate) struct Node {
    pub(crate) key: String,
    pub(crate) place: Place,
    pub(crate) kind: Kind,
}

#[derive(Clone)]
pub(crate) enum Kind {
    Text(String),
    /// A finite number or a boolean, as JSON.
    Bare(String),
    List(Vec<Node>),
    /// In the order of the file.
    Table(Vec<Node>),
}

/// Finds the place of an offset in the text.
struct Lines {
    file: Arc<Path>,
    breaks: Vec<usize>,
}

pub(crate) fn parse(whole: &Place, text: &str) -> Result<Node, Error> {
    let lines = Lines {
        file: Arc::clone(&whole.file),
        breaks: text.match_indices('\n').map(|(at, _)| at).collect(),
    };
    // The parser's own display quotes the line, which may have a secret.
    let table = DeTable::parse(text).map_err(|error| {
        let place = error.span().map(|span| lines.place(span.start));
        let place = place.as_ref().unwrap_or(whole);
        let line = place.line.and_then(|line| text.lines().nth(line - 1));
        let advice = match line.and_then(|it| it.chars().find(|it| ('‘'..='‟').contains(it))) {
            Some(quote) => format!(
                "; the line has the typographic quote {quote}, and TOML takes only \" and '"
            ),
            None => String::new(),
        };
        place.error(format!("{}{advice}", error.message()))
    })?;
    Ok(Node {
        key: String::new(),
        place: whole.clone(),
        kind: lines.table(table.get_ref())?,
    })
}

impl Lines {
    fn place(&self, offset: usize) -> Place {
        Place {
            file: Arc::clone(&self.file),
            line: Some(1 + self.breaks.partition_point(|at| *at < offset)),
        }
    }

    fn table(&self, table: &DeTable<'_>) -> Result<Kind, Error> {
        let mut entries: Vec<_> = table.iter().collect();
        entries.sort_by_key(|(key, _)| key.span().start);
        let entries = entries.into_iter();
        let nodes = entries.map(|(key, value)| self.node(key.get_ref(), key.span().start, value));
        nodes.collect::<Result<_, _>>().map(Kind::Table)
    }

    fn node(&self, key: &str, offset: usize, value: &Spanned<DeValue<'_>>) -> Result<Node, Error> {
        let place = self.place(offset);
        let kind = match value.get_ref() {
            DeValue::String(text) => Kind::Text(text.to_string()),
            DeValue::Datetime(date) => Kind::Text(date.to_string()),
            DeValue::Boolean(boolean) => Kind::Bare(boolean.to_string()),
            DeValue::Integer(integer) => {
                let number = i128::from_str_radix(integer.as_str(), integer.radix());
                let number = number.map_err(|_| place.error("write so large a number in quotes"));
                Kind::Bare(number?.to_string())
            }
            DeValue::Float(float) => match float.as_str().trim_start_matches('+') {
                word if word.ends_with(char::is_alphabetic) => Kind::Text(word.to_owned()),
                digits => Kind::Bare(digits.to_owned()),
            },
            DeValue::Array(items) => {
                let item = |item: &Spanned<DeValue<'_>>| self.node(key, item.span().start, item);
                Kind::List(items.iter().map(item).collect::<Result<_, _>>()?)
            }
            DeValue::Table(table) => self.table(table)?,
        };
        let key = key.to_owned();
        Ok(Node { key, place, kind })
    }
}

impl Node {
    /// An error that begins with the key.
    pub(crate) fn error(&self, problem: &str) -> Error {
        self.place.error(format!("`{}` {problem}", self.key))
    }

    /// The error about a table without a required key.
    pub(crate) fn lacks(&self, key: &str, environment: Option<&str>) -> Error {
        let within = environment.map(|name| format!(" in the environment {name}"));
        self.error(&format!("needs a `{key}`{}", within.unwrap_or_default()))
    }

    pub(crate) fn text(&self) -> Result<&str, Error> {
        match &self.kind {
            Kind::Text(text) => Ok(text),
            _ => Err(self.error("must be a text in quotes")),
        }
    }

    /// A whole number, or a text such as `2GiB`.
    pub(crate) fn size(&self) -> Result<u64, Error> {
        let size = match &self.kind {
            Kind::Bare(digits) => digits.parse().ok(),
            Kind::Text(text) => hostd_protocol::text::size(text).ok(),
            _ => None,
        };
        size.ok_or_else(|| self.error("must be a whole number, or a size such as \"32MiB\""))
    }

    /// The items of a list. Any other value is a list of one.
    pub(crate) fn items(&self) -> &[Node] {
        match &self.kind {
            Kind::List(items) => items,
            _ => std::slice::from_ref(self),
        }
    }

    pub(crate) fn texts(&self) -> Result<Vec<String>, Error> {
        let texts = self.items().iter();
        texts.map(|item| item.text().map(str::to_owned)).collect()
    }

    pub(crate) fn entries(&self) -> Result<&[Node], Error> {
        match &self.kind {
            Kind::Table(entries) => Ok(entries),
            _ => Err(self.error(
                "must be a table: write [NAME] with one pair of brackets, or { KEY = VALUE }",
            )),
        }
    }

    pub(crate) fn get(&self, key: &str) -> Option<&Node> {
        self.entries().ok()?.iter().find(|entry| entry.key == key)
    }

    /// The entries of the table under a key; none if the key is missing.
    pub(crate) fn entries_of(&self, key: &str) -> Result<&[Node], Error> {
        self.get(key).map_or(Ok(&[]), Node::entries)
    }

    /// Requires a table that has no other keys than these.
    pub(crate) fn check_keys(&self, keys: &[&str]) -> Result<(), Error> {
        let mut entries = self.entries()?.iter();
        match entries.find(|entry| !keys.contains(&entry.key.as_str())) {
            None => Ok(()),
            Some(entry) if entry.key == "rules" => Err(entry.error(
                "must stand before the first [table] of the file, or directly under [env.NAME]",
            )),
            Some(entry) => Err(entry.place.unknown("key", &entry.key, keys.iter().copied())),
        }
    }

    /// Removes the entries of a table for which `keeps` is false. It may change the others.
    pub(crate) fn retain(&mut self, keeps: impl FnMut(&mut Node) -> bool) {
        if let Kind::Table(entries) = &mut self.kind {
            entries.retain_mut(keeps);
        }
    }

    pub(crate) fn to_json(&self) -> String {
        let quoted = |text: &str| serde_json::Value::from(text).to_string();
        match &self.kind {
            Kind::Text(text) => quoted(text),
            Kind::Bare(json) => json.clone(),
            Kind::List(items) => {
                let items: Vec<_> = items.iter().map(Node::to_json).collect();
                format!("[{}]", items.join(","))
            }
            Kind::Table(entries) => {
                let entry = |entry: &Node| format!("{}:{}", quoted(&entry.key), entry.to_json());
                let entries: Vec<_> = entries.iter().map(entry).collect();
                format!("{{{}}}", entries.join(","))
            }
        }
    }
}
