//! Reads a stream of the plugin `log` to its end and then waits for new records. It must not know nodes or connections.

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
/// their writer has its answer; while there are none, nothing is sent.
#[derive(Debug)]
pub struct Follower {
    client: Client,
    stream: String,
    origin: Origin,
    /// Offset of the next record; `None` before the first answer.
    offset: Option<u64>,
    /// The offset up to which the group has committed.
    committed: u64,
    /// Reports new records, once the end of the stream was reached.
    watcher: Option<Watcher>,
    /// Whether all records before those that the watcher reports were read.
    live: bool,
}

impl Client {
    /// Follows a stream of the plugin `log`. Nothing is sent before the first [`Follower::next`].
    pub fn follow(&self, stream: impl Into<String>, origin: Origin) -> Follower {
        Follower {
            client: self.clone(),
            stream: stream.into(),
            origin,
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
    /// `not_found` when the record that comes next was removed before it was read, or the stream was
    /// deleted. Other errors are of the request itself, such as `permission_denied`.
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
        let Origin::Group(group) = &self.origin else {
            return Err(failure::setup(
                "only a follower with a group can commit; start it with Origin::Group",
            ));
        };
        let (from, to) = (self.committed, self.offset.unwrap_or(self.committed));
        if from < to {
            let arguments = [&self.stream, group, &from.to_string(), &to.to_string()];
            self.ask("commit", &arguments, Some(random_key()?)).await?;
            self.committed = to;
        }
        Ok(())
    }

    /// The offset with which to begin.
    async fn begin(&mut self) -> Result<u64, CallError> {
        let offset = match &self.origin {
            Origin::Offset(offset) => *offset,
            Origin::End => self.bounds().await?.1,
            Origin::Group(group) => {
                let answer = self.ask("position", &[&self.stream, group], None).await;
                match answer {
                    Ok(Reply::Integer(position)) => position as u64,
                    Ok(_) => return Err(failure::unexpected()),
                    // The stream does not exist yet.
                    Err(error) if error.code() == "not_found" => 0,
                    Err(error) => return Err(error),
                }
            }
        };
        self.offset = Some(offset);
        self.committed = offset;
        Ok(offset)
    }

    /// Reads further records. At the end it starts a watch, and then reads again, for records that came before the
    /// watch.
    async fn read(&mut self, offset: u64) -> Result<Option<Records>, CallError> {
        let arguments = [&self.stream, &offset.to_string()];
        let error = match self.ask("read", &arguments, None).await {
            Ok(reply) => return records(offset, reply).map(Some),
            Err(error) if error.code() == "not_found" => error,
            Err(error) => return Err(error),
        };
        let (first, next) = self.bounds().await?;
        if (first..next).contains(&offset) {
            // A record has arrived meanwhile.
            return Ok(None);
        }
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
            // There were more changes than nodes keep for watchers. The stream still has the records.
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
            let place = topic[self.stream.len()..].trim_start_matches('/');
            if place == "deleted" {
                let message = format!("the stream '{}' was deleted", self.stream);
                return Err(Rejection::new(RejectionCode::NotFound, message).into());
            }
            // Records that were read already are skipped.
            if place.parse() == Ok(offset + records.len() as u64) {
                records.push(payload.to_vec());
            }
        }
        Ok((!records.is_empty()).then_some(Records { offset, records }))
    }

    /// The offsets of the stream's first record and of the next one. A stream that does not exist counts as empty.
    async fn bounds(&self) -> Result<(u64, u64), CallError> {
        let facts = match self.ask("stream", &[&self.stream], None).await {
            Ok(Reply::Map(facts)) => facts,
            Ok(_) => return Err(failure::unexpected()),
            Err(error) if error.code() == "not_found" => return Ok((0, 0)),
            Err(error) => return Err(error),
        };
        let fact = |name: &str| {
            let found = facts
                .iter()
                .find(|(key, _)| *key == Reply::Text(name.into()));
            match found {
                Some((_, Reply::Integer(value))) => Ok(*value as u64),
                _ => Err(failure::unexpected()),
            }
        };
        Ok((fact("first")?, fact("next")?))
    }

    /// Calls a command of the plugin. Once the first offset is known, the call is repeated until a node answers.
    async fn ask(
        &self,
        command: &str,
        arguments: &[&String],
        key: Option<String>,
    ) -> Result<Reply, CallError> {
        let options = CallOptions {
            plugin: Some(PLUGIN.to_owned()),
            key,
            ..CallOptions::default()
        };
        loop {
            match self.client.call_with(command, arguments, &options).await {
                Err(error) if self.offset.is_some() && error.is_retryable() => sleep(PAUSE).await,
                answer => return answer,
            }
        }
    }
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
