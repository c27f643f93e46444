//! The users of a plugin that is the cluster's only issuer.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Cluster, WAIT_TIMEOUT, wait_for};
use serde_json::json;
use tokio_tungstenite::tungstenite::{self, Message, WebSocket};

use super::issuers::Issuer;
use crate::support::http::{HttpResponse, ask, dial, get};
use crate::support::story_with;

const ENDED: &str = "login has ended";

fn allow(cluster: &Cluster, rule: &str) -> Result<String> {
    cluster
        .hostctl()
        .ok(["policy", "allow"].into_iter().chain(rule.split(' ')))
}

fn allow_users(cluster: &Cluster) -> Result<()> {
    for rule in [
        "default call accounts.enter",
        "jwt::accounts:* call accounts.*",
        "jwt::accounts:* exact read notes/{sub}",
    ] {
        allow(cluster, rule)?;
    }
    Ok(())
}

fn enter(node: &str, user: &str) -> Result<String> {
    let path = format!("/app/accounts/enter?user={user}&seconds=600");
    let answer = ask(node, "POST", &path, &[], b"")?;
    let token = answer.json()?.as_str().map(str::to_owned);
    token.with_context(|| answer.text())
}

fn send(node: &str, authorization: &str, method: &str, path: &str) -> Result<HttpResponse> {
    let path = format!("/app/accounts{path}");
    ask(
        node,
        method,
        &path,
        &[("Authorization", authorization)],
        b"",
    )
}

fn me(node: &str, token: &str) -> Result<HttpResponse> {
    send(node, &format!("Bearer {token}"), "GET", "/me")
}

fn open_socket(node: &str, token: &str) -> Result<WebSocket<TcpStream>> {
    let (mut socket, _) = tungstenite::client(format!("ws://{node}/v1/socket"), dial(node)?)?;
    socket.send(Message::text(
        json!({"id": 1, "op": "hello", "secret": token}).to_string(),
    ))?;
    let answer = socket.read()?.into_text()?;
    ensure!(answer.contains(r#""result""#), "{answer}");
    Ok(socket)
}

/// The messages until the node closes a WebSocket, and its reason.
fn rest_of(mut socket: WebSocket<TcpStream>) -> Result<String> {
    let mut all = String::new();
    loop {
        match socket.read()? {
            Message::Close(frame) => return Ok(all + &frame.context("no reason")?.reason),
            message => all += message.to_text()?,
        }
    }
}

/// An event stream whose head has arrived.
fn open_stream(node: &str, token: &str, path: &str) -> Result<TcpStream> {
    let mut stream = dial(node)?;
    write!(
        stream,
        "GET {path} HTTP/1.1\r\nHost: {node}\r\nConnection: close\r\nAuthorization: Bearer {token}\r\n\r\n"
    )?;
    let mut status = [0; 12];
    stream.read_exact(&mut status)?;
    ensure!(
        status.ends_with(b"200"),
        "{path}: {}",
        status.escape_ascii()
    );
    Ok(stream)
}

#[test]
fn a_login_works_on_every_node_and_a_logout_ends_it_on_all() {
    story_with(&["accounts"], 3, |cluster| {
        let nodes = cluster.addresses();
        ensure!(
            get(&nodes[0], "/app/accounts/me")?.status == 401,
            "loopback is no admin beside an issuer"
        );
        allow_users(cluster)?;
        for node in &nodes {
            wait_for("the node has the rules", WAIT_TIMEOUT, || {
                get(node, "/v1/whoami").is_ok_and(|it| it.status == 200)
            })?;
        }
        for (number, node) in nodes.iter().enumerate() {
            let (token, next) = (enter(node, "42")?, &nodes[(number + 1) % 3]);
            for scheme in ["Bearer", "Token"] {
                let get = |path| send(next, &format!("{scheme} {token}"), "GET", path);
                ensure!(get("/me?login-token=x")?.status == 400);
                let answer = get("/me")?;
                ensure!(
                    answer.json()? == format!("42 author {token}"),
                    "{}",
                    answer.text()
                );
            }
            ensure!(me(next, &token)?.header("cache-control") == Some("no-store"));
            let other_login = open_socket(next, &enter(node, "42")?)?;
            let (mut own, idle) = (open_socket(node, &token)?, open_socket(next, &token)?);
            let streams = ["/v1/live/accounts/me", "/v1/watch/accounts?prefix=notes/42"]
                .map(|path| open_stream(next, &token, path));

            own.send(Message::text(
                json!({"id": 2, "op": "call", "command": "leave"}).to_string(),
            ))?;
            let rest = rest_of(own)?;
            ensure!(
                rest.contains(r#""result""#) && rest.contains(ENDED),
                "{rest}"
            );
            for node in &nodes {
                let write = send(node, &format!("Bearer {token}"), "PUT", "/notes/42?text=a")?;
                for answer in [write, me(node, &token)?] {
                    ensure!(
                        answer.status == 401 && answer.text().contains(ENDED),
                        "{}",
                        answer.text()
                    );
                }
            }
            ensure!(rest_of(idle)?.contains(ENDED));
            for stream in streams {
                let events = std::io::read_to_string(stream?)?;
                ensure!(events.contains("unauthenticated"), "{events}");
            }
            let ended = cluster
                .hostctl()
                .ok(["user", "log-out", "accounts", "42"])?;
            ensure!(ended.trim() == "logins ended: 1", "{ended}");
            ensure!(rest_of(other_login)?.contains(ENDED));
        }
        ensure!(
            get(&nodes[0], "/v1/commands")?.status == 403,
            "visitors list nothing"
        );
        ensure!(me(&nodes[1], "hostd_login_0123")?.status == 401);
        let log = cluster.hostctl().ok(["log", "show", "-o", "json"])?;
        ensure!(log.contains("hostd_login_*"), "{log}");
        ensure!(
            log.matches("hostd_login_").count() == log.matches("hostd_login_*").count(),
            "{log}"
        );
        Ok(())
    });
}

#[test]
fn a_plugin_logs_in_neither_an_admin_nor_the_user_of_a_provider() {
    story_with(&["accounts"], 1, |cluster| {
        allow_users(cluster)?;
        allow(cluster, "jwt::accounts:boss admin")?;
        let node = cluster.address(1)?;
        let answer = me(&node, &enter(&node, "boss")?)?;
        ensure!(
            answer.status == 401 && answer.text().contains("admin"),
            "{}",
            answer.text()
        );

        let (token, issuer) = (enter(&node, "42")?, Issuer::new(cluster, b'a')?);
        cluster.node(1)?.launch.flags = vec![issuer.flag("name=accounts,audience=shop")];
        cluster.node(1)?.kill()?;
        cluster.restart(1)?;
        for token in [token, issuer.token(json!({"sub": "42", "aud": "shop"}))] {
            let answer = me(&node, &token)?;
            ensure!(
                answer.status == 401 && answer.text().contains("both named"),
                "{}",
                answer.text()
            );
        }
        Ok(())
    });
}
