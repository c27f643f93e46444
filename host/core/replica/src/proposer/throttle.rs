//! Write throttling: slows writers down while a checkpoint is due by its size and the last one is not on disk.
//!
//! The disk has its next checkpoint waiting by then, so faster writes would only fill the memory. Nobody knows how long the
//! disk will take, so the rate falls with the wait: each time that the wait grows by a factor of e, writers may change another
//! quarter of a checkpoint. The changes reach two checkpoints after 5 s and three after 5 min, and writes never stop.
//!
//! What a command changes is known only after it has run. So an entry's size follows from what the last entries have
//! changed, and the pause after it from what it has changed itself.
//!
//! This module must not know how entries are made, or whose disk is behind.

use std::time::Duration;

use tokio::time::Instant;

use crate::types::Overlay;

/// The rate has fallen to a half after this wait.
const RAMP: Duration = Duration::from_millis(100);

/// A throttled entry has the changes of this time.
const SLICE: Duration = Duration::from_millis(100);

/// No write is delayed for longer, until the changes have the size of [`CHECKPOINTS_MAX`] checkpoints.
const DELAY_MAX: Duration = Duration::from_millis(500);
const CHECKPOINTS_MAX: u64 = 3;

/// The changes that an entry is cut for, throttled or not. Those under way cannot be held back any more.
const ENTRY_CHANGES_BYTES: u64 = 4 << 20;

/// Timers and background work each get this fraction of the clients' rate.
const BACKGROUND_DIVISOR: u32 = 4;

#[derive(Default)]
pub(super) struct Throttle {
    /// The size at which a checkpoint is due, while one waits for a disk.
    checkpoint_bytes: Option<u64>,
    /// Size of the changes since the last checkpoint.
    overlay_bytes: u64,
    active: Option<Active>,
    /// Bytes of the recent entries of clients, and of their changes. Each entry counts half as much as the next.
    recent_logged_bytes: u64,
    recent_changed_bytes: u64,
}

#[derive(Clone, Copy)]
struct Active {
    since: Instant,
    /// When the pause after the last entry ends.
    next_at: Instant,
}

impl Throttle {
    /// A checkpoint has begun to wait for a disk.
    pub(super) fn begin(&mut self, checkpoint_bytes: u64, overlay_bytes: u64, now: Instant) {
        self.checkpoint_bytes = Some(checkpoint_bytes.max(1));
        self.set_overlay(overlay_bytes, now);
    }

    pub(super) fn end(&mut self) {
        (self.checkpoint_bytes, self.active) = (None, None);
    }

    pub(super) fn is_active(&self) -> bool {
        self.active.is_some()
    }

    /// Notes the size of the changes after an entry.
    pub(super) fn set_overlay(&mut self, bytes: u64, now: Instant) {
        self.overlay_bytes = bytes;
        if self.checkpoint_bytes.is_some_and(|due| bytes >= due) {
            self.active.get_or_insert(Active {
                since: now,
                next_at: now,
            });
        }
    }

    /// Notes an entry with only the writes of clients, which was proposed at `begun`.
    pub(super) fn charge(&mut self, logged_bytes: usize, overlay: Overlay, begun: Instant) {
        self.recent_logged_bytes = self.recent_logged_bytes / 2 + logged_bytes as u64;
        self.recent_changed_bytes = self.recent_changed_bytes / 2 + overlay.added_bytes;
        let pause = self.time_for(overlay.added_bytes, begun);
        if let Some(active) = &mut self.active {
            active.next_at = begun + pause;
        }
    }

    /// The bytes of commands for one entry.
    pub(super) fn entry_bytes(&self) -> usize {
        self.logged_bytes_for(ENTRY_CHANGES_BYTES)
    }

    /// The bytes of commands that the rate allows now; 0 during a pause.
    pub(super) fn allowed_bytes(&self, now: Instant) -> usize {
        match self.active.zip(self.rate(now)) {
            None => usize::MAX,
            Some((active, _)) if now < active.next_at => 0,
            Some((_, rate)) => self.logged_bytes_for((rate * SLICE.as_secs_f64()) as u64),
        }
    }

    /// Whether a write has waited so long that it goes whatever the rate is. One from before the throttling has no time.
    pub(super) fn is_overdue(&self, queued_at: Option<Instant>, now: Instant) -> bool {
        let since = queued_at.or(self.active.map(|active| active.since));
        self.has_headroom() && since.is_some_and(|since| now - since >= DELAY_MAX)
    }

    /// The pause after timers or a step of background work that have changed so much.
    pub(super) fn background_pause(&self, added_bytes: u64, now: Instant) -> Duration {
        let pause = self.time_for(added_bytes, now) * BACKGROUND_DIVISOR;
        if self.has_headroom() {
            pause.min(DELAY_MAX / 2)
        } else {
            pause
        }
    }

    fn has_headroom(&self) -> bool {
        self.checkpoint_bytes
            .is_none_or(|bytes| self.overlay_bytes / CHECKPOINTS_MAX < bytes)
    }

    /// Bytes of changes a second; `None` without throttling.
    fn rate(&self, now: Instant) -> Option<f64> {
        let waited = now.saturating_duration_since(self.active?.since);
        Some(self.checkpoint_bytes? as f64 / 4.0 / (waited + RAMP).as_secs_f64())
    }

    fn time_for(&self, changed_bytes: u64, now: Instant) -> Duration {
        Duration::from_secs_f64(
            self.rate(now)
                .map_or(0.0, |rate| changed_bytes as f64 / rate),
        )
    }

    fn logged_bytes_for(&self, changed_bytes: u64) -> usize {
        let scaled = changed_bytes.saturating_mul(self.recent_logged_bytes);
        let bytes = scaled.checked_div(self.recent_changed_bytes);
        bytes.map_or(usize::MAX, |bytes| bytes.max(1) as usize)
    }
}
