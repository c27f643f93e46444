//! The result of a check, as text and as JSON.

use std::io;
use std::path::Path;

use hostd_machine::{Engine, Fault, Plugin, PluginError};
use hostd_protocol::json::of_command;
use hostd_protocol::{Limits, PluginDescription};
use hostd_schema::{Invariant, Ownership, OwnershipAction, Schema};
use serde_json::{Value, json};

use super::advice::Problem;
use crate::args::Format;
use crate::call::commands;
use crate::exit::Exit;
use crate::output::{self, Page};
use crate::plugin::calls::Relations;

/// What a check found in a file.
#[derive(Default)]
pub(crate) struct Report {
    problems: Vec<Problem>,
    /// What the author should know about a file that nodes run.
    warnings: Vec<String>,
    /// Only the build prints it: whoever checks a file is often not its author.
    pub(crate) strict_advice: Option<String>,
    plugin: Option<Facts>,
    schema: Option<Schema>,
}

/// The check itself failed.
fn unable(fault: Fault) -> Exit {
    Exit::Io(io::Error::other(fault))
}

/// A plugin as the cluster will know it.
struct Facts {
    description: PluginDescription,
    digest: String,
    bytes: u64,
    keeps_memory: bool,
    invariants: Vec<Invariant>,
    ownership: Vec<Ownership>,
}

impl Report {
    /// Looks for everything that is wrong with a file.
    pub(crate) fn of(file: &[u8]) -> Result<Self, Exit> {
        Self::by(&hostd_testing::new_engine().map_err(unable)?, file)
    }

    /// The same with an engine that may have compiled the file already.
    pub(crate) fn by(engine: &Engine, file: &[u8]) -> Result<Self, Exit> {
        let bytes_max = Limits::default().component_bytes_max;
        let mut report = Self::default();
        let component = match Plugin::component_bytes(file) {
            Ok(component) => component,
            Err(problem) => {
                report.limit("the file", file, bytes_max);
                report.problems.push(problem.into());
                return Ok(report);
            }
        };
        report.limit("the component", &component, bytes_max);
        report.warnings = Plugin::warnings(&component)
            .into_iter()
            .map(String::from)
            .collect();
        let found = hostd_machine::inspect(engine, &component).map_err(unable)?;
        report.take(found.problems, &component);
        report
            .warnings
            .extend(found.schema.iter().flat_map(Schema::warnings));
        report.warnings.extend(found.warnings);
        report.strict_advice = found.strict_advice;
        report.schema = found.schema;
        report.plugin = found.description.map(|description| Facts {
            description,
            digest: blake3::hash(&component).to_string(),
            bytes: component.len() as u64,
            keeps_memory: found.keeps_memory,
            invariants: found.invariants,
            ownership: found.ownership,
        });
        Ok(report)
    }

    /// Lets the problems of queries name their lines in the sources of this directory.
    pub(crate) fn in_sources(mut self, directory: &Path) -> Self {
        for Problem { message, query, .. } in &mut self.problems {
            if let Some(query) = query.as_ref().filter(|_| directory.is_dir())
                && let Some(place) =
                    hostd_plugin_build::place_of_sql(&query.sql, query.place.start, directory)
            {
                *message = format!("{place}: in `{}`, {}", query.query, query.message);
            }
        }
        self
    }

    /// The plugin's description, if it has a usable one.
    pub(crate) fn into_description(self) -> Option<PluginDescription> {
        self.plugin.map(|plugin| plugin.description)
    }

    /// The plugin's name, if it has a usable description.
    pub(crate) fn name(&self) -> Option<&str> {
        Some(&self.plugin.as_ref()?.description.name)
    }

    /// The plugin's schema, if it has a usable one.
    pub(crate) fn into_schema(self) -> Option<Schema> {
        self.schema
    }

    fn limit(&mut self, what: &str, content: &[u8], bytes_max: u64) {
        let bytes = content.len() as u64;
        if bytes > bytes_max {
            self.problems
                .push(Problem::too_large(what, bytes, bytes_max));
        }
    }

    /// Takes over the machine's list. Wrong types are explained by the WIT files where possible, because wasmtime's words
    /// for them are hard to read.
    fn take(&mut self, problems: Vec<PluginError>, component: &[u8]) {
        let (mistyped, others): (Vec<_>, Vec<_>) = problems
            .into_iter()
            .partition(|problem| matches!(problem, PluginError::WrongTypes(_)));
        for mut problem in others {
            let further = match &mut problem {
                PluginError::Query(first) => std::mem::take(&mut first.further),
                _ => Vec::new(),
            };
            let further = further.into_iter().map(|it| PluginError::Query(it.into()));
            self.problems
                .extend([problem].into_iter().chain(further).map(Problem::from));
        }
        if mistyped.is_empty() {
            return;
        }
        let differences = hostd_project::world::differences(component);
        if differences.is_empty() {
            self.problems
                .extend(mistyped.into_iter().map(Problem::from));
        } else {
            let differences = differences.into_iter().map(Problem::wrong_type);
            self.problems.extend(differences);
        }
    }

    /// Prints it.
    pub(crate) fn print(&self, format: Format, file: &Path) -> io::Result<()> {
        if format == Format::Json {
            return output::json(&self.to_json(file));
        }
        let mut page = Page::default();
        match &self.plugin {
            Some(plugin) if self.problems.is_empty() => {
                page.line(&format!("{} is a plugin", file.display()));
                page.line("");
                plugin.add_to(&self.relations(), &mut page);
            }
            _ => {
                page.line(&format!("{} is not a plugin", file.display()));
                // Problems with the same solution stand together.
                for alike in self.problems.chunk_by(|a, b| a.advice == b.advice) {
                    page.line("");
                    for problem in alike {
                        page.line(&format!("{}: {}", problem.code, problem.message));
                        if let Some((line, marked)) = problem
                            .query
                            .as_ref()
                            .map(|it| it.line())
                            .filter(|it| !it.0.is_empty())
                        {
                            let width = |text: &str| text.trim_start().chars().count();
                            let (before, own) =
                                (width(&line[..marked.start]), width(&line[marked]));
                            page.line(&format!("    {}", line.trim()));
                            page.line(&format!("    {}{}", " ".repeat(before), "^".repeat(own)));
                        }
                    }
                    page.line(&format!("  to do: {}", alike[0].advice));
                }
            }
        }
        if !self.warnings.is_empty() {
            page.line("");
        }
        for warning in &self.warnings {
            page.line(&format!("warning: {warning}"));
        }
        page.print()
    }

    /// An error if the file is not a plugin.
    pub(crate) fn verdict(&self, file: &Path) -> Result<(), Exit> {
        if self.problems.is_empty() {
            return Ok(());
        }
        let problems = output::counted(self.problems.len() as u64, "problem");
        let message = format!("{} is not a plugin: {problems}", file.display());
        Err(Exit::invalid(message))
    }

    fn relations(&self) -> Relations {
        Relations::of(self.name().unwrap_or_default(), self.schema.as_slice())
    }

    fn to_json(&self, file: &Path) -> Value {
        let mut plugin = self.plugin.as_ref().map(Facts::to_json);
        if let Some(plugin) = &mut plugin {
            self.relations().add_to(plugin);
        }
        json!({
            "ok": self.problems.is_empty(),
            "file": file.to_string_lossy(),
            "problems": self.problems,
            "warnings": self.warnings,
            "plugin": plugin,
        })
    }
}

impl Facts {
    fn add_to(&self, relations: &Relations, page: &mut Page) {
        let about = &self.description;
        page.line(&format!("name           {}", about.name));
        page.line(&format!("version        {}", about.version));
        page.line(&format!("summary        {}", about.summary));
        page.line(&format!("digest         {}", self.digest));
        let size = output::size(self.bytes);
        page.line(&format!("size           {size} ({} bytes)", self.bytes));
        let others = about.reads_state_versions.iter().map(ToString::to_string);
        let others = match others.collect::<Vec<_>>().as_slice() {
            [] => String::new(),
            others => format!(", also reads {}", others.join(", ")),
        };
        page.line(&format!("state version  {}{others}", about.state_version));
        if self.keeps_memory {
            let text = "kept between calls, so no result may depend on a variable. The plugin declares this, or it \
                        needs a newer SDK: `hostctl plugin sdk`";
            page.wrapped("memory         ", text);
        } else {
            page.line("memory         reset after each call");
        }
        for (label, text) in relations.lines() {
            page.wrapped(&format!("{label:<15}"), &text);
        }
        page.line(&format!("commands       {}", about.commands.len()));
        commands::list_commands(&about.commands, page);
        self.list_invariants(page);
        self.list_ownership(page);
    }

    fn list_ownership(&self, page: &mut Page) {
        if !self.ownership.is_empty() {
            page.line(&format!("ownership      {}", self.ownership.len()));
        }
        for check in &self.ownership {
            let open = match check.action {
                OwnershipAction::See => "public",
                OwnershipAction::Change => "shared",
            };
            let mut parts = vec![format!("who may {} {}", check.action, check.table)];
            for (label, names) in [(open, &check.fields), ("except", &check.except)] {
                parts.extend((!names.is_empty()).then(|| format!("{label}: {}", names.join(", "))));
            }
            page.wrapped("  ", &parts.join("; "));
        }
    }

    fn list_invariants(&self, page: &mut Page) {
        let usage = |it: &Invariant| match &it.table {
            Some(table) => format!("{} (each row of {table})", it.name),
            None => it.name.clone(),
        };
        let Some(width) = self.invariants.iter().map(|it| usage(it).len()).max() else {
            return;
        };
        let width = width.min(40);
        page.line(&format!("invariants     {}", self.invariants.len()));
        for invariant in &self.invariants {
            page.wrapped(
                &format!("  {:width$}  ", usage(invariant)),
                &invariant.summary,
            );
        }
    }

    fn to_json(&self) -> Value {
        let about = &self.description;
        json!({
            "name": about.name,
            "version": about.version,
            "summary": about.summary,
            "digest": self.digest,
            "bytes": self.bytes,
            "invariants": self.invariants,
            "ownership": self.ownership,
            "keeps_memory": self.keeps_memory,
            "state_version": about.state_version,
            "reads_state_versions": about.reads_state_versions,
            "commands": about.commands.iter().map(of_command).collect::<Vec<_>>(),
        })
    }
}
