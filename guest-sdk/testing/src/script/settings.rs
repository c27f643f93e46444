//! The line `settings [PLUGIN] [NAME=VALUE]... [reset NAME...]`, which lists the settings if it changes none.

use goldenscript::ArgumentConsumer;
use hostd_protocol::settings::{SettingInfo, SettingValue};
use hostd_protocol::show;

use super::Line;
use crate::Host;

pub(super) fn run(host: &mut Host, arguments: &mut ArgumentConsumer<'_>) -> Line {
    let words: Vec<&str> = std::iter::from_fn(|| arguments.next_pos()).collect();
    let (plugin, reset) = match words[..] {
        [] => (None, &[][..]),
        ["reset", _, ..] => (None, &words[1..]),
        [plugin, "reset", _, ..] => (Some(plugin), &words[2..]),
        [plugin] if plugin != "reset" => (Some(plugin), &[][..]),
        _ => return Err("write `settings fee=250`, or `settings reset fee`".into()),
    };
    let mut values: Vec<_> = std::iter::from_fn(|| arguments.next_key())
        .map(|(name, text)| (name.to_owned(), SettingValue::Text(text.to_owned())))
        .collect();
    values.extend(
        reset
            .iter()
            .map(|&name| (name.to_owned(), SettingValue::Default)),
    );
    if !values.is_empty() {
        return Ok(show(&host.change_settings(plugin, values)));
    }
    let lines: Vec<_> = host.settings(plugin)?.iter().map(line).collect();
    if lines.is_empty() {
        return Ok("no settings".into());
    }
    Ok(lines.join("\n"))
}

fn line(setting: &SettingInfo) -> String {
    let value = match &setting.value {
        Some(json) => json,
        None if setting.is_declared => "(secret)",
        None => "(unused)",
    };
    let from = setting.changed.as_ref().map_or(" (default)", |_| "");
    format!("{}: {} = {value}{from}", setting.name, setting.type_name)
}
