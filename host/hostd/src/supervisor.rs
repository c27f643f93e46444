//! Reports the state of this process to systemd (`Type=notify`). Without systemd all of this does nothing. It must not
//! know the node.

use std::time::Duration;

use hostd_protocol::text::one_line;
use sd_notify::NotifyState;

/// The node can be used, and units that wait for it can start.
pub fn ready() {
    notify(NotifyState::Ready);
}

/// The start makes progress, and must not time out within this time from now.
pub fn extend_timeout(time: Duration) {
    let micros = time.as_micros().try_into().unwrap_or(u32::MAX);
    notify(NotifyState::ExtendTimeoutUsec(micros));
}

/// The node is about to end.
pub fn stopping() {
    notify(NotifyState::Stopping);
}

/// A line that `systemctl status` shows.
pub fn status(text: &str) {
    notify(NotifyState::Status(&one_line(text)));
}

fn notify(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::debug!(%error, "systemd cannot be told how this node is");
    }
}
