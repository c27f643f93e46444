//! A sender whose endpoint needs access tokens.

use base64::prelude::{BASE64_STANDARD, Engine as _};

use super::rig::Answer::Body;
use super::rig::TOKEN_URL;
use super::*;

const FIRST: Answer = Body(
    200,
    r#"{"access_token":"first","token_type":"Bearer","expires_in":100}"#,
);
const SECOND: Answer = Body(
    200,
    r#"{"access_token":"second","token_type":"bearer","expires_in":"100"}"#,
);

/// Any failure that counted as an attempt would end its request.
fn start(more: &[(&str, &str)]) -> Rig {
    let settings = Endpoint {
        attempts_max: Some(1),
        ..endpoint()
    };
    let rig = Rig::start(settings, |_| Status(200));
    std::fs::write(rig.secrets.path().join("secret"), "hunter2+/~\n").unwrap();
    let options = [
        ("oauth-token-url", TOKEN_URL),
        ("oauth-client-id", "my:shop"),
        ("oauth-secret-file", "secret"),
    ];
    rig.order(|orders| orders.options = Arc::new(options.iter().chain(more).copied().collect()));
    rig.world().token = FIRST;
    rig
}

/// Makes a request after so many seconds. Returns its token, and how many were asked for so far.
async fn token_after(rig: &Rig, seconds: u64) -> (String, usize) {
    pass(seconds * 1_000).await;
    rig.add(1, "/");
    pass(20).await;
    assert!(rig.world().ready.is_empty());
    let header = rig.header("authorization").unwrap();
    (
        header.strip_prefix("Bearer ").unwrap().into(),
        rig.world().token_requests.len(),
    )
}

#[tokio::test(start_paused = true)]
async fn the_client_authenticates_in_the_header_or_in_the_body() {
    let asked = async |options: &[(&str, &str)]| {
        let rig = start(options);
        token_after(&rig, 0).await;
        let request = rig.world().token_requests.remove(0);
        (
            BTreeMap::from_iter(request.headers).remove("authorization"),
            request.body,
        )
    };
    let (header, body) = asked(&[("oauth-scope", "a b"), ("oauth-audience", "urn:c")]).await;
    let pair = BASE64_STANDARD.encode("my%3Ashop:hunter2%2B%2F~");
    assert_eq!(header, Some(format!("Basic {pair}")));
    assert_eq!(
        body,
        "grant_type=client_credentials&scope=a%20b&audience=urn%3Ac"
    );
    let (header, body) = asked(&[("oauth-auth", "post")]).await;
    assert_eq!(header, None);
    assert_eq!(
        body,
        "grant_type=client_credentials&client_id=my%3Ashop&client_secret=hunter2%2B%2F~"
    );
}

#[tokio::test(start_paused = true)]
async fn a_token_is_shared_and_renewed_before_it_expires() {
    let rig = start(&[]);
    pass(1_000).await;
    assert!(rig.world().token_requests.is_empty());
    rig.add(100, "/");
    assert_eq!(token_after(&rig, 70).await, ("first".into(), 1));
    rig.world().token = Status(503);
    assert_eq!(token_after(&rig, 10).await, ("first".into(), 2));
    rig.world().token = SECOND;
    assert_eq!(token_after(&rig, 5).await, ("first".into(), 3));
    assert_eq!(token_after(&rig, 0).await, ("second".into(), 3));
    rig.world().token = FIRST;
    assert_eq!(token_after(&rig, 100).await, ("first".into(), 4));
    rig.world().token = SECOND;
    rig.order(|orders| orders.endpoint = Arc::new(endpoint()));
    assert_eq!(token_after(&rig, 0).await, ("second".into(), 5));
}

#[tokio::test(start_paused = true)]
async fn a_401_is_the_response_only_if_a_new_token_gets_it_too() {
    for (later, status) in [
        ((|_| Status(200)) as fn(&str) -> Answer, 200),
        (|_| Status(401), 401),
    ] {
        let rig = start(&[]);
        rig.world().answer = |_| Status(401);
        rig.add(10, "/");
        pass(100).await;
        rig.world().answer = later;
        rig.world().token = SECOND;
        pass(60_000).await;
        assert_eq!(rig.counts(), (20, 10));
        assert_eq!(rig.header("authorization").unwrap(), "Bearer second");
        let world = rig.world();
        assert_eq!(world.token_requests.len(), 2);
        for delivery in &world.logged {
            assert_eq!(
                (delivery.attempts, delivery.outcome.as_ref().unwrap().status),
                (1, status)
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn requests_wait_while_the_token_service_fails() {
    for (failure, advice, asked) in [
        (
            Body(
                401,
                r#"{"error":"invalid_client","error_description":"hunter2"}"#,
            ),
            "--oauth-auth",
            6,
        ),
        (
            Body(400, r#"{"error":"invalid_scope"}"#),
            "--oauth-scope",
            6,
        ),
        (Body(200, r#"{"error":"hunter2"}"#), "--oauth-token-url", 6),
        (Body(200, r#"{"access_token":"a\nb"}"#), "no token", 6),
        (Body(200, "<html>"), "no token", 6),
        (RetryAfter(429, "70"), "429", 1),
        (Refuse, "cannot connect", 6),
        (Hang, "30s", 2),
    ] {
        let rig = start(&[]);
        rig.world().token = failure;
        rig.add(3, "/");
        pass(60_000).await;
        assert_eq!(rig.counts(), (0, 0));
        let error = rig.ask(Message::LastError).await.flatten().unwrap();
        assert!(
            error.contains(advice) && !error.contains("hunter2"),
            "{error}"
        );
        assert_eq!(rig.world().token_requests.len(), asked, "{error}");
        rig.world().token = FIRST;
        pass(30_000).await;
        assert_eq!(rig.counts(), (3, 3));
        assert_eq!(rig.ask(Message::LastError).await, Some(None));
    }
}
