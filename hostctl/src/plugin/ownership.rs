//! What ownership checks have found in replayed calls: a part of a dry run, and all of `hostctl plugin blame --ownership`.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Seek as _, Write as _};

use hostd_machine::{Breach, BreachKind};
use hostd_protocol::dry_run::{BreachGroup, Breaches};
use hostd_protocol::{LogLine, text};
use hostd_replay::{OwnershipBlame, OwnershipQuery};
use serde_json::{Value, json};

use super::coverage::{covered_json, covered_words};
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output::{self, Page, Table};
use crate::past;
use crate::past::log::call_words;

/// Lines that are printed at once.
const PAGE_LINES: usize = 1_000;

fn calls(count: u64) -> String {
    format!("{count} call{}", if count == 1 { "" } else { "s" })
}

/// Adds the counts by command and table, with an example of each if `has_examples`.
pub(super) fn add_summary(page: &mut Page, breaches: &Breaches, has_examples: bool) {
    let found = match (breaches.calls, breaches.groups.is_empty()) {
        (0, _) => "no write of an end user or a visitor was checked".into(),
        (count, true) => format!(
            "the checks hold in {} of end users and visitors",
            calls(count)
        ),
        (count, false) => format!("checked {} of end users and visitors", calls(count)),
    };
    page.wrapped(
        "ownership: ",
        &format!("{found}; reads are not in the log, so they are not checked"),
    );
    if breaches.groups.is_empty() {
        return;
    }
    let row = |it: &BreachGroup| {
        let counts = [it.broken, it.unchecked].map(|count| count.to_string());
        [
            &[it.command.clone(), it.table.clone()][..],
            &counts,
            &[it.first.to_string()],
        ]
        .concat()
    };
    let rows = breaches.groups.iter().map(row).collect();
    page.line("");
    page.whole_table(&Table::new(
        &["COMMAND", "TABLE", ">BROKEN", ">UNCHECKED", "FIRST"],
        rows,
    ));
    page.line("");
    if has_examples {
        for group in &breaches.groups {
            page.wrapped(&format!("{}  ", group.first), &group.example);
        }
        page.line("");
    }
}

pub(super) fn summary_json(breaches: &Breaches) -> Value {
    let group = |it: &BreachGroup| {
        json!({
            "command": it.command, "table": it.table, "broken": it.broken, "unchecked": it.unchecked,
            "first": it.first.to_string(), "example": it.example,
        })
    };
    let groups: Vec<_> = breaches.groups.iter().map(group).collect();
    json!({"calls": breaches.calls, "broken": breaches.broken, "unchecked": breaches.unchecked, "groups": groups, "reads_checked": false})
}

/// The totals for the last line: of the calls that broke checks, and of those that could not be checked.
pub(super) fn failures(breaches: &Breaches, plugin: &str) -> [Option<String>; 2] {
    let tables = |count: fn(&BreachGroup) -> u64| {
        let groups = breaches.groups.iter().filter(|it| count(it) > 0);
        let names: BTreeSet<_> = groups.map(|it| &*it.table).collect();
        Vec::from_iter(names).join(", ")
    };
    let Breaches {
        broken,
        shared,
        unchecked,
        ..
    } = *breaches;
    let known = match shared {
        0 => String::new(),
        _ => format!(
            " ({} not new: the running version does the same, see `hostctl plugin blame {plugin} --ownership`)",
            if shared == broken {
                "this is".into()
            } else {
                format!("for {shared} of them this is")
            }
        ),
    };
    [
        (broken > 0).then(|| {
            format!(
                "{} broke the ownership checks of {}{known}",
                calls(broken),
                tables(|it| it.broken)
            )
        }),
        (unchecked > 0).then(|| {
            format!(
                "the ownership checks of {} could not run for {}",
                tables(|it| it.unchecked),
                calls(unchecked)
            )
        }),
    ]
}

/// Lists all breaches in the archive. They wait in a temporary file, because there can be more than fit into memory.
pub(super) async fn blame(
    global: &Global,
    source: past::Source,
    query: OwnershipQuery,
) -> Result<(), Exit> {
    let failed =
        |error: io::Error| Exit::Failed(format!("a temporary file for the findings: {error}"));
    let mut file = tempfile::tempfile().map_err(failed)?;
    let (mut writer, format) = (file.try_clone().map_err(failed)?, global.output);
    let report = move |line: &LogLine, breaches: &[Breach]| {
        writer.write_all(
            match format {
                Format::Text => breach_lines(line, breaches),
                Format::Json => breaches
                    .iter()
                    .map(|it| breach_json(line, it).to_string() + "\n")
                    .collect(),
            }
            .as_bytes(),
        )
    };
    let plugin = query.plugin.clone();
    let head = json!({"plugin": query.plugin, "table": query.table});
    let found = past::with(global, source, async |past| {
        Ok(past.blame_ownership(query, report).await?)
    })
    .await?;
    file.rewind().map_err(failed)?;
    let is_whole = !found.covered.has_holes && found.covered.ends.is_some();
    let [broken, unchecked] = failures(&found.breaches, &plugin);
    let kind = if broken.is_some() {
        Exit::Broken
    } else {
        Exit::Incomplete
    };
    let holes = (!is_whole).then(|| "not all of the period could be checked".to_owned());
    let problems: Vec<_> = [broken, unchecked, holes].into_iter().flatten().collect();
    let ending = (!problems.is_empty()).then(|| kind(problems.join("; ")));
    let printed = match format {
        Format::Text => print_text(file, &found),
        Format::Json => print_json(file, &found, head, ending.as_ref()),
    };
    ending.map_or(Ok(()), Err).and(printed.map_err(Exit::from))
}

fn breach_lines(line: &LogLine, breaches: &[Breach]) -> String {
    let (mut page, time) = (
        Page::default(),
        line.time.map_or_else(|| "-".into(), output::date),
    );
    page.line(&format!(
        "{}-{}  {time}  by {}  {}",
        line.index,
        line.offset,
        breaches.first().map_or("-", |it| &it.caller),
        call_words(&line.logged)
    ));
    for text in Breach::lines(breaches) {
        page.line(&format!("  {text}"));
    }
    page.text().into()
}

fn breach_json(line: &LogLine, breach: &Breach) -> Value {
    let mut object = match &breach.kind {
        BreachKind::Inserted => json!({"kind": "inserted"}),
        BreachKind::Changed { fields } => json!({"kind": "changed", "fields": fields}),
        BreachKind::Deleted => json!({"kind": "deleted"}),
        BreachKind::Shown { field, place } => {
            json!({"kind": "shown", "fields": [field], "place": place})
        }
        _ => json!({"kind": "unchecked"}),
    };
    object["revision"] = format!("{}-{}", line.index, line.offset).into();
    object["time"] = line.time.map(output::date).into();
    object["caller"] = json!(breach.caller);
    object["command"] = json!(breach.command);
    object["call"] = call_words(&line.logged).into();
    object["table"] = json!(breach.table);
    object["key"] = json!(breach.key);
    object["text"] = breach.to_string().into();
    object
}

fn print_text(findings: File, found: &OwnershipBlame) -> io::Result<()> {
    let mut page = Page::default();
    for (number, line) in (1..).zip(BufReader::new(findings).lines()) {
        page.line(&line?);
        if number % PAGE_LINES == 0 {
            std::mem::take(&mut page).print()?;
        }
    }
    if !found.breaches.groups.is_empty() {
        page.line("");
    }
    page.line(&format!("searched {}", covered_words(&found.covered)));
    for note in &found.covered.notes {
        page.wrapped("note: ", note);
    }
    if found.left_out > 0 {
        page.line(&format!(
            "not checked: {} of end users and visitors",
            calls(found.left_out)
        ));
    }
    add_summary(&mut page, &found.breaches, false);
    page.print()
}

/// One object, which is printed in parts.
fn print_json(
    findings: File,
    found: &OwnershipBlame,
    mut head: Value,
    ending: Option<&Exit>,
) -> io::Result<()> {
    head["result"] = json!(match ending {
        None => "holds",
        Some(Exit::Broken(_)) => "broken",
        Some(_) => "incomplete",
    });
    head["covered"] = covered_json(&found.covered);
    head["left_out"] = found.left_out.into();
    head["ownership"] = summary_json(&found.breaches);
    let head = head.to_string();
    let mut part = format!("{},\"breaches\":[", head.strip_suffix('}').unwrap_or(&head));
    for (number, line) in (1..).zip(BufReader::new(findings).lines()) {
        part += if number == 1 { "" } else { "," };
        part += &line?;
        if number % PAGE_LINES == 0 {
            output::write(text::json(&std::mem::take(&mut part)).as_bytes())?;
        }
    }
    output::write(format!("{}]}}\n", text::json(&part)).as_bytes())
}
