//! What `hostctl` prints on a terminal: lines fit its width, and control characters of others are escaped.

#[path = "../../client/tests/client/support/mod.rs"]
mod support;

use std::ffi::OsStr;
use std::fs::File;
use std::io::Read as _;
use std::os::unix::ffi::OsStrExt as _;
use std::process::{Command, Stdio};

use rustix::fs::{Mode, OFlags};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use rustix::termios::{Winsize, tcsetwinsize};
use support::World;

/// Text of a client or plugin that tries to move the cursor, to change colours, and to begin a new line.
const HOSTILE: &str = "\u{1b}[31m\u{9b}2J\r\n        99  forged\u{202e}";

/// A cluster, and `hostctl` for it.
struct Session {
    world: World,
    _runtime: tokio::runtime::Runtime,
}

impl Session {
    fn new(nodes: u64) -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .enable_all()
            .build()
            .unwrap();
        let world = runtime.block_on(async { World::new(nodes) });
        Self {
            world,
            _runtime: runtime,
        }
    }

    fn hostctl(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_hostctl"));
        command
            .env_remove("HOSTCTL_SERVER")
            .env_remove("HOSTCTL_PKI")
            .arg("-s")
            .arg(self.world.node(1).proxy.address().to_string())
            .arg("--pki")
            .arg(self.world.pki.path())
            .args(arguments)
            .stdin(Stdio::null());
        command
    }

    /// Everything that a command prints on a terminal of this width, and its exit code.
    fn on_terminal(&self, columns: u16, arguments: &[&str]) -> (String, Option<i32>) {
        let terminal = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap();
        grantpt(&terminal).unwrap();
        unlockpt(&terminal).unwrap();
        let size = Winsize {
            ws_row: 24,
            ws_col: columns,
            ws_xpixel: 0,
            ws_ypixel: 0,
        };
        tcsetwinsize(&terminal, size).unwrap();
        let name = ptsname(&terminal, Vec::new()).unwrap();
        let name = OsStr::from_bytes(name.to_bytes());
        // A session leader would otherwise get it as its controlling terminal, and SIGHUP when it closes.
        let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
        let side = File::from(rustix::fs::open(name, flags, Mode::empty()).unwrap());
        let mut command = self.hostctl(arguments);
        command.stdout(side.try_clone().unwrap()).stderr(side);
        let mut child = command.spawn().unwrap();
        // Otherwise this process holds the terminal open.
        drop(command);
        let mut shown = Vec::new();
        let mut terminal = File::from(terminal);
        let mut buffer = [0; 4_096];
        // When the program has ended, reading fails with EIO.
        while let Ok(bytes @ 1..) = terminal.read(&mut buffer) {
            shown.extend_from_slice(&buffer[..bytes]);
        }
        let code = child.wait().unwrap().code();
        (
            String::from_utf8(shown).unwrap().replace("\r\n", "\n"),
            code,
        )
    }

    fn piped(&self, arguments: &[&str]) -> (String, Option<i32>) {
        let output = self.hostctl(arguments).output().unwrap();
        (
            String::from_utf8(output.stdout).unwrap(),
            output.status.code(),
        )
    }
}

#[test]
fn status_shows_the_health_on_a_terminal_of_any_width() {
    let session = Session::new(3);
    for columns in [20, 40, 80, 100, 120] {
        let (shown, code) = session.on_terminal(columns, &["status"]);
        assert_eq!(code, Some(0));
        let table: Vec<_> = shown.lines().take(4).collect();
        assert!(table[0].contains("HEALTH"), "{columns}: {shown}");
        assert!(table[3].contains("ok"), "{columns}: {shown}");
        let widest = table.iter().map(|line| line.chars().count()).max();
        assert!(widest <= Some(columns.into()), "{columns}: {shown}");
    }
    let all = session.piped(&["status"]).0;
    let columns: Vec<_> = all.lines().next().unwrap().split_whitespace().collect();
    let expected =
        "ID ADDRESS VERSION ROLE LEADER TERM LAST APPLIED CHECKPOINT DIGEST DATA PLUGINS HEALTH";
    assert_eq!(columns.join(" "), expected);
    let wide = session.on_terminal(80, &["status", "--wide"]).0;
    assert!(wide.lines().take(4).eq(all.lines().take(4)), "{wide}");
}

#[test]
fn status_reports_a_missing_leader_by_text_and_exit_code() {
    let session = Session::new(3);
    session.world.cluster.state().leader = 0;
    let (shown, code) = session.on_terminal(80, &["status"]);
    assert_eq!(code, Some(7));
    assert!(
        shown.contains("no_leader: the cluster has no leader"),
        "{shown}"
    );
    let (rows, code) = session.piped(&["status", "-o", "json"]);
    assert_eq!(code, Some(7));
    assert!(rows.starts_with("[{\"id\":1,"), "{rows}");
}

#[test]
fn a_removed_node_says_that_it_was_removed() {
    let session = Session::new(3);
    session.world.cluster.state().leader = 2;
    session.world.cluster.state().removed = 1;
    let (status, code) = session.piped(&["status"]);
    assert_eq!(code, Some(0), "the cluster has a leader");
    let healths = |line: &str| line.rsplit(' ').next().map(str::to_owned);
    let healths: Vec<_> = status.lines().filter_map(healths).collect();
    assert_eq!(healths[1..4], ["removed", "ok", "ok"], "{status}");
    assert!(
        status.contains("\nnode 1 was removed from the cluster: stop hostd there"),
        "{status}"
    );
    let members = session.piped(&["member", "list"]).0;
    let role = |line: &str| line.split_whitespace().nth(2).map(str::to_owned);
    let roles: Vec<_> = members.lines().filter_map(role).collect();
    assert_eq!(roles, ["ROLE", "removed", "voter", "voter"], "{members}");
}

#[test]
fn control_characters_and_line_breaks_of_others_are_escaped() {
    let session = Session::new(1);
    let commands: [&[&str]; 10] = [
        &["commands"],
        &["commands", "ticket"],
        &["status", "--wide"],
        &["plugin", "list"],
        &["plugin", "show", "test"],
        &["log", "show", "--count", "4"],
        &["call", "refuse"],
        &["call", "echo", HOSTILE],
        &["plugin", "list", "-o", "json"],
        &["log", "show", "-o", "json"],
    ];
    for command in commands {
        session.world.cluster.state().chosen.clear();
        let lines = session.on_terminal(500, command).0.lines().count();
        session.world.cluster.state().chosen = HOSTILE.to_owned();
        let shown = session.on_terminal(500, command).0;
        let controls = |character: char| character.is_control() && character != '\n';
        assert!(!shown.contains(controls), "{command:?}: {shown:?}");
        assert!(!shown.contains('\u{202e}'), "{command:?}: {shown:?}");
        // The help text of a command may have several lines.
        if command != ["commands", "ticket"] {
            assert_eq!(shown.lines().count(), lines, "{command:?}: {shown}");
        }
    }
    // A program that reads the output gets the bytes unchanged.
    assert_eq!(
        session.piped(&["call", "echo", HOSTILE]).0,
        format!("{HOSTILE}\n")
    );
}

#[test]
fn a_count_shows_the_newest_lines_of_the_log() {
    let session = Session::new(1);
    let shown = |arguments: &[&str]| {
        let words = [&["log", "show", "-o", "json"], arguments].concat();
        let lines: serde_json::Value = serde_json::from_str(&session.piped(&words).0).unwrap();
        let lines = lines.as_array().unwrap().iter();
        let places = lines.map(|line| format!("{}.{}", line["index"], line["offset"]));
        places.collect::<Vec<_>>().join(" ")
    };
    assert_eq!(shown(&["--count", "3"]), "58.1 59.0 59.1");
    assert_eq!(shown(&["--from", "20", "--count", "3"]), "20.0 20.1 21.0");
    assert_eq!(shown(&["--from", "0", "--count", "1"]), "10.0");
    assert_eq!(shown(&["--count", "0"]), "");
    let all = shown(&[]);
    assert_eq!(all.split(' ').count(), 100);
    assert_eq!(shown(&["--count", "1000"]), all);
    assert!(all.starts_with("10.0 ") && all.ends_with(" 59.1"), "{all}");
}
