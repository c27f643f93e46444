//! The fuel for writing, reading and replying with a row, for each type of field, from 1 to 10 000 rows.
//!
//! `tests/conformance/sweep` has the same plugin in each language, and `fuel.txt` with the values and their recorded fuel.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::sync::Mutex;

use anyhow::{Context as _, Result, anyhow, ensure};
use cluster_tests::{Tool, has, workspace_root};
use hostd_testing::{Host, Reply};
use serde_json::{Value, json};
use tempfile::TempDir;

const LANGUAGES: [&str; 3] = ["rust", "go", "typescript"];
const COMMANDS: [&str; 3] = ["write", "read", "reply"];
const COUNTS: [u32; 5] = [1, 10, 100, 1_000, 10_000];

/// Counts whose values would have more bytes together are left out.
const BYTES_MAX: usize = 14_000_000;

/// The largest factor by which a row's fuel may rise from one count to the next.
const RISE_MAX: u64 = 2;

/// Further fuel for each byte of a row, which a call pays once it has enough rows to collect garbage.
const GARBAGE_FUEL: u64 = 5;

/// How far the fuel may be above its record, because compilers change.
const SLACK_PERCENT: u64 = 20;

/// The last cluster version in which all replies are tokens.
const VERSION_WITH_TOKENS: u32 = 14;

/// A line of `fuel.txt`.
struct Case {
    kind: String,
    shown: String,
    /// For each language and command. Empty if only the reply is checked.
    recorded: Vec<u64>,
}

impl Case {
    fn parse(line: &str) -> Option<Self> {
        let mut words = line.split_whitespace();
        Some(Self {
            kind: words.next().filter(|word| *word != "#")?.into(),
            shown: words.next()?.into(),
            recorded: words.map(|word| word.parse().expect(line)).collect(),
        })
    }

    fn value(&self) -> Result<Value> {
        match self.shown.split_once('*') {
            Some((text, times)) => Ok(text.repeat(times.parse()?).into()),
            None => Ok(serde_json::from_str(&self.shown)?),
        }
    }

    /// The reply and the fuel of a command for this many rows.
    fn run(&self, host: &mut Host, command: &str, count: u32, row: &str) -> Result<(Reply, u64)> {
        let (name, count) = (format!("{command}-{}", self.kind), count.to_string());
        let arguments = &[&count, row][..if command == "write" { 2 } else { 1 }];
        let (outcome, fuel) = host.measure(&name, arguments);
        Ok((outcome.map_err(|it| anyhow!("{name} {count}: {it}"))?, fuel))
    }
}

fn place(name: &str) -> PathBuf {
    workspace_root().join("tests/conformance/sweep").join(name)
}

/// Whether a command has replied as it must for so many rows. `first` has the fields of the row with the id 0.
fn is_right(command: &str, count: u32, reply: &Reply, first: &[(Reply, Reply)]) -> bool {
    let is_row = |(id, row): (i64, &Reply)| {
        let id = (first[0].0.clone(), Reply::Integer(id));
        matches!(row, Reply::Map(fields) if fields[0] == id && fields[1..] == first[1..])
    };
    match (command, reply) {
        ("write", Reply::Ok) => true,
        ("read", Reply::Integer(found)) => *found == i64::from(count),
        ("reply", Reply::Array(rows)) => {
            rows.len() == count as usize && (0..).zip(rows).all(is_row)
        }
        _ => false,
    }
}

/// Checks the replies of a case. Returns, for each command, the fuel of a row at each count.
fn measure(case: &Case, [old, new]: &mut [Host; 2], component: &[u8]) -> Result<Vec<Vec<u64>>> {
    let written = json!({"id": 0, "value": case.value()?});
    let row = written.to_string();
    case.run(old, "write", 1, &row)?;
    let (tokens, _) = case.run(old, "reply", 1, &row)?;
    let plugin = hostd_testing::engine().compile(component);
    let plugin = plugin.map_err(|it| anyhow!("{it}"))?;
    let (schema, name) = (plugin.schema(), format!("reply-{}", case.kind));
    let ty = &schema.command(&name).context(name)?.reply;
    #[allow(
        clippy::default_trait_access,
        reason = "no dependency exports the type"
    )]
    let shown = schema.reply_json(ty, &tokens, Default::default());
    ensure!(shown == json!([written]), "the reply is {shown:.200}");
    let Reply::Array(rows) = &tokens else {
        unreachable!("its JSON is an array");
    };
    let Reply::Map(first) = &rows[0] else {
        unreachable!("its JSON is an object");
    };

    let counts = COUNTS[..if case.recorded.is_empty() { 2 } else { 5 }].iter();
    let counts = counts.filter(|count| **count as usize * row.len() <= BYTES_MAX);
    let sweep = |command: &str| {
        let (_, without_rows) = case.run(new, command, 0, &row)?;
        let each = counts.clone().map(|&count| {
            let (reply, fuel) = case.run(new, command, count, &row)?;
            let is_right = is_right(command, count, &reply, first);
            ensure!(is_right, "{command} {count} differs from the tokens");
            Ok(fuel.saturating_sub(without_rows) / u64::from(count))
        });
        each.collect()
    };
    COMMANDS.into_iter().map(sweep).collect()
}

/// Replaces the figures of a language in one line of `fuel.txt`.
fn record(number: usize, first_column: usize, figures: &[u64]) -> Result<()> {
    static FILE: Mutex<()> = Mutex::new(());
    let _turn = FILE.lock();
    let text = std::fs::read_to_string(place("fuel.txt"))?;
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    let mut case = Case::parse(&lines[number]).context("the file has changed")?;
    case.recorded[first_column..][..figures.len()].copy_from_slice(figures);
    lines[number] = format!("{:9} {:38}", case.kind, case.shown);
    for figure in case.recorded {
        write!(lines[number], " {figure:8}")?;
    }
    Ok(std::fs::write(place("fuel.txt"), lines.join("\n") + "\n")?)
}

fn rows_cost_what_is_recorded(language: usize, tools: &[Tool]) -> Result<()> {
    if !has(tools) {
        return Ok(());
    }
    let (name, first_column) = (LANGUAGES[language], language * COMMANDS.len());
    let component = std::fs::read(super::build(&place(name), TempDir::new()?.path())?)?;
    let old = Host::at_cluster_version(&component, VERSION_WITH_TOKENS);
    let mut hosts = [old, Host::new(&component)];
    for host in &mut hosts {
        host.set_checkpoints(false);
    }
    let only = std::env::var("HOSTD_SWEEP_KINDS").ok();
    let mut table = format!("{name}: fuel of a row in {COMMANDS:?}, for {COUNTS:?} rows");
    let mut problems = Vec::new();
    let text = std::fs::read_to_string(place("fuel.txt"))?;
    for (number, case) in text.lines().map(Case::parse).enumerate() {
        let Some(mut case) =
            case.filter(|case| only.as_ref().is_none_or(|it| it.contains(&case.kind)))
        else {
            continue;
        };
        let label = format!("{:9} {:16.16}", case.kind, case.shown);
        let fuel = measure(&case, &mut hosts, &component).context(label.clone())?;
        if case.recorded.is_empty() {
            continue;
        }
        write!(table, "\n{label} {fuel:7?}")?;
        // A single row also pays for what a call does once.
        let highest = |fuel: &Vec<u64>| fuel[1..].iter().copied().max().unwrap_or_default();
        if std::env::var_os("HOSTD_BLESS").is_some() {
            let figures: Vec<_> = fuel.iter().map(highest).collect();
            record(number, first_column, &figures)?;
            case.recorded[first_column..][..figures.len()].copy_from_slice(&figures);
        }
        let recorded = &case.recorded[first_column..];
        let garbage = GARBAGE_FUEL * case.value()?.to_string().len() as u64;
        for ((command, fuel), recorded) in COMMANDS.iter().zip(&fuel).zip(recorded) {
            if fuel
                .windows(2)
                .any(|pair| pair[1] > RISE_MAX * pair[0] + garbage)
            {
                problems.push(format!("{label} {command} jumps: {fuel:?}"));
            }
            if highest(fuel) * 100 > recorded * (100 + SLACK_PERCENT) {
                problems.push(format!("{label} {command} exceeds {recorded}: {fuel:?}"));
            }
        }
    }
    println!("{table}");
    ensure!(problems.is_empty(), "{}", problems.join("\n"));
    Ok(())
}

#[test]
fn rust() -> Result<()> {
    rows_cost_what_is_recorded(0, &[])
}

#[test]
fn go() -> Result<()> {
    rows_cost_what_is_recorded(1, &[Tool::GO])
}

#[test]
fn typescript() -> Result<()> {
    rows_cost_what_is_recorded(2, &[Tool::NODE])
}
