//! `hostctl import`: copies keys and function libraries from a running Redis into the plugin `kv`.
//!
//! `server` asks what the Redis is and has. `copy` and `large` decide what happens to each key: they read with `source` and `streams`,
//! which only send commands that read, and write with `kv`, or with `upload` if one write is not enough. `compare` looks at
//! keys that kv has already. `report` counts, and prints the result.

mod address;
mod compare;
mod connection;
mod copy;
mod functions;
mod kv;
mod large;
mod replies;
mod report;
mod server;
mod source;
mod streams;
pub(crate) mod tls;
mod upload;
mod value;

use std::path::PathBuf;
use std::time::Duration;

use futures_util::future::try_join_all;
use hostd_glob::Pattern;

use self::address::Address;
use self::connection::Dialer;
use self::copy::{Copier, Selection};
use self::kv::Kv;
use self::report::{Report, Subject};
use self::server::Server;
use crate::args::Global;
use crate::exit::Exit;
use crate::{connect, input, output, stop};

/// The variable with Redis's password.
const PASSWORD_VARIABLE: &str = "HOSTCTL_REDIS_PASSWORD";

/// Connections to Redis. While one waits for Redis or kv, the others have work to do.
const CONNECTIONS: usize = 4;

/// The shortest time that Redis and kv get for an answer: longer than an election, and enough for a large value.
const TIMEOUT_MIN: Duration = Duration::from_mins(1);

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl import redis://10.0.0.5 --dry-run    show what would happen
  hostctl import redis://10.0.0.5              copy all databases
  hostctl import redis://10.0.0.5/2 --match 'user:*' --into 0 --prefix db2:
  hostctl import rediss://ada@db1:6380 --password-file password.txt

Copies strings, hashes, lists, sets, sorted sets and streams with their deadlines, and function libraries. Redis is only \
read. Stop its writers first: what they change during the import may be missed.

A key appears in kv completely or not at all. If kv has the key already, both are compared, and a key that differs is \
left out. So after an interruption, run the same command again.

The password is taken from --password-file, else from the URL, else from HOSTCTL_REDIS_PASSWORD.

Exit codes: 0 kv has everything; 1 Redis failed, or the import was interrupted; 2 wrong usage; 4 something was left out; \
5 not allowed; 7 the cluster did not answer, or is full.

The JSON is an object: dry_run finished seconds bytes types left_out left_out_count; each type has copied replaced same \
gone left_out, and each entry of left_out has what name reason.")]
pub(crate) struct Arguments {
    #[arg(
        value_name = "URL",
        help = "The Redis: redis://[USER[:PASSWORD]@]HOST[:PORT][/DATABASE], or rediss://… for TLS"
    )]
    url: String,

    // The parser's own error would show a second URL with its password.
    #[arg(hide = true)]
    surplus: Vec<String>,

    /// Read and compare, but write nothing
    #[arg(long)]
    dry_run: bool,

    /// Overwrite keys and libraries that kv has already
    #[arg(long)]
    replace: bool,

    /// Copy only keys that match this pattern, such as 'user:*'; repeatable
    #[arg(long = "match", value_name = "PATTERN")]
    matches: Vec<String>,

    /// Do not copy keys that match this pattern; repeatable
    #[arg(long, value_name = "PATTERN")]
    exclude: Vec<String>,

    /// Copy the URL's database into this one of kv, not into the one with its number
    #[arg(long, value_name = "DATABASE")]
    into: Option<u32>,

    /// Put this text before the name of each key in kv
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,

    /// Do not copy function libraries
    #[arg(long)]
    no_functions: bool,

    /// Copy the keys of this one node of a Redis Cluster
    #[arg(long)]
    cluster_node: bool,

    /// File with Redis's password
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,

    #[command(flatten)]
    tls: tls::Files,
}

pub(crate) async fn run(global: &Global, arguments: Arguments) -> Result<(), Exit> {
    let timeout = global.timeout.max(TIMEOUT_MIN);
    let address = address(&arguments)?;
    let tls = tls::connector(&arguments.tls, address.tls)?;
    let dialer = Dialer::new(address, tls, global.timeout, timeout);
    let server = Server::ask(&dialer, arguments.cluster_node).await?;
    let client = connect::builder(global)?.connect().await?;
    let kv = Kv::new(client.clone(), timeout).await?;
    let report = Report::new(server.keys, arguments.dry_run);

    let stopped = stop::stopped()?;
    let ended = tokio::select! {
        ended = import(&arguments, &dialer, &server, &kv, &report) => ended,
        () = stopped => Err(Exit::Failed("the import was interrupted".to_owned())),
        () = report.tell_progress() => unreachable!("it never ends"),
    };
    kv.remove_unfinished().await;
    client.close().await;

    let printed = report.print(global.output, ended.is_ok());
    if ended.is_err() {
        output::note("the import is not finished: run the same command again, and it continues");
    } else if server.was_written(&dialer).await {
        output::warn(
            "Redis was written during the import, so kv may lack these changes: stop its writers, and run the import again \
             with --replace",
        );
    }
    // A closed pipe counts as success, and must not hide that keys are missing.
    ended.and(report.verdict()).and(printed.map_err(Exit::Io))
}

/// The address in the URL, with the password from wherever it is given.
fn address(arguments: &Arguments) -> Result<Address, Exit> {
    if !arguments.surplus.is_empty() {
        let message = "name one Redis, and the cluster with -s; put patterns in quotation marks";
        return Err(Exit::Usage(message.to_owned()));
    }
    let mut address: Address = arguments.url.parse().map_err(Exit::Usage)?;
    if arguments.into.is_some() && address.database.is_none() {
        let message = "--into needs one database of Redis: add its number to the URL, such as /0";
        return Err(Exit::Usage(message.to_owned()));
    }
    if let Some(file) = &arguments.password_file {
        let unusable = |why: String| Exit::Usage(format!("{}: {why}", file.display()));
        let text = input::text_file(file).map_err(|error| unusable(error.to_string()))?;
        let password = text.trim_end_matches('\n');
        if password.is_empty() || password.contains('\n') {
            return Err(unusable("it must have one line: the password".to_owned()));
        }
        address.password = Some(password.into());
    } else if address.password.is_none() {
        let password = std::env::var_os(PASSWORD_VARIABLE).filter(|set| !set.is_empty());
        address.password = password.map(std::ffi::OsString::into_encoded_bytes);
    }
    if address.user.is_some() && address.password.is_none() {
        return Err(Exit::Usage(format!(
            "the URL has a user but no password: give it with --password-file or {PASSWORD_VARIABLE}. A password without a \
             user is written redis://:PASSWORD@HOST"
        )));
    }
    Ok(address)
}

async fn import(
    arguments: &Arguments,
    dialer: &Dialer,
    server: &Server,
    kv: &Kv,
    report: &Report,
) -> Result<(), Exit> {
    let (replace, dry_run) = (arguments.replace, arguments.dry_run);
    if !arguments.no_functions {
        let mut redis = server.connect(dialer, server.databases[0]).await?;
        functions::copy(&mut redis, kv, report, replace, dry_run).await?;
    }
    for &number in &server.databases {
        let into = arguments.into.unwrap_or(number);
        if !kv.select(into).await? {
            let reason = format!(
                "kv has no database {into}. Import this one with /{number} after the address and another --into, perhaps \
                 with --prefix"
            );
            report.leave_out(Subject::Database, number.to_string().as_bytes(), reason);
            continue;
        }
        report.begin_database(number);
        let copier = Copier::new(kv, report, selection(arguments), replace, dry_run);
        let work = |_| async { copier.work(server.connect(dialer, number).await?).await };
        try_join_all((0..CONNECTIONS).map(work)).await?;
        kv.remove_unfinished().await;
    }
    Ok(())
}

fn selection(arguments: &Arguments) -> Selection {
    let patterns = |texts: &[String]| texts.iter().map(|it| Pattern::new(it.as_bytes())).collect();
    Selection {
        matches: patterns(&arguments.matches),
        excluded: patterns(&arguments.exclude),
        prefix: arguments.prefix.clone().unwrap_or_default().into_bytes(),
    }
}
