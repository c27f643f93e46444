//! Reads a stream of the plugin `log` to its end and then waits for new records. It must not know nodes or connections.
//!
//! A name can come to mean another stream, whose offsets have other records. So reads and commits name the stream's id, and
//! the cluster's identity is checked, because a restored cluster has the same ids. Events have neither. They count only if a
//! read has found the stream after their watch began.

use std::time::Duration;

use hostd_protocol::{
    CallError, ChangeEvent, Changed, Rejection, RejectionCode, Reply, Watch, WatchItem,
};
use tokio::time::sleep;

use crate::client::random_key;
use crate::{CallOptions, Client, Watcher, failure};

/// The plugin whose streams can be followed.
const PLUGIN: &str = "log";

/// Pause before a call is repeated that no node could answer.
const PAUSE: Duration = Duration::from_millis(500);

/// Where following a stream begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// With the record that has this offset.
    Offset(u64),
    /// With the next record that is appended.
    End,
    /// With the first record that this group of consumers has not committed.
    Group(String),
}

/// Consecutive records of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Records {
    /// Offset of the first one.
    pub offset: u64,
    /// The records, one at least.
    pub records: Vec<Vec<u8>>,
}

impl Records {
    /// The offset after the last one.
    pub fn end(&self) -> u64 {
        self.offset + self.records.len() as u64
    }
}

/// Follows a stream. Made by [`Client::follow`].
///
/// Each record is returned once and in order, also when connections break and nodes stop. New records arrive as soon as
/// their writer has its answer; while there are none, nothing is sent. It follows exactly one stream, and fails if that is
/// deleted or its cluster is restored, also if there is a new stream of the same name by then.
#[derive(Debug)]
pub struct Follower {
    client: Client,
    stream: String,
    origin: Origin,
    /// The cluster's identity; `None` before the first answer.
    cluster: Option<String>,
    /// Whether the stream was found. Until then, the follower waits for its first record.
    is_found: bool,
    /// The stream's id. The plugin of hostd 0.6.0 and before has none.
    id: Option<String>,
    /// Offset of the next record; `None` before the first answer.
    offset: Option<u64>,
    /// The offset up to which the group has committed.
    committed: u64,
    /// Reports new records, once the end of the stream was reached.
    watcher: Option<Watcher>,
    /// Whether all records before those that the watcher reports were read.
    live: bool,
}

/// The reply of the command `stream`.
struct Facts {
    first: u64,
    next: u64,
    id: Option<String>,
}

impl Client {
    /// Follows a stream of the plugin `log`. Nothing is sent before the first [`Follower::next`].
    pub fn follow(&self, stream: impl Into<String>, origin: Origin) -> Follower {
        Follower {
            client: self.clone(),
            stream: stream.into(),
            origin,
            cluster: None,
            is_found: false,
            id: None,
            offset: None,
            committed: 0,
            watcher: None,
            live: false,
        }
    }
}

impl Follower {
    /// Returns the next records. Waits without a limit, but for the first answer only as long as a call may take. Dropping the
    /// future loses nothing.
    ///
    /// # Errors
    /// `not_found` when the record that comes next was removed before it was read, the stream was deleted, or
    /// the cluster was restored. Other errors are of the request itself, such as `permission_denied`.
    pub async fn next(&mut self) -> Result<Records, CallError> {
        let offset = match self.offset {
            Some(offset) => offset,
            None => self.begin().await?,
        };
        loop {
            let records = if self.live {
                self.hear(offset).await?
            } else {
                self.read(offset).await?
            };
            if let Some(records) = records {
                self.offset = Some(records.end());
                return Ok(records);
            }
        }
    }

    /// Commits, for the group, all records that [`next`](Self::next) has returned. Repeats the call until it is decided, and it
    /// takes effect once.
    ///
    /// # Errors
    /// `rejected`, with the plugin's code `conflict`, when another consumer of the group has committed
    /// some of them.
    pub async fn commit(&mut self) -> Result<(), CallError> {
        self.commit_until(u64::MAX).await
    }

    /// As [`commit`](Self::commit), but only the records before the offset `end`.
    pub async fn commit_until(&mut self, end: u64) -> Result<(), CallError> {
        let Origin::Group(group) = &self.origin else {
            return Err(failure::setup(
                "only a follower with a group can commit; start it with Origin::Group",
            ));
        };
        let from = self.committed;
        let to = self.offset.unwrap_or(from).min(end);
        if from < to {
            let arguments = self.of_stream([group.clone(), from.to_string(), to.to_string()]);
            self.ask("commit", &arguments, Some(random_key()?)).await?;
            self.committed = to;
        }
        Ok(())
    }

    /// Whether the stream has no id, because the cluster runs the plugin of hostd 0.6.0 or before. The follower then notices a
    /// deletion only while it waits for new records.
    pub fn lacks_id(&self) -> bool {
        self.is_found && self.id.is_none()
    }

    /// The offset with which to begin.
    async fn begin(&mut self) -> Result<u64, CallError> {
        self.cluster = Some(self.client.identity().await?);
        let facts = self.facts().await?;
        let offset = match (&self.origin, &facts) {
            (Origin::Offset(offset), _) => *offset,
            (_, None) => 0,
            (Origin::End, Some(facts)) => facts.next,
            (Origin::Group(group), Some(_)) => {
                let arguments = [self.stream.clone(), group.clone()];
                match self.ask("position", &arguments, None).await? {
                    Reply::Integer(position) => position as u64,
                    _ => return Err(failure::unexpected()),
                }
            }
        };
        self.is_found = facts.is_some();
        self.id = facts.and_then(|facts| facts.id);
        self.offset = Some(offset);
        self.committed = offset;
        Ok(offset)
    }

    /// Reads further records. At the end it starts a watch, and then reads again, for records that came before the
    /// watch.
    async fn read(&mut self, offset: u64) -> Result<Option<Records>, CallError> {
        let mut error = not_found(format!("there is no stream '{}'", self.stream));
        if self.is_found {
            let arguments = self.of_stream([offset.to_string()]);
            error = match self.ask("read", &arguments, None).await {
                Ok(reply) => return records(offset, reply).map(Some),
                Err(error) if error.code() == "not_found" => error,
                Err(error) => return Err(error),
            };
        }
        let next = match self.facts().await? {
            None if self.is_found => return Err(self.deleted()),
            None => 0,
            Some(facts) if !self.is_found => {
                (self.is_found, self.id, self.watcher) = (true, facts.id, None);
                return Ok(None);
            }
            Some(facts) if self.id.is_some() && facts.id != self.id => return Err(self.deleted()),
            // A record has arrived meanwhile.
            Some(facts) if (facts.first..facts.next).contains(&offset) => return Ok(None),
            Some(facts) => facts.next,
        };
        if offset != next {
            return Err(error);
        }
        if self.watcher.is_some() {
            self.live = true;
        } else {
            let topics = Watch::topics(format!("{}/", self.stream));
            let mut watcher = self.client.watch(topics.of(PLUGIN));
            // The first item says that the watch has begun.
            watcher.next().await?;
            self.watcher = Some(watcher);
        }
        Ok(None)
    }

    /// Waits for the watcher to report records.
    async fn hear(&mut self, offset: u64) -> Result<Option<Records>, CallError> {
        let Some(watcher) = &mut self.watcher else {
            self.live = false;
            return Ok(None);
        };
        match watcher.next().await {
            Ok(WatchItem::Changed(changed)) => self.take(offset, &changed),
            Ok(_) => Ok(None),
            // There were more changes than nodes keep for watchers, or the cluster was restored. A read finds out.
            Err(error) if error.code() == "compacted" => {
                self.watcher = None;
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// The records that a command has appended to this stream.
    #[hostd_planted::site("follow-repeats")]
    fn take(&mut self, offset: u64, changed: &Changed) -> Result<Option<Records>, CallError> {
        let mut records = Vec::new();
        for change in &changed.changes {
            let ChangeEvent::Published { topic, payload } = &change.event else {
                continue;
            };
            // Names of other streams can begin with this name and a slash.
            let place = &topic[self.stream.len() + 1..];
            if place == "deleted" {
                (self.is_found, self.watcher) = (true, None);
                return Err(self.deleted());
            }
            let Ok(place) = place.parse::<u64>() else {
                continue;
            };
            let next = offset + records.len() as u64;
            if !self.is_found || place > next || (place == 0 && next > 0) {
                // It may be of a new stream: a purge of the plugin has no event.
                self.live = false;
                return Ok(None);
            }
            // Records that were read already are skipped.
            if place == next {
                records.push(payload.to_vec());
            }
        }
        Ok((!records.is_empty()).then_some(Records { offset, records }))
    }

    fn deleted(&self) -> CallError {
        not_found(format!("the stream '{}' was deleted", self.stream))
    }

    /// The arguments of a command that is only for this very stream.
    fn of_stream(&self, others: impl IntoIterator<Item = String>) -> Vec<String> {
        let mut arguments = vec![self.stream.clone()];
        arguments.extend(others);
        arguments.extend(self.id.iter().flat_map(|id| ["ID".into(), id.clone()]));
        arguments
    }

    /// `None` if no stream has the name.
    async fn facts(&self) -> Result<Option<Facts>, CallError> {
        let arguments = std::slice::from_ref(&self.stream);
        let facts = match self.ask("stream", arguments, None).await {
            Ok(Reply::Map(facts)) => facts,
            Ok(_) => return Err(failure::unexpected()),
            Err(error) if error.code() == "not_found" => {
                // That may also mean that the cluster was restored.
                self.repeat(|| self.check_cluster()).await?;
                return Ok(None);
            }
            Err(error) => return Err(error),
        };
        let fact = |name: &str| {
            let found = facts.iter().find(|it| it.0 == Reply::Text(name.into()));
            found.map(|(_, value)| value)
        };
        let (Some(&Reply::Integer(first)), Some(&Reply::Integer(next))) =
            (fact("first"), fact("next"))
        else {
            return Err(failure::unexpected());
        };
        Ok(Some(Facts {
            first: first as u64,
            next: next as u64,
            id: match fact("id") {
                Some(Reply::Text(id)) => Some(id.clone()),
                _ => None,
            },
        }))
    }

    /// Calls a command of the plugin, in the cluster in which the follower began.
    async fn ask(
        &self,
        command: &str,
        arguments: &[String],
        key: Option<String>,
    ) -> Result<Reply, CallError> {
        let writes = key.is_some();
        let options = CallOptions {
            plugin: Some(PLUGIN.to_owned()),
            key,
            ..CallOptions::default()
        };
        let attempt = || async {
            if writes {
                self.check_cluster().await?;
            }
            let reply = self.client.call_with(command, arguments, &options).await?;
            if !writes {
                self.check_cluster().await?;
            }
            Ok(reply)
        };
        self.repeat(attempt).await
    }

    async fn check_cluster(&self) -> Result<(), CallError> {
        if Some(self.client.identity().await?) == self.cluster {
            return Ok(());
        }
        Err(not_found(format!(
            "the cluster was restored or replaced, so the offsets of '{}' may have other records; follow it anew",
            self.stream
        )))
    }

    /// Once the first offset is known, repeats a request until a node answers.
    async fn repeat<T, F>(&self, request: impl Fn() -> F) -> Result<T, CallError>
    where
        F: Future<Output = Result<T, CallError>>,
    {
        loop {
            match request().await {
                Err(error) if self.offset.is_some() && error.is_retryable() => sleep(PAUSE).await,
                answer => return answer,
            }
        }
    }
}

fn not_found(message: String) -> CallError {
    Rejection::new(RejectionCode::NotFound, message).into()
}

/// A reply of `read`.
fn records(offset: u64, reply: Reply) -> Result<Records, CallError> {
    let Reply::Array(items) = reply else {
        return Err(failure::unexpected());
    };
    let records = items.into_iter().map(|item| match item {
        Reply::Bytes(record) => Ok(record),
        _ => Err(failure::unexpected()),
    });
    let records = records.collect::<Result<_, _>>()?;
    Ok(Records { offset, records })
}
