//! What plugins write to this node's log: messages, and the lines of standard output and standard error. No outcome
//! depends on what is logged or left out.

use std::sync::Arc;

use hostd_protocol::text::one_line;
use hostd_protocol::{Rejection, RejectionCode, plugin_logs};
use wasmtime::component::{ComponentType, Lift};

use super::unsupported::instead;

/// Bytes of a message that are kept.
const MESSAGE_BYTES_MAX: usize = 4 << 10;

/// Lines at the beginning of standard error that explain why an instance does not start, and bytes of each line that is
/// shown in an error. The latter is fixed by the cluster version.
const FIRST_ERRORS_MAX: usize = 3;
const ERROR_BYTES_MAX: usize = 1 << 10;

/// The beginning of a line of standard error that is for the plugin's author, outside of a command, and how many are kept.
const WARNING: &str = "warning: ";
const WARNINGS_MAX: usize = 20;

/// What comes before each caller in a message of the kind [`MessageKind::Place`].
pub(crate) const CALLED_AT: &str = ", called at ";

/// What one command may write, so that no plugin fills the node's disk with its log.
const LINES_MAX: u32 = 100;
const BYTES_MAX: usize = 64 << 10;

/// How much a message matters, as in `wit/log.wit`.
#[derive(Clone, Copy, Debug, ComponentType, Lift)]
#[component(enum)]
#[repr(u8)]
pub enum Level {
    /// A failure.
    #[component(name = "error")]
    Error,
    /// A likely problem.
    #[component(name = "warn")]
    Warn,
    /// Normal operation.
    #[component(name = "info")]
    Info,
    /// For the plugin's author.
    #[component(name = "debug")]
    Debug,
    /// The finest detail.
    #[component(name = "trace")]
    Trace,
}

impl From<Level> for plugin_logs::Level {
    fn from(level: Level) -> Self {
        [
            Self::Error,
            Self::Warn,
            Self::Info,
            Self::Debug,
            Self::Trace,
        ][level as usize]
    }
}

/// What happens with the messages of a command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Messages {
    /// They are not logged, because the command has run before and the log has them.
    Dropped,
    /// They are kept until it is certain that the command has not crashed, and does not run again.
    #[default]
    Collected,
}

/// A message of a plugin, or about it.
#[derive(Debug)]
pub struct Message {
    /// Outside of a command nobody knows the plugin's name yet.
    pub(crate) plugin: Option<Arc<str>>,
    /// `None` until [`end_run`].
    pub(crate) run: Option<Arc<Run>>,
    pub(crate) kind: MessageKind,
    /// How much it matters.
    pub level: Level,
    /// What it says.
    pub text: String,
}

/// Only output within the limits goes to the node's log.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum MessageKind {
    Output,
    /// The last line of a command that wrote too many, if it is an error: it may say why the command crashed.
    OverLimit,
    /// So many lines were over the limits.
    Omitted(u32),
    /// Where the command has stopped, before its failure.
    Place,
    /// Why the command has crashed, if its rejection does not say. [`end_run`] makes it the text of the failure.
    Reason,
    Failure(RejectionCode),
}

/// One call into a plugin.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) command: String,
    pub(crate) caller: String,
}

/// Whether a command has crashed or met a limit. Other rejections are ordinary answers.
pub fn is_failure(rejection: &Rejection) -> bool {
    use RejectionCode::{FuelExhausted, MemoryExceeded, NoSpace, ReadOnly, TooLarge, Trapped};
    matches!(
        rejection.code,
        Trapped | FuelExhausted | MemoryExceeded | TooLarge | NoSpace | ReadOnly
    )
}

/// Adds a run's failure to its messages, and says whose they are. Those of its callees have their own runs.
pub fn end_run(
    messages: &mut Vec<Message>,
    plugin: &Arc<str>,
    command: &str,
    caller: &str,
    failure: Option<&Rejection>,
) {
    let reason = messages.pop_if(|last| last.kind == MessageKind::Reason);
    messages.extend(failure.map(|failure| {
        let text = reason.as_ref().map_or(&failure.message, |it| &it.text);
        Message {
            kind: MessageKind::Failure(failure.code.clone()),
            ..Message::new(Some(plugin), Level::Error, text, false)
        }
    }));
    let mut run = None;
    for message in messages.iter_mut().filter(|one| one.run.is_none()) {
        let new = || {
            Arc::new(Run {
                command: command.to_owned(),
                caller: caller.to_owned(),
            })
        };
        message.run = Some(Arc::clone(run.get_or_insert_with(new)));
    }
}

impl Message {
    fn new(plugin: Option<&Arc<str>>, level: Level, text: &str, is_cut: bool) -> Self {
        let is_cut = is_cut || text.len() > MESSAGE_BYTES_MAX;
        let text = &text[..text.floor_char_boundary(MESSAGE_BYTES_MAX)];
        Self {
            plugin: plugin.cloned(),
            run: None,
            kind: MessageKind::Output,
            level,
            text: match instead(&text.replace('\n', " ")) {
                Some(instead) => format!("{text}: {instead}"),
                None if is_cut => [text, "… (cut at 4 KiB)"].concat(),
                None => text.to_owned(),
            },
        }
    }

    pub(super) fn reason(text: &str) -> Self {
        Self {
            plugin: None,
            run: None,
            kind: MessageKind::Reason,
            level: Level::Error,
            text: text.to_owned(),
        }
    }

    pub(crate) fn is_output_of(&self, run: &Arc<Run>) -> bool {
        matches!(self.kind, MessageKind::Output | MessageKind::OverLimit)
            && self.run.as_ref().is_some_and(|own| Arc::ptr_eq(own, run))
    }

    /// Writes it to the node's log.
    pub(crate) fn log(&self) {
        if !matches!(self.kind, MessageKind::Output | MessageKind::Place) {
            return;
        }
        // A plugin's message must not look like other lines of the node's log. Panics have a line break of their own.
        let text = self.text.replace('\n', " ");
        let (plugin, text) = (self.plugin.as_deref(), one_line(&text));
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
pub(crate) struct Output {
    lines: u32,
    bytes: usize,
    /// Unfinished lines of standard output and standard error: many programs write a line in pieces.
    open: [Vec<u8>; 2],
    /// Whether these have lost their ends.
    is_cut: [bool; 2],
    /// The first lines of standard error outside of a command.
    first_errors: Vec<String>,
    /// The warnings outside of a command, without their prefix.
    pub(super) warnings: Vec<String>,
    /// The places that the command has last named as its stack, one in each line.
    sample: String,
    /// The command's latest line of standard error, whether or not it was logged.
    last_error: String,
    messages: Messages,
    kept: Vec<Message>,
    last_over_limit: Option<Message>,
}

pub(super) const STDOUT: u32 = 0;
pub(super) const STDERR: u32 = 1;

impl Output {
    /// Begins a command.
    pub(super) fn begin(&mut self, messages: Messages) {
        self.messages = messages;
        self.last_error.clear();
        self.sample.clear();
    }

    /// Replaces the places that [`Self::explain`] shows if it gets none.
    pub(crate) fn note_sample(&mut self, places: &str) {
        places[..places.floor_char_boundary(MESSAGE_BYTES_MAX)].clone_into(&mut self.sample);
    }

    /// Says where a command has stopped, unless it has said so itself. The limits do not apply: a loop may have used them up.
    #[cold]
    pub(super) fn explain(&mut self, plugin: &Arc<str>, why: &Rejection, mut places: Vec<String>) {
        use RejectionCode::{FuelExhausted, MemoryExceeded};
        if places.is_empty() && matches!(why.code, FuelExhausted | MemoryExceeded) {
            places = self.sample.lines().map(String::from).collect();
        }
        let Some(first) = places
            .first()
            .filter(|_| self.messages != Messages::Dropped)
        else {
            return;
        };
        let last = self
            .kept
            .last()
            .filter(|it| matches!(it.level, Level::Error));
        if why.message.contains(first) || last.is_some_and(|it| it.text.contains(first)) {
            return;
        }
        let mut text = format!(
            "{first}: {}",
            why.message.split(';').next().unwrap_or_default()
        );
        for caller in &places[1..] {
            text.extend([CALLED_AT, caller]);
        }
        let mut message = Message::new(Some(plugin), Level::Error, &text, false);
        message.kind = MessageKind::Place;
        self.kept.push(message);
    }

    /// What happens with the messages of a callee: [`Self::adopt`] gets them.
    pub(super) fn for_callee(&self) -> Messages {
        self.messages
    }

    /// Writes a callee's messages. They count as the command's, so that many calls cannot write more than one.
    pub(super) fn adopt(&mut self, messages: Vec<Message>) {
        for message in messages {
            self.emit(message);
        }
    }

    /// The first lines of standard error outside of a command.
    pub(super) fn first_errors(&mut self) -> &[String] {
        self.end_line(None, STDERR);
        &self.first_errors
    }

    /// Adds a line to [`Self::first_errors`].
    pub(crate) fn note_first_error(&mut self, line: &str) {
        if self.first_errors.len() < FIRST_ERRORS_MAX {
            let line = line[..line.floor_char_boundary(ERROR_BYTES_MAX)].replace('\n', " ");
            self.first_errors.push(one_line(&line).to_string());
        }
    }

    /// The command's last line of standard error, which may be unfinished. Empty if there is none.
    pub(super) fn last_error(&mut self, plugin: Option<&Arc<str>>) -> &str {
        self.end_line(plugin, STDERR);
        &self.last_error
    }

    /// Writes a message, unless there were too many.
    pub(super) fn message(&mut self, plugin: Option<&Arc<str>>, level: Level, message: &str) {
        self.emit(Message::new(plugin, level, message, false));
    }

    fn emit(&mut self, message: Message) {
        if self.messages == Messages::Dropped {
            return;
        }
        let is_admitted = !matches!(message.kind, MessageKind::Omitted(_))
            && self.admit(message.text.len().min(MESSAGE_BYTES_MAX));
        if message.plugin.is_none() {
            // Outside of a command, there is no secret and no end to wait for.
            if is_admitted {
                message.log();
            }
            return;
        }
        if is_admitted {
            self.kept.push(message);
        } else if let Some(before) = self.last_over_limit.replace(message) {
            self.omit(before);
        }
    }

    /// Counts a message that is left out, for its own plugin.
    fn omit(&mut self, message: Message) {
        let count = match message.kind {
            MessageKind::Omitted(count) => count,
            _ => 1,
        };
        for kept in self.kept.iter_mut().rev() {
            if let MessageKind::Omitted(sum) = &mut kept.kind
                && kept.plugin == message.plugin
            {
                *sum += count;
                return;
            }
        }
        self.kept.push(Message {
            kind: MessageKind::Omitted(count),
            level: Level::Warn,
            text: format!(
                "a command can log {LINES_MAX} lines and {} KiB",
                BYTES_MAX >> 10
            ),
            ..message
        });
    }

    #[cold]
    fn end_over_limit(&mut self) {
        match self.last_over_limit.take() {
            Some(mut last) if matches!(last.level, Level::Error) => {
                if last.kind == MessageKind::Output {
                    last.kind = MessageKind::OverLimit;
                }
                self.kept.push(last);
            }
            Some(last) => self.omit(last),
            None => {}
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
            self.is_cut[stream as usize] |= piece.trim_ascii_end().len() > room;
            if piece.ends_with(b"\n") {
                self.end_line(plugin, stream);
            }
        }
        true
    }

    fn end_line(&mut self, plugin: Option<&Arc<str>>, stream: u32) {
        let line = std::mem::take(&mut self.open[stream as usize]);
        let is_cut = std::mem::take(&mut self.is_cut[stream as usize]);
        let level = if stream == STDERR {
            Level::Warn
        } else {
            Level::Info
        };
        let line = String::from_utf8_lossy(&line);
        if line.trim().is_empty() {
            return;
        }
        if let (None, STDERR, Some(warning)) = (plugin, stream, line.strip_prefix(WARNING)) {
            if self.warnings.len() < WARNINGS_MAX {
                self.warnings.push(one_line(warning.trim()).to_string());
            }
            return;
        }
        self.emit(Message::new(plugin, level, line.trim_end(), is_cut));
        if stream == STDERR {
            let line = one_line(line.trim());
            line[..line.floor_char_boundary(ERROR_BYTES_MAX)].clone_into(&mut self.last_error);
            if plugin.is_none() && self.first_errors.len() < FIRST_ERRORS_MAX {
                self.first_errors.push(self.last_error.clone());
            }
        }
    }

    /// Writes the unfinished lines, and counts from 0 again.
    pub(super) fn end_lines(&mut self, plugin: Option<&Arc<str>>) {
        for stream in [STDOUT, STDERR] {
            if !self.open[stream as usize].is_empty() {
                self.end_line(plugin, stream);
            }
        }
        (self.lines, self.bytes) = (0, 0);
    }

    /// Ends the command. Returns the messages that were kept.
    pub(super) fn end(&mut self, plugin: &Arc<str>) -> Vec<Message> {
        self.end_lines(Some(plugin));
        if self.last_over_limit.is_some() {
            self.end_over_limit();
        }
        std::mem::take(&mut self.kept)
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
    fn the_log_has_the_reason_that_a_rejection_leaves_out() {
        let mut messages = vec![Message::reason("a.ts:1: no")];
        let failure = Rejection::new(RejectionCode::Trapped, "it panicked");
        end_run(&mut messages, &"shop".into(), "buy", "", Some(&failure));
        let kept: Vec<_> = messages.iter().map(|it| (&it.kind, &*it.text)).collect();
        assert_eq!(kept, [(&MessageKind::Failure(failure.code), "a.ts:1: no")]);
    }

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
