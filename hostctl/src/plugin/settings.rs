//! `hostctl plugin settings`: shows, sets and resets the settings of a plugin.

use std::io;
use std::path::Path;

use hostd_data::input;
use hostd_files::TEXT_BYTES_MAX;
use hostd_protocol::json::of_setting;
use hostd_protocol::settings::{SettingInfo, SettingValue};
use hostd_protocol::text::{self, shortened};
use serde_json::Value;

use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::{connect, output};

/// Characters of a value in the table. `-o json` has all of it.
const SHOWN_CHARS_MAX: usize = 60;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl plugin settings shop                        list them
  hostctl plugin settings shop fee=250 hold=15m       set two at once
  hostctl plugin settings shop 'countries=[\"de\"]'     a list, in JSON
  hostctl plugin settings shop --reset fee            back to its default
  hostctl plugin settings shop --from-file api_key=-  from standard input

If one name or value is wrong, nothing changes. docs/reference/plugins/settings.md explains settings.")]
pub(crate) struct Settings {
    /// Name of the plugin
    #[arg(value_name = "NAME")]
    plugin: String,
    /// Settings to change. Text needs no quotes, bytes are base64, and `null` is no optional value
    #[arg(value_name = "SETTING=VALUE")]
    values: Vec<String>,
    /// Remove the value of this setting, so that its default holds
    #[arg(long, value_name = "SETTING")]
    reset: Vec<String>,
    /// Take a value from a file without its last line break, or with `-` from standard input
    #[arg(long, value_name = "SETTING=FILE")]
    from_file: Vec<String>,
    /// All values are typed JSON, as `-o json` prints them
    #[arg(long)]
    json: bool,
}

pub(super) async fn run(global: &Global, arguments: Settings) -> Result<(), Exit> {
    let (plugin, values) = (&arguments.plugin, arguments.changes()?);
    let listed = connect::with(global, async |client| {
        if !values.is_empty() {
            client.change_settings(plugin, values).await?;
        }
        Ok(client.settings(plugin).await?)
    });
    let settings = listed.await?;
    match global.output {
        Format::Json => {
            let shown = |setting| of_setting(setting, humantime::format_rfc3339_seconds);
            output::json(&settings.iter().map(shown).collect::<Vec<_>>())?;
        }
        Format::Text if settings.is_empty() => output::line(&format!("{plugin} has no settings"))?,
        Format::Text => output::table(
            &["SETTING", "TYPE", "VALUE", "FROM", "WHAT"],
            settings.iter().map(row).collect(),
        )?,
    }
    Ok(())
}

impl Settings {
    fn changes(&self) -> Result<Vec<(String, SettingValue)>, Exit> {
        let value = if self.json {
            SettingValue::Json
        } else {
            SettingValue::Text
        };
        let mut changes = Vec::new();
        for assignment in &self.values {
            let (name, text) = split(assignment, "write SETTING=VALUE, such as fee=250")?;
            changes.push((name.to_owned(), value(text.to_owned())));
        }
        for assignment in &self.from_file {
            let (name, file) = split(assignment, "write --from-file SETTING=FILE")?;
            let text = read(file).map_err(|error| {
                Exit::Usage(format!("cannot read `{name}` from {file}: {error}"))
            })?;
            changes.push((name.to_owned(), value(text)));
        }
        let reset = self.reset.iter();
        changes.extend(reset.map(|name| (name.clone(), SettingValue::Default)));
        Ok(changes)
    }
}

/// clap does not do this, because its error would quote what may be a secret.
fn split<'a>(assignment: &'a str, advice: &str) -> Result<(&'a str, &'a str), Exit> {
    let parts = assignment.split_once('=');
    parts.ok_or_else(|| Exit::Usage(format!("an argument has no `=`; {advice}")))
}

fn read(file: &str) -> io::Result<String> {
    let text = if file == "-" {
        let bytes = hostd_files::read_from(crate::files::standard_input()?, TEXT_BYTES_MAX)?;
        text::decode(&bytes).map_err(io::Error::other)?
    } else {
        input::text_file(Path::new(file))?
    };
    // An empty pipe usually means that the command before it has failed.
    if text.is_empty() {
        return Err(io::Error::other(
            "it is empty; for an empty text, write SETTING= instead",
        ));
    }
    Ok(text::setting(&text).to_owned())
}

fn row(setting: &SettingInfo) -> Vec<String> {
    let value = match &setting.value {
        Some(json) => match serde_json::from_str(json) {
            Ok(Value::String(text)) if !text.is_empty() && text != "null" => text,
            _ => json.clone(),
        },
        None if setting.is_declared => "(secret)".to_owned(),
        None => "(not shown)".to_owned(),
    };
    let from = match &setting.changed {
        Some((principal, time)) => format!("{principal}, {}", output::date(*time)),
        None => "default".to_owned(),
    };
    let what = if setting.is_declared {
        &setting.summary
    } else {
        "Unused: kept for a rollback, until --reset."
    };
    vec![
        setting.name.clone(),
        setting.type_name.clone(),
        shortened(&value, SHOWN_CHARS_MAX).into_owned(),
        from,
        what.to_owned(),
    ]
}
