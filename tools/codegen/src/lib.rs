//! Generates the source of a typed client from a plugin's schema, for `hostctl plugin client`.
//!
//! This crate must not know: the cluster, files, the command line, the terminal.
//!
//! `model` turns the schema into what all languages need. Each language has one file that turns the model into source,
//! with the identifiers of `names` and the literals and comments of `text`. Conversions of values are not generated:
//! they are in the part `typed` of each client library. `in_plugin` has the same for calls from another plugin.
//! `tables` declares the tables of a new plugin, and `steps` writes the code of a migration's step.

#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod go;
mod gofmt;
mod in_plugin;
mod model;
mod names;
mod python;
mod rust;
mod steps;
mod tables;
mod text;
mod typescript;

use hostd_schema::Schema;

use model::Model;
use names::Case;
pub use rust::KEYWORDS as RUST_KEYWORDS;
pub use steps::StepSource;
pub use tables::Declarations;

/// The language of a client.
#[derive(Clone, Copy, Debug, serde::Serialize)]
#[serde(rename_all = "lowercase")]
#[expect(missing_docs, reason = "the names say it all")]
pub enum Language {
    Rust,
    Go,
    Python,
    Typescript,
}

/// Where the generated code runs.
#[derive(Clone, Copy, Debug)]
pub enum Caller<'a> {
    /// In a program, on top of the client library.
    Program,
    /// In another plugin, which calls the commands with these names, or all if there is no name.
    Plugin(&'a [String]),
}

/// A generated client.
#[derive(Debug)]
pub struct Generated {
    /// Such as `votes_client.go`.
    pub file_name: String,
    /// The content of the file.
    pub source: String,
    /// The name of the plugin that it calls.
    pub plugin: String,
    /// The number of commands that it can call.
    pub commands: usize,
    /// The number of tables and topics that it can watch.
    pub watches: usize,
    /// The shell commands that install the client library.
    pub install: &'static [&'static str],
    /// The first line of a program that uses it.
    pub usage: String,
}

/// Why no client can be generated.
#[derive(Debug, thiserror::Error)]
pub enum GenerateError {
    /// The types exceed the limits of the model.
    #[error("the plugin's types are too large for a client; call its commands by name")]
    TooLarge,
    /// There is no SDK for Python.
    #[error("plugins cannot be written in Python; with --in-plugin, choose rust, go or typescript")]
    PythonPlugin,
    /// Only the host calls the chosen command.
    #[error("'{0}' handles a signed route or a schedule, so no plugin can call it")]
    Handler(String),
    /// The schema has nothing that another plugin can call.
    #[error("the plugin has no commands to call")]
    NoCommands,
    /// The schema lacks the chosen command.
    #[error("the plugin has no command '{0}'; `hostctl plugin schema` lists its commands")]
    UnknownCommand(String),
}

/// Generates the client of the plugin with this schema.
pub fn generate(
    schema: &Schema,
    language: Language,
    caller: Caller<'_>,
) -> Result<Generated, GenerateError> {
    let (model, in_plugin) = match caller {
        Caller::Program => (Model::of(schema), false),
        Caller::Plugin(commands) => (Model::of(&in_plugin::callable(schema, commands)?), true),
    };
    let model = model.ok_or(GenerateError::TooLarge)?;
    // The suffix keeps a plugin such as `queue` or `main` from hiding a module or a file of the language.
    let module = Case::Snake.apply(&format!("{} client", model.name));
    let (extension, source) = match language {
        Language::Rust if in_plugin => ("rs", in_plugin::rust::source(&model)),
        Language::Go if in_plugin => ("go", in_plugin::go::source(&model)),
        Language::Typescript if in_plugin => ("ts", in_plugin::typescript::source(&model)),
        Language::Python if in_plugin => return Err(GenerateError::PythonPlugin),
        Language::Rust => ("rs", rust::source(&model)),
        Language::Go => ("go", go::source(&model)),
        Language::Python => ("py", python::source(&model)),
        Language::Typescript => ("ts", typescript::source(&model)),
    };
    let (install, usage) = next_steps(language, &model, &module, &source);
    Ok(Generated {
        file_name: format!("{module}.{extension}"),
        source,
        commands: model.commands.len(),
        watches: model.tables.len() + model.topics.len(),
        install: if in_plugin { &[] } else { install },
        usage,
        plugin: model.name,
    })
}

/// Whether the text of a file begins as that of a generated client does.
pub fn is_generated(source: &str) -> bool {
    source
        .lines()
        .next()
        .is_some_and(|first| first.ends_with(text::MARKER))
}

/// The commands that install the client library, and the first line of code that uses the generated client.
fn next_steps(
    language: Language,
    model: &Model,
    module: &str,
    source: &str,
) -> (&'static [&'static str], String) {
    let class = model.client_name();
    match language {
        Language::Rust => (
            if source.contains("typed::Decimal") || source.contains("typed::Uuid") {
                &["cargo add hostd-client --path HOSTD/client --features rust_decimal,uuid"]
            } else {
                &["cargo add hostd-client --path HOSTD/client"]
            },
            format!("mod {module};  …  {module}::{class}::new(&client)"),
        ),
        Language::Go => (
            &[
                "go mod edit -require hostd.local/client@v0.0.0 -replace hostd.local/client=HOSTD/client/go",
                "go mod tidy",
            ],
            format!("{}.New(client)", go::package(model)),
        ),
        Language::Python => (
            &["pip install HOSTD/client/python"],
            format!("from {module} import {class}  …  {class}(client)"),
        ),
        Language::Typescript => (
            &["npm install --install-links HOSTD/client/typescript"],
            format!("import {{ {class} }} from \"./{module}.js\"  …  new {class}(client)"),
        ),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// A schema in which names of every kind are similar. `order` arranges each list.
    fn similar_names(order: fn(&mut [Value])) -> Model {
        let each = |make: &dyn Fn(&str) -> Value| {
            let mut items = ["a+", "a", "a-b", "a_b", "b"].map(make);
            order(&mut items);
            json!(items)
        };
        let fields = each(&|name| json!({ "name": name, "type": { "enum": [{ "name": name }] } }));
        let command = |name: &str| {
            json!({
                "name": name,
                "arguments": each(&|name| json!({ "name": name, "type": "date", "kind": { "keyword": name } })),
                "reply": { "tuple": [{ "enum": each(&|name| json!({ "name": name })) }, { "enum": fields }] },
            })
        };
        let schema = json!({
            "commands": each(&command),
            "tables": each(&|name| json!({ "name": name, "row": { "ref": "Row" }, "key": ["a"], "watchable": true })),
            "topics": each(&|name| json!({ "name": name, "payload": "timestamp" })),
            "types": { "Row": { "record": fields } },
        });
        Model::of(&serde_json::from_value(schema).unwrap()).unwrap()
    }

    #[test]
    fn no_generated_name_depends_on_the_order_of_the_schema() {
        let sources = [
            go::source,
            python::source,
            rust::source,
            typescript::source,
            in_plugin::go::source,
            in_plugin::rust::source,
            in_plugin::typescript::source,
        ];
        let models = [similar_names(|_| {}), similar_names(<[_]>::reverse)];
        for source in sources {
            // A line joins an identifier and the plugin's name for it. Lines and lists follow the schema's order.
            let [forward, backward] = models.each_ref().map(|model| {
                let source = source(model);
                let mut lines: Vec<_> = source.lines().map(sorted_words).collect();
                lines.sort();
                lines
            });
            for (forward, backward) in forward.iter().zip(&backward) {
                assert_eq!(forward, backward);
            }
        }
    }

    fn sorted_words(line: &str) -> String {
        let words = line.split(|c: char| !c.is_alphanumeric() && !"+-_".contains(c));
        let mut words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
        words.sort_unstable();
        words.join(" ")
    }
}
