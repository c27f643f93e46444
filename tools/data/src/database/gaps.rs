//! What a plugin does not get from its database.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;

/// How serious a difference is, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Loss {
    /// Some content of the database does not arrive.
    Data,
    /// The plugin accepts writes that the database refuses, or lacks their effects.
    Rule,
    /// Anything else.
    Other,
}

/// Each difference, with the objects that it concerns.
#[derive(Debug, Default, Deserialize)]
pub struct Gaps(BTreeMap<Loss, BTreeMap<String, BTreeSet<String>>>);

impl Gaps {
    pub(super) fn add(&mut self, loss: Loss, difference: &str, object: impl Into<String>) {
        let objects = self
            .0
            .entry(loss)
            .or_default()
            .entry(difference.into())
            .or_default();
        objects.insert(object.into());
    }

    /// Adds an index that is left out. `kind` is a plural, such as "invalid indexes".
    pub(super) fn add_index(&mut self, kind: &str, is_unique: bool, object: impl Into<String>) {
        if is_unique {
            self.add(
                Loss::Rule,
                &format!("unique {kind} are left out, so duplicates will be accepted"),
                object,
            );
        } else {
            self.add(Loss::Other, &format!("{kind} are left out"), object);
        }
    }

    /// Each difference with its objects, the worst first.
    pub fn each(&self) -> impl Iterator<Item = (Loss, &String, &BTreeSet<String>)> {
        self.0.iter().flat_map(|(loss, all)| {
            all.iter()
                .map(|(difference, objects)| (*loss, difference, objects))
        })
    }

    /// One line for each difference that is at least as serious as `least`, the worst first.
    pub fn lines(&self, least: Loss) -> Vec<String> {
        let line = |(loss, difference, objects): (_, _, &BTreeSet<String>)| {
            let label = match loss {
                Loss::Data => "lost data: ",
                Loss::Rule => "lost rule: ",
                Loss::Other => "",
            };
            let objects: Vec<_> = objects.iter().map(String::as_str).collect();
            format!("{label}{difference}: {}", objects.join(", ")).replace(char::is_control, " ")
        };
        self.each().filter(|it| it.0 <= least).map(line).collect()
    }
}
