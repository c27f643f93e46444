//! Names of components and operations, from which generators make the names of classes, functions and files.

use std::collections::BTreeSet;

/// The names that are in use.
#[derive(Default)]
pub(super) struct Names(BTreeSet<String>);

impl Names {
    pub(super) fn taken<'a>(names: impl Iterator<Item = &'a String>) -> Self {
        Self(names.map(|name| folded(name)).collect())
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.0.contains(&folded(name))
    }

    /// Takes a name, with a number after it if it is in use.
    pub(super) fn take(&mut self, wanted: String) -> String {
        let mut name = wanted;
        let stem = name.len();
        let mut number = 1_u32;
        while !self.0.insert(folded(&name)) {
            number += 1;
            name.truncate(stem);
            name.push_str(&number.to_string());
        }
        name
    }
}

/// Generators change case and separators, so names must differ in more than these.
pub(super) fn folded(name: &str) -> String {
    parts(&[name]).collect::<String>().to_ascii_lowercase()
}

/// `ShopOrdersOf` for `shop` and `orders-of`, `PageOrder` for `Page<Order>`.
pub(super) fn pascal(words: &[&str]) -> String {
    let capitalised = |part: &str| part[..1].to_ascii_uppercase() + &part[1..];
    let name: String = parts(words).map(capitalised).collect();
    if name.starts_with(|first: char| first.is_ascii_alphabetic()) {
        name
    } else {
        format!("Type{name}")
    }
}

/// `shop_orders_of` for `shop` and `orders-of`.
pub(super) fn snake(words: &[&str]) -> String {
    parts(words).collect::<Vec<_>>().join("_")
}

/// The runs of ASCII letters and digits.
fn parts<'a>(words: &'a [&'a str]) -> impl Iterator<Item = &'a str> {
    let parts = words
        .iter()
        .flat_map(|word| word.split(|character: char| !character.is_ascii_alphanumeric()));
    parts.filter(|part| !part.is_empty())
}
