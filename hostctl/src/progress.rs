//! Shows on standard error what a long command waits for: a spinner on a terminal, plain lines elsewhere.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

use crate::output;

/// Time before the first plain line, and between two. A command that ends earlier prints none.
const LINE_EVERY: Duration = Duration::from_secs(5);

/// Shows progress until it is dropped.
pub(crate) struct Progress {
    /// Keeps the message and the time, also where it is hidden.
    spinner: ProgressBar,
    /// The thread that prints lines. It ends when the sender is dropped.
    lines: Option<(Sender<()>, JoinHandle<()>)>,
}

impl Progress {
    pub(crate) fn start(message: &str) -> Self {
        let spinner = ProgressBar::new_spinner().with_message(message.to_owned());
        if !spinner.is_hidden() {
            if let Ok(style) = ProgressStyle::with_template("{spinner} {msg} ({elapsed})") {
                spinner.set_style(style);
            }
            spinner.enable_steady_tick(Duration::from_millis(100));
            return Self {
                spinner,
                lines: None,
            };
        }
        let (running, ended) = channel();
        let shown = spinner.clone();
        let print = move || {
            while ended.recv_timeout(LINE_EVERY) == Err(RecvTimeoutError::Timeout) {
                let (message, seconds) = (shown.message(), shown.elapsed().as_secs());
                output::notes(&[&format!("waiting: {message} ({seconds} s)")]);
            }
        };
        // The command works without it.
        let thread = std::thread::Builder::new().spawn(print).ok();
        Self {
            spinner,
            lines: thread.map(|thread| (running, thread)),
        }
    }

    /// Replaces the message, which may come from a node.
    pub(crate) fn set(&self, message: &str) {
        let message = hostd_protocol::text::one_line(message).to_string();
        self.spinner.set_message(message);
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some((running, thread)) = self.lines.take() {
            drop(running);
            // No line comes after the command's result.
            let _ = thread.join();
        }
        self.spinner.finish_and_clear();
    }
}
