//! Passwords on real nodes: none reaches a disk, imported hashes are replaced, and guessing is slowed down.

use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{
    Artifacts, Cluster, Hostctl, Namespaces, Tool, WAIT_TIMEOUT, free_address, has, skip, wait_for,
};
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite;

use crate::develop::Terminal;
use crate::support::http::{HttpResponse, ask, call, get};
use crate::support::{Resp, story_with};

/// Every password has this part. Each email address has [`VISIBLE`], which shows that the search can find something.
const SECRET: &str = "qZ7vK2xW9m";
const VISIBLE: &str = "hT4nB8cY1r";

/// Python's bcrypt has made this of `old secret`.
const BCRYPT: &str = "$2b$04$AoXFFcmwIy8AZZe9ubhNOesM97/spAvO/gO0WXtSBC/J9hUYXMEPG";

const JSON: (&str, &str) = ("Content-Type", "application/json");

/// Whether a file below a path has this text, as it is or in the zstd frame of an archive's object.
fn is_stored(path: &Path, text: &str) -> Result<bool> {
    if path.is_symlink() {
        return Ok(false);
    }
    if path.is_dir() {
        let mut entries = path.read_dir()?;
        return entries.try_fold(false, |found, entry| {
            Ok(found || is_stored(&entry?.path(), text)?)
        });
    }
    let mut bytes = std::fs::read(path)?;
    if let Some([_format, 0, frame @ ..]) = bytes.strip_prefix(b"hostdarc") {
        let mut content = Vec::new();
        std::io::copy(&mut zstd::Decoder::new(frame)?.single_frame(), &mut content)?;
        bytes = content;
    }
    // Most of a journal is zeros, which an unoptimised search passes slowly.
    let blocks = (0..bytes.len()).step_by(4096);
    let blocks = blocks.map(|at| &bytes[at..bytes.len().min(at + 4096 + text.len())]);
    let mut used = blocks.filter(|block| **block != [0; 8192][..block.len()]);
    Ok(used.any(|block| String::from_utf8_lossy(block).contains(text)))
}

fn log_in(address: &str, email: &str, password: &str) -> Result<HttpResponse> {
    call(
        address,
        "passwords/log-in",
        &json!({"email": email, "password": password}).to_string(),
    )
}

/// Calls of one user, each with a part of its answer.
fn calls(id: usize) -> Vec<(Vec<String>, &'static str)> {
    let (email, right) = (format!("{id}@{VISIBLE}"), format!("right-{SECRET}"));
    let body = json!({"id": id, "email": email, "password": right}).to_string();
    let calls: [(&[&str], _); 10] = [
        (
            &["sign-up", &body.replace("password", "pasword")],
            "not a known field",
        ),
        (&["sign-up", &body[..body.len() - 1]], "JSON"),
        (
            &["sign-up", &body.replace(&right, &right.repeat(70))],
            "at most 1024 bytes",
        ),
        (&["sign-up", &body], ""),
        (&["sign-up", &body], "already"),
        (&["log-in", &email, &right], ""),
        (&["log-in", &email, SECRET], "no such email"),
        (
            &["log-in", &format!("not-{email}"), &right],
            "no such email",
        ),
        (&["log-in", &email, "x", &right], "number of arguments"),
        (&["log-on", &email, &right], "unknown command"),
    ];
    let words = |words: &[&str]| words.iter().map(ToString::to_string).collect();
    calls.map(|it| (words(it.0), it.1)).into()
}

/// `send` returns the error of a call, or the empty text.
fn exercise(id: usize, mut send: impl FnMut(&[&str]) -> Result<String>) -> Result<()> {
    for (words, expected) in calls(id) {
        let error = send(&words.iter().map(String::as_str).collect::<Vec<_>>())?;
        let is_expected = error.contains(expected) && error.is_empty() == expected.is_empty();
        ensure!(is_expected && !error.contains(SECRET), "{words:?}: {error}");
    }
    Ok(())
}

fn send_by_all_frontends(cluster: &Cluster, id: u64) -> Result<()> {
    let address = &cluster.address(id)?;
    exercise(1, |words| {
        let answer = match words {
            ["sign-up", body] => ask(
                address,
                "POST",
                "/app/passwords/users",
                &[JSON],
                body.as_bytes(),
            )?,
            _ => call(
                address,
                &format!("passwords/{}", words[0]),
                &json!(words[1..]).to_string(),
            )?,
        };
        Ok(if answer.status < 300 {
            String::new()
        } else {
            answer.text()
        })
    })?;
    let (mut socket, _) = tungstenite::client(
        format!("ws://{address}/v1/socket"),
        TcpStream::connect(address)?,
    )?;
    let mut exchange = |request: Value| -> Result<String> {
        socket.send(request.to_string().into())?;
        loop {
            if let tungstenite::Message::Text(text) = socket.read()? {
                return Ok(if text.contains(r#""error""#) {
                    text.to_string()
                } else {
                    String::new()
                });
            }
        }
    };
    exchange(json!({"id": 1, "op": "hello"}))?;
    exercise(2, |words| {
        exchange(json!({"id": 2, "op": "call", "command": words[0], "args": words[1..]}))
    })?;
    let hostctl = cluster.hostctl_directly_at(id)?;
    exercise(3, |words| {
        Ok(hostctl.run(["call"].iter().chain(words))?.stderr)
    })?;

    let (mut resp, mut monitor) = (Resp::to(cluster, id)?, Resp::to(cluster, id)?);
    monitor.ask(&["MONITOR"])?;
    // The other answers are `OK`, `QUEUED` and numbers.
    let error_in = |answer: String| {
        Some(answer)
            .filter(|it| it.contains(' '))
            .unwrap_or_default()
    };
    exercise(4, |words| resp.ask(words).map(error_in))?;
    exercise(5, |words| {
        resp.ask(&["MULTI"])?;
        let queued = error_in(resp.ask(words)?);
        Ok(queued + &error_in(resp.ask(&["EXEC"])?))
    })?;
    let pipeline: Vec<_> = calls(6)
        .iter()
        .flat_map(|it| crate::support::command(&it.0))
        .collect();
    resp.send(pipeline)?;
    exercise(6, |_| resp.answer().map(error_in))?;
    resp.ask(&["ECHO", "the-end"])?;
    let mut line = String::new();
    while !line.contains("the-end") {
        line = monitor.line()?;
        ensure!(!line.contains(SECRET), "{line}");
    }
    Ok(())
}

#[test]
fn no_password_reaches_a_file_of_a_node_or_of_the_archive() {
    story_with(&["passwords"], 0, |cluster| {
        let archive = cluster.directory().join("archive");
        for id in 1..=3 {
            let mut launch = cluster.launch_joining(id)?;
            launch.flags = vec!["--backup-to".into(), archive.display().to_string()];
            cluster.start(launch)?;
        }
        cluster.wait_voters(3)?;
        let follower = cluster.follower()?;
        send_by_all_frontends(cluster, follower)?;
        log_in(&cluster.address(follower)?, "the-last-call", SECRET)?;
        let log = cluster
            .hostctl()
            .ok(["log", "show", "--from", "1", "--count", "1000"])?;
        ensure!(
            log.contains("the-last-call") && !log.contains("attempt users"),
            "{log}"
        );
        wait_for("the upload", WAIT_TIMEOUT, || {
            is_stored(&archive, "the-last-call").unwrap_or(false)
        })?;
        cluster.stop()?;
        ensure!(is_stored(&archive, VISIBLE)? && is_stored(&cluster.data(), VISIBLE)?);
        ensure!(!is_stored(cluster.directory(), SECRET)?);
        Ok(())
    });
}

#[test]
fn an_imported_hash_is_replaced_at_the_next_login() {
    story_with(&["passwords"], 1, |cluster| {
        let (hostctl, address) = (cluster.hostctl(), &cluster.address(1)?);
        let file = cluster.directory().join("users.csv").display().to_string();
        let import = |hash: &str| {
            std::fs::write(
                &file,
                format!("id,email,password\n7,ada@example.com,{hash}\n"),
            )?;
            hostctl.run(["table", "import", "passwords", "users", &file])
        };
        for (value, cause) in [
            ("old secret", "is other text"),
            ("!old secret", "unusable password"),
            ("scrypt$16384$old secret$8$1$AAAA", "unsupported scheme"),
        ] {
            let refusal = import(value)?.stderr;
            let helps = refusal.contains(cause) && refusal.contains("leave the cell empty");
            ensure!(helps && !refusal.contains("old secret"), "{refusal}");
        }
        import(BCRYPT)?.ok()?;
        ensure!(!hostctl.ok(["data", "passwords", "users"])?.contains("$2b$"));
        let stored = || -> Result<String> {
            hostctl.ok([
                "table",
                "export",
                "passwords",
                "users",
                "--secrets",
                "--to",
                &file,
            ])?;
            Ok(std::fs::read_to_string(&file)?)
        };
        ensure!(log_in(address, "ada@example.com", "new secret")?.status == 409);
        ensure!(stored()?.contains(BCRYPT));
        ensure!(log_in(address, "ada@example.com", "old secret")?.status == 200);
        let replaced = stored()?;
        ensure!(
            replaced.contains("$argon2id$v=19$m=19456,t=2,p=1$"),
            "{replaced}"
        );
        ensure!(log_in(address, "ada@example.com", "old secret")?.status == 200);
        ensure!(stored()? == replaced);

        // An export leaves the hashes out, so it cannot replace the table.
        hostctl.ok(["table", "export", "passwords", "users", "--to", &file])?;
        let replace = ["table", "import", "passwords", "users", &file, "--replace"];
        let refusal = hostctl.run(replace)?.stderr;
        ensure!(refusal.contains("export with --secrets"), "{refusal}");
        ensure!(stored()? == replaced);

        // Guesses at the old hash do not delay the owner of a new one.
        let mut guesses = (0..30).flat_map(|_| log_in(address, "ada@example.com", "a guess"));
        ensure!(guesses.any(|it| it.status == 429));
        std::fs::write(&file, format!("id,password\n7,{BCRYPT}\n"))?;
        hostctl.ok(replace[..5].iter().chain(&["--existing", "update"]))?;
        ensure!(log_in(address, "ada@example.com", "old secret")?.status == 200);
        Ok(())
    });
}

#[test]
fn a_retry_is_recognised_and_guesses_are_slowed_down_for_any_account() {
    story_with(&["passwords"], 1, |cluster| {
        let address = &cluster.address(1)?;
        let once = |command: &str, arguments: Value| {
            let (path, headers) = (
                format!("/v1/call/passwords/{command}"),
                [JSON, ("Idempotency-Key", command)],
            );
            ask(
                address,
                "POST",
                &path,
                &headers,
                arguments.to_string().as_bytes(),
            )
            .map(|it| it.status)
        };
        for _ in 0..2 {
            ensure!(
                once(
                    "sign-up",
                    json!({"body": {"id": 1, "email": "ada", "password": SECRET}})
                )? == 200
            );
            ensure!(once("log-in", json!(["ada", SECRET]))? == 200);
        }
        ensure!(once("log-in", json!(["ada", "a guess"]))? == 400);

        for (email, seconds) in [("ada", "1"), ("nobody", "2")] {
            let mut guesses = (0..30).flat_map(|_| log_in(address, email, "a guess"));
            let refusal = guesses.find(|it| it.header("retry-after") == Some(seconds));
            ensure!(refusal.context("guesses are not delayed")?.status == 429);
        }
        wait_for("the delay's end", WAIT_TIMEOUT, || {
            log_in(address, "ada", SECRET).is_ok_and(|it| it.status == 200)
        })?;
        let metrics = get(address, "/metrics")?.text();
        ensure!(
            metrics.contains(r#"hostd_passwords_total{result="right"} 3"#),
            "{metrics}"
        );
        ensure!(
            get(address, "/openapi.json")?
                .text()
                .contains(r#""format":"password""#)
        );
        Ok(())
    });
}

#[test]
fn hostd_dev_prints_neither_a_hash_nor_a_token() -> Result<()> {
    let (artifacts, data) = (Artifacts::locate()?, tempfile::tempdir()?);
    let address = free_address()?.to_string();
    let flag = |name| anyhow::Ok(format!("--plugin={}", artifacts.plugin(name)?.display()));
    let words = [
        "--listen",
        &address,
        "--data",
        &data.path().to_string_lossy(),
        &flag("passwords")?,
        &flag("accounts")?,
    ];
    let terminal = Terminal::open(&artifacts, &words)?;
    terminal.wait_for("ready on")?;
    let hostctl = Hostctl::new(
        &artifacts.hostctl,
        vec![address.clone()],
        &data.path().join("pki"),
    );

    let body = json!({"id": 1, "email": VISIBLE, "password": SECRET});
    hostctl.call(&["sign-up", &body.to_string()])?;
    let line = terminal.wait_for("=>")?;
    ensure!(line.contains("sign-up (secret)  =>  OK"), "{line}");
    let row = terminal.wait_for(VISIBLE)?;
    ensure!(!row.contains("argon2"), "{row}");

    hostctl.call(&["enter", "42", "600"])?;
    let line = terminal.wait_for("enter 42 600  =>")?;
    ensure!(line.contains("hostd_login_***"), "{line}");
    hostctl.call(&["me", "hostd_login_0123abcd"])?;
    let line = terminal.wait_for("a read")?;
    ensure!(
        line.contains("me (secret)  =>") && !line.contains("0123abcd"),
        "{line}"
    );
    Ok(())
}

#[test]
fn the_guesses_of_a_stranger_at_the_same_address_do_not_delay_a_known_browser() {
    story_with(&[], 0, |cluster| {
        let (site, mut launch) = (&free_address()?.to_string(), cluster.launch(1)?);
        launch.flags = vec![format!("--site-listen={site}")];
        cluster.start(launch)?;
        let project = cluster.directory().join("project");
        std::fs::create_dir_all(project.join("dist"))?;
        std::fs::write(project.join("dist/index.html"), "page")?;
        let app = format!(
            "name = 'careless'\nrules = ['default call careless.*', 'jwt::careless:* call careless.*']\n\
             plugins.careless.path = '{}'\nsite.path = 'dist'",
            Artifacts::locate()?.plugin("careless")?.display()
        );
        std::fs::write(project.join("app.toml"), app)?;
        (cluster.hostctl()).ok(["deploy", &project.to_string_lossy(), "--yes"])?;

        let post = |path: &str, body: Value, cookie: &str| {
            let headers = [JSON, ("Sec-Fetch-Site", "same-origin"), ("Cookie", cookie)];
            ask(site, "POST", path, &headers, body.to_string().as_bytes())
        };
        let enter = |password: &str, cookie: &str| {
            let body = json!({"name": "ada", "password": password});
            post("/api/enter", body, cookie)
        };
        let cookies = |answer: HttpResponse| -> Vec<String> {
            let lines = answer.headers.iter().filter(|it| it.0 == "set-cookie");
            let pairs = lines.filter_map(|it| it.1.split(';').next());
            pairs.map(str::to_owned).collect()
        };
        let sign_up = || post("/v1/call/careless/sign-up", json!(["ada", SECRET]), "");
        let of_sign_up = cookies(sign_up()?).concat();
        ensure!(cookies(sign_up()?).is_empty() && cookies(enter("a guess", "")?).is_empty());
        let [login, device] = &cookies(enter(SECRET, "")?)[..] else {
            anyhow::bail!("a login sets two cookies");
        };
        let body = json!({"look": true, "body": {"name": "ada", "password": SECRET}});
        let peeked = post("/v1/call/careless/peek", body, "")?;
        ensure!(peeked.status == 200 && cookies(peeked).is_empty());

        let is_delayed = |cookie: &str| {
            (0..30).any(|_| enter("a guess", cookie).is_ok_and(|it| it.status == 429))
        };
        // Without its cookie, each of these would come within the stranger's delay.
        for own in [&of_sign_up, &format!("{login}; {device}")] {
            ensure!(is_delayed(""));
            ensure!(enter(SECRET, own)?.status == 200);
        }
        let left = cluster.hostctl().call(&["log-out", "ada"])?;
        ensure!(
            left.trim() == "3",
            "the new cookie has ended a login: {left}"
        );
        ensure!(is_delayed(device));
        Ok(())
    });
}

#[test]
fn a_visitor_on_another_machine_sends_no_password_in_clear_text() {
    if !has(&[Tool::IP, Tool::CURL]) {
        return;
    }
    let Some(hosts) = Namespaces::create(1) else {
        skip("this user cannot make network namespaces");
        return;
    };
    story_with(&["passwords", "ticket"], 0, |cluster| {
        let (through, mut launch) = (hosts.through(0), cluster.launch(1)?);
        (launch.listen, launch.through) = (hosts.address(1), hosts.through(1));
        cluster.through.clone_from(&through);
        cluster.start(launch)?;
        cluster
            .hostctl()
            .ok(["policy", "allow", "default", "write", "/"])?;
        let post = |command: &str, body: &str| -> Result<String> {
            let url = format!("http://{}/v1/call/{command}", hosts.address(1));
            let curl = ["curl", "--silent", "--noproxy", "*", "--json", body, &url];
            let output = Command::new(&through[0])
                .args(&through[1..])
                .args(curl)
                .output()?;
            Ok(String::from_utf8(output.stdout)?)
        };
        assert_eq!(post("ticket/ticket", "[]")?.trim(), "1");
        let answer = post("passwords/log-in", r#"["ada@x", "a long password"]"#)?;
        ensure!(answer.contains("--allow-cleartext"), "{answer}");
        Ok(())
    });
}
