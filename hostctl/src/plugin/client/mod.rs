//! `hostctl plugin client`: writes the source of a typed client.
//!
//! `model` turns the schema into what all languages need. Each language has one file that turns the model into source,
//! with the identifiers of `names` and the literals and comments of `text`. Conversions of values are not generated:
//! they are in the part `typed` of each client library. `in_plugin` has the same for calls from another plugin.

mod go;
mod gofmt;
mod in_plugin;
mod model;
mod names;
mod python;
mod rust;
mod text;
mod typescript;

use std::path::{Path, PathBuf};
use std::{fs, io};

use hostd_schema::Schema;
use serde_json::json;

use super::schema::with_schema;
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output;
use model::Model;
use names::Case;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl plugin client votes --lang go --out votes         the running version
  hostctl plugin client votes.wasm --lang python --out src  needs no server
  hostctl plugin client kv --lang rust --in-plugin --out src

Writes one file, such as votes_client.go, with a function for each command and the plugin's types and rejections. It \
replaces that file only if it was generated. docs/reference/generated-clients.md shows how to use it.")]
pub(crate) struct Client {
    /// Name of a plugin of the cluster, a plugin's file, or the output of `hostctl plugin schema` in FILE.json
    #[arg(value_name = "NAME|FILE")]
    plugin: PathBuf,

    /// The client's language
    #[arg(long)]
    lang: Language,

    /// Directory to write to; it is made if it is missing
    #[arg(long, value_name = "DIR")]
    out: PathBuf,

    /// Write calls for use inside another plugin, in Rust, Go or TypeScript
    #[arg(long)]
    in_plugin: bool,

    /// With --in-plugin: write only this command; may be repeated
    #[arg(long = "command", value_name = "NAME", requires = "in_plugin")]
    commands: Vec<String>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum, serde::Serialize)]
#[serde(rename_all = "lowercase")]
enum Language {
    Rust,
    Go,
    Python,
    Typescript,
}

pub(super) fn run(global: &Global, client: Client) -> Result<(), Exit> {
    with_schema(global, &client.plugin, |schema| {
        if client.in_plugin {
            let schema = in_plugin::callable(schema, &client.commands)?;
            return generate(&schema, &client, global.output);
        }
        generate(schema, &client, global.output)
    })
}

fn generate(schema: &Schema, client: &Client, format: Format) -> Result<(), Exit> {
    let model = Model::of(schema).ok_or_else(|| {
        Exit::too_large("the plugin's types are too large for a client; call its commands by name")
    })?;
    // The suffix keeps a plugin such as `queue` or `main` from hiding a module or a file of the language.
    let module = Case::Snake.apply(&format!("{} client", model.name));
    let (extension, source) = match client.lang {
        Language::Rust if client.in_plugin => ("rs", in_plugin::rust::source(&model)),
        Language::Go if client.in_plugin => ("go", in_plugin::go::source(&model)),
        Language::Typescript if client.in_plugin => ("ts", in_plugin::typescript::source(&model)),
        Language::Python if client.in_plugin => {
            return Err(Exit::Usage(
                "plugins cannot be written in Python; with --in-plugin, choose rust, go or typescript".into(),
            ));
        }
        Language::Rust => ("rs", rust::source(&model)),
        Language::Go => ("go", go::source(&model)),
        Language::Python => ("py", python::source(&model)),
        Language::Typescript => ("ts", typescript::source(&model)),
    };
    let file = client.out.join(format!("{module}.{extension}"));
    check_replaceable(&file)?;
    super::write_file(&file, source.as_bytes())?;

    let (install, usage) = next_steps(client.lang, &model, &module);
    let install = if client.in_plugin { &[] } else { install };
    Ok(match format {
        Format::Json => output::json(&json!({
            "plugin": model.name,
            "language": client.lang,
            "files": [file.to_string_lossy()],
            "commands": model.commands.len(),
            "watches": model.tables.len() + model.topics.len(),
            "install": install,
        })),
        Format::Text if client.in_plugin => output::lines(&format!(
            "wrote {}\n\n{}",
            file.display(),
            match client.lang {
                Language::Go =>
                    "A plugin that imports it declares all of its calls; choose them with --command.",
                _ => "List the commands that you use in the plugin's `calls`.",
            },
        )),
        Format::Text => output::lines(&format!(
            "wrote {}\n\nIt needs the client library. With HOSTD as the path of hostd's source:\n  {}\n\nThen use it:\n  {usage}",
            file.display(),
            install.join("\n  "),
        )),
    }?)
}

/// The commands that install the client library, and the first line of code that uses the generated client.
fn next_steps(
    language: Language,
    model: &Model,
    module: &str,
) -> (&'static [&'static str], String) {
    let class = model.client_name();
    match language {
        Language::Rust => (
            &["cargo add hostd-client --path HOSTD/client"],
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

/// Refuses to replace what this command did not write.
fn check_replaceable(file: &Path) -> Result<(), Exit> {
    let is_generated = match fs::symlink_metadata(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => {
            return Err(Exit::Usage(format!(
                "cannot write {}: {error}",
                file.display()
            )));
        }
        Ok(found) if found.is_file() => fs::read_to_string(file).is_ok_and(|old| {
            old.lines()
                .next()
                .is_some_and(|first| first.ends_with(text::MARKER))
        }),
        Ok(_) => false,
    };
    if is_generated {
        return Ok(());
    }
    Err(Exit::Usage(format!(
        "{} exists, and is not a file that `hostctl plugin client` wrote; move it, or choose another --out",
        file.display()
    )))
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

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
