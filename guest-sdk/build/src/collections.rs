//! Lists the names of counters, cells, maps and lists that a plugin's sources have, so that hostd
//! notices when an upgrade renames one. A name that is computed at run time cannot be found.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::LazyLock;

use anyhow::Result;
use regex_lite::Regex;
use wasm_encoder::{ComponentSection as _, CustomSection};

use crate::sources;

const SECTION: &str = "hostd-collections";

/// As `ctx.counter("next")`, `ctx.map::<u8, u8>(NAME)`, `hostd.Counter("next")` and
/// `const next hostd.Counter = "next"`. It captures the kind, and a literal or a constant.
static USE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#"\.([Cc]ounter|cell|map|list)(?:(?:::<[^;{}"]*?>)?\(| *=)\s*(?:b?["'`]([^"'`$\\\n]+)["'`]|(?:\w+(?:::|\.))*(\w+)\s*\))"#)
        .expect("it is valid")
});

/// As `const NAME: &str = "next"`. It captures both names.
static CONSTANT: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#"(\w+)(?:: *[&\w' \[\]]+)? *= *b?["'`]([^"'`$\\\n]+)["'`]"#).expect("it is valid")
});

/// Adds the list for the sources in a directory to their component.
pub(crate) fn append(directory: &Path, component: &mut Vec<u8>) -> Result<()> {
    let mut sources = String::new();
    for file in sources::of(directory)? {
        let text = std::fs::read(file)?;
        let text = String::from_utf8_lossy(&text);
        sources
            .extend((text.split_inclusive('\n')).filter(|it| !it.trim_start().starts_with("//")));
    }
    let section = CustomSection {
        name: SECTION.into(),
        data: serde_json::to_vec(&find(&sources))?.into(),
    };
    section.append_to_component(component);
    Ok(())
}

/// Each name after its kind, such as `Counter next`.
fn find(sources: &str) -> BTreeSet<String> {
    let constants: Vec<_> = CONSTANT
        .captures_iter(sources)
        .map(|it| it.extract().1)
        .collect();
    let mut found = BTreeSet::new();
    for used in USE.captures_iter(sources) {
        let kind = used[1][..1].to_uppercase() + &used[1][1..];
        let named = constants
            .iter()
            .filter(|[name, _]| used.get(3).is_some_and(|it| it.as_str() == *name));
        let names = used
            .get(2)
            .map(|it| it.as_str())
            .into_iter()
            .chain(named.map(|it| it[1]));
        found.extend(names.map(|name| format!("{kind} {name}")));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn literals_and_constants_are_found_in_each_language() {
        let sources = r#"
            const NAME: &str = "b";
            ctx.counter("a").add(1); view.cell::<Vec<u8>>(Self::NAME); ctx.map::<(String, u64), u8>("c");
            const d hostd.Counter = "d"
            hostd.Counter("e").Add(ctx, 1)
            ctx.counter('f'); ctx.counter(`per ${user}`); ctx.counter(name); rows.map(show);
        "#;
        assert_eq!(
            Vec::from_iter(find(sources)),
            [
                "Cell b",
                "Counter a",
                "Counter d",
                "Counter e",
                "Counter f",
                "Map c"
            ]
        );
    }
}
