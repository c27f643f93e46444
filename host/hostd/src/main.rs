//! The `hostd` binary: reads the flags, runs a node, and ends with an exit code.

#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod allocator;

use std::convert::Infallible;
use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use allocator::SmallPages;
use clap::CommandFactory as _;
use hostd::command_line::{CommandLine, Task};
use hostd::config::{LogFormat, LogLevel};
use hostd::dev::{self, DevOptions};
use hostd::recover_cluster::{self, RecoverClusterError};
use hostd::{Node, StartError, confirm_move, logging, open_files, recover_entry, supervisor};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Notify;
use tokio::time::timeout;

/// A bad flag or file.
const EXIT_USAGE: u8 = 2;

/// systemd is told that the node is ready after this time without progress, even if it still waits for other members.
/// `systemctl start` waits for that, and somebody who starts the nodes of a stopped cluster one after the other must get to
/// the second one.
const SUPERVISOR_TIMEOUT: Duration = Duration::from_secs(15);

fn main() -> ExitCode {
    hostd::serve_as_compiler();
    let code = run();
    logging::flush();
    code
}

/// Is set for the processes that [`outlive_aborts`] starts.
const REPLAYING: &str = "RECOVER_ENTRY_REPLAYS";

/// Runs this command in another process, because the entry that it replays may abort that. Each run notes where it is, and the
/// third names the command at which two have ended.
fn outlive_aborts() -> ExitCode {
    use rustix::process::Signal;
    use std::os::unix::process::ExitStatusExt as _;

    let run = || {
        let mut command = std::process::Command::new(std::env::current_exe()?);
        command
            .args(std::env::args_os().skip(1))
            .env(REPLAYING, "1")
            .status()
    };
    let crashes = [Signal::ABORT, Signal::BUS, Signal::ILL, Signal::SEGV].map(Signal::as_raw);
    for _ in 0..3 {
        match run() {
            Ok(status) if status.signal().is_some_and(|it| crashes.contains(&it)) => {}
            Ok(status) => {
                return ExitCode::from(
                    status
                        .code()
                        .and_then(|it| u8::try_from(it).ok())
                        .unwrap_or(1),
                );
            }
            Err(error) => return fault(&error),
        }
    }
    fault(
        &"the replay has crashed three times, not always at the same command. Check this machine's memory",
    )
}

fn run() -> ExitCode {
    let small_pages = SmallPages::begin();
    let mut options = CommandLine::read(hostd_version::version!());
    match options.task.take() {
        Some(Task::Dev(options)) => return develop(options),
        Some(Task::RecoverCluster(options)) => return recover(recover_cluster::run(options)),
        Some(Task::RecoverEntry(_)) if std::env::var_os(REPLAYING).is_none() => {
            return outlive_aborts();
        }
        Some(Task::RecoverEntry(options)) => return recover(recover_entry::run(options)),
        Some(Task::ConfirmMove(options)) => return recover(async { confirm_move::run(&options) }),
        Some(Task::InstallFiles(to)) => {
            let written = hostd_install::install_files(CommandLine::command(), &to);
            return written.map_or_else(|error| fault(&error), |()| ExitCode::SUCCESS);
        }
        None => {}
    }
    let runtime = match tokio::runtime::Builder::new_multi_thread()
        .worker_threads(workers())
        .enable_all()
        .build()
    {
        Ok(runtime) => runtime,
        Err(error) => return fault(&error),
    };
    runtime.block_on(serve(options, small_pages))
}

async fn serve(options: CommandLine, small_pages: Option<SmallPages>) -> ExitCode {
    // Signals are handled before the first file is read, which can take long. SIGHUP would end the process; `Node` acts on
    // it once there is something to read again.
    let handlers = signal(SignalKind::hangup()).and_then(|_| Ok((stop_signal()?, stop_signal()?)));
    let (early_stop, stop) = match handlers {
        Ok(handlers) => handlers,
        Err(error) => return fault(&format!("cannot handle signals: {error}")),
    };
    let early_stop = tokio::spawn(exit_on(early_stop));
    let options = match options.with_file() {
        Ok(options) => options,
        Err(error) => return usage(&error),
    };
    let (level, format) = options.logging();
    logging::start(level, format);
    let config = match options.into_config() {
        Ok(config) => config,
        Err(error) => return usage(&error),
    };
    if let Some(pages) = small_pages {
        tokio::spawn(pages.end_when_large(config.memory_budget()));
    }
    let has_started = handle_panics();
    open_files::raise_limit();
    supervisor::status("Starting. The log says what it waits for");
    let advanced = Arc::new(Notify::new());
    let time_limit = tokio::spawn(ready_once_idle(Arc::clone(&advanced)));
    let started = Node::builder(config)
        .on_progress(move |step| {
            supervisor::status(&format!("Starting: {step}"));
            advanced.notify_one();
        })
        .start()
        .await;
    early_stop.abort();
    let node = match started {
        Ok(node) => node,
        Err(StartError::Config(error)) => return usage(&error),
        Err(error) => return fault(&error),
    };
    // Only now, so that the reason for a refused start is the only line.
    open_files::log_limit();
    has_started.store(true, Ordering::Relaxed);
    tokio::select! {
        never = announce(&node) => match never {},
        () = stop => {}
        reason = node.fault() => return fault(&reason),
    }
    time_limit.abort();
    tracing::info!(
        "stopping: another node takes over leadership, and requests under way are finished"
    );
    supervisor::stopping();
    node.shutdown().await;
    ExitCode::SUCCESS
}

/// Keeps systemd waiting for as long as the start advances.
async fn ready_once_idle(advanced: Arc<Notify>) {
    loop {
        supervisor::extend_timeout(2 * SUPERVISOR_TIMEOUT);
        if timeout(SUPERVISOR_TIMEOUT, advanced.notified())
            .await
            .is_err()
        {
            return supervisor::ready();
        }
    }
}

/// Ends the process when it is stopped during its start. This is a task of its own, because the start blocks the main thread,
/// for example while it compiles plugins. As after a crash, the next start finishes what was begun.
async fn exit_on(stop: impl Future<Output = ()>) {
    stop.await;
    tracing::info!("stopping before this node was ready");
    supervisor::stopping();
    logging::flush();
    std::process::exit(0);
}

/// Waits until the node serves, and says so on standard output and to systemd. Never returns.
async fn announce(node: &Node) -> Infallible {
    node.until_serving(|reason| {
        tracing::info!("not ready yet: {reason}");
        supervisor::status(&format!("Not ready yet: {reason}"));
    })
    .await;
    node.log_access();
    let (id, address, cluster) = (node.id(), node.address(), node.cluster());
    let site = node
        .site_address()
        .map(|it| format!(" site={it}"))
        .unwrap_or_default();
    let line = format!("ready node={id} listen={address} cluster={cluster}{site}");
    // On a thread of its own: standard output can be closed, or a pipe that nobody reads, and the node serves all the same.
    let write = move || {
        // The log lines about the start are written first.
        logging::flush();
        let mut output = std::io::stdout();
        let _ = writeln!(output, "{line}").and_then(|()| output.flush());
    };
    let _ = std::thread::Builder::new()
        .name("ready".into())
        .spawn(write);
    supervisor::status(&format!("Serving on {address}"));
    supervisor::ready();
    std::future::pending().await
}

/// `hostd dev`: one node for the author of a plugin.
fn develop(options: DevOptions) -> ExitCode {
    logging::start(LogLevel::Warn, LogFormat::default());
    let runtime = match tokio::runtime::Runtime::new() {
        Ok(runtime) => runtime,
        Err(error) => return fault(&error),
    };
    // The handlers are installed when this is first polled. Until then, Ctrl-C ends the first build at once.
    let stop = async {
        match stop_signal() {
            Ok(stop) => stop.await,
            Err(_) => std::future::pending().await,
        }
    };
    match runtime.block_on(dev::run(options, Box::pin(stop))) {
        Ok(()) => ExitCode::SUCCESS,
        Err(StartError::Config(error)) => usage(&error),
        Err(error) => fault(&error),
    }
}

/// The commands that work on a node's files.
fn recover(work: impl Future<Output = Result<(), RecoverClusterError>>) -> ExitCode {
    logging::start(LogLevel::Warn, LogFormat::default());
    let runtime = match tokio::runtime::Runtime::new() {
        Ok(runtime) => runtime,
        Err(error) => return fault(&error),
    };
    match runtime.block_on(work) {
        Ok(()) => ExitCode::SUCCESS,
        Err(RecoverClusterError::Usage(error)) => usage(&error),
        Err(error) => fault(&error),
    }
}

/// Threads that serve: half of the cores. The log writer, the machine and the kernel need the others, and with more
/// threads, each request wakes up more of them.
fn workers() -> usize {
    std::thread::available_parallelism().map_or(1, |cores| (cores.get() / 2).max(1))
}

/// Puts panics into the log. Once the returned flag is set, a panic of any thread or task ends the process: the node would go
/// on without that part. The other nodes serve meanwhile.
///
/// The hook is set only once, because [`hostd_machine::catch_panic`] puts its own in front of it.
fn handle_panics() -> Arc<AtomicBool> {
    let has_started = Arc::<AtomicBool>::default();
    let stops = Arc::clone(&has_started);
    std::panic::set_hook(Box::new(move |panic| {
        let (what, advice) = if hostd_machine::is_panic_of_redb(panic) {
            (
                "a database file seems damaged",
                hostd_replica::advice::DAMAGE,
            )
        } else {
            (
                "internal error",
                "This is a bug in hostd: please report it, and start this node again. If it stops again, \
                 start it with --recover, which verifies its data",
            )
        };
        // The replica ends the node too, and names the command that has panicked.
        if stops.load(Ordering::Relaxed) && !hostd_replica::reports_panic() {
            logging::last_words(&format!("hostd: {what}, stopping: {panic}\n{advice}"));
            std::process::exit(1);
        }
        tracing::error!("{what}: {panic}");
    }));
    has_started
}

/// Completes on SIGTERM or SIGINT, also if the signal arrives before it is first polled.
fn stop_signal() -> io::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}

fn usage(error: &impl std::fmt::Display) -> ExitCode {
    logging::last_words(&format!("hostd: {error}"));
    ExitCode::from(EXIT_USAGE)
}

fn fault(error: &impl std::fmt::Display) -> ExitCode {
    logging::last_words(&format!("hostd: {error}"));
    ExitCode::FAILURE
}
