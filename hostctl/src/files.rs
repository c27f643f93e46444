//! The files that the command line names: `-` is standard input or output, and a device or a pipe is never replaced.
//!
//! An argument's type says what it is. A `PathBuf` is a directory, or a file that is read as a whole. A [`Source`] is read
//! once from its beginning, however large it is. A [`Destination`] is written.
#![expect(
    clippy::disallowed_methods,
    reason = "this is the one place that reads standard input"
)]

use std::any::TypeId;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, IsTerminal as _, Seek as _, Stdin, Write as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use clap::builder::{PathBufValueParser, TypedValueParser as _};
use clap::{Arg, Command};

use crate::args::Global;
use crate::exit::Exit;
use crate::output;

/// What a `PathBuf` has in place of `-`.
pub(crate) const STANDARD_INPUT: &str = "/dev/stdin";

/// The most bytes that `-` may have for a `PathBuf`: those of a plugin's file.
const INPUT_BYTES_MAX: u64 = 256 << 20;

/// Standard input, for its only reader. A second one would get nothing, or a key that was meant for the first.
pub(crate) fn standard_input() -> io::Result<Stdin> {
    static IS_TAKEN: AtomicBool = AtomicBool::new(false);
    if IS_TAKEN.swap(true, Ordering::Relaxed) {
        return Err(io::Error::other(
            "standard input is named twice; name a file for one of them",
        ));
    }
    Ok(io::stdin())
}

/// Whether a person types standard input.
pub(crate) fn is_typed() -> bool {
    io::stdin().is_terminal()
}

/// The next line that the person types.
pub(crate) fn typed_line() -> io::Result<Option<String>> {
    io::stdin().lines().next().transpose()
}

/// Lets each `PathBuf` of all commands take `-`, or refuse it if it is a directory.
pub(crate) fn with_dashes(command: Command) -> Command {
    let with_dash = |argument: Arg| {
        if argument.get_value_parser().type_id() != TypeId::of::<PathBuf>() {
            return argument;
        }
        let name = argument.get_value_names().and_then(<[_]>::first);
        let is_directory =
            name.is_some_and(|it| ["DIR", "DIRECTORY", "COPY"].contains(&it.as_str()));
        argument.value_parser(PathBufValueParser::new().try_map(move |path| {
            match (path.as_os_str() == "-", is_directory) {
                (false, _) => Ok(path),
                (true, false) => keep_standard_input().map(|()| STANDARD_INPUT.into()),
                (true, true) => Err(io::Error::other(
                    "this must be a directory; write ./- for one that is named -",
                )),
            }
        }))
    };
    command.mut_args(with_dash).mut_subcommands(with_dashes)
}

/// Replaces standard input by a private file with its content. A pipe can be read only once, and a socket cannot be opened.
fn keep_standard_input() -> io::Result<()> {
    let bytes = hostd_files::read_from(standard_input()?, INPUT_BYTES_MAX)?;
    let mut copy = hostd_files::system::memory_file().or_else(|_| tempfile::tempfile())?;
    copy.write_all(&bytes)?;
    copy.rewind()?;
    Ok(rustix::stdio::dup2_stdin(copy)?)
}

/// A file that is read as a stream, or `-`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Source(pub(crate) PathBuf);

impl From<OsString> for Source {
    fn from(name: OsString) -> Self {
        Self(name.into())
    }
}

impl Source {
    /// Standard input, if this is `-`.
    pub(crate) fn standard(&self) -> io::Result<Option<Stdin>> {
        (self.0.as_os_str() == "-").then(standard_input).transpose()
    }
}

/// A file that is written, or `-`.
#[derive(Clone, Debug)]
pub(crate) struct Destination(pub(crate) PathBuf);

impl From<OsString> for Destination {
    fn from(name: OsString) -> Self {
        Self(name.into())
    }
}

impl Destination {
    pub(crate) fn is_standard(&self) -> bool {
        let is_named = ["-", "/dev/stdout"].map(Path::new).contains(&&*self.0);
        is_named || (self.is_descriptor() && self.0.ends_with("1"))
    }

    /// Whether it is in `/dev/fd`, which has other names on Linux.
    fn is_descriptor(&self) -> bool {
        let real = |path: &Path| path.canonicalize().ok();
        let parent = self.0.parent().and_then(real);
        parent.is_some() && parent == real(Path::new("/dev/fd"))
    }

    /// Whether it is written to as it is, and not replaced: standard output, a device, a pipe, or an open file of the shell.
    pub(crate) fn is_stream(&self) -> bool {
        let is_open = self.is_descriptor() || self.0 == Path::new("/dev/stderr");
        let is_special = self
            .0
            .metadata()
            .is_ok_and(|it| !it.is_file() && !it.is_dir());
        self.is_standard() || is_open || is_special
    }

    /// Opens a stream for `content`, which is not text. `None` for an ordinary file. If it is standard output, the command's
    /// report goes to standard error from now on.
    pub(crate) fn open_stream(&self, global: &Global, content: &str) -> Result<Option<File>, Exit> {
        if !self.is_stream() {
            return Ok(None);
        }
        if !self.is_standard() {
            let opened = File::options().append(true).open(&self.0);
            let explain =
                |error| Exit::Usage(format!("cannot write {}: {error}", self.0.display()));
            return opened.map(Some).map_err(explain);
        }
        Exit::refuse_json(global.output, content)?;
        if output::values_are_seen() {
            return Err(Exit::Usage(format!(
                "a terminal cannot show {content}; redirect standard output, or name a file"
            )));
        }
        Ok(Some(output::take_over()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::all_commands;

    #[test]
    fn each_file_of_each_command_has_a_type_that_takes_a_dash() {
        // The command reads these itself, or they name files on the nodes.
        const OTHERS: [&str; 8] = [
            "to",
            "seed",
            "from_file",
            "secret_headers",
            "sign_with",
            "client_certificate",
            "secret_url",
            "oauth_secret_file",
        ];
        let types = [
            TypeId::of::<PathBuf>(),
            TypeId::of::<Source>(),
            TypeId::of::<Destination>(),
        ];
        let mut files = 0;
        for (path, command) in all_commands() {
            for argument in command.get_arguments() {
                let mut names = argument.get_value_names().into_iter().flatten();
                if names.any(|name| name.contains("FILE"))
                    && !OTHERS.contains(&argument.get_id().as_str())
                {
                    let parsed = argument.get_value_parser().type_id();
                    assert!(types.iter().any(|it| parsed == *it), "{path:?} {argument}");
                    files += 1;
                }
            }
        }
        assert!(files > 30, "{files}");
    }
}
