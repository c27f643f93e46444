//! Reads the configuration file. Its keys are the flags without the dashes.

use std::path::Path;

use hostd_files::TEXT_BYTES_MAX;
use hostd_protocol::text::decode;
use serde::de::DeserializeOwned;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::config::{ConfigError, jwt};

/// uhaha's spellings of other keys.
const ALIASES: [&str; 2] = ["nosync", "openreads"];

pub(super) fn read<T>(
    path: &Path,
    options: fn(&str) -> Result<T, String>,
) -> Result<T, ConfigError> {
    let bad = |detail: String| ConfigError::File {
        path: path.to_owned(),
        detail,
    };
    let file = hostd_files::read(path, TEXT_BYTES_MAX).map_err(|error| bad(error.to_string()))?;
    let text = decode(&file).map_err(|error| bad(error.to_string()))?;
    options(&with_dashes(&text)).map_err(|error| bad(without_secrets(&error)))
}

/// An error of the TOML parser. If the line that it quotes can have a secret, only the line's key stays.
fn without_secrets(error: &str) -> String {
    let mut quoted = error.lines().filter_map(|line| line.split_once(" | "));
    let key = quoted
        .next()
        .and_then(|(_, line)| line.trim_start().split([' ', '=', ':']).next());
    let is_secret = |key: &&str| {
        let key = key.to_ascii_lowercase();
        ["auth", "backup-to", "cluster", "pass", "recipient", "token"]
            .iter()
            .any(|word| key.contains(word))
    };
    let Some(key) = key.filter(is_secret) else {
        return error.to_owned();
    };
    let place = error.lines().next().unwrap_or_default();
    match error.trim_end().lines().last().unwrap_or_default() {
        // This message repeats the value.
        why if why.starts_with("invalid type") => {
            format!("{place}: {key} takes one text in quotes")
        }
        why => format!("{place}, at {key}: {why}"),
    }
}

/// Keys may be written with `_` in place of `-`. Positions in the text stay the same, for error messages.
pub(super) fn with_dashes(toml: &str) -> String {
    let lines = toml
        .split_inclusive('\n')
        .map(|line| match line.split_once('=') {
            Some((key, value)) if !key.contains(['"', '\'', '#', '[']) => {
                format!("{}={value}", key.replace('_', "-"))
            }
            _ => line.to_owned(),
        });
    lines.collect()
}

pub(super) fn parse<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    toml::from_str(text).map_err(|error| error.to_string())
}

/// Refuses a key that is none of these flags. The errors quote no line, because it can have a password.
pub(super) fn check_keys(text: &str, flags: &clap::Command) -> Result<(), String> {
    let file = DeTable::parse(text).map_err(|error| error.to_string())?;
    let located = |(offset, problem): (usize, String)| {
        format!("line {}: {problem}", text[..offset].split('\n').count())
    };
    check_jwt_keys(file.get_ref()).map_err(located)?;
    let shown = flags.get_arguments().filter(|it| !it.is_hide_set());
    let keys: Vec<_> = shown
        .filter_map(clap::Arg::get_long)
        .filter(|it| *it != "config")
        .collect();
    let is_known = |key: &str| keys.contains(&key) || ALIASES.contains(&key);
    let Some(key) = file.get_ref().keys().find(|it| !is_known(it.get_ref())) else {
        return Ok(());
    };
    let problem = format!(
        "unknown field `{}`, expected one of `{}`",
        key.get_ref().escape_debug(),
        keys.join("`, `")
    );
    Err(located((key.span().start, problem)))
}

/// Finds mistakes about issuers in a configuration file. The error has the offset of the key, in bytes.
fn check_jwt_keys(file: &DeTable<'_>) -> Result<(), (usize, String)> {
    for (key, value) in file {
        if let (DeValue::Array(_), Some(advice)) =
            (value.get_ref(), jwt::advice_for_several(key.get_ref()))
        {
            return Err((
                key.span().start,
                format!("{} takes one value; {advice}", key.get_ref()),
            ));
        }
    }
    let providers: Vec<_> = match file.get("jwt-provider").map(Spanned::get_ref) {
        Some(DeValue::Array(all)) => all.iter().map(Spanned::get_ref).collect(),
        one => one.into_iter().collect(),
    };
    for (key, _) in providers
        .into_iter()
        .filter_map(DeValue::as_table)
        .flatten()
    {
        let name: &str = key.get_ref();
        if !jwt::PROVIDER_KEYS.contains(&name) {
            let problem = format!(
                "'{}' is none of the keys of a jwt-provider: {}. If it is an option of the node, move it up, above the first \
                 provider",
                name.escape_debug(),
                jwt::PROVIDER_KEYS.join(", ")
            );
            return Err((key.span().start, problem));
        }
    }
    Ok(())
}
