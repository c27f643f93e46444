//! Runs a function of this program in a child process, so that a crash, an endless loop or a large allocation ends only that.
//!
//! The child is the same program, whose `main` begins with [`Worker::serve`]. Its standard input is a socket, on which it gets its
//! input and answers. It exits when that is closed, so it never outlives its parent.
//!
//! This crate must not know what the function does.

#![forbid(unsafe_code)]

use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Command, Stdio, exit};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Once};
use std::thread;
use std::time::Duration;

use hostd_files::system;
use thiserror::Error;

/// How often the child compares its usage with its limits, and the parent looks for a cancellation.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// The first byte of an answer. The length of the result follows in 8 bytes, and then the result. An exit code would be lost if
/// the parent has inherited that `SIGCHLD` is ignored.
const DONE: u8 = 0;
const OUT_OF_TIME: u8 = 1;
const OUT_OF_MEMORY: u8 = 2;

/// The child has at most one thread of rayon for this much of its memory limit, so that more cores do not exceed that.
const THREAD_BYTES: u64 = 96 << 20;

/// What a child may use.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// CPU time of all its threads, in seconds. Unlike elapsed time, it does not grow on a busy machine.
    pub cpu_seconds: u64,
    /// Its resident set size.
    pub memory_bytes: u64,
}

impl Limits {
    /// No limits.
    pub const NONE: Self = Self {
        cpu_seconds: u64::MAX,
        memory_bytes: u64::MAX,
    };
}

/// Why a child has no result.
#[derive(Debug, Error)]
pub enum Failure {
    /// It has reached its limit of CPU time, in seconds.
    #[error("needed more than {0} s of CPU time")]
    Time(u64),
    /// It has reached its limit of memory, in bytes.
    #[error("needed more than {} MiB of memory", .0 >> 20)]
    Memory(u64),
    /// It has ended in this way, most often by a signal. The kernel sends `SIGKILL` when memory runs out.
    #[error("ended with {0}")]
    Crashed(String),
    /// The caller does not want the result any more.
    #[error("was cancelled")]
    Cancelled,
    /// This system cannot run it, whatever the input is.
    #[error("cannot run as a child process: {0}")]
    System(#[from] io::Error),
}

/// A function that can run in a child process.
pub struct Worker {
    flag: &'static str,
    work: fn(&[u8]) -> Vec<u8>,
    is_available: AtomicBool,
}

impl Worker {
    /// `flag` is the child's first argument. Give each build of `work` another one: an upgrade can replace the program's file.
    pub const fn new(flag: &'static str, work: fn(&[u8]) -> Vec<u8>) -> Self {
        Self {
            flag,
            work,
            is_available: AtomicBool::new(false),
        }
    }

    /// In a child, does the work and exits. In any other process, returns at once.
    pub fn serve(&self) {
        let mut arguments = std::env::args_os().skip(1);
        if arguments.next().is_none_or(|first| first != self.flag) {
            return self.is_available.store(true, Ordering::Relaxed);
        }
        let mut number = || arguments.next()?.to_str()?.parse().ok();
        let (Some(input_bytes), Some(cpu_seconds), Some(memory_bytes)) =
            (number(), number(), number())
        else {
            exit(2);
        };
        let limits = Limits {
            cpu_seconds,
            memory_bytes,
        };
        drop(self.work(input_bytes, limits));
        exit(1);
    }

    /// Returns only if the child cannot be set up.
    fn work(&self, input_bytes: u64, limits: Limits) -> io::Result<()> {
        system::become_worker();
        let socket = Arc::new(UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?));
        let mut input = vec![0; input_bytes as usize];
        (&*socket).read_exact(&mut input)?;
        let (closed, limited) = (Arc::clone(&socket), Arc::clone(&socket));
        thread::Builder::new().spawn(move || {
            drop((&*closed).read(&mut [0]));
            exit(1)
        })?;
        thread::Builder::new().spawn(move || answer(&limited, until_exceeded(limits), &[]))?;
        answer(&socket, DONE, &(self.work)(&input))
    }

    /// Whether this program has called [`Worker::serve`], and so can be its own child.
    pub fn is_available(&self) -> bool {
        self.is_available.load(Ordering::Relaxed)
    }

    /// Runs the function in a child process. That has ended when this returns.
    pub fn run(
        &self,
        input: &[u8],
        limits: Limits,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<Vec<u8>, Failure> {
        let (socket, of_child) = UnixStream::pair()?;
        let mut command = self.command(input.len() as u64, limits)?;
        let mut child = command.stdin(OwnedFd::from(of_child)).spawn()?;
        // It has a copy of the child's end, with which the socket would never be closed.
        drop(command);
        let answer = exchange(socket, input, is_cancelled);
        if answer.is_err() {
            drop(child.kill());
        }
        let status = child.wait();
        match (answer?, status) {
            (Some((DONE, result)), _) => Ok(result),
            (Some((OUT_OF_TIME, _)), _) => Err(Failure::Time(limits.cpu_seconds)),
            (Some(_), _) => Err(Failure::Memory(limits.memory_bytes)),
            (None, Ok(status)) if status.signal().is_none() => {
                Err(io::Error::other(status.to_string()).into())
            }
            (None, Ok(status)) => Err(Failure::Crashed(status.to_string())),
            (None, Err(_)) => Err(Failure::Crashed("no result".into())),
        }
    }

    fn command(&self, input_bytes: u64, limits: Limits) -> io::Result<Command> {
        let mut command = system::own_program()?;
        let numbers = [input_bytes, limits.cpu_seconds, limits.memory_bytes];
        command
            .arg(self.flag)
            .args(numbers.map(|number| number.to_string()))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            // The terminal's signals are for the parent.
            .process_group(0);
        let threads = (limits.memory_bytes / THREAD_BYTES).max(1);
        if threads < thread::available_parallelism()?.get() as u64 {
            command.env("RAYON_NUM_THREADS", threads.to_string());
        }
        Ok(command)
    }
}

/// Sends the input to a child, and returns the kind of its answer with the result. `None` if it has ended without one.
fn exchange(
    mut socket: UnixStream,
    input: &[u8],
    is_cancelled: &dyn Fn() -> bool,
) -> Result<Option<(u8, Vec<u8>)>, Failure> {
    let (sender, finished) = mpsc::channel();
    let input = input.to_vec();
    let talk = move || -> io::Result<_> {
        socket.write_all(&input)?;
        drop(input);
        let mut head = [0; 9];
        socket.read_exact(&mut head)?;
        let [kind, length @ ..] = head;
        let mut result = vec![0; u64::from_le_bytes(length) as usize];
        socket.read_exact(&mut result)?;
        Ok((kind, result))
    };
    thread::Builder::new().spawn(move || drop(sender.send(talk().ok())))?;
    loop {
        match finished.recv_timeout(CHECK_INTERVAL) {
            Ok(answer) => return Ok(answer),
            Err(RecvTimeoutError::Timeout) if !is_cancelled() => {}
            Err(_) => return Err(Failure::Cancelled),
        }
    }
}

/// Sends the child's answer, unless another thread does, and exits.
fn answer(mut socket: &UnixStream, kind: u8, result: &[u8]) -> ! {
    static FIRST: Once = Once::new();
    FIRST.call_once(|| {
        let head = [&[kind][..], &(result.len() as u64).to_le_bytes()].concat();
        // If this fails, the parent is gone.
        drop(
            socket
                .write_all(&head)
                .and_then(|()| socket.write_all(result)),
        );
    });
    exit(0)
}

/// Waits until this process exceeds a limit, and returns which. The limits of `setrlimit` count reserved addresses, of which
/// allocators take gigabytes.
fn until_exceeded(limits: Limits) -> u8 {
    loop {
        thread::sleep(CHECK_INTERVAL);
        if system::cpu_time().as_secs() >= limits.cpu_seconds {
            return OUT_OF_TIME;
        }
        if system::resident_bytes() > Some(limits.memory_bytes) {
            return OUT_OF_MEMORY;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;

    use super::*;

    /// The child is this test program, which takes the flag for a part of a test's name.
    static WORKER: Worker = Worker::new("in_a_child", |input| match input {
        b"loop" => loop {
            black_box(0);
        },
        b"grow" => {
            let blocks: Vec<_> = (0..2_000).map(|_| vec![1_u8; 1 << 20]).collect();
            black_box(blocks).remove(0)
        }
        b"abort" => std::process::abort(),
        _ => input.iter().rev().copied().collect(),
    });

    #[test]
    fn work_in_a_child_returns_its_result_or_says_why_it_has_none() {
        WORKER.serve();
        let limits = Limits {
            cpu_seconds: 1,
            ..Limits::NONE
        };
        let failure = |input, limits| WORKER.run(input, limits, &|| false).unwrap_err();
        // It is larger than a pipe's buffer.
        let input = [1, 2, 3].repeat(100_000);
        let output = WORKER.run(&input, Limits::NONE, &|| false).unwrap();
        // What the child prints, as this test program does, is no part of the result.
        assert!(output == [3, 2, 1].repeat(100_000));
        assert!(matches!(failure(b"loop", limits), Failure::Time(1)));
        let limits = Limits {
            memory_bytes: 50 << 20,
            ..Limits::NONE
        };
        assert!(matches!(failure(b"grow", limits), Failure::Memory(_)));
        assert!(matches!(failure(b"abort", limits), Failure::Crashed(_)));
        let cancelled = WORKER.run(b"loop", Limits::NONE, &|| true);
        assert!(matches!(cancelled, Err(Failure::Cancelled)));
    }
}
