//! What plugins write to this node's log: messages, and the lines of standard output and standard error. No outcome
//! depends on what is logged or left out.

use std::sync::Arc;

use hostd_protocol::text::one_line;
use wasmtime::component::{ComponentType, Lift};

use super::unsupported::instead;

/// Bytes of a message that are kept.
const MESSAGE_BYTES_MAX: usize = 4 << 10;

/// Lines at the beginning of standard error that explain why an instance does not start, and bytes of each line that is
/// shown in an error. The latter is fixed by the cluster version.
const FIRST_ERRORS_MAX: usize = 3;
const ERROR_BYTES_MAX: usize = 1 << 10;

/// What one command may write, so that no plugin fills the node's disk with its log.
const LINES_MAX: u32 = 100;
const BYTES_MAX: usize = 64 << 10;

/// How much a message matters, as in `wit/log.wit`.
#[derive(Clone, Copy, Debug, ComponentType, Lift)]
#[component(enum)]
#[repr(u8)]
#[expect(dead_code, reason = "lifting makes them from their numbers")]
pub(super) enum Level {
    #[component(name = "error")]
    Error,
    #[component(name = "warn")]
    Warn,
    #[component(name = "info")]
    Info,
    #[component(name = "debug")]
    Debug,
    #[component(name = "trace")]
    Trace,
}

/// What happens with the messages of a command.
#[derive(Debug, Default)]
pub(crate) enum Messages {
    /// They are logged at once.
    #[default]
    Logged,
    /// They are not logged, because the command has run before and the log has them.
    Dropped,
    /// They are kept until it is certain that the command does not run again.
    Collected(Vec<Message>),
}

/// A message as it is logged.
#[derive(Debug)]
pub(crate) struct Message {
    /// Outside of a command nobody knows the plugin's name yet.
    plugin: Option<Arc<str>>,
    level: Level,
    text: String,
}

impl Message {
    pub(crate) fn log(&self) {
        let (plugin, text) = (self.plugin.as_deref(), &self.text);
        match self.level {
            Level::Error => tracing::error!(target: "plugin", plugin, "{text}"),
            Level::Warn => tracing::warn!(target: "plugin", plugin, "{text}"),
            Level::Info => tracing::info!(target: "plugin", plugin, "{text}"),
            Level::Debug => tracing::debug!(target: "plugin", plugin, "{text}"),
            Level::Trace => tracing::trace!(target: "plugin", plugin, "{text}"),
        }
    }
}

/// What one command has written.
#[derive(Debug, Default)]
pub(super) struct Output {
    lines: u32,
    bytes: usize,
    /// Unfinished lines of standard output and standard error: many programs write a line in pieces.
    open: [Vec<u8>; 2],
    /// The first lines of standard error outside of a command.
    first_errors: Vec<String>,
    /// The command's latest line of standard error, whether or not it was logged.
    last_error: String,
    messages: Messages,
}

pub(super) const STDOUT: u32 = 0;
pub(super) const STDERR: u32 = 1;

impl Output {
    /// Begins a command.
    pub(super) fn begin(&mut self, messages: Messages) {
        self.messages = messages;
        self.last_error.clear();
    }

    /// What happens with the messages of a callee: [`Self::adopt`] gets them.
    pub(super) fn for_callee(&self) -> Messages {
        match self.messages {
            Messages::Dropped => Messages::Dropped,
            Messages::Logged | Messages::Collected(_) => Messages::Collected(Vec::new()),
        }
    }

    /// Writes a callee's messages. They count as the command's, so that many calls cannot write more than one.
    pub(super) fn adopt(&mut self, messages: Vec<Message>) {
        for message in messages {
            if self.admit(message.text.len()) {
                self.emit(message);
            }
        }
    }

    /// The first lines of standard error outside of a command.
    pub(super) fn first_errors(&mut self) -> &[String] {
        self.end_line(None, STDERR);
        &self.first_errors
    }

    /// The command's last line of standard error, which may be unfinished. Empty if there is none.
    pub(super) fn last_error(&mut self, plugin: Option<&Arc<str>>) -> &str {
        self.end_line(plugin, STDERR);
        &self.last_error
    }

    /// Writes a message, unless there were too many.
    pub(super) fn message(&mut self, plugin: Option<&Arc<str>>, level: Level, message: &str) {
        let message = &message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)];
        if !self.admit(message.len()) {
            return;
        }
        // A plugin's message must not look like other lines of the node's log. Panics have a line break of their own.
        let message = message.replace('\n', " ");
        let mut text = one_line(&message).into_owned();
        if let Some(instead) = instead(&text) {
            text = format!("{text}: {instead}");
        }
        self.emit(Message {
            plugin: plugin.cloned(),
            level,
            text,
        });
    }

    fn emit(&mut self, message: Message) {
        match &mut self.messages {
            Messages::Logged => message.log(),
            Messages::Dropped => {}
            Messages::Collected(collected) => collected.push(message),
        }
    }

    /// Writes bytes to standard output or standard error. Returns whether the stream is one of these.
    pub(super) fn write(&mut self, plugin: Option<&Arc<str>>, stream: u32, bytes: &[u8]) -> bool {
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            let Some(open) = self.open.get_mut(stream as usize) else {
                return false;
            };
            let room = MESSAGE_BYTES_MAX.saturating_sub(open.len());
            open.extend(&piece[..piece.len().min(room)]);
            if piece.ends_with(b"\n") {
                self.end_line(plugin, stream);
            }
        }
        true
    }

    fn end_line(&mut self, plugin: Option<&Arc<str>>, stream: u32) {
        let line = std::mem::take(&mut self.open[stream as usize]);
        let level = if stream == STDERR {
            Level::Warn
        } else {
            Level::Info
        };
        let line = String::from_utf8_lossy(&line);
        if line.trim().is_empty() {
            return;
        }
        self.message(plugin, level, line.trim_end());
        if stream == STDERR {
            let line = one_line(line.trim());
            line[..line.floor_char_boundary(ERROR_BYTES_MAX)].clone_into(&mut self.last_error);
            if plugin.is_none() && self.first_errors.len() < FIRST_ERRORS_MAX {
                self.first_errors.push(self.last_error.clone());
            }
        }
    }

    /// Ends the command: writes its unfinished lines, and counts from 0 again. Returns the messages that were kept.
    pub(super) fn end(&mut self, plugin: &Arc<str>) -> Vec<Message> {
        for stream in [STDOUT, STDERR] {
            if !self.open[stream as usize].is_empty() {
                self.end_line(Some(plugin), stream);
            }
        }
        (self.lines, self.bytes) = (0, 0);
        match std::mem::take(&mut self.messages) {
            Messages::Collected(messages) => messages,
            Messages::Logged | Messages::Dropped => Vec::new(),
        }
    }

    /// Counts one message. Whether it may be written.
    fn admit(&mut self, bytes: usize) -> bool {
        self.lines += 1;
        self.bytes += bytes;
        self.lines <= LINES_MAX && self.bytes <= BYTES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_writes_so_many_lines_and_bytes() {
        let admitted = |bytes| {
            let mut output = Output::default();
            (0..1_000).filter(|_| output.admit(bytes)).count()
        };
        assert_eq!(admitted(10), 100);
        assert_eq!(admitted(MESSAGE_BYTES_MAX), BYTES_MAX / MESSAGE_BYTES_MAX);
    }
}
