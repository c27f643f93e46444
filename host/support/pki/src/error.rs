//! Errors about certificates and their files. Each message says what to do.

use std::io;
use std::path::PathBuf;

use thiserror::Error;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Why certificates could not be made, read or used.
#[derive(Debug, Error)]
pub enum PkiError {
    /// A file or directory could not be read or written.
    #[error("cannot {action} {}: {source}", path.display())]
    Io {
        /// What was tried: `read`, `write`, `create`, `lock`.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The operating system's reason.
        source: io::Error,
    },
    /// There is no pki directory.
    #[error(
        "no pki directory at {}: hostd makes one when it first starts; name its directory with --pki, or make one with `hostctl pki init`",
        .0.display()
    )]
    NoDirectory(PathBuf),
    /// The directory has no certificate of a CA.
    #[error(
        "{} is missing: make an authority with `hostctl pki init`, or copy the cluster's ca.pem there",
        .0.display()
    )]
    NoAuthority(PathBuf),
    /// The CA's key is elsewhere, so nothing can be issued here.
    #[error(
        "{} is missing, so no certificate can be issued here: run `hostctl pki issue` where the authority's key is, then copy ca.pem and the new pair to this directory",
        .0.display()
    )]
    NoAuthorityKey(PathBuf),
    /// A certificate or its key is not there.
    #[error("{} is missing: issue it with `hostctl pki issue {issue}`", path.display())]
    NotIssued {
        /// The missing file.
        path: PathBuf,
        /// The arguments of `hostctl pki issue` that make it.
        issue: String,
    },
    /// A file is missing that no command of hostd makes.
    #[error("{} is missing", .0.display())]
    Missing(PathBuf),
    /// The file that should be made exists already.
    #[error("{} exists already: {hint}", path.display())]
    Exists {
        /// The file.
        path: PathBuf,
        /// What to do.
        hint: &'static str,
    },
    /// The content of a file is not what is expected there.
    #[error("{} cannot be used: {reason}", path.display())]
    Malformed {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// A certificate belongs to another node or client.
    #[error("{} is a certificate of {found}, not of {expected}", path.display())]
    WrongIdentity {
        /// The file.
        path: PathBuf,
        /// Who it names.
        found: String,
        /// Who was wanted.
        expected: String,
    },
    /// A certificate has expired.
    #[error("{} expired on {not_after}: replace it with `hostctl pki issue {issue} --replace`", path.display())]
    Expired {
        /// The file.
        path: PathBuf,
        /// Last moment of validity, RFC 3339.
        not_after: String,
        /// The arguments of `hostctl pki issue` that replace it.
        issue: String,
    },
    /// A certificate is not valid yet, which usually means that this machine's clock is wrong.
    #[error(
        "{} is valid from {not_before} on, and this machine's clock says {now}: set the clock. If it is right, replace the \
         certificate with `hostctl pki issue {issue} --replace`",
        path.display()
    )]
    NotYetValid {
        /// The file.
        path: PathBuf,
        /// First moment of validity, RFC 3339.
        not_before: String,
        /// The time on this machine, RFC 3339.
        now: String,
        /// The arguments of `hostctl pki issue` that replace it.
        issue: String,
    },
    /// The CA has expired, so nothing that it issues would be valid.
    #[error(
        "the authority in {} expired on {not_after}, so it can issue no certificates: make another one with `hostctl pki rotate`",
        path.display()
    )]
    AuthorityExpired {
        /// The file.
        path: PathBuf,
        /// Last moment of validity, RFC 3339.
        not_after: String,
    },
    /// Certificates that are made with a wrong clock are useless once it is right.
    #[error(
        "this machine's clock says {now}, which is before hostd was made, so no certificate can be made: set the clock"
    )]
    ClockNotSet {
        /// The time on this machine, RFC 3339.
        now: String,
    },
    /// A name that cannot be a client's.
    #[error(
        "{0:?} cannot be a client's name: use up to 64 letters, digits, dots, dashes, underscores and @; `ca` and names that \
         begin with `node-` are taken"
    )]
    ClientName(String),
    /// A node number that no node can have.
    #[error("node numbers start at 1")]
    NodeId,
    /// A certificate names neither a node nor a client.
    #[error("the certificate names neither a node nor a client: {0}")]
    NoIdentity(String),
    /// The cryptographic library refused.
    #[error("cannot make a certificate: {0}")]
    Generate(#[from] rcgen::Error),
    /// New certificates that cannot replace the current ones.
    #[error("{0}")]
    Unfit(String),
    /// The CA is being replaced, and both the old and the new one are trusted.
    #[error(
        "{} holds two authorities, because a rotation is under way: end it first with `hostctl pki rotate --finish`",
        .0.display()
    )]
    RotationUnderWay(PathBuf),
    /// Certificates that nobody would trust without the old CA.
    #[error(
        "{} were issued by the old authority: issue them again, such as with `hostctl pki issue {issue} --replace`, and \
         delete the files of nodes and clients that no longer exist",
        files.join(", ")
    )]
    OfOldAuthority {
        /// Their names.
        files: Vec<String>,
        /// The arguments of `hostctl pki issue` that replace the first.
        issue: String,
    },
    /// A text that is not a join token.
    #[error("this is no join token: copy all that `hostctl token create` prints")]
    NotAToken,
    /// A join token names one CA, and there are several.
    #[error(
        "join tokens cannot be made while the authority is being rotated: end that first with `hostctl pki rotate --finish`"
    )]
    SeveralAuthorities,
    /// The TLS library refused the certificates.
    #[error("the certificates cannot be used for TLS: {0}")]
    Tls(String),
}

impl PkiError {
    /// Whether the operating system does not let this process make or change a file, as on a read-only file system.
    pub(crate) fn is_forbidden(&self) -> bool {
        let kinds = [
            io::ErrorKind::PermissionDenied,
            io::ErrorKind::ReadOnlyFilesystem,
        ];
        matches!(self, Self::Io { source, .. } if kinds.contains(&source.kind()))
    }

    pub(crate) fn io(
        action: &'static str,
        path: impl Into<PathBuf>,
    ) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::Io {
            action,
            path,
            source,
        }
    }

    pub(crate) fn tls(reason: impl ToString) -> Self {
        Self::Tls(reason.to_string())
    }

    pub(crate) fn malformed(path: impl Into<PathBuf>, reason: impl ToString) -> Self {
        Self::Malformed {
            path: path.into(),
            reason: reason.to_string(),
        }
    }
}

/// A moment as messages show it.
pub(crate) fn rfc3339(moment: OffsetDateTime) -> String {
    moment
        .format(&Rfc3339)
        .unwrap_or_else(|_| moment.to_string())
}
