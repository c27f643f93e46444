//! Assigns code to the stages of a call, by the names of hostd's threads and modules.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Frontend,
    /// The plugin in a read.
    Query,
    Log,
    Apply,
    Checkpoint,
    Reply,
    /// What belongs to no stage: tokio's scheduler, its timers, and the polling of sockets.
    Runtime,
}

/// Parts of the names of functions and system calls. The first that matches decides.
const FUNCTIONS: &[(&str, Stage)] = &[
    ("recvfrom", Stage::Frontend),
    ("sendto", Stage::Reply),
    ("writev", Stage::Reply),
    ("resp::wire::encode", Stage::Reply),
    ("resp::wire::shape", Stage::Reply),
    ("serde_json::ser", Stage::Reply),
    ("into_response", Stage::Reply),
    ("http::answer", Stage::Reply),
    ("Wire::push", Stage::Reply),
    // hyper runs the router below its `poll_write`.
    ("poll_msg", Stage::Frontend),
    ("axum::", Stage::Frontend),
    ("hostd::service::query", Stage::Query),
    ("hostd_machine::view::query", Stage::Query),
    ("hostd_machine::sandbox", Stage::Query),
    ("wasmtime", Stage::Query),
    ("InFlight::poll_next", Stage::Reply),
    ("poll_flush", Stage::Reply),
    ("poll_write", Stage::Reply),
    ("proposer::complete_all", Stage::Reply),
    ("hostd_gateway::", Stage::Frontend),
    ("hostd::service", Stage::Frontend),
    ("hostd_replica::", Stage::Log),
    ("openraft", Stage::Log),
];

/// The libraries of the protocols. They also write replies, so they decide only if a stack has none of [`FUNCTIONS`].
const FRONTEND_LIBRARIES: [&str; 4] = ["hyper", "h2::", "rustls", "quinn"];

impl Stage {
    pub(super) const ALL: [Self; 7] = [
        Self::Frontend,
        Self::Query,
        Self::Log,
        Self::Apply,
        Self::Checkpoint,
        Self::Reply,
        Self::Runtime,
    ];

    /// On threads that several stages share, the innermost known function of the stack decides.
    pub(super) fn of(thread: &str, stack: &str) -> Self {
        let known = |function: &str| FUNCTIONS.iter().find(|(part, _)| function.contains(part));
        match thread {
            "log-writer" => Self::Log,
            "apply" => Self::Apply,
            "checkpoint" => Self::Checkpoint,
            _ => match stack.split('\'').find_map(known) {
                Some((_, stage)) => *stage,
                None if FRONTEND_LIBRARIES.iter().any(|it| stack.contains(it)) => Self::Frontend,
                None => Self::Runtime,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_thread_or_the_innermost_known_function_decides() {
        let stack = "memcpy'hostd_replica::proposer::enqueue'hostd::service::submit";
        assert_eq!(Stage::of("worker", stack), Stage::Log);
        assert_eq!(Stage::of("worker", "h2::hpack'poll_flush"), Stage::Reply);
        assert_eq!(Stage::of("worker", "h2::hpack'tokio::run"), Stage::Frontend);
        assert_eq!(Stage::of("apply", stack), Stage::Apply);
        assert_eq!(
            Stage::of("worker", "epoll_wait'tokio::park"),
            Stage::Runtime
        );
    }
}
