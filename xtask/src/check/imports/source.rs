//! Reads the modules of a crate, and the paths in them that lead to other modules. It knows as much of Rust's grammar as
//! that takes, because a complete parser would make the first `cargo xtask` slower.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

/// A module in a file of its own, without what only tests see.
pub(super) struct Module {
    pub(super) file: PathBuf,
    /// Its path from the root of the crate, such as `["log_store", "writer"]`.
    pub(super) path: Vec<String>,
    /// What its first lines say: the first paragraph, and all that say what it must not know.
    pub(super) about: String,
    /// The paths to other modules and what is in them, from the root of the crate.
    pub(super) imports: Vec<Vec<String>>,
    /// The names that its `use` items bring in, each with its path from the root of the crate.
    pub(super) named: BTreeMap<String, Vec<String>>,
}

/// Reads a crate from its directory `src`. The first module is the root.
pub(super) fn read(directory: &Path) -> Result<Vec<Module>> {
    let mut modules = Vec::new();
    add(
        directory.join("lib.rs"),
        directory,
        Vec::new(),
        &mut modules,
    )?;
    Ok(modules)
}

/// Reads a module and those below it, which are in `directory`.
fn add(
    file: PathBuf,
    directory: &Path,
    path: Vec<String>,
    modules: &mut Vec<Module>,
) -> Result<()> {
    let text = std::fs::read_to_string(&file)
        .with_context(|| format!("cannot read {}", file.display()))?;
    let tokens = without_tests(&tokens(&text));
    modules.push(Module {
        file,
        about: about(&text),
        imports: imports(&tokens, &path),
        named: named(&tokens, &path),
        path: path.clone(),
    });
    for declared in tokens.windows(3) {
        let ["mod", name, ";"] = declared else {
            continue;
        };
        let below = directory.join(name);
        let alone = below.with_extension("rs");
        let file = if alone.is_file() {
            alone
        } else {
            below.join("mod.rs")
        };
        let path = path.iter().map(String::as_str).chain([*name]);
        add(file, &below, path.map(str::to_owned).collect(), modules)?;
    }
    Ok(())
}

fn about(text: &str) -> String {
    let lines = text.lines().map_while(|line| line.strip_prefix("//!"));
    let lines: Vec<&str> = lines.map(str::trim).collect();
    let paragraphs = lines
        .split(|line| line.is_empty())
        .map(|lines| lines.join(" "));
    let told = paragraphs
        .enumerate()
        .filter(|(number, text)| *number == 0 || text.contains("must not"));
    told.map(|(_, text)| text).collect::<Vec<_>>().join(" ")
}

/// Words, strings, `::`, and other characters. Comments and spaces are left out.
fn tokens(text: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let (token, after) = rest.split_at(length(rest, first));
        let is_comment = token.starts_with("//") || token.starts_with("/*");
        if !first.is_whitespace() && !is_comment {
            tokens.push(token);
        }
        rest = after;
    }
    tokens
}

/// The length of the first token.
fn length(text: &str, first: char) -> usize {
    if text.starts_with("//") {
        return text.find('\n').unwrap_or(text.len());
    }
    if text.starts_with("/*") {
        return comment(text);
    }
    if text.starts_with("::") {
        return 2;
    }
    match first {
        '"' => string(text),
        '\'' => character(text),
        _ if is_in_word(first) => {
            let word = text.find(|c| !is_in_word(c)).unwrap_or(text.len());
            let after = &text[word..];
            let hashes = after.len() - after.trim_start_matches('#').len();
            match &text[..word] {
                "r" | "br" | "cr" if after[hashes..].starts_with('"') => {
                    let end = format!("\"{}", "#".repeat(hashes));
                    let begin = word + hashes + 1;
                    let inside = text[begin..].find(&end);
                    inside.map_or(text.len(), |inside| begin + inside + end.len())
                }
                "b" | "c" if after.starts_with('"') => word + string(after),
                _ => word,
            }
        }
        _ => first.len_utf8(),
    }
}

fn is_in_word(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

/// Comments can contain others.
fn comment(text: &str) -> usize {
    let mut depth = 0;
    let mut at = 0;
    while at < text.len() {
        let rest = &text.as_bytes()[at..];
        if rest.starts_with(b"/*") {
            depth += 1;
            at += 2;
        } else if rest.starts_with(b"*/") {
            depth -= 1;
            at += 2;
            if depth == 0 {
                return at;
            }
        } else {
            at += 1;
        }
    }
    text.len()
}

fn string(text: &str) -> usize {
    let mut characters = text.char_indices().skip(1);
    while let Some((at, character)) = characters.next() {
        match character {
            '\\' => drop(characters.next()),
            '"' => return at + 1,
            _ => {}
        }
    }
    text.len()
}

/// A character in quotes, or only the quote with which a lifetime begins.
fn character(text: &str) -> usize {
    let mut characters = text.char_indices().skip(1);
    let escaped = match characters.next() {
        Some((_, '\\')) => characters.next().is_some(),
        _ => false,
    };
    match characters.find(|(_, character)| escaped || *character == '\'') {
        Some((at, _)) if escaped => text[at..].find('\'').map_or(1, |end| at + end + 1),
        Some((at, _)) if text[1..at].chars().count() == 1 => at + 1,
        _ => 1,
    }
}

/// Leaves out what has the attribute `#[cfg(test)]`.
fn without_tests<'a>(tokens: &[&'a str]) -> Vec<&'a str> {
    const TEST: [&[&str]; 2] = [
        &["#", "[", "cfg", "(", "test"],
        &["#", "[", "cfg", "(", "all", "(", "test"],
    ];
    let mut kept = Vec::new();
    let mut at = 0;
    while at < tokens.len() {
        if TEST.iter().any(|test| tokens[at..].starts_with(test)) {
            at = after_item(tokens, at);
        } else {
            kept.push(tokens[at]);
            at += 1;
        }
    }
    kept
}

/// Where the item ends that begins with attributes here.
fn after_item(tokens: &[&str], mut at: usize) -> usize {
    while tokens.get(at) == Some(&"#") {
        at = after_group(tokens, at + 1);
    }
    let is_visibility = |token: &&&str| ["pub", "(", "crate", "super", "in", ")"].contains(token);
    let is_import = tokens[at..].iter().find(|token| !is_visibility(token)) == Some(&"use");
    while let Some(&token) = tokens.get(at) {
        match token {
            ";" => return at + 1,
            "}" | ")" | "]" => return at,
            "{" if !is_import => return after_group(tokens, at),
            "{" | "(" | "[" => at = after_group(tokens, at),
            _ => at += 1,
        }
    }
    at
}

/// Where the group ends that begins with the bracket here.
fn after_group(tokens: &[&str], begin: usize) -> usize {
    let mut depth = 0;
    for (at, token) in tokens.iter().enumerate().skip(begin) {
        match *token {
            "{" | "(" | "[" => depth += 1,
            "}" | ")" | "]" => depth -= 1,
            _ => {}
        }
        if depth == 0 {
            return at + 1;
        }
    }
    tokens.len()
}

/// All paths that begin with `crate` or `super`, from the root of the crate.
fn imports(tokens: &[&str], module: &[String]) -> Vec<Vec<String>> {
    let mut found = Vec::new();
    for at in 0..tokens.len() {
        let begins = ["crate", "super"].contains(&tokens[at])
            && tokens.get(at + 1) == Some(&"::")
            && (at == 0 || tokens[at - 1] != "::");
        if begins {
            paths(tokens, at, &[], &mut found);
        }
    }
    let found = found.into_iter();
    found.map(|(path, _)| from_root(&path, module)).collect()
}

/// What `use` items import, by name. The path of another crate leads to no module, so it does no harm.
fn named(tokens: &[&str], module: &[String]) -> BTreeMap<String, Vec<String>> {
    let mut found = Vec::new();
    for (at, token) in tokens.iter().enumerate() {
        if *token == "use" {
            paths(tokens, at + 1, &[], &mut found);
        }
    }
    let entry = |(path, alias): Import| {
        let name = alias.or_else(|| path.last().cloned())?;
        Some((name, from_root(&path, module)))
    };
    found.into_iter().filter_map(entry).collect()
}

/// Makes a path that is written in `module` absolute.
fn from_root(path: &[String], module: &[String]) -> Vec<String> {
    if path.first().is_some_and(|first| first == "crate") {
        return path[1..].to_vec();
    }
    let above = path.iter().take_while(|name| *name == "super").count();
    let base = &module[..module.len().saturating_sub(above)];
    [base, &path[above..]].concat()
}

/// A path as it is written, and the name after its `as`.
type Import = (Vec<String>, Option<String>);

/// Reads a path, or a tree of them in braces. Returns where it ends.
fn paths(tokens: &[&str], mut at: usize, before: &[String], found: &mut Vec<Import>) -> usize {
    let mut alias = None;
    let mut path = before.to_vec();
    while let Some(&token) = tokens.get(at) {
        if token == "{" {
            let end = after_group(tokens, at);
            at += 1;
            while at + 1 < end {
                at = paths(tokens, at, &path, found).max(at + 1);
                at += usize::from(tokens.get(at) == Some(&","));
            }
            return end;
        }
        if token != "*" && !token.starts_with(is_in_word) {
            break;
        }
        if token != "self" {
            path.push(token.to_owned());
        }
        at += 1;
        if tokens.get(at) == Some(&"as") {
            alias = tokens.get(at + 1).map(ToString::to_string);
            at += 2;
        }
        if tokens.get(at) != Some(&"::") {
            break;
        }
        at += 1;
    }
    found.push((path, alias));
    at
}

#[cfg(test)]
mod tests {
    use super::*;

    fn imported(text: &str) -> Vec<String> {
        let module = ["log".to_owned(), "writer".to_owned()];
        let imports = imports(&without_tests(&tokens(text)), &module);
        imports.iter().map(|path| path.join(".")).collect()
    }

    #[test]
    fn paths_are_found_in_trees_and_in_code() {
        assert_eq!(
            imported("use crate::{clock::{self, Clock as C}, room};\nlet x = crate::lease::now();"),
            ["clock", "clock.Clock", "room", "lease.now"]
        );
        assert_eq!(
            imported("use super::record; use super::super::types::*;"),
            ["log.record", "types.*"]
        );
    }

    #[test]
    fn comments_strings_and_tests_import_nothing() {
        let text = r##"
            // crate::a::b
            /* crate::a /* nested */ crate::b */
            const A: &str = "\" crate::c::d";
            const B: &str = r#"" crate::e"#;
            const C: [char; 3] = ['"', '\'', '\u{22}'];
            fn f<'a>(x: &'a crate::found::X) {}
            #[cfg(test)]
            #[allow(dead_code)]
            use crate::{g::h, i};
            #[cfg(test)]
            fn only<A, B>() { crate::j::k(); }
            #[cfg(test)]
            mod tests { use crate::l::m; }
            use crate::last;
        "##;
        assert_eq!(imported(text), ["found.X", "last"]);
    }
}
