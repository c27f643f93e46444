//! Reads the named steps in a project's `migrations/`, and adds them to its component.
//!
//! Here a step is only a JSON object. hostd checks what it says when it compiles the plugin.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use hostd_protocol::text::decode;
use serde_json::Value;
use wasm_encoder::{
    ComponentImportSection, ComponentSection as _, ComponentTypeRef, ComponentTypeSection,
    CustomSection, InstanceType,
};
use wasmparser::{Parser, Payload, ValidPayload, Validator, WasmFeatures};

use crate::{Inputs, Language};

/// The directory of a project that has its steps.
pub const DIRECTORY: &str = "migrations";

/// Generated code has this in a line that its author removes when the code is finished.
pub const UNFINISHED: &str = "TODO(hostctl)";

/// The custom section with the steps.
pub const SECTION: &str = "hostd-migrations";

/// A hostd that would ignore the section lacks this import, and so refuses the plugin.
const IMPORT: &str = "hostd:plugin/migrations@0.1.0";

/// Length of `YYYYMMDDHHMMSS`.
const NUMBER_DIGITS: usize = 14;

/// The files of one step.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct StepFiles {
    /// The stem of its files, such as `20270104093000_cents`.
    pub name: String,
    /// Its document.
    pub json: PathBuf,
    /// The text of the document, as [`decode`] returns it.
    pub text: String,
    /// Its functions, if it has any.
    pub code: Option<PathBuf>,
    /// The document with `name` and `checksum`.
    document: Value,
}

impl StepFiles {
    /// Its name without the number.
    pub fn short_name(&self) -> &str {
        &self.name[NUMBER_DIGITS + 1..]
    }

    fn read(json: &Path, code: Option<&PathBuf>) -> Result<Self> {
        let name = json.file_stem().unwrap_or_default().to_string_lossy();
        let (number, short) = name.split_once('_').unwrap_or_default();
        ensure!(
            number.len() == NUMBER_DIGITS
                && number.bytes().all(|it| it.is_ascii_digit())
                && is_short_name(short),
            "{} is not named as a step is: YYYYMMDDHHMMSS_name.json, with lowercase letters, digits and _ in the name",
            json.display()
        );
        let text = read_text(json)?;
        let mut document: Value =
            serde_json::from_str(&text).map_err(|error| json_error(json, &error))?;
        ensure!(
            document.is_object(),
            "{}:1: a step is a JSON object",
            json.display()
        );
        let source = code.map(|file| read_code(file)).transpose()?;
        document.sort_all_objects();
        document["checksum"] = checksum(&document, &source.unwrap_or_default()).into();
        document["name"] = name.as_ref().into();
        if names_collections(&document) {
            document["has_collections"] = true.into();
        }
        Ok(Self {
            name: name.into_owned(),
            json: json.to_owned(),
            text,
            code: code.cloned(),
            document,
        })
    }
}

/// Whether a step changes or reads a collection, such as `job/purge`. No table has a slash in its name.
fn names_collections(step: &Value) -> bool {
    let changes = step["tables"].as_array().into_iter().flatten();
    let mut names = changes
        .flat_map(|it| ["table", "renamed_from", "fill_from"].map(|member| it[member].as_str()));
    names.any(|it| it.is_some_and(|it| it.contains('/')))
}

/// Whether a step can have this name after its number.
pub fn is_short_name(name: &str) -> bool {
    let is_allowed = |it: u8| it.is_ascii_lowercase() || it.is_ascii_digit() || it == b'_';
    name.starts_with(|it: char| it.is_ascii_lowercase()) && name.bytes().all(is_allowed)
}

/// Refuses a step's code in Go that the compiler would leave out because of its name.
///
/// # Errors
/// The name ends with `_test`, an operating system or an architecture.
pub fn check_go_name(file: &Path) -> Result<()> {
    const ENDINGS: &str = "test aix android darwin dragonfly freebsd hurd illumos ios js linux nacl netbsd openbsd plan9 solaris \
        wasip1 windows zos 386 amd64 amd64p32 arm armbe arm64 arm64be loong64 mips mipsle mips64 mips64le mips64p32 mips64p32le ppc \
        ppc64 ppc64le riscv riscv64 s390 s390x sparc sparc64 wasm";
    let stem = file.file_stem().unwrap_or_default().to_string_lossy();
    let last = stem.rsplit('_').next().unwrap_or_default();
    ensure!(
        ENDINGS.split(' ').all(|it| it != last),
        "Go gives the ending _{last} of {} a meaning; give the step another name",
        file.display()
    );
    Ok(())
}

/// The extension of a step's code.
pub fn extension(language: Language) -> &'static str {
    match language {
        Language::Rust => "rs",
        Language::Go => "go",
        Language::TypeScript => "ts",
    }
}

/// An error of a file's JSON, in the form that editors open: `FILE:LINE:COLUMN: problem`.
pub fn json_error(file: &Path, error: &serde_json::Error) -> anyhow::Error {
    let text = error.to_string();
    let problem = text.rsplit_once(" at line ").map_or(&*text, |it| it.0);
    let (line, column) = (error.line(), error.column());
    anyhow!("{}:{line}:{column}: {problem}", file.display())
}

/// The steps of the project in a directory, the oldest first.
///
/// # Errors
/// A file is badly named, malformed or unfinished, or two steps have one name.
pub fn read(project: &Path, language: Language) -> Result<Vec<StepFiles>> {
    let directory = project.join(DIRECTORY);
    let list = |extension| {
        files(&directory, extension).with_context(|| format!("cannot read {}", directory.display()))
    };
    let (documents, code) = (list("json")?, list(extension(language))?);
    let has_number = |file: &PathBuf| {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        name.starts_with(|it: char| it.is_ascii_digit())
    };
    // A project without steps may have a module of this name.
    if documents.is_empty() && !code.iter().any(has_number) {
        return Ok(Vec::new());
    }
    let has_document = |file: &&PathBuf| documents.contains(&file.with_extension("json"));
    if let Some(file) = code.iter().find(|file| !has_document(file)) {
        bail!(
            "{} belongs to no step, because there is no .json file with its name; restore that, or move this file elsewhere",
            file.display()
        );
    }
    let mut steps: Vec<StepFiles> = Vec::new();
    for json in &documents {
        let own = code.iter().find(|it| it.file_stem() == json.file_stem());
        let step = StepFiles::read(json, own)?;
        if let Some(other) = steps.iter().find(|it| it.short_name() == step.short_name()) {
            bail!(
                "the steps {} and {} have the same name; rename the one that no cluster has run",
                other.name,
                step.name
            );
        }
        steps.push(step);
    }
    Ok(steps)
}

/// The files with an extension in the order of their names, without hidden ones and the backups of editors.
fn files(directory: &Path, extension: &str) -> std::io::Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(directory) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            return Ok(Vec::new());
        }
        entries => entries?,
    };
    let mut files = Vec::new();
    for entry in entries {
        let entry = entry?;
        let is_leftover = entry
            .file_name()
            .to_string_lossy()
            .starts_with(['.', '#', '~']);
        if !is_leftover && entry.path().extension().is_some_and(|it| it == extension) {
            files.push(entry.path());
        }
    }
    files.sort();
    Ok(files)
}

fn read_text(file: &Path) -> Result<String> {
    let failed = || format!("cannot read {}", file.display());
    decode(&fs::read(file).with_context(failed)?).with_context(failed)
}

fn read_code(file: &Path) -> Result<String> {
    let code = read_text(file)?;
    if let Some(line) = code.lines().position(|line| line.contains(UNFINISHED)) {
        bail!(
            "{}:{}: this step is not finished; write its functions, and then remove the line with {UNFINISHED}",
            file.display(),
            line + 1
        );
    }
    Ok(code)
}

/// FNV-1a with 64 bits, of a document with sorted members and of code without whitespace. Clusters store it, so the way to
/// compute it must never change.
fn checksum(document: &Value, code: &str) -> String {
    let text = document.to_string() + &code.replace(char::is_whitespace, "");
    let hash = text.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    format!("{hash:016x}")
}

/// The steps that have code: the short name and the file of each.
pub(crate) fn code_of(steps: &[StepFiles]) -> impl Iterator<Item = (&str, &Path)> {
    (steps.iter()).filter_map(|step| Some((step.short_name(), step.code.as_deref()?)))
}

/// Adds the section and the import to a finished component, if there are any steps.
pub(crate) fn append(steps: &[StepFiles], component: &mut Vec<u8>) -> Result<()> {
    let documents: Vec<_> = steps.iter().map(|step| &step.document).collect();
    embed(&documents, component)
}

/// Adds the documents of steps to a component, with the import that makes hostd read them.
pub fn embed(steps: &[&serde_json::Value], component: &mut Vec<u8>) -> Result<()> {
    if steps.is_empty() {
        return Ok(());
    }
    let type_index = count_types(component)?;
    let section = CustomSection {
        name: SECTION.into(),
        data: serde_json::to_vec(steps)?.into(),
    };
    section.append_to_component(component);
    let mut types = ComponentTypeSection::new();
    types.instance(&InstanceType::new());
    types.append_to_component(component);
    let mut imports = ComponentImportSection::new();
    imports.import(IMPORT, ComponentTypeRef::Instance(type_index));
    imports.append_to_component(component);
    Ok(())
}

/// A component that the build has made, as it was before it got its steps.
pub fn without(component: &[u8]) -> &[u8] {
    let mut end = 0;
    for payload in Parser::new(0).parse_all(component).map_while(Result::ok) {
        match &payload {
            Payload::CustomSection(section) if section.name() == SECTION => {
                return &component[..end];
            }
            _ => end = payload.as_section().map_or(end, |it| it.1.end as usize),
        }
    }
    component
}

/// The number of types at the top level of a component. Aliases, imports and exports also add some.
fn count_types(component: &[u8]) -> Result<u32> {
    let mut validator = Validator::new_with_features(WasmFeatures::all());
    let mut count = 0;
    for payload in Parser::new(0).parse_all(component) {
        // The top level ends last.
        if let ValidPayload::End(types) = validator.payload(&payload?)? {
            count = types.as_ref().component_type_count();
        }
    }
    Ok(count)
}

/// Adds the files of all steps, and of those that do not exist yet.
pub(crate) fn add_inputs(inputs: &mut Inputs, project: &Path, language: Language) {
    let directory = project.join(DIRECTORY);
    for extension in ["json", extension(language)] {
        let found = files(&directory, extension).unwrap_or_default();
        inputs.files.extend(found);
        (inputs.patterns).insert((directory.clone(), Some(extension.into())));
    }
}

#[cfg(test)]
mod tests {
    use wasm_encoder::{Component, NestedComponentSection, PrimitiveValType};

    use super::*;

    const CENTS: &str = "20270104093000_cents";

    fn read_files(files: &[(&str, &str)]) -> Result<Vec<StepFiles>> {
        let project = tempfile::tempdir().unwrap();
        let directory = project.path().join(DIRECTORY);
        fs::create_dir(&directory).unwrap();
        for (name, text) in files {
            fs::write(directory.join(name.replace('*', CENTS)), text).unwrap();
        }
        read(project.path(), Language::TypeScript)
    }

    #[test]
    fn a_module_named_migrations_is_no_step() {
        assert!(read_files(&[("index.ts", "")]).unwrap().is_empty());
    }

    #[test]
    fn steps_are_in_the_order_of_their_names_without_leftovers() {
        let steps = read_files(&[
            ("*.json", "{}"),
            ("*.ts", ""),
            ("20260101000000_initial.json", "{}"),
            ("*.json~", ""),
            (".#*.json", ""),
            ("README.md", ""),
        ]);
        let steps = steps.unwrap();
        let found = steps.iter().map(|it| (it.short_name(), it.code.is_some()));
        assert!(found.eq([("initial", false), ("cents", true)]));
        assert_eq!(steps[1].document["name"], CENTS);
    }

    #[test]
    fn only_an_edit_changes_the_checksum() {
        let sum = |json, code| {
            let steps = read_files(&[("*.json", json), ("*.ts", code)]).unwrap();
            steps[0].document["checksum"].clone()
        };
        let first = sum(r#"{"a":1,"b":2}"#, "f(1);\n");
        let reformatted = "\u{feff}{\r\n \"b\": 2,\r\n \"a\": 1\r\n}";
        assert_eq!(first, sum(reformatted, "\u{feff}\tf( 1 );\r\n"));
        assert_ne!(first, sum(r#"{"a":1,"b":3}"#, "f(1);\n"));
        assert_ne!(first, sum(r#"{"a":1,"b":2}"#, "f(2);\n"));
        assert_eq!(checksum(&"".into(), " "), "07cc7607b4949e25");
    }

    #[test]
    fn a_mistake_is_refused_with_its_file() {
        let unfinished = format!("\n// {UNFINISHED}");
        let cases: [(&[_], _); 6] = [
            (&[("1_a.json", "{}")], "1_a.json is not named as a step"),
            (&[("*.json", "{\n,}")], "_cents.json:2:1: key must be"),
            (
                &[("*.json", "[]")],
                "_cents.json:1: a step is a JSON object",
            ),
            (&[("*.ts", "")], "_cents.ts belongs to no step"),
            (
                &[("*.json", "{}"), ("*.ts", &*unfinished)],
                "_cents.ts:2: this step is not finished",
            ),
            (
                &[("*.json", "{}"), ("20280101000000_cents.json", "{}")],
                "have the same name",
            ),
        ];
        for (files, wanted) in cases {
            let error = read_files(files).unwrap_err().to_string();
            assert!(error.contains(wanted), "{error}");
        }
    }

    #[test]
    fn only_a_component_with_steps_gets_the_import() {
        let (mut types, mut inner) = (ComponentTypeSection::new(), Component::new());
        types.defined_type().primitive(PrimitiveValType::U8);
        inner.section(&types).section(&types);
        let mut outer = Component::new();
        outer
            .section(&types)
            .section(&NestedComponentSection(&inner));
        let plain = outer.finish();
        let mut component = plain.clone();
        append(&[], &mut component).unwrap();
        assert_eq!(component, plain);
        append(&read_files(&[("*.json", "{}")]).unwrap(), &mut component).unwrap();
        let types = Validator::new().validate_all(&component).unwrap();
        assert_eq!(types.as_ref().component_instance_count(), 1);
        assert_eq!(without(&component), plain);
    }
}
