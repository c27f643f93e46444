//! `hostctl migration new`: writes the step that leads to a plugin's current tables.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use hostd_plugin_build::steps::UNFINISHED;
use hostd_project::steps::Steps;
use hostd_protocol::text;
use hostd_schema::Schema;
use hostd_schema::steps::generate::{self, Draft, Question, Refusal, Request};
use hostd_schema::steps::{self, Step, TableAction, TableChange};
use serde_json::{Value, json};

use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::plugin::{package, schema};
use crate::{files, output};

/// The name of the step that `--from` writes.
pub(super) const INITIAL: &str = "initial";

/// The most bytes of a file with seed rows. They become a part of the component.
const SEED_BYTES_MAX: u64 = 16 << 20;

#[derive(Debug, Default, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl migration new initial             record all tables
  hostctl migration new cents --from shop   first record what the cluster runs
  hostctl migration new email --rename users.mail=email
  hostctl migration new city --convert orders --lookup customers.city
  hostctl migration new ledger --fill ledger=accounts
  hostctl migration new plans --seed plans=plans.json
  hostctl migration new ids --rename counter/next=counter/ids

Builds the plugin, compares its tables with those that its steps have recorded, and writes migrations/NUMBER_NAME.json. A changed \
type or a new required field also gets a file with code to finish. Only --from NAME needs a server.

A collection counts as a table with the name job/NAME, counter/NAME, cell/NAME, map/NAME, list/NAME or plain/keys.")]
pub(crate) struct New {
    /// Name of the step: lowercase letters, digits and _
    name: String,

    /// Directory of the plugin
    #[arg(long, value_name = "DIR", default_value = ".")]
    dir: PathBuf,

    /// First record, as a step of its own, what this deployed plugin or file has added since the last step
    #[arg(long, value_name = "NAME|FILE")]
    from: Option<PathBuf>,

    /// A table, field or variant has a new name, as in people=users or users.address.zip=postcode
    #[arg(long, value_name = "OLD=NEW", value_parser = pair)]
    rename: Vec<(String, String)>,

    /// A table, field or variant is gone, and not renamed, as in users.mail
    #[arg(long, value_name = "OLD")]
    remove: Vec<String>,

    /// Delete the rows of a table that this step or an earlier one removes
    #[arg(long, value_name = "TABLE")]
    erase: Vec<String>,

    /// Write code that converts each row, also if no type has changed
    #[arg(long, value_name = "TABLE")]
    convert: Vec<String>,

    /// Write code that makes rows of a table from those of another
    #[arg(long, value_name = "TABLE=SOURCE", value_parser = pair)]
    fill: Vec<(String, String)>,

    /// Let the code read these fields of the row to which its row refers
    #[arg(long, value_name = "PARENT.FIELD[,FIELD]", value_parser = lookup)]
    lookup: Vec<(String, String)>,

    /// Add the rows of a file, a JSON array or JSON lines, unless the table has rows with their keys
    #[arg(long, value_name = "TABLE=FILE", value_parser = pair)]
    seed: Vec<(String, String)>,
}

fn pair(text: &str) -> Result<(String, String), String> {
    split(text, '=')
}

fn lookup(text: &str) -> Result<(String, String), String> {
    split(text, '.')
}

fn split(text: &str, separator: char) -> Result<(String, String), String> {
    let parts = text
        .split_once(separator)
        .filter(|it| !it.0.is_empty() && !it.1.is_empty());
    let (first, second) =
        parts.ok_or_else(|| format!("expected two parts with `{separator}` between them"))?;
    Ok((first.to_owned(), second.to_owned()))
}

/// The steps that were written, for programs and for people.
#[derive(Default)]
pub(super) struct Written {
    pub(super) documents: Vec<Value>,
    pub(super) lines: Vec<String>,
    /// What the author of `hostctl migration new` may have to know.
    hint: Option<String>,
}

impl Written {
    pub(super) fn print(&self, format: Format, document: &Value) -> Result<(), Exit> {
        Ok(match format {
            Format::Text => output::lines(&self.lines.join("\n")),
            Format::Json => output::json(document),
        }?)
    }
}

pub(super) fn run(global: &Global, arguments: &New) -> Result<(), Exit> {
    let mut written = write(global, arguments)?;
    written.lines.extend(written.hint.take());
    written.print(global.output, &json!({"steps": written.documents}))
}

pub(super) fn write(global: &Global, arguments: &New) -> Result<Written, Exit> {
    let (project, name) = (Steps::read(&arguments.dir)?, &*arguments.name);
    project.check_name(name)?;
    let request = arguments.request()?;
    let (mut steps, mut drafts) = (project.steps.clone(), Vec::new());
    let earlier = if steps.is_empty() {
        INITIAL.to_owned()
    } else {
        format!("before_{name}")
    };
    if let Some(from) = &arguments.from {
        if name == earlier {
            return Err(Exit::Usage(format!(
                "--from writes the step `{INITIAL}`; give the second step another name"
            )));
        }
        project.check_name(&earlier)?;
        let deployed =
            generate::catch_up(&steps, &schema::load(global, from)?).map_err(Exit::Usage)?;
        steps.extend((!deployed.step.tables.is_empty()).then(|| deployed.step.clone()));
        drafts.push((&*earlier, deployed));
    }
    drafts.push((
        name,
        draft(&steps, &package::schema(&arguments.dir)?, request)?,
    ));
    drafts.retain(|it| !it.1.step.tables.is_empty());
    let now_ns = SystemTime::UNIX_EPOCH
        .elapsed()
        .unwrap_or_default()
        .as_nanos() as u64;
    let written = project.add(&drafts, now_ns)?;

    let (mut documents, mut lines) = (Vec::new(), Vec::new());
    for ((_, draft), files) in drafts.iter().zip(&written) {
        documents.push(
            json!({"files": files, "effects": draft.effects, "reversible": way_back(&draft.step).0}),
        );
        lines.extend(describe(draft, files));
    }
    let hint = if drafts.last().is_none_or(|it| it.0 != name) {
        Some(format!(
            "the steps have recorded the plugin's tables as they are, so there is no step {name}"
        ))
    } else {
        (steps.is_empty()).then(|| "If the tables have changed since the last deploy, delete this file and add --from PLUGIN.".into())
    };
    Ok(Written {
        documents,
        lines,
        hint,
    })
}

impl New {
    /// The command without options.
    pub(super) fn named(name: &str, dir: &Path) -> Self {
        Self {
            name: name.to_owned(),
            dir: dir.to_owned(),
            ..Self::default()
        }
    }

    fn request(&self) -> Result<Request, Exit> {
        let mut request = Request {
            renames: self.rename.iter().cloned().collect(),
            removals: self.remove.iter().cloned().collect(),
            erasures: self.erase.iter().cloned().collect(),
            conversions: self.convert.iter().cloned().collect(),
            fills: self.fill.iter().cloned().collect(),
            ..Request::default()
        };
        for (parent, fields) in &self.lookup {
            let known = request.lookups.entry(parent.clone()).or_default();
            known.extend(fields.split(',').map(str::to_owned));
        }
        for (table, file) in &self.seed {
            let rows = read_rows(Path::new(file))
                .map_err(|error| Exit::Usage(format!("--seed {table}={file}: {error}")))?;
            request.seeds.entry(table.clone()).or_default().extend(rows);
        }
        Ok(request)
    }
}

fn read_rows(file: &Path) -> Result<Vec<Value>, Box<dyn std::error::Error>> {
    let content = match files::Source(file.to_owned()).standard()? {
        Some(input) => hostd_files::read_from(input, SEED_BYTES_MAX)?,
        None => hostd_files::read(file, SEED_BYTES_MAX)?,
    };
    let mut rows = Vec::new();
    for value in serde_json::Deserializer::from_str(&text::decode(&content)?).into_iter() {
        let advice = "give a JSON array or JSON lines, as `hostctl table export --format jsonl` writes them; CSV is only for \
                      `hostctl table import`";
        match value.map_err(|error| format!("{error}; {advice}"))? {
            Value::Array(all) => rows.extend(all),
            row => rows.push(row),
        }
    }
    if rows.is_empty() {
        return Err("the file has no rows".into());
    }
    Ok(rows)
}

/// Drafts a step, and asks a person at the terminal about each possible rename.
fn draft(steps: &[Step], current: &Schema, mut request: Request) -> Result<Draft, Exit> {
    loop {
        match generate::draft(steps, current, &request) {
            Ok(draft) => return Ok(draft),
            Err(Refusal::Wrong(problem)) => return Err(Exit::Usage(problem)),
            Err(Refusal::Unclear(questions)) if files::is_typed() && output::notes_are_seen() => {
                ask(&questions[0], &mut request)?;
            }
            Err(Refusal::Unclear(questions)) => {
                let message = "something is gone, and something new may take its place; say whether it is renamed";
                return Err(Exit::Invalid(
                    message.into(),
                    questions.iter().map(options).collect(),
                ));
            }
        }
    }
}

/// The options that answer a question.
fn options(Question { gone, candidates }: &Question) -> String {
    let word = |text: &str| shlex::try_quote(text).map_or_else(|_| text.to_owned(), Into::into);
    let renames = candidates
        .iter()
        .map(|it| format!("--rename {}={}", word(gone), word(it)));
    format!(
        "{}, or --remove {}",
        renames.collect::<Vec<_>>().join(", "),
        word(gone)
    )
}

fn ask(Question { gone, candidates }: &Question, request: &mut Request) -> Result<(), Exit> {
    output::note(&format!(
        "{gone} is gone. Type its new name ({}), or - if it is removed:",
        candidates.join(", ")
    ));
    let answer = files::typed_line()?.ok_or_else(|| Exit::Usage("no step was written".into()))?;
    match answer.trim() {
        "-" => request.removals.extend([gone.clone()]),
        name if candidates.iter().any(|it| it == name) => {
            request.renames.extend([(gone.clone(), name.to_owned())]);
        }
        _ => {}
    }
    Ok(())
}

/// Whether a rollback can take a step back, and what limits that.
fn way_back(step: &Step) -> (bool, String) {
    let mut sources = step.tables.iter().filter_map(|it| it.fill_from.as_ref());
    let is_removed = |name: &&String| {
        (step.tables.iter()).any(|it| it.table == **name && it.action == TableAction::Remove)
    };
    let adds_rows = |it: &&TableChange| it.fill_from.is_some() && it.action != TableAction::Create;
    let reason = if step.tables.iter().any(|it| it.action == TableAction::Erase) {
        Some("it deletes the rows of a table".into())
    } else if let Some(change) = step.tables.iter().find(adds_rows) {
        Some(format!("it adds rows to {}", change.table))
    } else {
        sources
            .find(is_removed)
            .map(|it| format!("a filled table takes the place of {it}"))
    };
    if let Some(reason) = reason {
        return (
            false,
            format!("No rollback can take it back, because {reason}."),
        );
    }
    let condition = if step.tables.iter().any(|it| it.convert) {
        " if you keep `down`"
    } else {
        ""
    };
    let limit = steps::Steps::limit_of_reverse(step).map(|it| format!(", but {it}"));
    (
        true,
        format!(
            "A rollback can take it back{condition}{}.",
            limit.unwrap_or_default()
        ),
    )
}

fn describe(draft: &Draft, files: &[PathBuf]) -> Vec<String> {
    let mut lines = vec![format!("wrote {}", files[0].display())];
    lines.extend(draft.effects.iter().map(|it| format!("  {it}")));
    lines.push(way_back(&draft.step).1);
    let finish = |file: &PathBuf| {
        format!(
            "Finish {}, and remove its line with {UNFINISHED}.",
            file.display()
        )
    };
    lines.extend(files.get(1).map(finish));
    lines
}
