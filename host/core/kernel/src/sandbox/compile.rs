//! Validates and compiles a component. The first thing that is wrong with it refuses it, the same on every node.

use std::collections::BTreeSet;
use std::sync::Arc;

use hostd_protocol::database::DATABASES_MAX;
use hostd_protocol::{PluginDescription, codec};
use hostd_query::Queries;
use hostd_schema::steps::{STEPS_SECTION, Steps};
use hostd_schema::{CommandSpec, Invariant, Language, Layouts, Leaks, Schema, Secrets, Settings};
use wasmparser::{Parser, Payload};
use wasmtime::component::{Component, Lift};

use super::code::{Runnable, Unlinked};
use super::compiler::{self, Attempt};
use super::errors::sorted;
use super::imports::{self, Imports};
use super::probe::{ask, describe};
use super::types::WatchedPart;
use super::{
    CompileError, DescriptionProblem, Engine, Parts, Plugin, PluginError, Shape, compat, reset,
    wasi,
};
use crate::Fault;

/// Commands that one plugin may have, and the size of its whole description.
const COMMANDS_MAX: usize = 1_000;
const DESCRIPTION_BYTES_MAX: usize = 1 << 20;

const EXPORTS: [&str; 6] = [
    "describe",
    "apply",
    "query",
    "wake",
    "migrate",
    "migrate-key",
];

/// A component that is compiled and linked.
struct Built {
    code: Runnable,
    /// Whether its instances can be put back in place.
    resets: bool,
    imports: Imports,
    language: Language,
}

/// What a plugin declares in its optional exports.
struct Declared {
    watched: Parts,
    database_count: u32,
    blocking: Vec<String>,
    /// As JSON, or empty.
    schema: String,
    memory: reset::Policy,
}

impl Plugin {
    /// The same code, with a schema in which these names are secret too.
    pub(crate) fn hiding(&self, names: &hostd_protocol::past::SecretNames) -> Self {
        let mut plugin = self.clone();
        plugin.secrets.add(Arc::make_mut(&mut plugin.schema), names);
        mark_secrets(&mut plugin.description, &plugin.schema);
        plugin.commands = CommandSpec::all_of(&plugin.description, &plugin.schema);
        plugin
    }

    /// Makes a component of a file's bytes. A core module with the metadata of the plugin world is wrapped. A component stays as
    /// it is: validating can take long, and so is left to the compiler's process.
    pub fn component_bytes(file: &[u8]) -> Result<Vec<u8>, PluginError> {
        compiler::component_bytes(file)
    }
}

/// Whether an exported schema has this property.
fn converts_only_listed(exported: &str) -> bool {
    #[derive(serde::Deserialize)]
    struct Document {
        converts_only_listed: bool,
    }
    serde_json::from_str(exported).is_ok_and(|it: Document| it.converts_only_listed)
}

/// The same for another one. Each is read alone, so that a wrong value of one does not hide the other.
fn always_encodes_replies(exported: &str) -> bool {
    #[derive(serde::Deserialize)]
    struct Document {
        always_encodes_replies: bool,
    }
    serde_json::from_str(exported).is_ok_and(|it: Document| it.always_encodes_replies)
}

/// The steps in a valid component. Each raises the schema's version, by which cursors, imports and undos tell whether rows may
/// have another meaning.
fn steps(component: &[u8], exported: &str, schema: &mut Schema) -> Result<Steps, String> {
    let section = custom_section(component, STEPS_SECTION);
    let section = section.ok_or("its steps were stripped from the file; build it again")?;
    let steps = Steps::new(section, exported, schema)?;
    let after = |count: usize| schema.state_version.wrapping_add(count as u32);
    let names = schema.tables.iter().map(|it| &it.name);
    schema.table_versions = names
        .map(|it| (it.clone(), after(steps.count_until_last_change(it))))
        .collect();
    schema.state_version = after(steps.names().count());
    Ok(steps)
}

/// The collections that a component declares, or that its build has found, such as `Counter next`.
fn collections(component: &[u8], schema: &Schema) -> BTreeSet<String> {
    let section = custom_section(component, "hostd-collections").unwrap_or_default();
    let found: Vec<String> = serde_json::from_slice(section).unwrap_or_default();
    found
        .into_iter()
        .chain(schema.stored.keys().cloned())
        .collect()
}

fn custom_section<'a>(component: &'a [u8], name: &str) -> Option<&'a [u8]> {
    let mut sections = Parser::new(0).parse_all(component).flatten();
    sections.find_map(|payload| match payload {
        Payload::CustomSection(it) if it.name() == name => Some(it.data()),
        _ => None,
    })
}

impl Engine {
    /// Validates and compiles a component that is in the log or in the state. Further calls are free as long as the plugin is
    /// in use. If another thread compiles the component already, this waits for it: the log entry that activates a version can
    /// come before this node has compiled it, and starting again would take longer.
    ///
    /// # Errors
    /// Names what is wrong with the component, the same on every node with the same engine
    /// identity; or why this node could not find out.
    pub fn compile(&self, component: &[u8]) -> Result<Arc<Plugin>, CompileError> {
        self.compile_as(component, Attempt::Committed)
    }

    /// The same for a component that no cluster has accepted yet. It is also refused if the compiler fails, or exceeds its
    /// limits of time and memory. Nodes can differ in that, so the error must not become an outcome.
    pub fn try_compile(&self, component: &[u8]) -> Result<Arc<Plugin>, CompileError> {
        self.try_compile_until(component, &|| false)
    }

    /// The same, but it ends with a fault once `is_cancelled` returns true.
    pub fn try_compile_until(
        &self,
        component: &[u8],
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<Arc<Plugin>, CompileError> {
        self.compile_as(component, self.trial(is_cancelled))
    }

    /// The result of [`Plugin::component_bytes`] for a new file, and its plugin.
    pub fn compile_file(&self, file: Vec<u8>) -> Result<(Vec<u8>, Arc<Plugin>), CompileError> {
        let component = Plugin::component_bytes(&file)?;
        let plugin = self.try_compile(&component)?;
        Ok((component, plugin))
    }

    pub(super) fn trial<'a>(&self, is_cancelled: &'a dyn Fn() -> bool) -> Attempt<'a> {
        Attempt::Trial {
            memory_bytes_max: self.compiler_bytes_max,
            is_cancelled,
        }
    }

    pub(super) fn unlinked(
        &self,
        file: &[u8],
        attempt: Attempt<'_>,
    ) -> Result<Unlinked, CompileError> {
        Unlinked::new(&self.wasmtime, self.code_cache.as_deref(), file, attempt)
    }

    fn compile_as(&self, file: &[u8], attempt: Attempt<'_>) -> Result<Arc<Plugin>, CompileError> {
        let digest = *blake3::hash(file).as_bytes();
        if self.fails_at == Some(digest) {
            return Err(attempt.failure("crashed".into()));
        }
        self.compiled
            .get_or_compile(digest, || self.compile_anew(file, digest, attempt))
    }

    fn compile_anew(
        &self,
        file: &[u8],
        digest: [u8; 32],
        attempt: Attempt<'_>,
    ) -> Result<Plugin, CompileError> {
        let built = self.build(file, attempt)?;
        let (code, imports) = (&built.code, &built.imports);
        let (mut description, mut start_warnings) =
            sorted(describe(self, code))?.map_err(|rejection| {
                PluginError::Description(DescriptionProblem::DoesNotRun(rejection))
            })?;
        first(description_problems(&description))?;
        let (mut schema, schema_problem) = self.usable_schema(code, &description, imports)?;
        let settings = imports
            .has("settings")
            .then(|| self.settings(code, &schema));
        let settings = settings.transpose()?.unwrap_or_default();
        let declared = self.declarations(&built, &description)?;
        let keeper = (self.extensions.keeper.as_ref()).filter(|it| imports.has(it.import));
        let kept = keeper.map(|it| (it.declare)(&mut schema, declared.database_count));
        mark_secrets(&mut description, &schema);
        schema.declare_blocking(&declared.blocking);
        let steps = imports
            .has("migrations")
            .then(|| steps(file, &declared.schema, &mut schema));
        let steps = steps.transpose().map_err(PluginError::Schema)?;

        let (schema, exported) = (Arc::new(schema), &declared.schema);
        let queries = imports
            .has("queries")
            .then(|| Queries::new(exported, &schema));
        let queries = queries.transpose().map_err(PluginError::Query)?;
        let has_zone = schema
            .commands
            .iter()
            .flat_map(|it| &it.schedule)
            .any(|it| it.zone.is_some());
        let secrets = usable(&description.name, "schema", Secrets::new(exported));
        let leaks = Leaks::new(&schema, &secrets, built.language);
        let mut exposed = leaks.problems(&schema);
        let strict_problem = (schema.is_strict() && !exposed.is_empty())
            .then(|| std::mem::take(&mut exposed).join(". Also "));
        start_warnings.extend(exposed);
        Ok(Plugin {
            strict_problem,
            leaks,
            collections: collections(file, &schema),
            digest,
            imports: imports.clone(),
            language: built.language,
            commands: CommandSpec::all_of(&description, &schema),
            description,
            watched: Arc::new(
                declared
                    .watched
                    .with_tables(&schema)
                    .map_err(PluginError::Schema)?,
            ),
            steps: Arc::new(steps.unwrap_or_default()),
            layouts: Arc::new(Layouts::new(&schema)),
            queries: Arc::new(queries.unwrap_or_default()),
            encodes_when_keeping: always_encodes_replies(exported),
            has_host_tables: has_host_tables(imports),
            converts_only_listed: converts_only_listed(exported),
            other_conversions: hostd_schema::OtherConversion::all_in(exported),
            index_problem: compat::index_problem(exported).filter(|_| !imports.has("indexes")),
            has_host_space: keeper.is_some(),
            check: kept.clone().and_then(Result::ok).flatten(),
            keeper_problem: kept.and_then(Result::err),
            needs_zones: imports.has("zones") || has_zone,
            shapes: Shape::all_of(&schema),
            exported: exported.as_str().into(),
            derived: Arc::default(),
            schema,
            schema_problem,
            secrets: secrets.with_settings(&settings),
            settings: Arc::new(settings),
            invariants: Invariant::all_in(exported).map_err(PluginError::Schema),
            database_count: declared.database_count.max(1),
            asks_caller: imports.has("caller") || keeper.is_some(),
            asks_claims: imports.has("claims") || keeper.is_some(),
            memory: declared.memory,
            start_warnings,
            code: Arc::new(built.code),
        })
    }

    /// Validates, rewrites, compiles and links a component. None of its code runs.
    fn build(&self, file: &[u8], attempt: Attempt<'_>) -> Result<Built, CompileError> {
        let unlinked = self.unlinked(file, attempt)?;
        let component = &unlinked.component;
        first(name_problems(self, component))?;
        let code = wasi::linker(&self.linker, component)
            .and_then(|linker| unlinked.link(&linker))
            .map_err(|error| CompileError::of_check(&error, PluginError::WrongTypes))?;
        Ok(Built {
            code,
            resets: unlinked.resets,
            imports: Imports::of(component, self.extensions),
            language: language(component),
        })
    }

    /// The schema with which a plugin runs, and why that is not the one that it exports.
    fn usable_schema(
        &self,
        code: &Runnable,
        description: &PluginDescription,
        imports: &Imports,
    ) -> Result<(Schema, Option<PluginError>), CompileError> {
        let (mut schema, problem) = match self.schema(code, description, imports)? {
            Ok(schema) => (schema, None),
            Err(problem) if imports.has("typed") => return Err(problem.into()),
            Err(problem) => {
                let derived = Schema::new(description, None).map_err(PluginError::Schema)?;
                (derived, Some(problem))
            }
        };
        if has_host_tables(imports) {
            schema = schema.with_host_tables().map_err(PluginError::Schema)?;
        }
        if imports.has("databases") && schema.commands.iter().any(|it| it.schedule.is_some()) {
            let problem = "a plugin that imports `databases` cannot have schedules: emptying a database removes its timers";
            return Err(PluginError::Schema(problem.into()).into());
        }
        Ok((schema, problem))
    }

    /// Calls the optional exports.
    fn declarations(
        &self,
        built: &Built,
        description: &PluginDescription,
    ) -> Result<Declared, Fault> {
        let (code, name) = (&built.code, &description.name);
        Ok(Declared {
            watched: self.declared(code, name, "watched", |parts: Vec<WatchedPart>| {
                Parts::new(parts.into_iter().map(Into::into).collect())
            })?,
            database_count: self.declared(code, name, "database-count", |count: u32| {
                let refusal = || format!("more than {DATABASES_MAX} databases");
                (count <= DATABASES_MAX)
                    .then_some(count)
                    .ok_or_else(refusal)
            })?,
            blocking: self.declared(code, name, "waiting-commands", |mut names: Vec<String>| {
                names.retain(|name| description.commands.iter().any(|one| one.name == *name));
                names.truncate(COMMANDS_MAX);
                Ok(names)
            })?,
            schema: self.declared(code, name, "schema", Ok)?,
            memory: match self.declared(code, name, reset::RESETS_MEMORY, Ok)? {
                true if built.resets => reset::Policy::Reset,
                true => reset::Policy::Replace,
                false => reset::Policy::Keep,
            },
        })
    }

    /// The schema that a plugin exports, or the one that follows from its description.
    fn schema(
        &self,
        code: &Runnable,
        description: &PluginDescription,
        imports: &Imports,
    ) -> Result<Result<Schema, PluginError>, Fault> {
        let exported = ask::<String>(self, code, "schema");
        let exported = sorted(exported)?.map_err(|rejection| rejection.to_string());
        let schema = exported.and_then(|text| {
            let text = compat::without_ignored(text, imports, &description.name);
            let schema = Schema::new(description, Some(&*text).filter(|text| !text.is_empty()))?;
            if schema.needs_host() && !imports.has("typed") {
                return Err(format!(
                    "it has tables, topics, compound arguments, timestamps, dates, decimals or UUIDs, so the component must import {}",
                    imports::full_name("typed")
                ));
            }
            Ok(schema)
        });
        Ok(schema.map_err(PluginError::Schema))
    }

    /// The settings of a plugin that imports `settings`. Another one may be older than this property of the schema, and must
    /// stay what it was.
    fn settings(&self, code: &Runnable, schema: &Schema) -> Result<Settings, CompileError> {
        if !schema.declared {
            return Ok(Settings::default());
        }
        let exported = ask::<String>(self, code, "schema");
        let exported = sorted(exported)?.map_err(|rejection| rejection.to_string());
        let settings = exported.and_then(|text| Settings::new(&text, schema));
        Ok(settings.map_err(PluginError::Schema)?)
    }

    /// What a plugin declares in an optional export. A declaration that cannot be used counts as none, and is no reason
    /// to refuse the plugin: a hostd that does not know the export accepts the plugin too.
    fn declared<T: Lift + Default + 'static, U: Default>(
        &self,
        code: &Runnable,
        plugin: &str,
        export: &str,
        check: impl FnOnce(T) -> Result<U, String>,
    ) -> Result<U, Fault> {
        let declared = ask(self, code, export);
        let declared = sorted(declared)?.map_err(|rejection| rejection.to_string());
        Ok(usable(plugin, export, declared.and_then(check)))
    }
}

fn has_host_tables(imports: &Imports) -> bool {
    imports.has("tables") || imports.has("indexes") || imports.has("queries")
}

/// The SDKs for Go and TypeScript each import their own few parts of WASI. Other toolchains import more, or none of these.
fn language(component: &Component) -> Language {
    let wasi = [
        "wasi:cli/exit@0.2.0",
        "wasi:cli/stdout@0.2.0",
        "wasi:cli/environment@0.2.0",
    ];
    let ty = component.component_type();
    match wasi.map(|name| ty.get_import(component.engine(), name).is_some()) {
        [true, true, false] => Language::Go,
        [true, false, false] => Language::TypeScript,
        _ => Language::Rust,
    }
}

/// A declaration, or none if it cannot be used.
fn usable<T: Default>(plugin: &str, export: &str, declared: Result<T, String>) -> T {
    declared.unwrap_or_else(|reason| {
        tracing::warn!(%plugin, export, reason, "an export of the plugin cannot be used, and is ignored");
        T::default()
    })
}

/// An argument with a secret field is secret as a whole, wherever calls are shown.
fn mark_secrets(description: &mut PluginDescription, schema: &Schema) {
    for command in &mut description.commands {
        let typed = schema.command(&command.name).into_iter();
        let typed = typed.flat_map(|typed| &typed.arguments);
        for (argument, typed) in command.arguments.iter_mut().zip(typed) {
            argument.secret |= typed.secret;
        }
    }
}

/// A component is refused for the first thing that is wrong with it.
fn first(problems: Vec<PluginError>) -> Result<(), PluginError> {
    problems.into_iter().next().map_or(Ok(()), Err)
}

/// Every import that hostd does not provide, and every export that is missing.
pub(super) fn name_problems(engine: &Engine, component: &Component) -> Vec<PluginError> {
    let component_type = component.component_type();
    let provided = imports::full_names(engine.extensions);
    let unknown = component_type
        .imports(&engine.wasmtime)
        .filter(|(name, _)| !provided.iter().any(|it| it == name) && !wasi::provides(name))
        .map(|(name, _)| PluginError::UnknownImport {
            name: name.to_owned(),
            provided: provided.join(", "),
        });
    let exports: Vec<&str> = component_type
        .exports(&engine.wasmtime)
        .map(|(name, _)| name)
        .collect();
    let missing = EXPORTS
        .into_iter()
        .filter(|name| !exports.contains(name))
        .map(PluginError::MissingExport);
    unknown.chain(missing).collect()
}

/// Everything in a description that cannot be used.
pub(super) fn description_problems(description: &PluginDescription) -> Vec<PluginError> {
    let mut problems = Vec::new();
    if !is_name(&description.name) {
        problems.push(DescriptionProblem::Name(description.name.clone()));
    }
    if description.commands.len() > COMMANDS_MAX {
        problems.push(DescriptionProblem::TooManyCommands(COMMANDS_MAX));
    }
    if codec::encode(description).len() > DESCRIPTION_BYTES_MAX {
        problems.push(DescriptionProblem::TooLarge(DESCRIPTION_BYTES_MAX));
    }
    let mut names: Vec<&str> = description
        .commands
        .iter()
        .map(|command| command.name.as_str())
        .collect();
    names.sort_unstable();
    let bad_names = names.iter().filter(|name| !is_name(name));
    problems.extend(bad_names.map(|name| DescriptionProblem::CommandName((*name).into())));
    let mut twice: Vec<&str> = names
        .windows(2)
        .filter(|pair| pair[0] == pair[1])
        .map(|pair| pair[0])
        .collect();
    twice.dedup();
    problems.extend(
        twice
            .iter()
            .map(|name| DescriptionProblem::RepeatedCommand((*name).into())),
    );
    problems.into_iter().map(PluginError::Description).collect()
}

/// Whether this can be the name of a plugin or of a command.
pub fn is_name(name: &str) -> bool {
    let mut bytes = name.bytes();
    bytes.next().is_some_and(|first| first.is_ascii_lowercase())
        && bytes.all(|byte| {
            byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-' || byte == b'_'
        })
        && name.len() <= 64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_description_has_a_size_limit() {
        let description = |summary_bytes| PluginDescription {
            name: "large".into(),
            version: "1".into(),
            summary: "s".repeat(summary_bytes),
            state_version: 1,
            reads_state_versions: vec![],
            migrates_state_versions: vec![],
            migrates_by_key: false,
            commands: vec![],
        };
        assert_eq!(description_problems(&description(1_000_000)), []);
        assert_eq!(description_problems(&description(2_000_000)).len(), 1);
    }
}
