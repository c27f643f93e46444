//! Chooses who answers a question about the past: a node as far as its log reaches, and the archive for what is older.
//!
//! The commands `log` and `history` ask such questions and print the answers.

mod archive;
mod effects;
pub(crate) mod history;
mod join;
pub(crate) mod log;
mod options;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use hostd_client::Client;
use hostd_client::read::{Contents, Open, ReadSnapshot};
use hostd_machine::View;
use hostd_protocol::backup::{Point, Target};
use hostd_protocol::past::{Answer, Moment, Question};
use hostd_protocol::{
    Call, CallError, Failure, FailureCode, Reply, Revision, TablePage, TableQuery,
};
use hostd_schema::Schema;
use tokio::time::timeout;

use self::archive::Archive;
pub(crate) use self::archive::reason;
pub(crate) use self::options::{At, During, Source, revision};
use crate::args::Global;
use crate::exit::Exit;
use crate::output::progress::Progress;
use crate::{connect, output};

/// Native stack for guest code: as much as on a node, so that plugins may recurse as deeply.
pub(crate) const STACK_BYTES: usize = 16 << 20;

/// A node that answers within this time needs no spinner.
const QUIET_FOR: Duration = Duration::from_millis(500);

/// The sources of one command.
pub(crate) struct Past {
    source: Source,
    /// `None` with `--archive`.
    client: Option<Client>,
    /// Opened when it is first needed.
    archive: Option<Archive>,
    /// The caller that a query sees.
    identity: String,
    /// Printed at the end, where a long listing does not push them off the screen.
    notes: Vec<String>,
}

/// Connects, unless the options name an archive, and runs a command.
pub(crate) async fn with<T>(
    global: &Global,
    source: Source,
    command: impl AsyncFnOnce(&mut Past) -> Result<T, Exit>,
) -> Result<T, Exit> {
    let mut past = Past::connect(global, source).await?;
    let mut done = command(&mut past).await;
    if let Err(Exit::Call(CallError::Failed(failure))) = &mut done
        && failure.code == FailureCode::Unreachable
    {
        failure.message += "; --archive reads the past without a cluster";
    }
    if let Some(client) = past.end() {
        client.close().await;
    }
    done
}

/// All tables of a moment.
pub(crate) enum State {
    Node(ReadSnapshot, Contents),
    Archive(Arc<ArchivedState>),
}

/// A state that was built from an archive.
pub(crate) struct ArchivedState {
    /// The first revision that it lacks.
    pub(crate) until: Revision,
    pub(crate) view: View,
    /// Keeps the view's file open.
    _archive: Archive,
}

impl Past {
    /// Connects, unless the options name an archive.
    pub(crate) async fn connect(global: &Global, source: Source) -> Result<Self, Exit> {
        let mut past = Self {
            source,
            client: None,
            archive: None,
            identity: global.identity.clone(),
            notes: Vec::new(),
        };
        if past.source.archive.is_none() {
            if past.source.options.timeline.is_some() {
                let message =
                    "--timeline needs --archive: a running cluster has only its own timeline";
                return Err(Exit::Usage(message.into()));
            }
            let credentials = connect::credentials(global)?;
            if let hostd_pki::Identity::Client { name } = credentials.identity() {
                past.identity.clone_from(name);
            }
            let builder = connect::builder_with(global, credentials);
            past.client = Some(builder.one_shot().connect().await?);
        }
        Ok(past)
    }

    /// Prints the notes, and returns the client for closing.
    pub(crate) fn end(self) -> Option<Client> {
        for note in &self.notes {
            output::note(note);
        }
        self.client
    }

    /// Keeps the state of a moment for reading. `purpose` is for the audit log.
    pub(crate) async fn state(
        &mut self,
        target: Target,
        purpose: &str,
        secrets: bool,
    ) -> Result<State, Exit> {
        match self.client.clone() {
            Some(client) => self.state_through(&client, target, purpose, secrets).await,
            None => self.archived_state(target).await,
        }
    }

    /// As [`Self::state`], but it asks a node first also with `--archive`, which lacks the newest moments.
    pub(crate) async fn state_through(
        &mut self,
        client: &Client,
        target: Target,
        purpose: &str,
        secrets: bool,
    ) -> Result<State, Exit> {
        let open = Open {
            at: Some(target),
            secrets,
            purpose: purpose.into(),
        };
        match with_spinner(client.read_snapshot(open)).await? {
            Ok((snapshot, contents)) => Ok(State::Node(snapshot, contents)),
            Err(oldest) => self
                .archived_state(target)
                .await
                .map_err(|why| out_of_reach(oldest, &why)),
        }
    }

    async fn archived_state(&mut self, target: Target) -> Result<State, Exit> {
        let archive = Archive::find(
            &self.source,
            self.client.as_ref(),
            &Question::Moment(target),
        )
        .await?;
        let ((until, view), problems) = archive.run(move |past| past.state(target)).await?;
        self.note(problems.iter().map(|it| format!("warning: {it}")));
        Ok(State::Archive(Arc::new(ArchivedState {
            until,
            view,
            _archive: archive,
        })))
    }

    /// `None` with `--archive`.
    pub(crate) fn client(&self) -> Option<&Client> {
        self.client.as_ref()
    }

    /// The plugins of a moment.
    pub(crate) async fn moment(&mut self, target: Target) -> Result<Moment, Exit> {
        match self.read(Question::Moment(target)).await? {
            Answer::Moment(moment) => Ok(moment),
            _ => Err(unexpected()),
        }
    }

    /// A page of a table as it was.
    pub(crate) async fn rows(&mut self, at: &Moment, query: TableQuery) -> Result<TablePage, Exit> {
        match self.read(Question::Rows(at.target, query)).await? {
            Answer::Rows(page) => Ok(page),
            _ => Err(unexpected()),
        }
    }

    /// What a command would have replied.
    pub(crate) async fn call(&mut self, at: &Moment, call: Call) -> Result<Reply, Exit> {
        match self.read(Question::Call(at.target, call)).await? {
            Answer::Call(reply) => Ok(reply),
            _ => Err(unexpected()),
        }
    }

    /// Asks about one moment. A command reads only one, so it stays with the archive once the node lacks that.
    async fn read(&mut self, question: Question) -> Result<Answer, Exit> {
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
    async fn ask_first(&mut self, question: Question) -> Result<Answer, Exit> {
        let Some(client) = &self.client else {
            return self.ask_archive(question).await;
        };
        Ok(with_spinner(client.past(question)).await?)
    }

    async fn ask_archive(&mut self, question: Question) -> Result<Answer, Exit> {
        let archive = if let Some(archive) = &self.archive {
            archive
        } else {
            let found = Archive::find(&self.source, self.client.as_ref(), &question).await?;
            self.archive.insert(found)
        };
        let identity = self.identity.clone();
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

async fn with_spinner<T>(answer: impl Future<Output = T>) -> T {
    let mut answer = pin!(answer);
    if let Ok(answer) = timeout(QUIET_FOR, &mut answer).await {
        return answer;
    }
    let _progress = Progress::start("the node reads its log");
    answer.await
}

/// The schema that a plugin had. Its name may be followed by a database.
pub(crate) fn schema(at: &Moment, plugin: &str) -> Result<Schema, Exit> {
    let name = hostd_protocol::database::split(plugin).0;
    let mut all = at.schemas.iter();
    let Some((_, json)) = all.find(|(known, _)| known.eq_ignore_ascii_case(name)) else {
        let names: Vec<&str> = at.schemas.keys().map(String::as_str).collect();
        let names = if names.is_empty() {
            "none".into()
        } else {
            names.join(", ")
        };
        return Err(Exit::invalid(format!(
            "there was no plugin {name:?} at {}; installed then: {names}",
            point_words(at.point)
        )));
    };
    serde_json::from_str(json).map_err(|_| unexpected())
}

/// The value of `--at` that names exactly this moment.
pub(crate) fn revision_of(at: &Moment) -> String {
    match at.target {
        Target::Before(next) if next.position > 0 => next.previous().to_string(),
        Target::After(last) if last.position < u32::MAX => last.to_string(),
        _ => at.point.index.to_string(),
    }
}

fn point_words(point: Point) -> String {
    match point.date {
        0 => format!("revision {}", point.index),
        date => format!("revision {} ({})", point.index, output::date(date)),
    }
}

/// How far back the node reaches, and why the archive does not help.
fn shortfall(oldest: Point, why: &Exit) -> String {
    let oldest = point_words(oldest);
    format!(
        "the node reaches back only to {oldest}; for what is older: {}",
        reason(why)
    )
}

fn out_of_reach(oldest: Point, why: &Exit) -> Exit {
    let code = FailureCode::Compacted(Revision::start_of(oldest.index));
    Exit::Call(Failure::new(code, shortfall(oldest, why)).into())
}

pub(crate) fn unexpected() -> Exit {
    hostd_data::DataError::unexpected().into()
}
