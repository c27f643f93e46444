//! Finds the archive, and asks it in a thread of its own, so that the connection to the cluster stays alive.

use std::collections::BTreeSet;
use std::sync::mpsc;

use hostd_archive::Location;
use hostd_backup::{ArchiveSource, ArchivedPast, HistoryError};
use hostd_client::Client;
use hostd_protocol::backup::{MemberBackup, Target};
use hostd_protocol::past::{Answer, HistoryQuery, LogQuery, Question, Secrets};
use tokio::sync::oneshot;

use super::{STACK_BYTES, Source, unexpected};
use crate::backup::source;
use crate::exit::{self, Exit};
use crate::output;

const STORE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10);

type Job = Box<dyn FnOnce(&mut ArchivedPast) + Send>;

/// One timeline, with the state of the moment that was read last.
pub(super) struct Archive {
    source: ArchiveSource,
    jobs: mpsc::Sender<Job>,
}

impl Archive {
    /// Opens the archive of the options, or else the first of the members' archives that has the cluster's timeline.
    pub(super) async fn find(
        options: &Source,
        client: Option<&Client>,
        question: &Question,
    ) -> Result<Self, Exit> {
        let Some(client) = client else {
            let location = options.archive.as_ref().ok_or_else(unexpected)?;
            return Self::open(
                options,
                options.options.open(location)?,
                target_of(question),
                None,
            )
            .await;
        };
        let mut places = BTreeSet::new();
        for (_, member) in client.backup_status().await? {
            if let MemberBackup::On(status) = member {
                places.insert(status.location);
            }
        }
        let timeline = client.identity().await?;
        let Answer::Secrets(secrets) = client.past(Question::Secrets).await? else {
            return Err(unexpected());
        };
        let mut message = "no node that answers keeps an archive (hostd --backup-to); if you have one, name it with --archive".to_owned();
        for place in places {
            let opened = async {
                let location: Location = place.parse().map_err(Exit::Usage)?;
                let mut source = options.options.open(&location)?;
                source.timeline = Some(timeline.clone());
                // The user has not chosen this server, and nothing was sent to it yet.
                if location.directory().is_none() {
                    output::note(&format!(
                        "reading {location}, which the cluster names as its archive, with your credentials for S3"
                    ));
                }
                // The node's part of the answer must not wait for all attempts at a store that hangs. A listing cannot
                // show that, because it can be slow in a healthy bucket.
                let probe = source.store.get(format!("{timeline}/probe"));
                let answer = tokio::time::timeout(STORE_TIMEOUT, probe).await;
                answer.map_err(|_| Exit::Failed("it does not answer".into()))??;
                Self::open(options, source, Target::Latest, Some(secrets.clone())).await
            };
            match opened.await {
                Ok(archive) => return Ok(archive),
                Err(why) => {
                    message = format!(
                        "the archive {place} cannot be read here ({}); run hostctl where it can, or name a copy with --archive",
                        reason(&why)
                    );
                }
            }
        }
        Err(Exit::Failed(message))
    }

    async fn open(
        options: &Source,
        source: ArchiveSource,
        target: Target,
        secrets: Option<Secrets>,
    ) -> Result<Self, Exit> {
        let _progress = source::progress("opening the archive", &source);
        let (jobs, queue) = mpsc::channel::<Job>();
        let (report, opened) = oneshot::channel();
        let (scratch, listed) = (options.scratch.clone(), source.clone());
        let serve = move || {
            let reader = listed.open(target).map_err(Exit::from);
            let reader = reader.inspect(|it| source::check_dates(it, target));
            match reader.and_then(|reader| scratch.recovery(reader)) {
                Ok(recovery) => {
                    _ = report.send(Ok(()));
                    let mut past = ArchivedPast::new(recovery, secrets);
                    for job in queue {
                        job(&mut past);
                    }
                }
                Err(why) => _ = report.send(Err(why)),
            }
        };
        std::thread::Builder::new()
            .stack_size(STACK_BYTES)
            .spawn(serve)?;
        opened.await.map_err(|_| panicked())??;
        Ok(Self { source, jobs })
    }

    /// The answer, and the objects that were found missing or damaged so far.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        ask: impl FnOnce(&mut ArchivedPast) -> Result<T, HistoryError> + Send + 'static,
    ) -> Result<(T, Vec<String>), Exit> {
        let _progress = source::progress("reading the archive", &self.source);
        let (report, answered) = oneshot::channel();
        _ = self.jobs.send(Box::new(move |past| {
            _ = report.send((ask(past), past.problems()));
        }));
        match answered.await.map_err(|_| panicked())? {
            (Ok(answer), problems) => Ok((answer, problems)),
            (Err(HistoryError::Archive(error)), _) => Err(error.into()),
            (Err(error @ (HistoryError::Rejected(_) | HistoryError::Absent(_))), _) => {
                Err(Exit::Call(error.into()))
            }
            (Err(error), _) => Err(Exit::Failed(error.to_string())),
        }
    }
}

/// A moment by which a timeline can be chosen.
fn target_of(question: &Question) -> Target {
    match question {
        Question::Moment(at) | Question::Rows(at, _) | Question::Call(at, _) => *at,
        Question::History(HistoryQuery { period, .. }) | Question::Log(LogQuery { period, .. }) => {
            period.until.unwrap_or(Target::Latest)
        }
        Question::Effects(revision, _) => Target::After(*revision),
        Question::Secrets => Target::Latest,
    }
}

/// Why the archive has not answered, as a part of another message.
pub(crate) fn reason(why: &Exit) -> String {
    match why {
        Exit::Call(error) => exit::message(error),
        Exit::Invalid(message, more) if !more.is_empty() => {
            let more: Vec<_> = more.iter().map(|line| line.trim()).collect();
            format!("{message}. {}", more.join("; ").replace(":; ", ": "))
        }
        Exit::Invalid(message, _)
        | Exit::Usage(message)
        | Exit::Build(message)
        | Exit::Differs(message)
        | Exit::Incomplete(message)
        | Exit::Failed(message) => message.clone(),
        Exit::Credentials(error) | Exit::Pki(error) => error.to_string(),
        Exit::Io(error) => error.to_string(),
    }
}

fn panicked() -> Exit {
    Exit::Failed("reading the archive ended with a panic, which is an error in hostctl".into())
}
