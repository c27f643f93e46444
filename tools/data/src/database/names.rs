//! The names that a database's tables and columns get in a plugin. An import finds them again by the same rules.

use std::collections::BTreeSet;

use heck::ToSnakeCase as _;

use super::catalog::Table;

/// A schema's names have at most 128 bytes. The rest is for a prefix and a number.
const BYTES_MAX: usize = 120;

pub(super) fn tables(tables: &[Table]) -> Vec<String> {
    distinct(tables.iter().map(|it| &*it.name), ascii)
}

/// The field of each column, and the name for a primary key that is added.
pub(super) fn fields(table: &Table) -> (Vec<String>, String) {
    let fields = distinct(table.columns.iter().map(|it| &*it.name), snake);
    let added = take("row_id", &mut fields.iter().cloned().collect());
    (fields, added)
}

/// Appends a number if the name is taken.
pub(super) fn take(wanted: &str, taken: &mut BTreeSet<String>) -> String {
    let (mut name, mut number) = (wanted.to_owned(), 1);
    while !taken.insert(name.clone()) {
        number += 1;
        name = format!("{wanted}_{number}");
    }
    name
}

/// Snake case, with the code point in place of each letter beyond ASCII.
pub(super) fn ascii(name: &str) -> String {
    let spell = |it: char| {
        if it.is_ascii() {
            it.to_string()
        } else {
            format!("u{:04x}", u32::from(it))
        }
    };
    snake(&snake(name).chars().map(spell).collect::<String>())
}

fn snake(name: &str) -> String {
    let mut name = name.to_snake_case();
    while name.len() > BYTES_MAX {
        name.pop();
    }
    match &*name {
        "" => "unnamed".into(),
        // Every object of JavaScript has this property.
        "constructor" => "constructor_".into(),
        _ if name.starts_with(|it: char| it.is_ascii_digit()) => format!("n{name}"),
        _ => name,
    }
}

/// A name that needs no change is never given to another.
fn distinct<'a>(
    names: impl Iterator<Item = &'a str> + Clone,
    change: fn(&str) -> String,
) -> Vec<String> {
    let mut taken = names
        .clone()
        .filter(|it| change(it) == *it)
        .map(String::from)
        .collect();
    let choose = |name| match change(name) {
        same if same == name => same,
        changed => take(&changed, &mut taken),
    };
    names.map(choose).collect()
}
