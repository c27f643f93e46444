//! Signals that end a command which otherwise runs for ever.

use std::io;

use tokio::signal::unix::{SignalKind, signal};

use crate::output;

/// Completes on SIGTERM or SIGINT, with the signal.
pub(crate) fn signalled() -> io::Result<impl Future<Output = SignalKind>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => SignalKind::terminate(),
            _ = interrupt.recv() => SignalKind::interrupt(),
        }
    })
}

/// Completes on SIGTERM or SIGINT.
pub(crate) fn stopped() -> io::Result<impl Future<Output = ()>> {
    let signalled = signalled()?;
    Ok(async move {
        signalled.await;
    })
}

/// Completes when the terminal is closed. Without one, SIGHUP is left as it is, because `nohup` has it ignored.
pub(crate) fn hung_up() -> io::Result<impl Future<Output = ()>> {
    let hangup = output::notes_are_seen().then(|| signal(SignalKind::hangup()));
    let hangup = hangup.transpose()?;
    Ok(async move {
        match hangup {
            Some(mut hangup) => drop(hangup.recv().await),
            None => std::future::pending().await,
        }
    })
}

/// Runs a command that prints without end, until a signal ends it or its reader has gone.
pub(crate) async fn while_read<E: From<io::Error>>(
    printing: impl Future<Output = Result<(), E>>,
) -> Result<(), E> {
    output::end_when_closed();
    tokio::select! {
        ended = printing => ended,
        () = stopped()? => Ok(()),
        () = output::closed() => Ok(()),
    }
}

/// Ends the process as the signal would have. A shell then leaves its loop, which it does not for an exit code.
pub(crate) fn die_of(signal: SignalKind) -> ! {
    let _ = signal_hook::low_level::emulate_default_handler(signal.as_raw_value());
    std::process::exit(128 + signal.as_raw_value())
}
