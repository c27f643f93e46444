//! What the outbox refuses of plugins and of operators.

use hostd_protocol::Request;
use hostd_protocol::outbox::{Endpoint, EndpointOptions, HttpRequest, OutboxChange, check_path};
use rand_xoshiro::Xoshiro256PlusPlus;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};

#[test]
fn paths_that_could_leave_the_base_url_are_refused() {
    let refused = "x @evil.example :80 .evil //evil /a//b /.. /. /a/../b /%2e%2E/ /.%2e /%252e%252e /%25%32%65%25%32%65 \
        /..;x/ /..%3b /a%2f..%2fb /a%5c..%5cb /..%3f /..%20/ /%c0%ae%c0%ae /%u002e /% /a\\b /a#b ?a#b /%0d%0a /%00 /ä";
    let lines = ["/a b", "/a\r\nhost: b", "?a\nb", "/\t", "/\0"];
    for path in refused.split_whitespace().chain(lines) {
        assert!(check_path(path).is_err(), "{path}");
    }
    let allowed = "/ /a/ ?a=b /users/@me /a..b/.well-known /v1;x=1 /a%2Fb/%C3%A4%20 /?to=https://a/../b&c[]=%0A";
    for path in allowed.split_whitespace().chain([""]) {
        assert_eq!(check_path(path), Ok(()), "{path}");
    }
}

fn decode_once(text: &[u8]) -> Vec<u8> {
    let digits = text
        .get(1..3)
        .filter(|it| it.iter().all(u8::is_ascii_hexdigit));
    match (text.first(), digits) {
        (None, _) => Vec::new(),
        (Some(b'%'), Some(digits)) => {
            let byte = u8::from_str_radix(str::from_utf8(digits).unwrap(), 16).unwrap();
            [vec![byte], decode_once(&text[3..])].concat()
        }
        (Some(byte), _) => [vec![*byte], decode_once(&text[1..])].concat(),
    }
}

#[test]
fn no_accepted_path_climbs_however_often_it_is_decoded() {
    let pieces = "/ / . . %2e %2E %2f %5c %25 % 2 e 5 %32 %65 ; %3b ? %3f a @ %0a \\ #";
    let pieces: Vec<_> = pieces.split(' ').collect();
    let mut random = Xoshiro256PlusPlus::seed_from_u64(1);
    let mut accepted = 0;
    for _ in 0..50_000 {
        let count = random.next_u32() % 7;
        let chosen = (0..count).map(|_| pieces[random.next_u32() as usize % pieces.len()]);
        let path: String = std::iter::once("/").chain(chosen).collect();
        if check_path(&path).is_err() {
            continue;
        }
        accepted += 1;
        let mut seen = path.split('?').next().unwrap().as_bytes().to_vec();
        for _ in 0..4 {
            assert!(!seen.contains(&b'\n'), "{path}");
            for segment in seen.split(|byte| b"/\\".contains(byte)) {
                let name = segment.split(|byte| b";?".contains(byte)).next().unwrap();
                assert_ne!(name, b"..", "{path}");
            }
            seen = decode_once(&seen);
        }
    }
    assert!(accepted > 10_000, "{accepted}");
}

#[test]
fn a_header_cannot_add_a_line_or_redirect_its_request() {
    let check = |name: &str, value: &str| {
        let request = HttpRequest {
            method: "POST".into(),
            path: String::new(),
            headers: vec![(name.into(), value.into())],
            body: Vec::new().into(),
            idempotency_key: String::new(),
        };
        request.check()
    };
    let names = "host content-length content_length transfer-encoding connection upgrade te trailer expect \
        proxy-authorization idempotency-key x-http-method-override x_original_url x-forwarded-host a:b :path ä";
    for name in names.split_whitespace().chain(["", "a b", "a\r\nb"]) {
        assert!(check(name, "1").is_err(), "{name}");
    }
    for value in ["private\r\nhost: b", "private\n", "private\0", "privateä"] {
        assert!(
            !check("x-mine", value)
                .unwrap_err()
                .message
                .contains("private")
        );
    }
    for name in ["content-type", "authorization", "tenant", "hostd-session"] {
        assert_eq!(check(name, "a b;\tc=\"d\""), Ok(()));
    }
}

fn at(url: &str) -> Endpoint {
    Endpoint::new("api", vec![url.into()])
}

#[test]
fn a_url_has_a_host_and_no_credential() {
    let allowed = "https://example.com http://127.0.0.1:8080/ http://[::1] https://[::1]:1/v1/a@b http://my_service.";
    for url in allowed.split(' ') {
        assert_eq!(at(url).check(), Ok(()), "{url}");
    }
    let refused = "example.com ftp://a http:// http:///a http://a:private@b http://a?private http://a/#b http://a:0 \
        http://a:65536 http://a: http://::1 http://[a] http://a\\b http://a/.. http://ä";
    for url in refused.split_whitespace() {
        assert!(!at(url).check().expect_err(url).contains("private"));
    }
}

#[test]
fn wrong_settings_name_their_flag_and_show_no_secret() {
    fn header(name: &str, value: &str) -> Vec<(String, String)> {
        vec![(name.into(), value.into())]
    }
    type Spoil = fn(&mut Endpoint);
    let cases: [(Spoil, &str); 11] = [
        (|it| it.name = "a\nb".into(), "'a?b'"),
        (|it| it.urls.clear(), "URLs"),
        (
            |it| it.headers = header("authorization", "private"),
            "--secret-header authorization=FILE",
        ),
        (
            |it| it.headers = header("x-api-key", "private"),
            "--secret-header",
        ),
        (
            |it| it.secret_headers = header("a", "../private"),
            "--secret-header",
        ),
        (
            |it| it.signing_secret = Some("/etc/private".into()),
            "--sign-with",
        ),
        (
            |it| it.client_certificate = Some("..".into()),
            "--client-certificate",
        ),
        (
            |it| it.ca = Some("-----BEGIN PRIVATE KEY-----".into()),
            "--ca",
        ),
        (|it| it.concurrency = 0, "--concurrency"),
        (|it| it.attempts_max = Some(0), "--attempts"),
        (|it| it.response_bytes_max = u64::MAX, "--max-response"),
    ];
    for (spoil, words) in cases {
        let mut endpoint = at("https://example.com");
        spoil(&mut endpoint);
        let message = endpoint.check().unwrap_err();
        assert!(message.contains(words), "{message}");
        assert!(
            !message.replace("private key", "").contains("private"),
            "{message}"
        );
    }
}

#[test]
fn a_change_is_shown_without_headers_and_paths() {
    let mut endpoint = at("https://example.com/hooks/private");
    endpoint.headers.push(("x-tenant".into(), "private".into()));
    endpoint.plugins.insert("shop".into());
    let change = OutboxChange::SetEndpoint(endpoint);
    let line = Request::ChangeOutbox(change.into()).operation().audit;
    assert_eq!(line, "endpoint add api https://example.com --plugin shop");
    assert_eq!(
        OutboxChange::SetEndpoint(at("http://a:private@b")).subject(),
        "api"
    );
}

#[test]
fn a_rate_is_a_number_per_period() {
    let options = |rate: &str| EndpointOptions::from_iter([(EndpointOptions::RATE, rate)]);
    for (text, expected) in [
        ("100/s", (100, 1)),
        ("600/m", (600, 60)),
        ("40/10s", (40, 10)),
        ("1/24h", (1, 86_400)),
    ] {
        let rate = options(text).rate().unwrap();
        assert_eq!((rate.attempts, rate.period.as_secs()), expected);
    }
    let endpoint = Endpoint::new("api", vec!["https://example.org".into()]);
    for wrong in "100 0/s /s 1/ 1/10 1/0s 1/2d 1.5/s +1/s 1/ms 1000001/s none".split(' ') {
        let error = options(wrong).check(&endpoint).unwrap_err();
        assert!(error.starts_with("--rate: write"), "{wrong}: {error}");
    }
}
