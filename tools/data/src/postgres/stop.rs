//! Sorts errors by what a follower does about them.

use std::error::Error as _;
use std::io;
use std::time::Duration;

use hostd_protocol::CallError;
use hostd_protocol::cause::FailureCause;

use crate::DataError;
use crate::Observer;

/// Time before the next attempt.
const PAUSE: Duration = Duration::from_millis(250);

/// Beginnings of the SQLSTATE codes after which another connection may succeed: a lost one, a deadlock, a shutdown, too many
/// clients, a lock's timeout, a standby server, and a table or schema that was dropped.
const TRANSIENT: [&str; 8] = [
    "08", "40", "57", "53300", "55P03", "25006", "42P01", "3F000",
];

/// Why an export does not go on.
#[derive(Debug)]
pub(super) enum Stop {
    /// The changes cannot be applied to what PostgreSQL has.
    Reload(String),
    /// That holds only for the tables whose shapes have changed, or whose rows were replaced.
    Reshaped(String),
    /// It may pass by itself.
    Transient(String),
    /// An error of the cluster, or one that needs the operator.
    Other(DataError),
}

impl Stop {
    /// An error of PostgreSQL. Its detail is left out unless it is about dependencies, because others quote rows.
    pub(super) fn of(context: &str, error: &tokio_postgres::Error) -> Self {
        let (text, is_transient) = if let Some(error) = error.as_db_error() {
            let code = error.code().code();
            let advice = match (code, error.detail()) {
                ("2BP01" | "0A000", Some(detail)) => format!(" ({detail}); drop that, and run this again"),
                ("23503", _) => "; a foreign key must be DEFERRABLE INITIALLY DEFERRED, and the plugin's rows must satisfy it".into(),
                ("28P01", _) => "; set PGPASSWORD, or use --password-file".into(),
                ("42501", _) => "; the user must own the exported tables, and needs CREATE and TEMPORARY on the database".into(),
                _ => String::new(),
            };
            (
                format!("{}{advice}", error.message()),
                TRANSIENT.iter().any(|start| code.starts_with(start)),
            )
        } else {
            let cause = error.source();
            let io = cause.and_then(|cause| cause.downcast_ref::<io::Error>());
            // A refused certificate is invalid data.
            let is_lost = io.is_some_and(|io| {
                !matches!(
                    io.kind(),
                    io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput
                )
            });
            let text = match cause.map(ToString::to_string).as_deref() {
                Some("password missing") => {
                    "it asks for a password; set PGPASSWORD, or use --password-file".into()
                }
                Some(cause) => format!("{error}: {cause}"),
                None => error.to_string(),
            };
            (text, is_lost || error.is_closed())
        };
        let text = format!("{context}: {text}");
        if is_transient {
            Self::Transient(text)
        } else {
            Self::Other(DataError::Failed(text))
        }
    }
}

impl From<tokio_postgres::Error> for Stop {
    fn from(error: tokio_postgres::Error) -> Self {
        Self::of("PostgreSQL", &error)
    }
}

impl From<CallError> for Stop {
    fn from(error: CallError) -> Self {
        match error.code() {
            "compacted"
                if matches!(
                    FailureCause::of_call(&error),
                    Some(FailureCause::TableReplaced(_))
                ) =>
            {
                Self::Reshaped(error.message().into())
            }
            "compacted" => Self::Reload(error.message().into()),
            _ => Self::Other(error.into()),
        }
    }
}

impl From<DataError> for Stop {
    fn from(error: DataError) -> Self {
        Self::Other(error)
    }
}

impl From<io::Error> for Stop {
    fn from(error: io::Error) -> Self {
        Self::Other(error.into())
    }
}

impl From<Stop> for DataError {
    fn from(stop: Stop) -> Self {
        match stop {
            Stop::Reload(text) | Stop::Reshaped(text) | Stop::Transient(text) => Self::Failed(text),
            Stop::Other(error) => error,
        }
    }
}

/// The last reason for which a follower has waited.
#[derive(Default)]
pub(super) struct Outage(Option<String>);

impl Outage {
    /// Pauses if another attempt may succeed. The same reason is printed only once.
    pub(super) async fn wait(&mut self, stop: Stop, observer: &dyn Observer) -> Result<(), Stop> {
        let why = match stop {
            Stop::Transient(why) => why,
            Stop::Other(DataError::Call(error)) if error.is_retryable() => error.message().into(),
            other => return Err(other),
        };
        if self.0.as_ref() != Some(&why) {
            observer.warn(&format!("{why}; trying again"));
        }
        self.0 = Some(why);
        tokio::time::sleep(PAUSE).await;
        Ok(())
    }
}
