//! `hostctl import`: copies keys from a running Redis into the plugin `kv`, and shows the progress and the result.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use hostd_data::input;
use hostd_data::redis::{
    Accepted, Address, LISTED_MAX, Options, Redis, Report, Tally, TlsFiles, Transfer,
};
use hostd_protocol::json::of_bytes;
use hostd_protocol::text;
use indicatif::ProgressBar;
use serde_json::json;

use crate::args::{Format, Global};
use crate::connect;
use crate::exit::{Exit, stop};
use crate::output::{self, Page, Table, progress::Terminal};

/// The variable with Redis's password.
const PASSWORD_VARIABLE: &str = "HOSTCTL_REDIS_PASSWORD";

/// How many of the things that were left out a table names.
const SHOWN_MAX: usize = 50;

/// How often a log gets a line of progress. A terminal has a bar instead.
const PROGRESS_EVERY: Duration = Duration::from_secs(10);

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

Exit codes: 0 kv has everything; 1 Redis failed, or the import was interrupted; 2 wrong usage; 4 something was left out, \
or Redis was written meanwhile; 5 not allowed; 7 the cluster did not answer, or is full.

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

    /// Copy fields of hashes without their TTLs, which kv does not have
    #[arg(long)]
    drop_field_ttls: bool,

    /// Copy the keys of this one node of a Redis Cluster
    #[arg(long)]
    cluster_node: bool,

    /// File with Redis's password
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,

    /// Send the password to another machine without TLS
    #[arg(long)]
    cleartext_password: bool,

    #[command(flatten)]
    tls: TlsOptions,
}

#[derive(Debug, clap::Args)]
struct TlsOptions {
    /// Certificate of the authority that signed Redis's certificate [default: the system's authorities]
    #[arg(long = "redis-ca", id = "redis_ca", value_name = "FILE")]
    authority: Option<PathBuf>,

    /// Certificate to show to Redis
    #[arg(long = "redis-cert", id = "redis_cert", value_name = "FILE")]
    #[arg(requires = "redis_key")]
    certificate: Option<PathBuf>,

    /// Private key of --redis-cert
    #[arg(long = "redis-key", id = "redis_key", value_name = "FILE")]
    #[arg(requires = "redis_cert")]
    key: Option<PathBuf>,
}

pub(crate) async fn run(global: &Global, arguments: Arguments) -> Result<(), Exit> {
    let (address, dry_run) = (address(&arguments)?, arguments.dry_run);
    let tls = TlsFiles {
        authority: arguments.tls.authority,
        certificate: arguments.tls.certificate,
        key: arguments.tls.key,
    };
    let options = Options {
        dry_run,
        replace: arguments.replace,
        matches: arguments.matches,
        exclude: arguments.exclude,
        into: arguments.into,
        prefix: arguments.prefix,
        no_functions: arguments.no_functions,
    };
    let accepted = Accepted {
        cluster_node: arguments.cluster_node,
        cleartext_password: arguments.cleartext_password,
        drop_field_ttls: arguments.drop_field_ttls,
    };
    let redis = Redis::connect(address, &tls, global.timeout, accepted, &Terminal).await?;
    let client = connect::builder(global)?.connect().await?;
    let transfer = Transfer::new(&redis, client.clone(), options).await?;
    let template = "{bar:30} {pos} of {len} keys, {msg}, {eta} left";
    let bar = output::progress::bar(redis.keys(), template);
    let report = &transfer.report;

    let stopped = stop::stopped()?;
    let ended = tokio::select! {
        ended = transfer.run() => ended.map_err(Exit::from),
        () = stopped => Err(Exit::Failed("the import was interrupted".to_owned())),
        () = tell_progress(&bar, report) => unreachable!("it never ends"),
    };
    transfer.remove_unfinished().await;
    client.close().await;

    let seconds = bar.elapsed().as_secs_f64();
    bar.finish_and_clear();
    let printed = match global.output {
        Format::Text => page(&report.tally(), dry_run, seconds).print(),
        Format::Json => print_json(&report.tally(), dry_run, ended.is_ok(), seconds),
    };
    if ended.is_err() {
        output::note("the import is not finished: run the same command again, and it continues");
    }
    // An output that fails must not hide that keys are missing.
    ended?;
    if !dry_run && redis.was_written().await {
        return Err(Exit::Incomplete(
            "Redis was written during the import, so kv may lack these changes: stop its writers, and run the import again \
             with --replace"
                .into(),
        ));
    }
    report.verdict()?;
    Ok(printed?)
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
        let password = text::secret(&text);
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

/// Keeps the bar moving, also within a large key; without a terminal, prints a line now and then. It never ends.
async fn tell_progress(bar: &ProgressBar, report: &Report) {
    let has_bar = output::notes_are_seen();
    let pause = if has_bar {
        Duration::from_millis(200)
    } else {
        PROGRESS_EVERY
    };
    let read = || format!("{} read", output::size(report.tally().bytes));
    loop {
        bar.set_position(report.tally().keys);
        bar.set_message(read());
        tokio::time::sleep(pause).await;
        if !has_bar {
            let (done, all) = (report.tally().keys, bar.length().unwrap_or(0));
            output::note(&format!("{done} of {all} keys, {}", read()));
        }
    }
}

fn print_json(tally: &Tally, dry_run: bool, finished: bool, seconds: f64) -> io::Result<()> {
    let left_out = tally.left_out.iter().map(|it| {
        let name = of_bytes(&it.name);
        json!({"what": it.what, "name": name, "reason": it.reason})
    });
    output::json(&json!({
        "dry_run": dry_run,
        "finished": finished,
        "seconds": seconds,
        "bytes": tally.bytes,
        "types": tally.types,
        "left_out": left_out.collect::<Vec<_>>(),
        "left_out_count": tally.left_out_count,
    }))
}

fn page(tally: &Tally, dry_run: bool, seconds: f64) -> Page {
    let mut page = Page::default();
    let rows = tally.types.iter().map(|(name, it)| {
        let counts = [it.copied, it.replaced, it.same, it.gone, it.left_out];
        let counts = counts.iter().map(u64::to_string);
        [name.clone()].into_iter().chain(counts).collect()
    });
    if tally.types.is_empty() {
        page.line("no keys were copied");
    } else {
        let header = [
            "TYPE",
            ">COPIED",
            ">REPLACED",
            ">SAME",
            ">GONE",
            ">LEFT OUT",
        ];
        page.table(&Table::new(&header, rows.collect()));
    }
    let end = if dry_run {
        "; a dry run writes nothing"
    } else {
        ""
    };
    page.line(&format!(
        "read {} in {seconds:.1} s{end}",
        output::size(tally.bytes)
    ));
    if tally.left_out.is_empty() {
        return page;
    }
    let rows = tally.left_out.iter().take(SHOWN_MAX);
    let rows = rows.map(|it| vec![it.what.to_owned(), shown(&it.name), it.reason.clone()]);
    page.line("");
    page.table(&Table::new(&["LEFT OUT", "NAME", "REASON"], rows.collect()));
    if let Some(more @ 1..) = tally.left_out_count.checked_sub(SHOWN_MAX as u64) {
        page.line(&format!(
            "and {more} more; -o json lists up to {LISTED_MAX}"
        ));
    }
    page
}

/// A name for a table: short, and with escapes if it is not text.
fn shown(name: &[u8]) -> String {
    let whole =
        str::from_utf8(name).map_or_else(|_| name.escape_ascii().to_string(), str::to_owned);
    text::shortened(&whole, 40).into_owned()
}

#[cfg(test)]
mod tests {
    use hostd_data::redis::{Counts, LeftOut};

    use super::*;

    fn left_out(count: usize) -> Tally {
        let key = |_| LeftOut {
            what: "key",
            name: b"c\xff".into(),
            reason: "too large".into(),
        };
        Tally {
            left_out: (0..count).map(key).collect(),
            left_out_count: count as u64,
            ..Tally::default()
        }
    }

    #[test]
    fn the_table_counts_by_type_and_names_what_was_left_out() {
        let (mut tally, none) = (left_out(1), Counts::default());
        tally
            .types
            .insert("hash".into(), Counts { same: 1, ..none });
        tally.types.insert(
            "string".into(),
            Counts {
                copied: 1,
                left_out: 1,
                ..none
            },
        );
        let expected = "\
TYPE    COPIED  REPLACED  SAME  GONE  LEFT OUT
hash         0         0     1     0         0
string       1         0     0     0         1
read 0 B in 1.0 s

LEFT OUT  NAME   REASON
key       c\\xff  too large
";
        assert_eq!(page(&tally, false, 1.0).text(), expected);
    }

    #[test]
    fn a_long_list_is_cut_and_counted() {
        let page = page(&left_out(SHOWN_MAX + 2), true, 0.0);
        assert!(page.text().contains("\nand 2 more;"), "{page:?}");
    }
}
