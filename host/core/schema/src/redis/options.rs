//! The options of a command that parses its arguments itself.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::ITEMS_MAX;

/// Enough of a command's grammar to tell its keywords from values that look like them, as in `GET store`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Options {
    /// The position of the first option.
    pub from: u32,
    /// The keywords that take values, each with their number. All other words are flags.
    pub values: BTreeMap<String, u8>,
    /// The keyword that ends the options, such as `STREAMS`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
}

/// The options of one call.
pub(super) struct Parsed<'a, A> {
    /// Each keyword that has values, with the first of them.
    pairs: Vec<(&'a [u8], &'a [u8])>,
    /// The arguments after [`Options::until`].
    pub(super) rest: &'a [A],
}

impl Options {
    /// `None` if a keyword lacks values, or if the options do not end as declared.
    pub(super) fn parse<'a, A: AsRef<[u8]>>(&self, arguments: &'a [A]) -> Option<Parsed<'a, A>> {
        if self.values.len() > ITEMS_MAX {
            return None;
        }
        let mut rest = arguments.get(usize::try_from(self.from).ok()?..)?;
        let mut pairs = Vec::new();
        while let [word, behind @ ..] = rest {
            let word = word.as_ref();
            if self.until.as_ref().is_some_and(|until| is(word, until)) {
                let rest = behind;
                return Some(Parsed { pairs, rest });
            }
            let known = self.values.iter().find(|(keyword, _)| is(word, keyword));
            let count = known.map_or(0, |(_, count)| usize::from(*count));
            let (values, behind) = behind.split_at_checked(count)?;
            pairs.extend(values.first().map(|value| (word, value.as_ref())));
            rest = behind;
        }
        self.until.is_none().then_some(Parsed { pairs, rest })
    }
}

impl<'a, A> Parsed<'a, A> {
    /// The values of these keywords, in the order of the call.
    pub(super) fn values(&self, keywords: &[String]) -> impl Iterator<Item = &'a [u8]> {
        let pairs = self.pairs.iter();
        pairs
            .filter(|(word, _)| keywords.iter().any(|keyword| is(word, keyword)))
            .map(|(_, value)| *value)
    }

    /// The last value of a keyword: it overrides earlier ones.
    pub(super) fn value(&self, keyword: &str) -> Option<&'a [u8]> {
        let found = self.pairs.iter().rfind(|(word, _)| is(word, keyword));
        found.map(|(_, value)| *value)
    }
}

fn is(word: &[u8], keyword: &str) -> bool {
    word.eq_ignore_ascii_case(keyword.as_bytes())
}
