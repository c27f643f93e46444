//! Fails each system call that compiling, instantiation, calls, resets and queries make. The machine may report a fault or die,
//! but whatever it answers must be the answer of a healthy one.
//!
//! A seccomp filter hands each system call of the machine's thread to another thread, which lets it run or fail. That happens in a
//! child process, because some failures abort.

#![expect(unsafe_code, reason = "seccomp has no safe interface")]

use std::collections::BTreeSet;
use std::os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicI32};

use hostd_machine::{Engine, Fault, Input, Position};
use hostd_protocol::cluster_version::VERSION_OWN_METER;

use crate::broken_rules::{dispatch, plugin};
use crate::common::{Disk, Log, Rig};

/// The cluster version, the first trial and the code cache of the child process.
const VARIABLE: &str = "HOSTD_TEST_SYSTEM_CALLS";

/// Their number depends on other threads, or they cannot fail.
const SPARED: [i64; 4] = [
    libc::SYS_futex,
    libc::SYS_sched_yield,
    libc::SYS_rt_sigreturn,
    libc::SYS_brk,
];

/// Which system calls fail.
#[derive(Clone, Copy, Debug)]
enum Failing {
    /// The one at this position, counted from when the engine is made.
    Once(usize),
    /// That one, and all later ones of its kind.
    From(usize),
    /// Each `memfd_create` of the process, with this error. wasmtime does without it after some errors.
    Memfd(i32),
}

impl Failing {
    fn of_trial(trial: usize) -> Self {
        const ERRORS: [i32; 3] = [libc::ENOSYS, libc::EOPNOTSUPP, libc::EPERM];
        match trial.checked_sub(ERRORS.len()) {
            None => Self::Memfd(ERRORS[trial]),
            Some(rest) if rest % 2 == 0 => Self::Once(rest / 2),
            Some(rest) => Self::From(rest / 2),
        }
    }
}

/// A call that counts in its memory, and so shows a reset that was left out; one that grows the memory; and a trap.
fn log(version: u32) -> Log {
    let cases = [
        "(i32.store #9000 (local.tee $reply (i32.add (i32.load #9000) #1)))",
        "(local.set $reply (memory.grow #2)) (i32.store #70000 #1)",
        "(drop (i32.load #70000))",
    ];
    let component = plugin(
        &dispatch(cases),
        r#"(func (export "resets-memory") (result i32) #1)"#,
        "export resets-memory: func() -> bool;",
    );
    let mut log = Log::bootstrapped(vec![component]).with_cluster_version(version);
    for case in [0, 0, 1, 2] {
        log.calls(2_000_000, &[&format!("execute {case:04}")]);
    }
    log
}

/// Adds what the machine answers to `answers`. A query with a fault adds `None`, and the node goes on.
fn run(engine: &Arc<Engine>, log: &Log, answers: &mut Vec<Option<String>>) -> Result<(), Fault> {
    let mut rig = Rig::with_engine(Arc::clone(engine), Disk::default());
    for (index, entry) in (1..).zip(&log.0) {
        let applied =
            (rig.machine).apply(Position { term: 1, index }, Input::Entry(entry.clone()))?;
        answers.push(Some(format!("{:?} {:?}", applied.outcomes, applied.fuel)));
    }
    rig.machine.publish();
    for case in [0, 1, 0] {
        let outcome = rig.try_query(&format!("execute {case:04}"));
        answers.push(outcome.ok().map(|outcome| format!("{outcome:?}")));
    }
    answers.push(Some(format!("{:?}", rig.checkpoint(3_000_000))));
    Ok(())
}

/// Makes each further system call of this thread wait for an answer. Returns the descriptor for that, or -1.
fn intercept() -> i32 {
    let mut notify = libc::sock_filter {
        code: (libc::BPF_RET | libc::BPF_K) as u16,
        jt: 0,
        jf: 0,
        k: libc::SECCOMP_RET_USER_NOTIF,
    };
    let program = libc::sock_fprog {
        len: 1,
        filter: &raw mut notify,
    };
    // SAFETY: this takes only numbers.
    unsafe { libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1u64, 0u64, 0u64, 0u64) };
    let (mode, flags) = (
        libc::SECCOMP_SET_MODE_FILTER,
        libc::SECCOMP_FILTER_FLAG_NEW_LISTENER,
    );
    // SAFETY: the program outlives the call.
    unsafe { libc::syscall(libc::SYS_seccomp, mode, flags, &raw const program) as i32 }
}

/// Answers each system call with the error that `decide` gives for its number, until the thread has ended. It must not allocate,
/// because the waiting thread may hold the allocator's lock.
fn supervise(listener: &OwnedFd, mut decide: impl FnMut(i64) -> Option<i32>) {
    let fd = listener.as_raw_fd();
    let mut ready = libc::pollfd {
        fd,
        events: libc::POLLIN,
        revents: 0,
    };
    // SAFETY: each call gets the struct that the kernel expects, and zeros are a valid request.
    unsafe {
        while libc::poll(&raw mut ready, 1, -1) == 1 && ready.revents & libc::POLLIN != 0 {
            let mut request: libc::seccomp_notif = std::mem::zeroed();
            if libc::ioctl(fd, libc::SECCOMP_IOCTL_NOTIF_RECV, &raw mut request) != 0 {
                continue;
            }
            let (error, flags) = match decide(request.data.nr.into()) {
                Some(error) => (-error, 0),
                None => (0, libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32),
            };
            let mut response = libc::seccomp_notif_resp {
                id: request.id,
                val: 0,
                error,
                flags,
            };
            libc::ioctl(fd, libc::SECCOMP_IOCTL_NOTIF_SEND, &raw mut response);
        }
    }
}

/// Runs the log on a new thread with a new engine. Returns the answers, and the number of the system call that has failed.
fn trial(log: &Log, cache: &Path, failing: Failing) -> (Vec<Option<String>>, Option<i64>) {
    let (listener, is_running) = (AtomicI32::new(0), AtomicBool::new(false));
    let (mut answers, mut failed, mut position) = (Vec::new(), None, 0);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            listener.store(intercept(), SeqCst);
            let engine = Arc::new(
                Engine::new(hostd_machine::FEATURES)
                    .unwrap()
                    .keep_compiled(cache.into()),
            );
            is_running.store(true, SeqCst);
            let _ = catch_unwind(AssertUnwindSafe(|| run(&engine, log, &mut answers)));
            is_running.store(false, SeqCst);
        });
        while listener.load(SeqCst) == 0 {
            std::thread::yield_now();
        }
        assert!(listener.load(SeqCst) > 0, "this needs seccomp's listeners");
        // SAFETY: nothing else owns the descriptor.
        let listener = unsafe { OwnedFd::from_raw_fd(listener.load(SeqCst)) };
        supervise(&listener, |call| {
            let counts = is_running.load(SeqCst) && !SPARED.contains(&call);
            position += usize::from(counts);
            let error = match failing {
                Failing::Memfd(error) if call == libc::SYS_memfd_create => error,
                Failing::Once(at) | Failing::From(at) if counts && position == at + 1 => {
                    libc::ENOMEM
                }
                Failing::From(_) if counts && failed == Some(call) => libc::ENOMEM,
                _ => return None,
            };
            failed = Some(call);
            Some(error)
        });
    });
    (answers, failed)
}

/// The child process. It prints the number of each trial before it runs it, so that its parent can go on after an abort.
#[test]
#[ignore = "a part of other tests"]
fn trials() {
    let Ok(setting) = std::env::var(VARIABLE) else {
        return;
    };
    let [version, first, cache] = setting.splitn(3, ' ').collect::<Vec<_>>()[..] else {
        panic!("{setting}")
    };
    let (log, cache) = (log(version.parse().unwrap()), Path::new(cache));
    // Without a cache, this also starts the threads of the compiler, which must not inherit a filter.
    let mut healthy = Vec::new();
    run(
        &Arc::new(Engine::new(hostd_machine::FEATURES).unwrap()),
        &log,
        &mut healthy,
    )
    .unwrap();
    assert!(healthy.iter().all(Option::is_some));
    for number in first.parse().unwrap().. {
        println!("trial {number}");
        let failing = Failing::of_trial(number);
        let (answers, failed) = trial(&log, cache, failing);
        let Some(call) = failed else {
            return assert_eq!(answers, healthy, "after the last system call");
        };
        println!("failed {call}");
        for (answer, healthy) in answers.iter().zip(&healthy) {
            assert!(
                answer.is_none() || answer == healthy,
                "{failing:?}, system call {call}: {answer:?} instead of {healthy:?}"
            );
        }
    }
}

fn fail_each_system_call(version: u32) {
    let directory = tempfile::tempdir().unwrap();
    let cache = directory.path().join("compiled");
    let (mut first, mut failed) = (0, BTreeSet::new());
    loop {
        let mut child = Command::new(std::env::current_exe().unwrap());
        child.args([
            "--ignored",
            "--exact",
            "system_calls::trials",
            "--nocapture",
            "--quiet",
        ]);
        child.env(VARIABLE, format!("{version} {first} {}", cache.display()));
        // The allocator then makes next to no system calls, so all trials count the same ones.
        child
            .env("MALLOC_ARENA_MAX", "1")
            .env("MALLOC_TOP_PAD_", "268435456")
            .env("RUST_BACKTRACE", "0");
        let output = child.current_dir(&directory).output().unwrap();
        let [printed, errors] =
            [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
        let numbers = |word| {
            printed
                .lines()
                .filter_map(move |line| line.strip_prefix(word)?.parse::<i64>().ok())
        };
        failed.extend(numbers("failed "));
        match (output.status.code(), numbers("trial ").next_back()) {
            (Some(0), _) => break,
            (None, Some(aborted)) => first = aborted + 1,
            _ => panic!("{errors}"),
        }
    }
    for call in [
        libc::SYS_fcntl,
        libc::SYS_madvise,
        libc::SYS_memfd_create,
        libc::SYS_mmap,
        libc::SYS_mprotect,
        libc::SYS_munmap,
        libc::SYS_openat,
        libc::SYS_sigaltstack,
        libc::SYS_write,
    ] {
        assert!(failed.contains(&call), "{call} is not among {failed:?}");
    }
}

#[test]
fn no_failed_system_call_changes_a_result_of_metered_code() {
    fail_each_system_call(VERSION_OWN_METER);
}
