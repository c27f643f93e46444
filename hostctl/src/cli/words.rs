//! Decides for each word of the command line whether it is an option or a value, before clap reads it.
//!
//! clap takes every word with a dash for options, and `-hT4` for a request for help. But values come from variables: passwords,
//! keys, negative numbers. So a word is an option only if it is exactly one. It is a value if it cannot be a mistyped option.
//! Any other is refused, because `rpush jobs a --kye 1` must not push three jobs.

use std::collections::VecDeque;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;

use clap::error::ErrorKind;
use clap::{Arg, ArgAction, Command, Error};

use crate::args;

/// The same command line in a form that clap cannot misread: each option is `--name=value`, and the other values follow `--`.
/// `root` must be built.
pub(super) fn arrange(
    root: &Command,
    words: impl IntoIterator<Item = OsString>,
) -> Result<Vec<OsString>, Error> {
    let mut words: VecDeque<_> = words.into_iter().collect();
    let (mut arranged, mut values) = (Vec::from_iter(words.pop_front()), Vec::new());
    let mut command = root;
    while let Some(word) = words.pop_front() {
        if word == "--" {
            values.extend(words.drain(..));
        } else if is_value(&word) && !command.has_subcommands() && command.get_name() != "help" {
            values.push(word);
        } else if is_value(&word) {
            command = command.find_subcommand(&word).unwrap_or(command);
            arranged.push(word);
        } else if word == "-h" {
            // Its help is shorter than that of `--help`.
            arranged.push(word);
        } else if let Some(options) = options(command, &word) {
            for (option, attached) in options {
                arranged.extend(with_values(option, attached, &mut words));
            }
        } else if word.to_str().and_then(mistyped).is_some() {
            // clap names the option, and suggests similar ones.
            arranged.push(word);
        } else {
            let message = "an argument begins with a dash, but is no option. If it is a value, write `--` before it and all \
                           options before that; or --OPTION=VALUE";
            return Err(command.clone().error(ErrorKind::UnknownArgument, message));
        }
    }
    if !values.is_empty() {
        arranged.push("--".into());
        arranged.append(&mut values);
    }
    Ok(arranged)
}

/// Whether a word can only be a value: it has no dash, or is `-`, a negative number or duration, a key in PEM, or several lines.
fn is_value(word: &OsStr) -> bool {
    let Some(rest) = word.as_bytes().strip_prefix(b"-") else {
        return true;
    };
    let name = rest.split(|byte| *byte == b'=').next().unwrap_or(rest);
    matches!(
        rest,
        [] | [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] | [b'-', b'-', ..]
    ) || [&b"inf"[..], b"infinity"].contains(&&*rest.to_ascii_lowercase())
        || name.contains(&b'\n')
}

/// The name in a word such as `--dry-rum` or `--form=1`. Hardly any secret has this form, so an error may show it.
pub(super) fn mistyped(word: &str) -> Option<&str> {
    let option = word.split('=').next()?;
    let is_letter = |name: &str| name.len() == 1 && name.bytes().all(|it| it.is_ascii_alphabetic());
    let is_option = match option.strip_prefix("--") {
        Some(name) => is_name(name),
        None => option.strip_prefix('-').is_some_and(is_letter),
    };
    is_option.then_some(option)
}

/// Whether a word looks like the name of a command or an option.
pub(super) fn is_name(word: &str) -> bool {
    let is_part = |letter: u8| letter.is_ascii_lowercase() || b"-_".contains(&letter);
    (1..=24).contains(&word.len()) && word.bytes().all(is_part)
}

/// The options in a word, each with the value that the word has for it. `None` unless all of the word is understood.
fn options<'a>(command: &'a Command, word: &OsStr) -> Option<Vec<(&'a Arg, Option<OsString>)>> {
    let value = |bytes: &[u8]| OsStr::from_bytes(bytes).to_owned();
    if let Some(long) = word.as_bytes().strip_prefix(b"--") {
        let mut parts = long.splitn(2, |byte| *byte == b'=');
        let name = str::from_utf8(parts.next()?).ok()?;
        let option = command
            .get_arguments()
            .find(|it| it.get_long() == Some(name))?;
        return Some(vec![(option, parts.next().map(value))]);
    }
    let (mut letters, mut found) = (&word.as_bytes()[1..], Vec::new());
    while let [letter, rest @ ..] = letters {
        let mut all = command.get_arguments();
        let option = all.find(|it| it.get_short() == Some(char::from(*letter)))?;
        if b"hV".contains(letter) && word.len() > 2 {
            return None;
        }
        if option.get_action().takes_values() && !rest.is_empty() {
            let rest = rest.strip_prefix(b"=").unwrap_or(rest);
            found.push((option, Some(value(rest))));
            // Otherwise the value `-secret` would be taken for the server `ecret`, and be missing from the call.
            let may_be_value = *letter == b's'
                && !args::is_surely_address(rest)
                && command.get_positionals().any(is_optional);
            return (!may_be_value).then_some(found);
        }
        found.push((option, None));
        letters = rest;
    }
    Some(found)
}

/// Whether clap would not notice that a value of this argument is missing.
fn is_optional(argument: &Arg) -> bool {
    !argument.is_required_set() || matches!(argument.get_action(), ArgAction::Append)
}

/// An option as `--name=value`, once for each value. It takes them from `words`, unless one is attached.
fn with_values(
    option: &Arg,
    attached: Option<OsString>,
    words: &mut VecDeque<OsString>,
) -> Vec<OsString> {
    let name = OsString::from(format!("--{}", option.get_long().unwrap_or_default()));
    let count_max = option.get_num_args().map_or(0, |it| it.max_values());
    let mut values = Vec::from_iter(attached);
    let count_max = if values.is_empty() { count_max } else { 0 };
    while values.len() < count_max
        && let Some(value) =
            words.pop_front_if(|word| is_value(word) || option.is_allow_hyphen_values_set())
    {
        values.push(value);
    }
    if values.is_empty() {
        return vec![name];
    }
    let join = |value: OsString| [&name, OsStr::new("="), &value].into_iter().collect();
    values.into_iter().map(join).collect()
}
