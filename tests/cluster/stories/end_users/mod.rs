//! End users log in with the tokens of an independent OpenID provider: the package `oidc-provider` of npm.

mod issuers;
mod logins;
mod ownership;
mod provider;
mod visitors;

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, Tool, WAIT_TIMEOUT, free_address, has, wait_for, wait_for_value};
use serde_json::{Value, json};

use self::provider::Provider;
use crate::support::dashboard::{self, see, submit_login};
use crate::support::http::{HttpResponse, ask, dial, get};
use crate::support::{Resp, command, story_with};

const PAGE: &str = "https://app.example";

/// The audience, algorithm and lifetime of an ordinary token.
const USUAL: &str = "shop:RS256:600";

#[test]
fn end_users_log_in_with_the_tokens_of_an_openid_provider() {
    if !has(&[Tool::NODE, Tool::CHROMIUM]) {
        return;
    }
    story_with(&["kv"], 0, |cluster| {
        let installed = provider::install(cluster.directory())?;
        let issuer = free_address()?;
        let mut launch = cluster.launch(1)?;
        let flags = format!("--jwt-issuer http://{issuer} --jwt-audience shop --cors {PAGE}");
        launch.flags = flags.split(' ').map(str::to_owned).collect();
        cluster.start(launch)?;
        let node = cluster.address(1)?;
        wait_for("the log says that there are no keys", WAIT_TIMEOUT, || {
            let log = cluster.node(1).map(|node| node.log_since_start());
            log.is_ok_and(|log| log.contains("all tokens are refused until"))
        })?;
        ensure!(get(&node, "/readyz")?.status == 200);

        let provider = Provider::start(&installed, issuer)?;
        let ann = provider.token("ann", USUAL)?;
        let without_rules = settled(&node, &ann, "/keys/ann")?;
        ensure!(without_rules.status == 403, "{}", without_rules.text());
        ensure!(get(&node, "/keys/ann")?.status == 401);
        for rule in ["kv.set", "kv.get", "kv.getmedia"] {
            let allow = ["policy", "allow", "jwt:*", "call", rule, "{subject}"];
            cluster.hostctl().ok(allow)?;
        }
        a_page_reaches_only_its_users_key(&node, &ann)?;
        an_end_user_learns_nothing_about_the_cluster(&node, &ann)?;
        every_algorithm_is_verified(&node, &provider)?;
        one_user_has_a_limited_number_of_connections(&node, &provider)?;
        bad_tokens_are_refused_with_the_reason(cluster, &provider)?;

        let for_visitors = ["policy", "allow", "default", "read", "public"];
        cluster.hostctl().ok(for_visitors)?;
        ensure!(get(&node, "/v1/commands")?.status == 403);
        let browser = &mut dashboard::open(&format!("http://{node}/"))?;
        submit_login(browser, "", &ann)?;
        see(browser, "#viewer", "jwt:ann")?;

        provider.rotate()?;
        let newer = provider.token("ann", USUAL)?;
        ensure!(settled(&node, &newer, "/keys/ann")?.status == 200);
        let withdrawn = settled(&node, &ann, "/keys/ann")?;
        ensure!(withdrawn.status == 401, "{}", withdrawn.text());
        see(browser, "#login", "The login of jwt:ann has ended")?;
        drop(provider);
        ensure!(read(&node, &newer, "/keys/ann")?.status == 200);
        Ok(())
    });
}

/// A request of a page.
fn send(node: &str, token: &str, method: &str, path: &str, body: &str) -> Result<HttpResponse> {
    let headers = [
        ("Authorization", &*format!("Bearer {token}")),
        ("Content-Type", "application/json"),
        ("Origin", PAGE),
    ];
    ask(node, method, path, &headers, body.as_bytes())
}

fn read(node: &str, token: &str, path: &str) -> Result<HttpResponse> {
    send(node, token, "GET", path, "")
}

/// The first answer that does not ask for a retry.
fn settled(node: &str, token: &str, path: &str) -> Result<HttpResponse> {
    wait_for_value("the node has asked for the keys", WAIT_TIMEOUT, || {
        let answer = read(node, token, path).ok()?;
        answer.header("retry-after").is_none().then_some(answer)
    })
}

/// Opens a WebSocket, and returns it with the answer to `hello`.
fn hello(node: &str, token: impl Into<Value>) -> Result<(TcpStream, Value)> {
    let mut stream = dial(node)?;
    let handshake = format!(
        "GET /v1/socket HTTP/1.1\r\nHost: {node}\r\nOrigin: {PAGE}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
         Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
    );
    let hello = json!({"id": 1, "op": "hello", "secret": token.into()}).to_string();
    let hello = format!("{hello:126}");
    // A text frame with a length of two bytes and a mask of zeros.
    let length = u16::try_from(hello.len())?.to_be_bytes();
    let frame = [&[0x81, 0xfe][..], &length, &[0; 4], hello.as_bytes()].concat();
    stream.write_all(&[handshake.as_bytes(), &frame].concat())?;
    let mut reader = BufReader::new(&stream);
    while reader.read_line(&mut String::new())? > "\r\n".len() {}
    let mut head = [0; 2];
    reader.read_exact(&mut head)?;
    if head[1] == 126 {
        reader.read_exact(&mut head)?;
    } else {
        head[0] = 0;
    }
    let answer = serde_json::from_reader(reader.take(u16::from_be_bytes(head).into()))?;
    Ok((stream, answer))
}

fn a_page_reaches_only_its_users_key(node: &str, ann: &str) -> Result<()> {
    for path in ["/v1/call/kv/set", "/v1/live/kv/get"] {
        let headers = [("Origin", PAGE), ("Access-Control-Request-Method", "GET")];
        let preflight = ask(node, "OPTIONS", path, &headers, b"")?;
        let allowed = preflight.header("access-control-allow-headers");
        ensure!(allowed.is_some_and(|allowed| allowed.contains("Authorization")));
    }
    for (arguments, status) in [(r#"["ann", "1"]"#, 200), (r#"["bob", "1"]"#, 403)] {
        let answer = send(node, ann, "POST", "/v1/call/kv/set", arguments)?;
        ensure!(answer.status == status, "{arguments}: {}", answer.text());
        ensure!(answer.header("access-control-allow-origin") == Some(PAGE));
    }
    for path in ["/keys/bob", "/v1/live/kv/get?arg=bob", "/v1/watch/kv"] {
        let answer = read(node, ann, path)?;
        ensure!(answer.status == 403, "{path}: {}", answer.text());
    }
    Ok(())
}

fn an_end_user_learns_nothing_about_the_cluster(node: &str, ann: &str) -> Result<()> {
    for path in [
        "/metrics",
        "/openapi.json",
        "/v1/commands",
        "/v1/plugins",
        "/v1/policy",
        "/v1/schema/kv",
        "/v1/status",
    ] {
        let answer = read(node, ann, path)?;
        ensure!(answer.status == 403, "{path}: {}", answer.text());
    }
    let (_, answer) = hello(node, ann)?;
    ensure!(answer["result"]["members"] == json!([]), "{answer}");
    Ok(())
}

fn every_algorithm_is_verified(node: &str, provider: &Provider) -> Result<()> {
    for algorithm in "RS256 RS384 RS512 PS256 PS384 PS512 ES256 ES384 EdDSA".split(' ') {
        let resource = format!("shop:{algorithm}:600");
        let (ann, bob) = (
            provider.token("ann", &resource)?,
            provider.token("bob", &resource)?,
        );
        let answer = read(node, &ann, "/keys/ann")?;
        ensure!(answer.status == 200, "{algorithm}: {}", answer.text());
        let (ann, bob): (Vec<_>, Vec<_>) = (ann.split('.').collect(), bob.split('.').collect());
        let answer = read(node, &[ann[0], ann[1], bob[2]].join("."), "/keys/ann")?;
        ensure!(
            answer.text().contains("signature is wrong"),
            "{algorithm}: {}",
            answer.text()
        );
    }
    Ok(())
}

fn one_user_has_a_limited_number_of_connections(node: &str, provider: &Provider) -> Result<()> {
    let (ann, bob) = (provider.token("ann", USUAL)?, provider.token("bob", USUAL)?);
    let mut sockets = Vec::new();
    for _ in 0..256 {
        let (socket, answer) = hello(node, &*bob)?;
        ensure!(answer["result"].is_object(), "{answer}");
        sockets.push(socket);
    }
    ensure!(hello(node, &*bob)?.1["error"]["code"] == "overloaded");
    ensure!(read(node, &bob, "/keys/bob")?.status == 429);
    ensure!(read(node, &ann, "/keys/ann")?.status == 200);
    drop(sockets);
    ensure!(settled(node, &bob, "/v1/call/kv/get?arg=bob")?.status == 200);
    Ok(())
}

fn bad_tokens_are_refused_with_the_reason(
    cluster: &mut Cluster,
    provider: &Provider,
) -> Result<()> {
    let node = cluster.address(1)?;
    let brief = provider.token("ann", "shop:RS256:1")?;
    wait_for("the token has expired", WAIT_TIMEOUT, || {
        read(&node, &brief, "/keys/ann").is_ok_and(|answer| answer.status == 401)
    })?;
    let foreign = provider.token("ann", "bank:RS256:600")?;
    let refused_log = cluster.data().join("node-1/refused.log");
    let audited = || std::fs::read_to_string(&refused_log).unwrap_or_default();
    for (token, reason) in [(&brief, "has expired"), (&foreign, "audience")] {
        let answer = read(&node, token, "/keys/ann")?;
        ensure!(
            answer.status == 401 && answer.text().contains(reason),
            "{}",
            answer.text()
        );
        let challenge = answer.header("www-authenticate");
        ensure!(challenge.is_some_and(|challenge| challenge.starts_with("Bearer")));
        let (_, answer) = hello(&node, token.as_str())?;
        ensure!(answer["error"]["code"] == "unauthenticated", "{answer}");
        wait_for("the audit log has the reason", WAIT_TIMEOUT, || {
            audited().contains(reason)
        })?;
        let logs = audited() + &cluster.node(1)?.log_since_start();
        ensure!(token.split('.').all(|part| !logs.contains(part)));
    }
    let mut resp = Resp::to(cluster, 1)?;
    resp.send(command(&[
        b"auth",
        provider.token("ann", USUAL)?.as_bytes(),
    ]))?;
    ensure!(resp.answer()?.starts_with('-'), "RESP takes no tokens");
    Ok(())
}
