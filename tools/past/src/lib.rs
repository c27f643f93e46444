//! Chooses who answers a question about the past: a node as far as its log reaches, and the archive for what is older.
//!
//! [`undo`] uses the answers to put back the rows of a call.
//!
//! This crate must not know: the command line, the terminal, exit codes. It reports as the tools of [`hostd_data`] do.

#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod archive;
mod causes;
mod effects;
mod join;
mod replays;
pub mod source;
pub mod undo;

use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use hostd_archive::Location;
use hostd_client::Client;
use hostd_client::read::Open;
use hostd_data::source::{Fetch, Source};
use hostd_data::{DataError, Observer};
use hostd_machine::Fault;
use hostd_protocol::backup::{Point, Target};
use hostd_protocol::past::{Answer, Moment, Question};
use hostd_protocol::{
    Call, CallError, Failure, FailureCode, Reply, Revision, TablePage, TableQuery,
};
use hostd_schema::Schema;
use tokio::time::timeout;

use self::archive::{Archive, reason};

/// Native stack for guest code: as much as on a node, so that plugins may recurse as deeply.
pub const STACK_BYTES: usize = 16 << 20;

/// A node that answers within this time needs no spinner.
const QUIET_FOR: Duration = Duration::from_millis(500);

/// How an archive is found and read.
pub struct Options {
    /// The archive that is read if there is no cluster to name one.
    pub archive: Option<Location>,
    /// Files with the keys of an encrypted archive.
    pub key_files: Vec<PathBuf>,
    /// The timeline of `archive`, if it has several.
    pub timeline: Option<String>,
    /// The directory for temporary states.
    pub scratch: Option<PathBuf>,
    /// The caller that a query sees.
    pub caller: String,
}

/// The sources of one command.
pub struct Past {
    options: Options,
    /// `None` with `--archive`.
    client: Option<Client>,
    /// Opened when it is first needed.
    archive: Option<Archive>,
    observer: &'static dyn Observer,
    /// Reported at the end, where a long listing does not push them off the screen.
    notes: Vec<String>,
}

impl Past {
    /// Without a client, only the archive of the options answers.
    pub fn new(options: Options, client: Option<Client>, observer: &'static dyn Observer) -> Self {
        Self {
            options,
            client,
            archive: None,
            observer,
            notes: Vec::new(),
        }
    }

    /// Reports the notes, and returns the client for closing.
    pub fn end(self) -> Option<Client> {
        for note in &self.notes {
            self.observer.note(note);
        }
        self.client
    }

    /// Keeps the state of a moment for reading. `purpose` is for the audit log.
    pub async fn state(
        &mut self,
        target: Target,
        purpose: &str,
        secrets: bool,
    ) -> Result<Source, DataError> {
        match self.client.clone() {
            Some(client) => self.state_through(&client, target, purpose, secrets).await,
            None => self.archived_state(target, secrets, |why| why).await,
        }
    }

    /// As [`Self::state`], but it asks a node first also with `--archive`, which lacks the newest moments.
    async fn state_through(
        &mut self,
        client: &Client,
        target: Target,
        purpose: &str,
        secrets: bool,
    ) -> Result<Source, DataError> {
        let open = Open {
            at: Some(target),
            secrets,
            purpose: purpose.into(),
        };
        match with_spinner(self.observer, client.read_snapshot(open)).await? {
            Ok((snapshot, contents)) => Source::of_node(snapshot, contents, secrets),
            Err(oldest) => {
                let explain = |why| out_of_reach(oldest, &why);
                self.archived_state(target, secrets, explain).await
            }
        }
    }

    /// `explain` gets the error if the archive does not have the moment.
    async fn archived_state(
        &mut self,
        target: Target,
        secrets: bool,
        explain: impl Fn(DataError) -> DataError,
    ) -> Result<Source, DataError> {
        let archive = Archive::find(self, &Question::Moment(target)).await;
        let archive = archive.map_err(&explain)?;
        let state = archive.run(move |past| past.state(target)).await;
        let ((until, view), problems) = state.map_err(explain)?;
        self.note(problems.iter().map(|it| format!("warning: {it}")));
        let failed = |fault: Fault| DataError::Failed(fault.to_string());
        let contents = view.tables().contents(Some(until)).map_err(failed)?;
        // The archive keeps the view's file open.
        let state = Arc::new((view, archive));
        let fetch: Fetch = Arc::new(move |scan| {
            let state = Arc::clone(&state);
            Box::pin(async move {
                let batch = state.0.tables().batch(&scan, secrets).map_err(failed)?;
                Ok(batch.map_err(CallError::from)?)
            })
        });
        Source::new(contents, secrets, fetch)
    }

    /// The plugins of a moment.
    pub async fn moment(&mut self, target: Target) -> Result<Moment, DataError> {
        match self.read(Question::Moment(target)).await? {
            Answer::Moment(moment) => Ok(moment),
            _ => Err(DataError::unexpected()),
        }
    }

    /// A page of a table as it was.
    pub async fn rows(&mut self, at: &Moment, query: TableQuery) -> Result<TablePage, DataError> {
        match self.read(Question::Rows(at.target, query)).await? {
            Answer::Rows(page) => Ok(page),
            _ => Err(DataError::unexpected()),
        }
    }

    /// What a command would have replied.
    pub async fn call(&mut self, at: &Moment, call: Call) -> Result<Reply, DataError> {
        match self.read(Question::Call(at.target, call)).await? {
            Answer::Call(reply) => Ok(reply),
            _ => Err(DataError::unexpected()),
        }
    }

    /// Asks about one moment. A command reads only one, so it stays with the archive once the node lacks that.
    async fn read(&mut self, question: Question) -> Result<Answer, DataError> {
        if self.archive.is_some() {
            return self.ask_archive(question).await;
        }
        match self.ask_first(question.clone()).await? {
            Answer::OutOfReach(oldest) => {
                let answer = self.ask_archive(question).await;
                answer.map_err(|why| out_of_reach(oldest, &why))
            }
            answer => Ok(answer),
        }
    }

    /// Asks the source that has the newest moments.
    async fn ask_first(&mut self, question: Question) -> Result<Answer, DataError> {
        let Some(client) = &self.client else {
            return self.ask_archive(question).await;
        };
        Ok(with_spinner(self.observer, client.past(question)).await?)
    }

    async fn ask_archive(&mut self, question: Question) -> Result<Answer, DataError> {
        let archive = if let Some(archive) = &self.archive {
            archive
        } else {
            let found = Archive::find(self, &question).await?;
            self.archive.insert(found)
        };
        let identity = self.options.caller.clone();
        let (answer, problems) = archive
            .run(move |past| past.answer(&identity, &question))
            .await?;
        self.note(problems.iter().map(|it| format!("warning: {it}")));
        Ok(answer)
    }

    /// Keeps each note once: every page of an answer may repeat it.
    fn note(&mut self, notes: impl IntoIterator<Item = String>) {
        for note in notes {
            if !self.notes.contains(&note) {
                self.notes.push(note);
            }
        }
    }
}

async fn with_spinner<T>(observer: &dyn Observer, answer: impl Future<Output = T>) -> T {
    let mut answer = pin!(answer);
    if let Ok(answer) = timeout(QUIET_FOR, &mut answer).await {
        return answer;
    }
    let _progress = observer.start("the node reads its log");
    answer.await
}

/// The schema that a plugin had. Its name may be followed by a database.
pub fn schema(at: &Moment, plugin: &str) -> Result<Schema, DataError> {
    let name = hostd_protocol::database::split(plugin).0;
    let mut all = at.schemas.iter();
    let Some((_, json)) = all.find(|(known, _)| known.eq_ignore_ascii_case(name)) else {
        let names: Vec<&str> = at.schemas.keys().map(String::as_str).collect();
        let names = if names.is_empty() {
            "none".into()
        } else {
            names.join(", ")
        };
        return Err(DataError::invalid(format!(
            "there was no plugin {name:?} at {}; installed then: {names}",
            point_words(at.point)
        )));
    };
    serde_json::from_str(json).map_err(|_| DataError::unexpected())
}

/// The value of `--at` that names exactly this moment.
pub fn revision_of(at: &Moment) -> String {
    match at.target {
        Target::Before(next) if next.position > 0 => next.previous().to_string(),
        Target::After(last) if last.position < u32::MAX => last.to_string(),
        _ => at.point.index.to_string(),
    }
}

fn point_words(point: Point) -> String {
    let date = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_nanos(point.date));
    match point.date {
        0 => format!("revision {}", point.index),
        _ => format!("revision {} ({date})", point.index),
    }
}

/// How far back the node reaches, and why the archive does not help.
fn shortfall(oldest: Point, why: &DataError) -> String {
    let oldest = point_words(oldest);
    format!(
        "the node reaches back only to {oldest}; for what is older: {}",
        reason(why)
    )
}

fn out_of_reach(oldest: Point, why: &DataError) -> DataError {
    let code = FailureCode::Compacted(Revision::start_of(oldest.index));
    DataError::Call(Failure::new(code, shortfall(oldest, why)).into())
}
