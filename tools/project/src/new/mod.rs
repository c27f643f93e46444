//! `hostctl plugin new`: the directory of a small plugin that works, to change into one's own.

mod files;
mod name;
mod sdk;

use std::path::{Path, PathBuf};

use hostd_plugin_build::Language;
use serde_json::json;

use super::sdk::{is_checkout, workspace};
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output;
use name::Name;
use sdk::Sdk;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl plugin new ~/votes
  hostctl plugin new ~/votes --lang go
  hostctl plugin new . --name votes
  hostctl plugin new ~/votes --sdk ~/src/hostd

The plugin gets a copy of the SDK in DIR/hostd-sdk, so it builds wherever it is cloned. `hostctl plugin sdk` updates \
that copy. In a workspace of Cargo, Go or npm, all plugins share one copy in its root, and the plugin is added to its \
Cargo.toml or go.work.")]
pub(crate) struct New {
    /// The directory, which is made, or is empty
    #[arg(value_name = "DIR")]
    directory: PathBuf,

    /// The plugin's name; by default the directory's
    #[arg(long)]
    name: Option<String>,

    /// The plugin's language
    #[arg(long, value_enum, default_value = "rust")]
    lang: Lang,

    /// Use the SDK in this checkout of hostd instead of a copy
    #[arg(long, value_name = "PATH")]
    sdk: Option<PathBuf>,

    /// Ignore a workspace that DIR is in
    #[arg(long)]
    standalone: bool,
}

/// The values of `--lang`.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Lang {
    Rust,
    #[value(alias = "golang")]
    Go,
    #[value(alias = "ts")]
    Typescript,
}

pub(super) fn run(global: &Global, new: New) -> Result<(), Exit> {
    let directory = std::path::absolute(&new.directory)?;
    let language = match new.lang {
        Lang::Rust => Language::Rust,
        Lang::Go => Language::Go,
        Lang::Typescript => Language::TypeScript,
    };
    let of_directory = directory.file_name().unwrap_or_default().to_string_lossy();
    let name = Name::new(new.name.as_deref().unwrap_or(&of_directory), language)?;
    is_free(&directory)?;
    let checkout = new.sdk.as_deref().map(Sdk::at).transpose()?;

    let canonical = std::fs::create_dir_all(&directory).and_then(|()| directory.canonicalize());
    let canonical = canonical.map_err(|error| {
        let message = format!("cannot make {}: {error}", directory.display());
        std::io::Error::new(error.kind(), message)
    })?;
    // Newcomers make their first plugin in a checkout of hostd, which must stay as it is.
    let root =
        workspace::above(&canonical, language).filter(|root| !new.standalone && !is_checkout(root));
    let sdk = checkout.map_or_else(|| Sdk::copy(&canonical, root, language), Ok)?;
    let files = files::write(&directory, &name, language, &sdk, root.is_some())?;
    if let Some(root) = root {
        workspace::join(root, &canonical, language, new.sdk.is_none())?;
        output::note(&format!(
            "the plugin is in the workspace {}",
            root.display()
        ));
    }
    let built = plugins_directory(&canonical, root.unwrap_or(&canonical), language)
        .join(format!("{name}.wasm"));
    match global.output {
        Format::Json => output::json(&json!({
            "directory": directory.to_string_lossy(),
            "name": name.as_str(),
            "sdk": sdk.to_json(&directory, language),
            "files": files,
        }))?,
        Format::Text => output::lines(&next_steps(&new.directory, &name, &sdk, &files, &built))?,
    }
    Ok(())
}

/// Where `plugin build` writes, seen from the plugin's directory.
fn plugins_directory(directory: &Path, root: &Path, language: Language) -> PathBuf {
    let default = Path::new("target/plugins");
    if language != Language::Rust {
        return default.into();
    }
    // Cargo may not be installed yet.
    let found = hostd_plugin_build::plugins_directory(directory).unwrap_or_else(|_| default.into());
    workspace::way_up(directory, root).join(found.strip_prefix(root).unwrap_or(&found))
}

/// Checks that no existing file would be overwritten.
fn is_free(directory: &Path) -> Result<(), Exit> {
    let shown = directory.display();
    match directory.read_dir() {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(Exit::Usage(format!("cannot use {shown}: {error}"))),
        Ok(mut entries) => match entries.next() {
            None => Ok(()),
            Some(_) => Err(Exit::Usage(format!(
                "{shown} is not empty; name a directory that is, or that does not exist"
            ))),
        },
    }
}

fn next_steps(directory: &Path, name: &Name, sdk: &Sdk, files: &[&str], built: &Path) -> String {
    let shown = directory.display();
    let files: Vec<_> = files.iter().map(|file| format!("  {file}\n")).collect();
    let enter = if directory == Path::new(".") {
        String::new()
    } else {
        format!("  cd {}\n", quoted(directory))
    };
    format!(
        "made the plugin {name} in {shown}:\n{files}{sdk}\n\nnext:\n{enter}\
         \x20 hostctl plugin test       build it, and run tests/scripts in the real machine\n\
         \x20 hostctl plugin build      build it into {built}\n\
         \x20 hostd --plugin {built}\n\
         \x20 hostctl call visit home   from another terminal, in this directory",
        files = files.concat(),
        built = quoted(built),
    )
}

/// A path as one word for a shell.
fn quoted(path: &Path) -> String {
    let path = path.to_string_lossy();
    shlex::try_quote(&path).unwrap_or(path.clone()).into_owned()
}
