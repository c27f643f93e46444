//! Groups changes into commands: the changes of one command take effect together.

use std::time::Duration;

use hostd_client::{CallError, CallOptions, Client};

/// Bytes of changes in one command. It is as many as one object may have.
const BYTES_MAX: usize = 15 << 20;

/// Changes in one command.
const CHANGES_MAX: usize = 1_000;

/// The shortest deadline of a command: longer than an election, so that the command need not be run again after one.
const TIMEOUT_MIN: Duration = Duration::from_mins(1);

pub(super) struct Batch<'a> {
    client: &'a Client,
    /// Three for each change: the action, the path and the bytes.
    arguments: Vec<Vec<u8>>,
    bytes: usize,
    timeout: Duration,
    /// The number of commands that were sent.
    pub(super) commands: u64,
}

impl<'a> Batch<'a> {
    pub(super) fn new(client: &'a Client, timeout: Duration) -> Self {
        Self {
            client,
            arguments: Vec::new(),
            bytes: 0,
            commands: 0,
            timeout: timeout.max(TIMEOUT_MIN),
        }
    }

    /// Adds a change. Sends those before it first if they leave no room.
    pub(super) async fn add(
        &mut self,
        what: String,
        path: String,
        bytes: Vec<u8>,
    ) -> Result<(), CallError> {
        let change = [what.into_bytes(), path.into_bytes(), bytes];
        let size = change.iter().map(Vec::len).sum::<usize>();
        if self.bytes + size > BYTES_MAX || self.arguments.len() == 3 * CHANGES_MAX {
            self.send().await?;
        }
        self.arguments.extend(change);
        self.bytes += size;
        Ok(())
    }

    /// Sends the changes that were added, if there are any.
    pub(super) async fn send(&mut self) -> Result<(), CallError> {
        if self.arguments.is_empty() {
            return Ok(());
        }
        let options = CallOptions {
            plugin: Some("secrets".to_owned()),
            timeout: Some(self.timeout),
            ..CallOptions::default()
        };
        let arguments = std::mem::take(&mut self.arguments);
        self.bytes = 0;
        self.client.call_with("change", arguments, &options).await?;
        self.commands += 1;
        Ok(())
    }
}
