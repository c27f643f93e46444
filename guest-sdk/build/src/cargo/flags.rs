//! The compiler flags of a plugin: the build's, then the crate's own.
//!
//! Cargo takes flags from one source only, so the build reads the crate's `.cargo/config.toml` itself. It leaves out
//! `RUSTFLAGS` and the user's own configuration: with them, the same source would give different components on
//! different machines.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use toml::{Table, Value};

use crate::TARGET;

/// What `cfg(…)` in the name of a `[target]` table can ask about [`TARGET`].
const TARGET_CFG: [&str; 9] = [
    "true",
    "panic=\"abort\"",
    "target_arch=\"wasm32\"",
    "target_endian=\"little\"",
    "target_env=\"\"",
    "target_family=\"wasm\"",
    "target_os=\"unknown\"",
    "target_pointer_width=\"32\"",
    "target_vendor=\"unknown\"",
];

/// Options of `-C` that, in `[build]`, are meant for the native programs of a workspace.
const NATIVE: [&str; 3] = ["link", "target-cpu", "target-feature"];

/// The flags for the crate in `directory`.
pub(super) fn of(directory: &Path) -> Result<Vec<String>> {
    let [home, _] = homes();
    let own = own(&configurations(directory, &homes())?);

    let mut flags = Vec::new();
    // Replaces directory names in panic messages, so that the component is the same on every machine.
    if let Some(home) = home.as_deref().and_then(Path::to_str) {
        flags.push(format!("--remap-path-prefix={home}=cargo"));
    }
    // Both are for the module `getrandom`.
    flags.push("-Clink-arg=--allow-undefined".into());
    if !own.iter().any(|flag| flag.contains("getrandom_backend")) {
        flags.push("--cfg=getrandom_backend=\"custom\"".into());
    }
    flags.extend(own);
    Ok(flags)
}

/// The directories that can have the user's own configuration: cargo's home, and the default for it.
pub(super) fn homes() -> [Option<PathBuf>; 2] {
    let default = std::env::home_dir().map(|home| home.join(".cargo"));
    let home = std::env::var_os("CARGO_HOME").map(PathBuf::from);
    [home.or_else(|| default.clone()), default]
}

/// Cargo's configuration files in `directory` and above it, the outermost first.
pub(super) fn configurations(directory: &Path, skipped: &[Option<PathBuf>]) -> Result<Vec<Table>> {
    let mut tables = Vec::new();
    for place in directory.ancestors().map(|above| above.join(".cargo")) {
        let files = ["config", "config.toml"].map(|name| place.join(name));
        if let Some(file) = files.iter().find(|file| file.is_file())
            && !skipped.contains(&Some(place))
        {
            let read = || anyhow::Ok(std::fs::read_to_string(file)?.parse()?);
            let table = read().with_context(|| format!("cannot read {}", file.display()))?;
            tables.insert(0, table);
        }
    }
    Ok(tables)
}

/// The flags of all `[target]` tables that apply, or else those of `[build]`, as in cargo.
fn own(configurations: &[Table]) -> Vec<String> {
    let tables = |name| configurations.iter().filter_map(move |file| file.get(name));
    let targets = tables("target").filter_map(Value::as_table).flatten();
    let flags: Vec<_> = targets
        .filter(|(name, _)| applies(name))
        .flat_map(|(_, table)| rustflags(table))
        .collect();
    if !flags.is_empty() {
        return flags;
    }
    let mut flags = Vec::new();
    let mut general = tables("build").flat_map(rustflags);
    while let Some(mut flag) = general.next() {
        if flag == "-C" {
            flag.extend(general.next());
        }
        let option = flag.strip_prefix("-C").unwrap_or_default();
        if !NATIVE.iter().any(|native| option.starts_with(native)) {
            flags.push(flag);
        }
    }
    flags
}

fn rustflags(table: &Value) -> Vec<String> {
    match table.get("rustflags") {
        Some(Value::String(flags)) => flags.split_whitespace().map(String::from).collect(),
        Some(Value::Array(flags)) => (flags.iter().filter_map(Value::as_str))
            .map(String::from)
            .collect(),
        _ => Vec::new(),
    }
}

/// Whether the `[target]` table of this name is for [`TARGET`].
fn applies(name: &str) -> bool {
    name == TARGET || (name.starts_with("cfg(") && holds(&name.replace(char::is_whitespace, "")))
}

/// Evaluates a `cfg` expression without white space.
fn holds(expression: &str) -> bool {
    let call = expression.strip_suffix(')');
    let Some((operator, operands)) = call.and_then(|call| call.split_once('(')) else {
        return TARGET_CFG.contains(&expression);
    };
    let mut depth = 0;
    let operands = operands.split(|character| {
        depth += i32::from(character == '(') - i32::from(character == ')');
        character == ',' && depth == 0
    });
    let mut operands = operands.filter(|operand| !operand.is_empty());
    match operator {
        "any" => operands.any(holds),
        "not" => !operands.all(holds),
        _ => operands.all(holds),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_tables_for_the_target_apply() {
        for (name, expected) in [
            (TARGET, true),
            ("x86_64-unknown-linux-gnu", false),
            ("cfg(all())", true),
            ("cfg(unix)", false),
            (r#"cfg(not(target_arch = "wasm32"))"#, false),
            (
                r#"cfg(all(any(unix, target_os = "unknown"), not(windows),))"#,
                true,
            ),
            (
                r#"cfg(all(target_family = "wasm", target_os = "wasi"))"#,
                false,
            ),
        ] {
            assert_eq!(applies(name), expected, "{name}");
        }
    }

    #[test]
    fn flags_for_the_target_replace_general_ones() {
        let general =
            "build.rustflags = '--cfg a -C target-cpu=native -Clink-arg=-s -C overflow-checks'";
        let mut files = vec![general.parse().unwrap()];
        assert_eq!(own(&files), ["--cfg", "a", "-Coverflow-checks"]);
        let target = "target.'cfg(all())'.rustflags = ['-Clink-arg=-s']";
        files.push(target.parse().unwrap());
        assert_eq!(own(&files), ["-Clink-arg=-s"]);
    }

    #[test]
    fn files_above_the_crate_count_but_the_users_do_not() {
        let outer = tempfile::tempdir().unwrap();
        let inner = outer.path().join("plugin");
        let backend = "--cfg=getrandom_backend=\"unsupported\"";
        for (directory, flag) in [(outer.path(), "--cfg=outer"), (&inner, backend)] {
            std::fs::create_dir_all(directory.join(".cargo")).unwrap();
            let text = format!("[target.{TARGET}]\nrustflags = ['{flag}']");
            std::fs::write(directory.join(".cargo/config.toml"), text).unwrap();
        }
        let flags = of(&inner).unwrap().join(" ");
        assert!(
            flags.ends_with(&format!("--cfg=outer {backend}")),
            "{flags}"
        );
        assert!(!flags.contains("\"custom\""), "{flags}");
        let files = configurations(&inner, &[Some(outer.path().join(".cargo"))]).unwrap();
        assert_eq!(own(&files), [backend]);
    }
}
