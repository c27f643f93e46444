//! Errors of hostctl: each is printed as `code: message` on standard error and decides the exit code.

pub(crate) mod stop;

use std::io;
use std::path::Path;
use std::process::ExitCode;

use hostd_backup::ArchiveError;
use hostd_data::{DataError, error_message};
use hostd_pki::PkiError;
use hostd_protocol::text::one_line;
use hostd_protocol::{CallError, Failure, FailureCode, Rejection, RejectionCode};

use crate::{args::Format, output};

/// Why a command did not succeed.
#[derive(Debug)]
pub(crate) enum Exit {
    /// The cluster refused the request, or could not answer it.
    Call(CallError),
    /// Several things are wrong with the arguments: what they have in common, and each of them.
    Invalid(String, Vec<String>),
    /// The certificates that a request needs cannot be used.
    Credentials(PkiError),
    /// A command of `hostctl pki` failed.
    Pki(PkiError),
    /// The command line is wrong, or names a file that cannot be used.
    Usage(String),
    /// A plugin's crate does not build.
    Build(String),
    /// Two things that were compared differ: versions of a plugin, or the states of nodes.
    Differs(String),
    /// An invariant of a plugin is broken.
    Broken(String),
    /// The command ran to its end, but left something out.
    Incomplete(String),
    /// The command began and could not be finished.
    Failed(String),
    /// Reading or writing failed.
    Io(io::Error),
}

impl Exit {
    /// An argument, or the file that it names, has the wrong content.
    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::Call(Failure::new(FailureCode::InvalidArgument, message).into())
    }

    /// An argument or file is larger than its limit.
    pub(crate) fn too_large(message: impl Into<String>) -> Self {
        Self::Call(Failure::new(FailureCode::TooLarge, message).into())
    }

    /// hostctl refuses what the cluster would refuse, or must not be asked.
    pub(crate) fn rejected(code: RejectionCode, message: String) -> Self {
        Self::Call(Rejection::new(code, message).into())
    }

    /// The cluster has nothing with the name that the user gave.
    pub(crate) fn not_found(message: String) -> Self {
        Self::rejected(RejectionCode::NotFound, message)
    }

    /// Refuses `-o json` for a command that prints something else.
    pub(crate) fn refuse_json(format: Format, printed: &str) -> Result<(), Self> {
        match format {
            Format::Text => Ok(()),
            Format::Json => Err(Self::Usage(format!(
                "standard output gets {printed}, which is not JSON; leave out -o json"
            ))),
        }
    }

    /// Prints the error and returns the exit code.
    pub(crate) fn report(self) -> ExitCode {
        let (code, message, exit) = match &self {
            Self::Call(error) => (error.code(), error_message(error), error.exit_code()),
            Self::Invalid(message, reasons) => {
                output::note(&format!("invalid_argument: {message}"));
                for reason in reasons {
                    output::note(&format!("  {reason}"));
                }
                return ExitCode::from(3);
            }
            Self::Credentials(PkiError::NoDirectory(directory)) if may_not_read(directory) => (
                "unauthenticated",
                format!(
                    "{}: permission denied; run hostctl as root or as the user of the node (sudo), or name your own certificates \
                     with --pki",
                    directory.display()
                ),
                5,
            ),
            // `hostctl pki init`, which the general message names, would make a CA that the cluster does not know.
            Self::Credentials(PkiError::NoDirectory(directory)) => (
                "unauthenticated",
                format!(
                    "no pki directory at {}: name the directory with the cluster's certificates, DATA/pki of a node, with \
                     --pki or HOSTCTL_PKI",
                    directory.display()
                ),
                5,
            ),
            Self::Credentials(error) => ("unauthenticated", error.to_string(), 5),
            Self::Pki(error @ (PkiError::ClientName(_) | PkiError::NodeId)) => {
                ("usage", error.to_string(), 2)
            }
            Self::Pki(error) => ("pki", error.to_string(), 1),
            Self::Usage(message) => ("usage", message.clone(), 2),
            Self::Build(message) => ("build", message.clone(), 1),
            Self::Differs(message) => ("differs", message.clone(), 4),
            Self::Broken(message) => ("broken", message.clone(), 4),
            Self::Incomplete(message) => ("incomplete", message.clone(), 4),
            Self::Failed(message) => ("failed", message.clone(), 1),
            Self::Io(error) if output::is_end(error) => return ExitCode::SUCCESS,
            Self::Io(error) => ("io", error.to_string(), 1),
        };
        let text = without_keys(format!("{code}: {message}"));
        match self {
            // What cargo and the toolchain say has several lines.
            Self::Build(_) => output::notes(&text.lines().collect::<Vec<_>>()),
            _ => output::note(&text),
        }
        ExitCode::from(exit)
    }
}

/// Hides private keys that were given in place of a file's name, as in `--seal "$(cat key.txt)"`.
fn without_keys(mut message: String) -> String {
    for word in std::env::args_os().filter_map(|word| word.into_string().ok()) {
        let option = word
            .split_once('=')
            .filter(|it| it.0.starts_with("--") && !it.0.contains(' '));
        let value = option.map_or(&*word, |it| it.1);
        if value.contains("PRIVATE KEY-----") || value.contains("AGE-SECRET-KEY-") {
            for form in [value, &one_line(value), &value.escape_debug().to_string()] {
                message = message.replace(form, "<a private key, which is not shown>");
            }
        }
    }
    message
}

/// Whether this user has no permission to look into a directory.
fn may_not_read(directory: &Path) -> bool {
    let looked = directory.metadata();
    looked.is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied)
}

impl From<CallError> for Exit {
    fn from(error: CallError) -> Self {
        Self::Call(error)
    }
}

impl From<ArchiveError> for Exit {
    fn from(error: ArchiveError) -> Self {
        hostd_past::source::error(&error, None).into()
    }
}

impl From<DataError> for Exit {
    fn from(error: DataError) -> Self {
        match error {
            DataError::Call(error) => Self::Call(error),
            DataError::Invalid(message, reasons) => Self::Invalid(message, reasons),
            DataError::Usage(message) | DataError::Sequence(message) => Self::Usage(message),
            DataError::Differs(message) => Self::Differs(message),
            DataError::Incomplete(message) => Self::Incomplete(message),
            DataError::Failed(message) => Self::Failed(message),
            DataError::Io(error) => Self::Io(error),
        }
    }
}

impl From<hostd_project::Error> for Exit {
    fn from(error: hostd_project::Error) -> Self {
        match error {
            hostd_project::Error::Usage(message) => Self::Usage(message),
            hostd_project::Error::Io(error) => Self::Io(error),
        }
    }
}

impl From<io::Error> for Exit {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}
