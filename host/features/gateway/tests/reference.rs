//! Compares the tables of the manual with the code: each error as clients get it, each limit of clients and of plugins, the
//! versions of formats, and the cluster versions.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{Pending, pending};
use hostd_gateway::{
    AnonymousAccess, Authenticator, Caller, Catalogue, Gateway, Limits as ClientLimits, Listeners,
    Require, Service, Settings,
};
use hostd_pki::{CertificateAuthority, Credentials};
use hostd_protocol::codec::decode_prefix;
use hostd_protocol::{
    CallError, Failure, FailureCode, Limits, Rejection, RejectionCode, Request, Response, Watch,
    WatchItem,
};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const ERRORS_PAGE: &str = "docs/reference/errors.md";
const LIMITS_PAGE: &str = "docs/reference/limits.md";
const UPGRADING_PAGE: &str = "docs/upgrading.md";

/// The code of a plugin's own that stands for `CODE` in the table.
const OWN: &str = "sold-out";

/// Every error that a node can answer. Codes are encoded as their number and what they carry, so counting up finds all.
fn errors() -> Vec<CallError> {
    let rejections = (0..).map_while(|number| {
        let code = decode_prefix(&[number, 0, 0]).ok()?;
        let (code, message) = match code {
            RejectionCode::Rejected(_) => (RejectionCode::Rejected(OWN.into()), "why"),
            RejectionCode::UnknownCommand => (code, "unknown command 'fail'"),
            code => (code, "why"),
        };
        Some(Rejection::new(code, message).into())
    });
    let failures = (0..).map_while(|number| {
        let code: FailureCode = decode_prefix(&[number, 0, 0]).ok()?;
        Some(Failure::new(code, "why").into())
    });
    rejections.chain(failures).collect()
}

/// Answers `fail N` with the error of that number.
#[derive(Clone)]
struct Failing(Arc<[CallError]>);

impl Catalogue for Failing {}

impl Authenticator for Failing {
    fn anonymous(&self) -> AnonymousAccess {
        AnonymousAccess {
            identity: Some("anybody".into()),
            ..AnonymousAccess::default()
        }
    }
}

impl Service for Failing {
    type Watching = Pending<Result<WatchItem, CallError>>;

    async fn handle(&self, _: &Caller, request: Request) -> Result<Response, CallError> {
        // Asked after an unknown command, for a similar name.
        let Request::Call(call) = request else {
            return Ok(Response::Commands(Vec::new()));
        };
        let number: usize = str::from_utf8(&call.arguments[0]).unwrap().parse().unwrap();
        Err(self.0[number].clone())
    }

    async fn watch(&self, _: &Caller, _: Watch) -> Result<Self::Watching, CallError> {
        Ok(pending())
    }
}

/// A file of the repository.
fn read(path: &str) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
    std::fs::read_to_string(root.join(path)).unwrap()
}

/// The rows of the first table below a heading of a page: first cells, and all cells, without backticks.
fn table(page: &str, heading: &str) -> BTreeMap<String, Vec<String>> {
    read(page)
        .lines()
        .skip_while(|line| *line != heading)
        .skip_while(|line| !line.starts_with('|'))
        .take_while(|line| line.starts_with('|'))
        .skip(2)
        .map(|line| {
            let cells = line.split('|').skip(1);
            let cells: Vec<_> = cells
                .map(|cell| cell.trim().trim_matches('`').to_owned())
                .collect();
            (cells[0].clone(), cells)
        })
        .collect()
}

/// What is answered on a connection of its own.
async fn answer(address: SocketAddr, request: String) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}

#[tokio::test]
async fn errors_are_answered_as_the_table_says() {
    let pki = TempDir::new().unwrap();
    let authority = CertificateAuthority::init(pki.path()).unwrap();
    authority.issue_node(1).unwrap();
    let credentials = Credentials::from_dir_node(pki.path(), 1).unwrap();
    let any = "127.0.0.1:0".parse().unwrap();
    let listeners = Listeners::bind(any, &credentials, Require::Nothing).unwrap();
    let address = listeners.quic.local_addr().unwrap();
    let errors: Arc<[CallError]> = errors().into();
    let _gateway = Gateway::serve(
        listeners,
        Settings::new(authority.cluster().to_owned(), ClientLimits::default()),
        Failing(errors.clone()),
        Arc::new(|_, _| {}),
    );

    let table = table(ERRORS_PAGE, "## Errors");
    for (number, error) in errors.iter().enumerate() {
        let code = error.code();
        let row = table.get(code);
        let [_, exit, status, line, ..] = row
            .unwrap_or_else(|| panic!("{code} is missing"))
            .as_slice()
        else {
            panic!("the row of {code} is too short");
        };
        assert_eq!(*exit, error.exit_code().to_string(), "exit code of {code}");

        let request = format!(
            "POST /v1/call/any/fail?arg={number} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n"
        );
        let answered = answer(address, request).await;
        // A second status is for a cause that these errors do not have.
        let begins = format!("HTTP/1.1 {} ", status.split(',').next().unwrap());
        assert!(answered.starts_with(&begins), "{code}: {answered}");

        let answered = answer(address, format!("fail {number}\r\nQUIT\r\n")).await;
        let line = line.replace("NAME", "fail").replace("CODE", OWN);
        // An ellipsis stands for the message.
        let begins = match line.split_once('…') {
            Some((begins, _)) => format!("-{begins}"),
            None => format!("-{line}\r\n"),
        };
        assert!(answered.starts_with(&begins), "{code}: {answered}");
    }
    let codes: BTreeSet<_> = errors.iter().map(CallError::code).collect();
    assert!(table.keys().map(String::as_str).eq(codes));
}

/// A default as the table shows it.
fn shown(name: &str, value: u64) -> String {
    if name.contains("_ns_") {
        return humantime::format_duration(Duration::from_nanos(value)).to_string();
    }
    if name.contains("bytes") {
        let units = [("PiB", 50), ("GiB", 30), ("MiB", 20), ("KiB", 10)];
        let fits = |(_, shift): &(&str, u32)| value.trailing_zeros() >= *shift;
        let (unit, shift) = units.into_iter().find(fits).unwrap();
        return format!("{} {unit}", value >> shift);
    }
    let digits = value.to_string();
    let groups: Vec<_> = digits.as_bytes().rchunks(3).rev().collect();
    String::from_utf8(groups.join(&b' ')).unwrap()
}

#[test]
fn limits_are_as_the_table_says() {
    let table = table(LIMITS_PAGE, "## Limits of plugins");
    let defaults = Limits::default();
    for info in Limits::ALL {
        let row = table.get(info.name);
        let [_, default, per_plugin, ..] = row
            .unwrap_or_else(|| panic!("{} is missing", info.name))
            .as_slice()
        else {
            panic!("the row of {} is too short", info.name);
        };
        let value = defaults.get(info.name).unwrap();
        assert_eq!(*default, shown(info.name, value), "{}", info.name);
        assert_eq!(per_plugin == "✓", info.per_plugin, "{}", info.name);
    }
    assert_eq!(table.len(), Limits::ALL.len());
}

/// The numbers in a text, in bytes or milliseconds if they have such a unit. Thousands can be in groups, as in `4 096`.
fn numbers(text: &str) -> Vec<u64> {
    const PUNCTUATION: [char; 4] = [',', ';', '.', ')'];
    let is_plain = |word: &str| word.bytes().all(|byte| byte.is_ascii_digit());
    let is_group = |word: &&str| {
        let group = word.trim_end_matches(PUNCTUATION);
        group.len() == 3 && is_plain(group)
    };
    let mut words = text.split_whitespace().peekable();
    let mut found = Vec::new();
    while let Some(word) = words.next() {
        let mut number = word.trim_start_matches('(').to_owned();
        while is_plain(&number)
            && let Some(group) = words.next_if(is_group)
        {
            number.push_str(group);
        }
        let Ok(number) = number.trim_end_matches(PUNCTUATION).parse::<f64>() else {
            continue;
        };
        let unit = words
            .peek()
            .map(|next| match next.trim_end_matches(PUNCTUATION) {
                "KiB" | "KiB/s" => 1_024.0,
                "MiB" => 1_048_576.0,
                "s" => 1_000.0,
                "min" => 60_000.0,
                _ => 1.0,
            });
        found.push((number * unit.unwrap_or(1.0)).round() as u64);
    }
    found
}

/// A constant of a source file, in bytes or milliseconds.
fn constant(path: &str, name: &str) -> u64 {
    let source = read(path);
    let declared = source.split_once(&format!("const {name}: "));
    let value = declared.and_then(|(_, declared)| declared.split_once(';')?.0.split_once(" = "));
    let (_, value) = value.unwrap_or_else(|| panic!("{path} has no constant {name}"));
    let number = |text: &str| text.replace('_', "").parse::<u64>().unwrap();
    for (unit, ms) in [("millis", 1), ("secs", 1_000), ("mins", 60_000)] {
        if let Some(count) = value.strip_prefix(&format!("Duration::from_{unit}(")) {
            return number(count.trim_end_matches(')')) * ms;
        }
    }
    let parts = value
        .split(" + ")
        .map(|part| match part.split_once(" << ") {
            Some((bits, shift)) => number(bits) << number(shift),
            None => number(part),
        });
    parts.sum()
}

#[test]
fn what_clients_may_take_is_as_the_table_says() {
    let limits = ClientLimits::default();
    let ms = |time: Duration| time.as_millis() as u64;
    let gateway =
        |file: &str, name| constant(&format!("host/features/gateway/src/{file}.rs"), name);
    let passwords =
        |file: &str, name| constant(&format!("host/hostd/src/passwords/{file}.rs"), name);
    let between = |name| constant("host/hostd/src/service/core/query.rs", name);
    let exchanges = gateway("quic/stream", "REQUEST_STREAMS_MAX");
    let expected = [
        (
            "memory for clients",
            vec![
                limits.memory_bytes_max as u64,
                gateway("admission/memory", "WATCH_BYTES"),
                gateway("admission/memory", "REQUEST_BYTES"),
                gateway("admission/mod", "BUFFER_BYTES"),
            ],
        ),
        (
            "memory that a connection always gets",
            vec![gateway("admission/mod", "FREE_BYTES")],
        ),
        (
            "calls under way over QUIC, WebSockets and the Redis protocol",
            vec![
                limits.calls_max as u64,
                gateway("admission/mod", "FREE_CALLS"),
            ],
        ),
        (
            "writes of a Redis pipeline in one log entry",
            vec![
                gateway("resp/connection/batch_size", "WRITES_MIN"),
                gateway("resp/connection/batch_size", "WRITES_MAX"),
                gateway("resp/connection/batch_size", "QUICK"),
            ],
        ),
        (
            "answers to the reads between these writes",
            vec![
                between("REPLIES_BYTES_MAX"),
                constant("host/hostd/src/memory.rs", "PIPELINES_BYTES_MAX"),
                between("REPLIES_BYTES_MIN"),
                gateway("resp/connection/batch_size", "LARGE_BYTES"),
            ],
        ),
        (
            "old values that these reads need",
            vec![constant(
                "host/features/machine/src/machine/apply.rs",
                "KEPT_BYTES_MAX",
            )],
        ),
        (
            "connections",
            vec![
                limits.connections_max as u64,
                limits.quic_connections_max as u64,
            ],
        ),
        (
            "a request",
            vec![
                limits.request_bytes_max as u64 - gateway("limits", "ENVELOPE_BYTES"),
                constant("host/core/protocol/src/call.rs", "ARGUMENTS_MAX"),
                limits.skip_bytes_max as u64,
                gateway("quic/frames", "LISTS_BYTES_MAX"),
            ],
        ),
        (
            "a line, an HTTP header",
            vec![
                limits.line_bytes_max as u64,
                gateway("http/request", "HEADER_LIST_BYTES_MAX"),
                gateway("http/request", "HEADERS_MAX"),
                ms(limits.header_timeout),
            ],
        ),
        (
            "a command before AUTH",
            vec![
                gateway("resp/connection/mod", "ANONYMOUS_WORDS_MAX"),
                gateway("resp/connection/mod", "ANONYMOUS_BYTES_MAX"),
                gateway("resp/session/mod", "TRIES_MAX"),
            ],
        ),
        (
            "a transaction",
            vec![
                gateway("resp/session/transaction", "COMMANDS_MAX"),
                gateway("resp/session/transaction", "ARGUMENTS_BYTES_MAX"),
                gateway("resp/session/transaction", "WATCHED_BYTES_MAX"),
            ],
        ),
        (
            "unread answers of a connection",
            vec![limits.backlog_bytes_max as u64],
        ),
        (
            "subscriptions of a Redis connection",
            vec![
                gateway("resp/pubsub/subscriptions", "SUBSCRIPTIONS_MAX"),
                gateway("resp/pubsub/channel", "NAME_BYTES_MAX"),
            ],
        ),
        (
            "a pattern with ? or [ ]",
            vec![gateway("resp/pubsub/channel", "STEPS_MAX") * 64],
        ),
        (
            "streams of a QUIC connection",
            vec![
                exchanges,
                constant("host/core/quic/src/transport.rs", "CLIENT_STREAMS") - exchanges,
            ],
        ),
        (
            "streams of an HTTP/2 connection",
            vec![gateway("http/connection", "STREAMS_MAX")],
        ),
        (
            "a WebSocket before hello",
            vec![
                gateway("socket/hello", "HELLO_BYTES_MAX"),
                ms(limits.header_timeout),
            ],
        ),
        (
            "watches and blocked calls of a WebSocket",
            vec![gateway("socket/requests", "LASTING_MAX")],
        ),
        (
            "live queries of a WebSocket or a QUIC stream",
            vec![
                gateway("call/live", "QUERIES_MAX"),
                gateway("call/live", "CALL_BYTES_MAX"),
            ],
        ),
        (
            "requests of an end user",
            vec![
                gateway("admission/end_users", "END_USER_CONNECTIONS_MAX"),
                gateway("admission/end_users", "END_USER_CALLS_MAX"),
            ],
        ),
        ("a silent WebSocket", vec![ms(limits.stall_timeout); 2]),
        (
            "long queries",
            vec![
                constant("host/hostd/src/service/core/lanes.rs", "LONG_QUERIES_MAX"),
                constant("host/features/machine/src/view/query.rs", "MEDIUM_FUEL") / 1_000_000,
            ],
        ),
        (
            "names of one COMMAND INFO or COMMAND DOCS",
            vec![gateway("resp/builtin/command", "NAMES_MAX")],
        ),
        (
            "patterns of one RAFT INFO",
            vec![
                gateway("resp/builtin/raft", "PATTERNS_MAX"),
                gateway("resp/builtin/raft", "PATTERN_BYTES_MAX"),
            ],
        ),
        (
            "unread output of MONITOR",
            vec![gateway("resp/clients/mailbox", "WAITING_BYTES_MAX")],
        ),
        (
            "reading an answer, or sending a request, at less than 1 KiB/s",
            vec![
                gateway("admission/backlogs", "RATE_MIN"),
                ms(limits.stall_timeout),
                gateway("admission/mod", "BUFFER_BYTES"),
            ],
        ),
        (
            "passwords in a call",
            ["PASSWORDS_MAX", "PASSWORD_BYTES_MAX"]
                .map(|name| constant("host/core/schema/src/passwords/find.rs", name))
                .into(),
        ),
        (
            "passwords that wait to be hashed",
            vec![
                passwords("mod", "WAITING_PER_ADDRESS_MAX"),
                passwords("mod", "WAITING_MAX"),
                4 * passwords("mod", "WAITING_MAX"),
            ],
        ),
        (
            "counters of wrong passwords",
            vec![passwords("throttle", "COUNTERS_MAX")],
        ),
        ("a silent TCP connection", vec![ms(limits.idle_timeout)]),
        (
            "a handshake",
            vec![
                ms(limits.handshake_timeout),
                gateway("quic/mod", "HANDSHAKES_MAX"),
            ],
        ),
        (
            "clients beyond the limit of connections",
            vec![
                gateway("quic/mod", "VISIT_MAX"),
                gateway("admission/connections", "VISITORS_MAX"),
            ],
        ),
    ];
    let rows = table(LIMITS_PAGE, "## Limits of clients");
    assert_eq!(rows.len(), expected.len());
    let rows: BTreeMap<_, _> = rows
        .into_values()
        .map(|cells| (cells[0].replace('`', ""), numbers(&cells.join(" "))))
        .collect();
    for (what, values) in expected {
        assert_eq!(rows.get(what), Some(&values), "{what}");
    }
}

/// The constants are private, so they are read in the sources.
#[test]
fn versions_are_as_the_tables_say() {
    let formats = table(UPGRADING_PAGE, "## Formats and versions");
    for (format, constant, file) in [
        (
            "log",
            "FORMAT",
            "host/core/replica/src/raft/log_store/record.rs",
        ),
        ("state", "FORMAT", "host/core/store/src/database/record.rs"),
        (
            "snapshot between nodes",
            "FORMAT",
            "host/core/store/src/checkpoint/snapshot.rs",
        ),
        (
            "snapshot file (backup)",
            "ENCRYPTED",
            "host/features/backup/src/snapshot/format.rs",
        ),
        (
            "peer protocol",
            "PROTOCOL_VERSION",
            "host/core/replica/src/messages.rs",
        ),
    ] {
        let line = format!("const {constant}: u32 = {};", formats[format][1]);
        assert!(
            read(file).contains(&line),
            "{format}: no {line:?} in {file}"
        );
    }
    let engine = read("host/core/protocol/src/cluster_version.rs");
    let (_, honoured) = engine.split_once("const SUPPORTED").unwrap();
    let (honoured, _) = honoured.split_once("];").unwrap();
    let rules = honoured.lines().filter_map(|line| {
        let (_, rules) = line.trim().strip_suffix("),")?.split_once(", ")?;
        Some(rules.to_owned())
    });
    let rules: BTreeSet<_> = rules.collect();
    assert!(!rules.is_empty());
    // A row is for one version, or for a range such as `8 to 15`.
    let rows = table(UPGRADING_PAGE, "## Cluster versions");
    let documented = rows.keys().flat_map(|cell| {
        let bounds = numbers(cell);
        (bounds[0]..=bounds[bounds.len() - 1]).map(|version| version.to_string())
    });
    assert_eq!(rules, documented.collect());
}
