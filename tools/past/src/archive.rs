//! Finds the archive, and asks it in a thread of its own, so that the connection to the cluster stays alive.

use std::collections::BTreeSet;
use std::sync::mpsc;

use hostd_archive::Location;
use hostd_backup::{ArchiveSource, HistoryError};
use hostd_data::{DataError, Observer, error_message};
use hostd_protocol::backup::{MemberBackup, Target};
use hostd_protocol::past::{Answer, HistoryQuery, LogQuery, Question, Secrets};
use hostd_replay::ArchivedPast;
use tokio::sync::oneshot;

use crate::{Past, STACK_BYTES, source};

const STORE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10);

type Job = Box<dyn FnOnce(&mut ArchivedPast) + Send>;

/// One timeline, with the state of the moment that was read last.
pub(super) struct Archive {
    source: ArchiveSource,
    jobs: mpsc::Sender<Job>,
    observer: &'static dyn Observer,
}

impl Archive {
    /// Opens the archive of the options, or else the first of the members' archives that has the cluster's timeline.
    pub(super) async fn find(past: &Past, question: &Question) -> Result<Self, DataError> {
        let options = &past.options;
        let Some(client) = &past.client else {
            let location = options.archive.as_ref().ok_or_else(DataError::unexpected)?;
            let source = source::open(location, &options.key_files, options.timeline.clone())?;
            return Self::open(past, source, target_of(question), None).await;
        };
        let mut places = BTreeSet::new();
        for (_, member) in client.backup_status().await? {
            if let MemberBackup::On(status) = member {
                places.insert(status.location);
            }
        }
        let timeline = client.identity().await?;
        let Answer::Secrets(secrets) = client.past(Question::Secrets).await? else {
            return Err(DataError::unexpected());
        };
        let mut message = "no node that answers keeps an archive (hostd --backup-to); if you have one, name it with --archive".to_owned();
        for place in places {
            let opened = async {
                let location: Location = place.parse().map_err(DataError::Usage)?;
                let source = source::open(&location, &options.key_files, Some(timeline.clone()))?;
                // The user has not chosen this server, and nothing was sent to it yet.
                if location.directory().is_none() {
                    past.observer.note(&format!(
                        "reading {location}, which the cluster names as its archive, with your credentials for S3"
                    ));
                }
                // The node's part of the answer must not wait for all attempts at a store that hangs. A listing cannot
                // show that, because it can be slow in a healthy bucket.
                let probe = source.store.get(format!("{timeline}/probe"));
                let answer = tokio::time::timeout(STORE_TIMEOUT, probe).await;
                answer.map_err(|_| DataError::Failed("it does not answer".into()))??;
                Self::open(past, source, Target::Latest, Some(secrets.clone())).await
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
        Err(DataError::Failed(message))
    }

    async fn open(
        past: &Past,
        source: ArchiveSource,
        target: Target,
        secrets: Option<Secrets>,
    ) -> Result<Self, DataError> {
        let observer = past.observer;
        let _progress = source::progress("opening the archive", &source, observer);
        let (jobs, queue) = mpsc::channel::<Job>();
        let (report, opened) = oneshot::channel();
        let (scratch, listed) = (past.options.scratch.clone(), source.clone());
        let serve = move || {
            let reader = listed.open(target).map_err(|why| source::error(&why, None));
            let reader = reader.inspect(|it| source::check_dates(it, target, observer));
            match reader.and_then(|reader| source::recovery(reader, scratch)) {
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
        Ok(Self {
            source,
            jobs,
            observer,
        })
    }

    /// The answer, and the objects that were found missing or damaged so far.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        ask: impl FnOnce(&mut ArchivedPast) -> Result<T, HistoryError> + Send + 'static,
    ) -> Result<(T, Vec<String>), DataError> {
        let _progress = source::progress("reading the archive", &self.source, self.observer);
        let (report, answered) = oneshot::channel();
        _ = self.jobs.send(Box::new(move |past| {
            _ = report.send((ask(past), past.problems()));
        }));
        match answered.await.map_err(|_| panicked())? {
            (Ok(answer), problems) => Ok((answer, problems)),
            (Err(HistoryError::Archive(error)), _) => Err(source::error(&error, None)),
            (Err(error @ (HistoryError::Rejected(_) | HistoryError::Absent(_))), _) => {
                Err(DataError::Call(error.into()))
            }
            (Err(error), _) => Err(DataError::Failed(error.to_string())),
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
pub(crate) fn reason(why: &DataError) -> String {
    match why {
        DataError::Call(error) => error_message(error),
        DataError::Invalid(message, more) if !more.is_empty() => {
            let more: Vec<_> = more.iter().map(|line| line.trim()).collect();
            format!("{message}. {}", more.join("; ").replace(":; ", ": "))
        }
        DataError::Invalid(message, _)
        | DataError::Usage(message)
        | DataError::Sequence(message)
        | DataError::Differs(message)
        | DataError::Incomplete(message)
        | DataError::Failed(message) => message.clone(),
        DataError::Io(error) => error.to_string(),
    }
}

fn panicked() -> DataError {
    DataError::Failed("reading the archive ended with a panic, which is an error in hostctl".into())
}
