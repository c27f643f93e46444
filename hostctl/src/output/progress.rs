//! Shows on standard error what a long command waits for: a spinner on a terminal, plain lines elsewhere.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

use crate::output;

/// Time before the first plain line, and between two. A command that ends earlier prints none.
const LINE_EVERY: Duration = Duration::from_secs(5);

/// Time between two pictures of the spinner.
const TICK: Duration = Duration::from_millis(100);

/// Shows progress until it is dropped.
pub(crate) struct Progress {
    /// Keeps the message and the time, also where it is hidden.
    spinner: ProgressBar,
    /// The thread that shows it. It ends when the sender is dropped.
    thread: Option<(Sender<()>, JoinHandle<()>)>,
}

impl Progress {
    pub(crate) fn start(message: &str) -> Self {
        Self::show(message.to_owned(), |_| {})
    }

    /// Asks for the message whenever it is shown.
    pub(crate) fn polling(message: impl Fn() -> String + Send + 'static) -> Self {
        Self::show(message(), move |spinner| spinner.set_message(message()))
    }

    fn show(message: String, update: impl Fn(&ProgressBar) + Send + 'static) -> Self {
        let spinner = ProgressBar::new_spinner().with_message(message);
        if let Ok(style) = ProgressStyle::with_template("{spinner} {msg} ({elapsed})") {
            spinner.set_style(style);
        }
        spinner.tick();
        let (running, ended) = channel();
        let shown = spinner.clone();
        let print = move || {
            let pause = if shown.is_hidden() { LINE_EVERY } else { TICK };
            while ended.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                update(&shown);
                shown.tick();
                if shown.is_hidden() {
                    let (message, seconds) = (shown.message(), shown.elapsed().as_secs());
                    output::notes(&[&format!("waiting: {message} ({seconds} s)")]);
                }
            }
        };
        // The command works without it.
        let thread = std::thread::Builder::new().spawn(print).ok();
        Self {
            spinner,
            thread: thread.map(|thread| (running, thread)),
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
        if let Some((running, thread)) = self.thread.take() {
            drop(running);
            // No line comes after the command's result.
            let _ = thread.join();
        }
        self.spinner.finish_and_clear();
    }
}

/// A bar for a terminal, with a template of indicatif. It is cleared when it is dropped.
pub(crate) fn bar(length: u64, template: &str) -> ProgressBar {
    let style = ProgressStyle::with_template(template);
    ProgressBar::new(length).with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
}

/// Shows the messages and the progress of a data tool on standard error.
pub(crate) struct Terminal;

impl hostd_data::Observer for Terminal {
    fn note(&self, message: &str) {
        output::note(message);
    }

    fn warn(&self, message: &str) {
        output::warn(message);
    }

    fn start(&self, message: &str) -> Box<dyn hostd_data::Progress> {
        Box::new(Progress::start(message))
    }

    fn poll(&self, message: Box<dyn Fn() -> String + Send>) -> Box<dyn hostd_data::Progress> {
        Box::new(Progress::polling(message))
    }
}

impl hostd_data::Progress for Progress {
    fn set(&self, message: &str) {
        Progress::set(self, message);
    }
}
