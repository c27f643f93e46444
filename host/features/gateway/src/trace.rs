//! The trace id of a request, and what a frontend has learnt about the request before a call runs. It must not know where
//! traces are kept.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hostd_schema::CommandSpec;
use hyper::HeaderMap;
use tokio::time::Instant;

/// The longest id that is taken from `X-Request-Id`.
const ID_BYTES_MAX: usize = 128;

/// One request. Unlike a request id, its id never deduplicates anything.
#[derive(Debug)]
pub struct Trace {
    id: OnceLock<String>,
    /// When the request arrived.
    pub begun: Instant,
    barrier_us: AtomicU64,
    has_ended: AtomicBool,
    pub(crate) identity: OnceLock<Arc<str>>,
    pub(crate) command: OnceLock<Arc<CommandSpec>>,
}

impl Trace {
    /// A request that begins now.
    pub fn begin() -> Self {
        Self {
            id: OnceLock::new(),
            begun: Instant::now(),
            barrier_us: AtomicU64::new(0),
            has_ended: AtomicBool::new(false),
            identity: OnceLock::new(),
            command: OnceLock::new(),
        }
    }

    /// The same over HTTP, with the id that the client or its proxy has chosen, if any.
    pub(crate) fn of(headers: &HeaderMap) -> Self {
        let text = |name| headers.get(name)?.to_str().ok();
        let parent = text("traceparent").and_then(id_in_traceparent);
        let given = parent.or_else(|| text("x-request-id").filter(|it| is_plain(it)));
        Self {
            id: given.map_or_else(OnceLock::new, |it| it.to_owned().into()),
            ..Self::begin()
        }
    }

    /// Its id. Unless one was given, that is 32 random hexadecimal digits.
    pub fn id(&self) -> &str {
        self.id.get_or_init(|| {
            // Each state has other keys, and making one needs no system call.
            let half = || RandomState::new().hash_one(()).to_le_bytes();
            hostd_protocol::hex([half(), half()].as_flattened())
        })
    }

    /// Returns true only once, so that a request leaves one line.
    pub fn end(&self) -> bool {
        !self.has_ended.swap(true, Relaxed)
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended.load(Relaxed)
    }

    /// The time in which the frontend has waited for this node to catch up.
    pub fn barrier(&self) -> Duration {
        Duration::from_micros(self.barrier_us.load(Relaxed))
    }

    /// Notes that it has done so from the request's arrival until now.
    pub(crate) fn note_barrier(&self) {
        let waited = self.begun.elapsed().as_micros();
        self.barrier_us.store(waited as u64, Relaxed);
    }

    /// `PLUGIN.COMMAND`, if the request has named a known one.
    pub(crate) fn command_name(&self) -> Option<String> {
        let spec = self.command.get()?;
        Some(format!("{}.{}", spec.plugin(), spec.description().name))
    }
}

/// The trace id in `VERSION-TRACE-PARENT-FLAGS` (W3C Trace Context, section 3.2).
fn id_in_traceparent(header: &str) -> Option<&str> {
    let mut parts = header.split('-');
    let mut next = |digits| {
        let is_digit = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        (parts.next()).filter(|it| it.len() == digits && it.bytes().all(is_digit))
    };
    let (version, id, parent, _) = (next(2)?, next(32)?, next(16)?, next(2)?);
    let is_set = |id: &str| id.bytes().any(|it| it != b'0');
    // Only later versions may have more fields.
    let fits_version = version != "ff" && (version != "00" || parts.next().is_none());
    (fits_version && is_set(id) && is_set(parent)).then_some(id)
}

/// Whether an id can stand in a log and on a command line as it is.
fn is_plain(id: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.:+/=@".contains(&byte);
    (1..=ID_BYTES_MAX).contains(&id.len()) && id.bytes().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_follows_a_valid_header_and_is_otherwise_new() {
        let id = |parent: &str, request: &str| {
            let headers = [("traceparent", parent), ("x-request-id", request)];
            let headers = headers.map(|(name, it)| (name.parse().unwrap(), it.parse().unwrap()));
            Trace::of(&HeaderMap::from_iter(headers)).id().to_owned()
        };
        let parent = |version: &str, id: &str| format!("{version}-{id}-{}-01", "7".repeat(16));
        let own = "ab".repeat(16);
        assert_eq!(id(&parent("00", &own), "other"), own);
        assert_eq!(id(&(parent("01", &own) + "-more"), ""), own);
        for bad in [
            parent("ff", &own),
            parent("00", &"0".repeat(32)),
            parent("00", "ab"),
            parent("00", &own).replace('7', "0"),
            parent("00", &own) + "-more",
        ] {
            assert_eq!(id(&bad, "order-7"), "order-7");
        }
        let new = ["", "a b", "$(x)", &"a".repeat(129)].map(|bad| id("", bad));
        assert!(new.iter().all(|it| it.len() == 32) && new[0] != new[1]);
    }
}
