//! The store for a bucket, against scripted answers on loopback. A story runs it against a real server.

use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use super::{assert_every_request_fails, list, put};
use crate::location::bucket::Endpoint;
use crate::location::http::hedged;
use crate::location::s3::S3;
use crate::{Access, Store as _, wait};

struct Server(TcpListener);

impl Server {
    fn new() -> Self {
        Self(TcpListener::bind("127.0.0.1:0").unwrap())
    }

    fn url(&self, scheme: &str) -> String {
        format!("{scheme}://{}", self.0.local_addr().unwrap())
    }

    fn open(&self, options: &str, variables: &[(&str, &str)]) -> io::Result<S3> {
        let url = self.url("http");
        let usual = [
            ("AWS_ENDPOINT_URL", &*url),
            // Even if the check for keys breaks, no request leaves this test.
            ("AWS_METADATA_ENDPOINT", &*url),
            ("AWS_ACCESS_KEY_ID", "id\n"),
            ("AWS_SECRET_ACCESS_KEY", "secret"),
            ("AWS_SESSION_TOKEN", "hunter2"),
        ];
        let all = usual
            .iter()
            .chain(variables)
            .map(|&(name, value)| (name.into(), value.into()));
        S3::open(
            &format!("bucket/my app{options}").parse().unwrap(),
            Access::Write,
            all.collect(),
        )
    }

    fn accept(&self) -> TcpStream {
        self.0.accept().unwrap().0
    }

    /// Gives these answers in the background, and returns the heads of their requests.
    fn script(self, answers: Vec<(u16, String)>) -> thread::JoinHandle<Vec<String>> {
        let next =
            move |(status, body): (u16, String)| answer(self.accept(), status, &body).unwrap();
        thread::spawn(move || answers.into_iter().map(next).collect())
    }
}

fn answer(stream: impl Read + Write, status: u16, body: &str) -> io::Result<String> {
    let (mut stream, mut head) = (BufReader::new(stream), String::new());
    while stream.read_line(&mut head)? > 2 {}
    let length = head
        .lines()
        .find_map(|line| line.strip_prefix("content-length: "));
    stream.read_exact(&mut vec![0; length.map_or(0, |it| it.parse().unwrap())])?;
    let headers = format!(
        "connection: close\r\netag: \"1\"\r\ncontent-length: {}",
        body.len()
    );
    stream
        .get_mut()
        .write_all(format!("HTTP/1.1 {status} X\r\n{headers}\r\n\r\n{body}").as_bytes())?;
    Ok(head)
}

fn error(status: u16, code: &str) -> (u16, String) {
    (
        status,
        format!(
            "<Error>\n<Code>{code}</Code><Message>not\n&quot;hunter2&quot;</Message><Region>eu-west-1</Region></Error>"
        ),
    )
}

#[test]
fn a_request_is_signed_and_retried_twice() {
    let (server, overridden) = (Server::new(), Server::new());
    let options = format!("?region=here&endpoint={}", server.url("http"));
    let variables = [
        ("AWS_REGION", "there"),
        ("AWS_ENDPOINT_URL_S3", &*overridden.url("http")),
    ];
    let store = overridden.open(&options, &variables).unwrap();
    let mut answers = vec![error(503, "SlowDown"); 4];
    answers.push((200, String::new()));
    let heads = server.script(answers);
    assert!(
        put(&store, "c/1")
            .unwrap_err()
            .to_string()
            .ends_with("answers 503 SlowDown (not \"***\")")
    );
    put(&store, "c/2").unwrap();
    let head = &heads.join().unwrap()[3];
    for part in [
        "PUT /bucket/my%20app/c/2 ",
        "Credential=id/",
        "/here/s3/aws4_request",
        "x-amz-security-token: hunter2",
    ] {
        assert!(head.contains(part), "{head}");
    }
}

#[test]
fn an_upload_has_the_signed_checksum_that_object_lock_needs() {
    for (setting, has_checksum) in [("", true), ("WHEN_REQUIRED", false)] {
        let server = Server::new();
        let store = server.open("", &[("AWS_REQUEST_CHECKSUM_CALCULATION", setting)]);
        let heads = server.script(vec![(200, String::new())]);
        put(&store.unwrap(), "c/1").unwrap();
        let head = &heads.join().unwrap()[0];
        for part in [
            ";x-amz-checksum-sha256;",
            ";x-amz-sdk-checksum-algorithm",
            "algorithm: SHA256",
        ] {
            assert_eq!(head.contains(part), has_checksum, "{head}");
        }
    }
}

#[test]
fn foreign_keys_do_not_break_a_listing() {
    let keys = [
        "c//x", "c/1", "c/2/", "c/../x", "c/./x", "c/&#x1;", "c/&#0;", "c/\n", "c/&lt;",
    ];
    let rest = "<Size>7</Size><LastModified>2026-01-01T00:00:00Z</LastModified>";
    let keys = keys.map(|it| format!("<Contents><Key>my app/{it}</Key>{rest}</Contents>"));
    let folders = ["", "..", "c", "&#9;"]
        .map(|it| format!("<CommonPrefixes><Prefix>my app/{it}/</Prefix></CommonPrefixes>"));
    let page = |items: &str| (200, format!("<ListBucketResult>{items}</ListBucketResult>"));
    let more = "<IsTruncated>true</IsTruncated><NextContinuationToken>t</NextContinuationToken>";
    let server = Server::new();
    let store = server.open("", &[]).unwrap();
    server.script(vec![
        page(&format!("{more}{}", keys[0])),
        page(&keys[1..].concat()),
        page(&folders.concat()),
    ]);
    assert_eq!(list(&store, "c", None).unwrap(), ["c/1 7", "c/< 7"]);
    assert_eq!(wait(store.folders()).unwrap(), ["c"]);
}

#[test]
fn an_answer_that_is_no_whole_listing_is_an_error() {
    for (body, expected) in [
        ("<html><body>Sign in</body></html>", "the S3 API"),
        (
            "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>",
            "ListObjectsV2",
        ),
    ] {
        let server = Server::new();
        let store = server.open("", &[]).unwrap();
        server.script(vec![(200, body.into())]);
        let error = list(&store, "c", None).unwrap_err().to_string();
        assert!(error.ends_with(expected), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_listing_finishes_and_a_lost_one_is_overtaken() {
    let first = async |minutes| {
        tokio::time::sleep(Duration::from_mins(minutes)).await;
        Ok("first")
    };
    let (fails, answers) = (|| async { None }, || async { Some("other") });
    assert_eq!(hedged(first(10), fails).await.unwrap(), "first");
    assert_eq!(hedged(first(1), answers).await.unwrap(), "other");
    let error = hedged(first(60), fails).await.unwrap_err();
    assert!(error.to_string().ends_with("delete markers"), "{error}");
}

#[test]
fn a_listing_has_all_pages() {
    let page = |key, more| {
        let rest = "<Size>7</Size><LastModified>2026-01-01T00:00:00Z</LastModified>";
        (
            200,
            format!(
                "<ListBucketResult><Contents><Key>my app/{key}</Key>{rest}</Contents>{more}</ListBucketResult>"
            ),
        )
    };
    let server = Server::new();
    let store = server.open("", &[]).unwrap();
    let heads = server.script(vec![
        page("c/2", "<NextContinuationToken>t</NextContinuationToken>"),
        page("c/3", ""),
    ]);
    assert_eq!(list(&store, "c", Some("c/1")).unwrap(), ["c/2 7", "c/3 7"]);
    let head = &heads.join().unwrap()[0];
    assert!(
        head.replace('+', "%20")
            .contains("start-after=my%20app%2Fc%2F1"),
        "{head}"
    );
}

#[test]
fn only_a_missing_object_is_no_error_and_no_error_has_a_secret() {
    for (refusal, expected) in [
        (
            error(404, "NoSuchBucket"),
            "404 NoSuchBucket (not \"***\"); make the bucket, or correct its name",
        ),
        ((404, "<html>\nhunter2".into()), "404 Not Found"),
        (
            error(403, "SignatureDoesNotMatch"),
            "403 SignatureDoesNotMatch (not \"***\"); check AWS_SECRET_ACCESS_KEY",
        ),
        (
            error(301, "PermanentRedirect"),
            "301 PermanentRedirect (not \"***\"); set AWS_REGION to eu-west-1",
        ),
    ] {
        let server = Server::new();
        let store = server.open("", &[]).unwrap();
        let expected = format!("{} answers {expected}", server.0.local_addr().unwrap());
        server.script([vec![error(404, "NoSuchKey")], vec![refusal; 6]].concat());
        assert_eq!(wait(store.get("c/1".into())).unwrap(), None);
        assert_eq!(put(&store, "c/1").unwrap_err().to_string(), expected);
        assert_every_request_fails(&store, &expected);
    }
}

#[test]
fn an_answer_that_breaks_off_is_fetched_again() {
    let server = Server::new();
    let request = server.open("", &[]).unwrap().get("c/1".into());
    let mut first = server.accept();
    assert!(first.read(&mut [0; 4096]).unwrap() > 0);
    first
        .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 7\r\n\r\ncon")
        .unwrap();
    drop(first);
    server.script(vec![(200, "content".into())]);
    assert_eq!(wait(request).unwrap().unwrap(), "content");
}

#[test]
fn only_a_server_with_a_trusted_certificate_gets_a_request() {
    let certify = |name: &str| {
        let key = rcgen::KeyPair::generate().unwrap();
        let mut settings = rcgen::CertificateParams::new(["127.0.0.1".into()]).unwrap();
        settings
            .distinguished_name
            .push(rcgen::DnType::CommonName, name);
        (settings.self_signed(&key).unwrap(), key)
    };
    let (server, (own, key), (other, _)) = (Server::new(), certify("own"), certify("other"));
    let [trusting, wary] = [&own, &other].map(|trusted| {
        let bundle = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&bundle, trusted.pem()).unwrap();
        let options = format!("?endpoint={}", server.url("https"));
        server
            .open(
                &options,
                &[("AWS_CA_BUNDLE", bundle.path().to_str().unwrap())],
            )
            .unwrap()
    });
    let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
    #[expect(deprecated, reason = "ring is the only provider")]
    let tls = ServerConfig::builder()
        .with_no_client_auth()
        .with_single_cert(vec![own.der().clone()], key);
    let tls = Arc::new(tls.unwrap());
    let serve = move |()| {
        let session = ServerConnection::new(Arc::clone(&tls)).unwrap();
        answer(StreamOwned::new(session, server.accept()), 200, "").is_ok()
    };
    let served = thread::spawn(|| [(); 4].map(serve));
    let error = put(&wary, "c/1").unwrap_err().to_string();
    assert!(error.ends_with("name its CA in AWS_CA_BUNDLE"), "{error}");
    put(&trusting, "c/1").unwrap();
    assert_eq!(served.join().unwrap(), [false, false, false, true]);
}

#[test]
fn wrong_settings_are_refused_before_any_request() {
    let server = Server::new();
    // The same server, in a spelling that does not count as loopback.
    let remote = server.url("http").replace("127.0.0.1", "127.1");
    assert!(!remote.parse::<Endpoint>().unwrap().is_loopback);
    let remote = ("AWS_ENDPOINT_URL_S3", &*remote);
    for (variables, expected) in [
        (
            &[("AWS_ACCESS_KEY_ID", ""), ("AWS_SECRET_ACCESS_KEY", " ")][..],
            "set AWS_ACCESS_KEY_ID",
        ),
        (&[("AWS_REGION", "eu west")], "AWS_REGION is not"),
        (&[remote], "AWS_ALLOW_HTTP=true"),
        (
            &[remote, ("AWS_ALLOW_HTTP", "false")],
            "AWS_ALLOW_HTTP=true",
        ),
        (
            &[
                ("AWS_ENDPOINT_URL", &server.url("https")),
                ("AWS_CA_BUNDLE", "no/file"),
            ],
            "no/file cannot be read",
        ),
    ] {
        let error = server.open("", variables).err().unwrap().to_string();
        assert!(error.contains(expected), "{error}");
    }
    assert!(
        server
            .open("", &[remote, ("AWS_ALLOW_HTTP", "true")])
            .is_ok()
    );
}

/// Opening sends no request, so nothing is asked for keys here.
#[test]
fn the_role_of_the_instance_is_refused_if_its_metadata_are_disabled() {
    let server = Server::new();
    let (url, disabled) = (server.url("http"), ("AWS_EC2_METADATA_DISABLED", "True"));
    let container = ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*url);
    let token = ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "token");
    for (variables, is_refused) in [
        (&[disabled][..], true),
        (&[disabled, container], true),
        (&[disabled, container, token], false),
        (&[("AWS_EC2_METADATA_DISABLED", "false")], false),
    ] {
        let no_keys = [("AWS_ACCESS_KEY_ID", ""), ("AWS_SECRET_ACCESS_KEY", "")];
        let opened = server.open("?credentials=role", &[&no_keys[..], variables].concat());
        let names_it = |error: io::Error| error.to_string().contains(disabled.0);
        assert_eq!(opened.err().map(names_it), is_refused.then_some(true));
    }
    assert!(server.open("?credentials=role", &[disabled]).is_ok());
}
