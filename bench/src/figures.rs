//! Named figures of a long scenario. Each is printed as soon as it is known, so that a later failure does not lose it.

use crate::progress::say;
use crate::report::format::figure;

/// The figures of one system or size: a column of a table.
#[derive(Clone, Debug)]
pub(crate) struct Figures {
    pub(crate) title: String,
    /// Names, which end with the unit, and values.
    pub(crate) values: Vec<(String, f64)>,
}

impl Figures {
    pub(crate) fn new(title: impl Into<String>) -> Self {
        Self {
            title: title.into(),
            values: Vec::new(),
        }
    }

    pub(crate) fn add(&mut self, name: impl Into<String>, value: f64) {
        let name = name.into();
        say(&format!("{}: {name} = {}", self.title, figure(value)));
        self.values.push((name, value));
    }

    pub(crate) fn get(&self, name: &str) -> Option<f64> {
        let found = self.values.iter().find(|(known, _)| known == name);
        found.map(|(_, value)| *value)
    }
}

/// Bytes in MiB.
pub(crate) fn mib(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}
