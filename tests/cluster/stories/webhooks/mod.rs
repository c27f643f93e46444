//! Signed routes get deliveries that the libraries of Standard Webhooks, Stripe and GitHub have signed. The handlers of
//! the plugin `web` answer with the number of deliveries that have taken effect.

mod sender;

use std::fs;
use std::path::Path;

use anyhow::Result;
use cluster_tests::{Cluster, Tool, WAIT_TIMEOUT, has, wait_for};
use sender::Sender;

use crate::support::http::call;
use crate::support::{Resp, reason, story_with};

const STYLES: [&str; 3] = ["standard", "stripe", "github"];
const SECRET: &str = "whsec_dGhlIGZpcnN0IHNlY3JldCBvZiB0ZXN0cw==";
const NEXT_SECRET: &str = "whsec_dGhlIG5leHQgc2VjcmV0IG9mIHRlc3Rz";

/// Its signature holds only if no byte is changed.
const BODY: &str = "{ \"title\":  \"Größe 📦\",\r\n\"n\": 1.0 }\n";

#[test]
fn signed_deliveries_are_verified_and_take_effect_once() {
    if !has(&[Tool::NODE]) {
        return;
    }
    story_with(&["web"], 0, |cluster| {
        let secrets = cluster.directory().join("secrets");
        fs::create_dir(&secrets)?;
        for (style, id) in STYLES.into_iter().zip(1..) {
            fs::write(secrets.join(style), format!("{SECRET}\n"))?;
            let mut launch = cluster.launch(id)?;
            launch.join = cluster.addresses();
            launch
                .flags
                .push(format!("--webhook-secrets={}", secrets.display()));
            cluster.start(launch)?;
        }
        cluster.wait_voters(3)?;
        let node = &cluster.address(cluster.follower()?)?;
        let sender = &mut Sender::start(cluster.directory(), SECRET)?;
        wrong_signatures_are_refused(cluster, sender)?;
        duplicates_get_the_first_answer(cluster, sender)?;
        the_id_of_a_standard_webhook_is_content(node, sender)?;
        files_are_read_for_each_delivery(node, sender, &secrets)?;
        only_the_route_reaches_a_handler(cluster)?;
        a_refused_delivery_can_succeed_later(cluster, node, sender)?;
        deliveries_outlast_the_leader(cluster, sender)?;
        an_event_of_github_can_recur(cluster, sender)
    });
}

fn wrong_signatures_are_refused(cluster: &mut Cluster, sender: &mut Sender) -> Result<()> {
    let node = &cluster.address(1)?;
    for style in STYLES {
        let mut delivery = sender.sign(style, "refused", 0)?;
        let (name, value) = delivery.signature();
        for wrong in ["", &value[..value.len() - 4]] {
            delivery.with(name, wrong).gets(node, 401, "signature");
        }
        delivery.body.push(' ');
        delivery.gets(node, 401, "no signature matches");
        delivery.headers.clear();
        delivery.gets(node, 401, "is missing");
    }
    for (style, age) in [("standard", 400), ("standard", -400), ("stripe", 400)] {
        sender
            .sign(style, "refused", age)?
            .gets(node, 401, "this node's clock");
    }
    let log = cluster.hostctl().ok(["log", "show"])?;
    assert!(!log.contains("webhook:"), "{log}");
    let audit = cluster.data().join("node-1/refused.log");
    wait_for("all refusals are audited", WAIT_TIMEOUT, || {
        fs::read_to_string(&audit).is_ok_and(|it| it.matches("\"webhook:").count() == 15)
    })
    .map(drop)
}

fn duplicates_get_the_first_answer(cluster: &Cluster, sender: &mut Sender) -> Result<()> {
    let mut private = vec![SECRET[6..].to_owned()];
    let others = [
        "v1a,AAAA v1,AAAA ",
        &format!("v0=00,v1={:064},", 0),
        "sha1=00,",
    ];
    for ((style, answer), other) in STYLES.into_iter().zip(["1", "2", "3"]).zip(others) {
        for (node, age) in cluster.addresses().iter().zip([200, 0, -200]) {
            let delivery = sender.sign(style, BODY, age)?;
            delivery.gets(node, 200, answer);
            let (name, value) = delivery.signature();
            private.push(value[value.len() - 40..].into());
            let mut copy = delivery.with(name, &format!("{other}{value}"));
            for unsigned in ["x-github-event", "idempotency-key", "authorization", "Host"] {
                copy = copy.with(unsigned, "other");
            }
            copy.gets(node, 200, answer);
        }
    }
    let log = cluster.hostctl().ok(["log", "show", "-o", "json"])?;
    assert!(log.contains("\"webhook:github\""), "{log}");
    assert!(private.iter().all(|it| !log.contains(it)), "{log}");
    Ok(())
}

fn the_id_of_a_standard_webhook_is_content(node: &str, sender: &mut Sender) -> Result<()> {
    let mut svix = sender.sign("standard", BODY, 0)?;
    svix.with("webhook-id", "msg_2")
        .gets(node, 401, "no signature matches");
    let renamed = svix
        .headers
        .into_iter()
        .map(|it| (it.0.replace("webhook", "svix"), it.1));
    svix.headers = renamed.collect();
    svix.with("webhook-id", "msg_2").gets(node, 200, "1");
    sender.id = "msg.1700000000";
    sender
        .sign("standard", BODY, 0)?
        .gets(node, 401, "after a dot");
    sender.id = "msg.2";
    sender.sign("standard", BODY, 0)?.gets(node, 200, "4");
    Ok(())
}

fn files_are_read_for_each_delivery(node: &str, sender: &mut Sender, secrets: &Path) -> Result<()> {
    let old = sender.sign("github", BODY, 0)?;
    sender.secret = NEXT_SECRET;
    let (new, file) = (sender.sign("github", BODY, 0)?, secrets.join("github"));
    new.gets(node, 401, "no signature matches");
    let both = format!("\u{feff}{NEXT_SECRET} \r\n\r\n# old\r\n\u{feff}{SECRET}");
    let utf16: Vec<u8> = both.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [both.as_bytes(), &utf16] {
        fs::write(&file, bytes)?;
        old.gets(node, 200, "3");
        new.gets(node, 200, "3");
    }
    for (bytes, why) in [
        (&b" \n# none"[..], "1 to 16 secrets"),
        (&utf16[2..], "not UTF-8"),
    ] {
        fs::write(&file, bytes)?;
        new.gets(node, 503, why);
    }
    fs::remove_file(&file)?;
    new.gets(node, 503, "'github' of --webhook-secrets");
    fs::write(&file, NEXT_SECRET)?;
    old.gets(node, 401, "no signature matches");
    Ok(())
}

fn only_the_route_reaches_a_handler(cluster: &Cluster) -> Result<()> {
    let refused = cluster
        .hostctl()
        .run(["call", "web.stripe", "x"])?
        .refused(5, "permission_denied")?;
    assert!(refused.contains("POST /app/web/hooks/stripe"), "{refused}");
    for arguments in [r#"["x"]"#, r#"{"body":"eA=="}"#] {
        assert_eq!(
            call(&cluster.address(1)?, "web/stripe", arguments)?.status,
            403
        );
    }
    let mut resp = Resp::to(cluster, 2)?;
    assert!(resp.ask(&["web.stripe", "x"])?.contains("NOPERM"));
    resp.ask(&["MULTI"])?;
    let answers = resp.ask(&["web.stripe", "x"])? + &resp.ask(&["EXEC"])?;
    assert!(answers.contains("handles a webhook"), "{answers}");
    Ok(())
}

fn a_refused_delivery_can_succeed_later(
    cluster: &Cluster,
    node: &str,
    sender: &mut Sender,
) -> Result<()> {
    let hostctl = |line: &str| cluster.hostctl().ok(line.split(' '));
    let delivery = sender.sign("github", &"large ".repeat(50_000), 0)?;
    hostctl("call set-broken hooks true")?;
    delivery.gets(node, 409, "as asked");
    hostctl("call set-broken hooks false")?;
    hostctl("plugin limits once_keys_max=4")?;
    delivery.gets(node, 503, "hostctl plugin limits once_keys_max");
    hostctl("plugin limits once_keys_max=default")?;
    hostctl("policy allow admin admin")?;
    delivery.gets(node, 403, "call web.github");
    hostctl("policy allow webhook:github call web.github")?;
    delivery.gets(node, 200, "5");
    Ok(())
}

fn deliveries_outlast_the_leader(cluster: &mut Cluster, sender: &mut Sender) -> Result<()> {
    cluster.compare_digests()?;
    let leader = cluster.wait_leader()?;
    cluster.node(leader)?.kill()?;
    cluster.restart(leader)?;
    cluster.wait_leader()?;
    for node in &cluster.addresses() {
        sender.sign("github", BODY, 0)?.gets(node, 200, "3");
        sender.sign("github", "last", 0)?.gets(node, 200, "6");
    }
    cluster.compare_digests().map(drop)
}

fn an_event_of_github_can_recur(cluster: &Cluster, sender: &mut Sender) -> Result<()> {
    let delivery = sender.sign("github", "removed", 0)?;
    for node in &cluster.addresses() {
        for (id, answer) in [("a", "7"), ("b", "8")] {
            delivery
                .with("X-GitHub-Delivery", id)
                .gets(node, 200, answer);
        }
    }
    Ok(())
}

#[test]
fn the_directory_of_secrets_is_apart_from_other_files() {
    story_with(&["web"], 0, |cluster| {
        let (all, shared) = (
            cluster.directory().to_owned(),
            cluster.directory().join("shared"),
        );
        for (directory, why) in [
            (&all, "has files of --data"),
            (&shared, "has files of --webhook-secrets"),
        ] {
            let mut launch = cluster.launch(1)?;
            launch
                .flags
                .push(format!("--webhook-secrets={}", directory.display()));
            launch
                .flags
                .push(format!("--endpoint-secrets={}", shared.display()));
            let node = cluster.spawn(launch)?;
            assert_eq!(node.wait_exit(WAIT_TIMEOUT)?, Some(2));
            assert!(reason(&node.log_since_start()).contains(why));
            cluster.forget(1);
        }
        Ok(())
    });
}
