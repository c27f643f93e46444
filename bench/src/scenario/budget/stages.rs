//! Assigns code to the stages of a write, by the names of hostd's threads and modules.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Frontend,
    Log,
    Apply,
    Checkpoint,
    Reply,
    /// What belongs to no stage: tokio's scheduler, its timers, and the polling of sockets.
    Runtime,
}

/// Parts of the names of functions and system calls. The first that matches decides.
const FUNCTIONS: [(&str, Stage); 13] = [
    ("recvfrom", Stage::Frontend),
    ("sendto", Stage::Reply),
    ("writev", Stage::Reply),
    ("resp::wire::encode", Stage::Reply),
    ("resp::wire::shape", Stage::Reply),
    ("InFlight::poll_next", Stage::Reply),
    ("poll_flush", Stage::Reply),
    ("poll_write", Stage::Reply),
    ("proposer::complete_all", Stage::Reply),
    ("hostd_gateway::", Stage::Frontend),
    ("hostd::service", Stage::Frontend),
    ("hostd_replica::", Stage::Log),
    ("openraft", Stage::Log),
];

impl Stage {
    pub(super) const ALL: [Self; 6] = [
        Self::Frontend,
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
            _ => stack
                .split('\'')
                .find_map(known)
                .map_or(Self::Runtime, |(_, stage)| *stage),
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
        assert_eq!(Stage::of("apply", stack), Stage::Apply);
        assert_eq!(
            Stage::of("worker", "epoll_wait'tokio::park"),
            Stage::Runtime
        );
    }
}
