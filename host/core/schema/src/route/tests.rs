use hostd_protocol::Reply;
use serde_json::{Value, json};

use super::{Answer, Request, Unmatched};
use crate::{Dates, Schema};

/// A command that is named as its route, with these arguments of text.
fn handler(route: &str, arguments: &[&str]) -> Value {
    let (method, path) = route.split_once(' ').unwrap();
    let arguments: Value = arguments
        .iter()
        .map(|name| json!({"name": name, "type": "text"}))
        .collect();
    json!({
        "name": route, "writes": method != "GET", "arguments": arguments,
        "reply": {"option": {"ref": "HttpResponse"}}, "route": {"method": method, "path": path},
    })
}

fn load(commands: &[Value]) -> Result<Schema, String> {
    let response = json!({"record": [
        {"name": "status", "type": "u16"},
        {"name": "headers", "type": {"list": {"tuple": ["text", "text"]}}},
        {"name": "body", "type": "bytes"},
    ]});
    let document = json!({"name": "web", "declared": true, "commands": commands, "types": {"HttpResponse": response}});
    let schema: Schema = serde_json::from_value(document).unwrap();
    schema.validate().map(|()| schema)
}

/// The arguments of a POST, or the error.
fn bound(schema: &Schema, target: &str, headers: &[(&str, &[u8])], body: &[u8]) -> String {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let matched = schema.find_route("POST", path).unwrap();
    match schema.bind_route(
        &matched,
        &Request {
            login_token: None,
            query,
            headers,
            body,
        },
    ) {
        Ok(words) => {
            let words: Vec<_> = words
                .iter()
                .map(|word| word.escape_ascii().to_string())
                .collect();
            words.join("|").replace("\\\"", "'")
        }
        Err(invalid) => invalid.to_string(),
    }
}

fn answer(method: &str, status: i64, headers: &[(&str, &str)]) -> Result<Answer, String> {
    let schema = load(&[handler(&format!("{method} /a/b"), &[])]).unwrap();
    let text = |text: &str| Reply::Text(text.into());
    let headers = headers
        .iter()
        .map(|(name, value)| Reply::Array(vec![text(name), text(value)]));
    let reply = Reply::Map(vec![
        (text("status"), Reply::Integer(status)),
        (text("headers"), Reply::Array(headers.collect())),
        (text("body"), Reply::Bytes(vec![0xff])),
    ]);
    let answer = schema.route_answer(&schema.commands[0], reply, Dates::default());
    answer.map_err(|rejection| rejection.message)
}

#[test]
fn a_wrong_declaration_says_what_to_do() {
    let with = |mut command: Value, name: &str, value: Value| {
        command["route"][name] = value;
        command
    };
    let naming = |name: &str| with(handler("POST /", &[name]), "headers", json!([name]));
    let signed = |route, secret: &str| {
        with(
            handler(route, &[]),
            "signature",
            json!({"style": "github", "secret": secret}),
        )
    };
    for (command, expected) in [
        (
            with(handler("POST /", &[]), "method", json!("GET")),
            "use POST",
        ),
        (handler("HEAD /", &[]), "answers HEAD"),
        (handler("GET a", &[]), "begin with `/`"),
        (handler("GET /a//b", &[]), "cannot have `//`"),
        (handler("GET /:id", &["id"]), "written as `{id}`"),
        (handler("GET /{id}.png", &["id"]), "whole segment"),
        (handler("GET /a?b", &[]), "leave the query out"),
        (handler("GET /{*a}/b", &["a"]), "the end of its path"),
        (handler("GET /{id}", &[]), "`id` needs an argument"),
        (handler("GET /{id}/{id}", &["id"]), "of its own"),
        (handler("GET /", &["a-b", "ab"]), "rename one"),
        (handler("GET /", &["body"]), "not sent with a GET"),
        (handler("GET /taken/{b}", &["b"]), "both handle"),
        (naming("Accept"), "lowercase"),
        (naming("authorization"), "is a credential"),
        (naming("cookie"), "is a credential"),
        (naming("x-api-key"), "is a credential"),
        (naming("x-hub-signature-256"), "is a credential"),
        (signed("GET /", "github"), "must be a write"),
        (signed("POST /", "../key"), "name of a file"),
    ] {
        let error = load(&[handler("GET /taken/{a}", &["a"]), command]).unwrap_err();
        assert!(error.contains(expected), "{expected}: {error}");
    }
}

#[test]
fn a_literal_comes_before_a_parameter_and_that_before_the_rest() {
    let schema = load(&[
        handler("GET /{a}/new", &["a"]),
        handler("GET /f/{*a}", &["a"]),
        handler("GET /f/{a}", &["a"]),
        handler("GET /f/all", &[]),
        handler("PUT /f/{a}", &["a"]),
        handler("GET /", &[]),
    ])
    .unwrap();
    let find = |method, path| {
        schema
            .find_route(method, path)
            .map(|it| it.route.path.as_str())
    };
    for (path, pattern) in [
        ("/", "/"),
        ("/f/%61ll", "/f/all"),
        ("/f/new", "/f/{a}"),
        ("/f/a%2Fb", "/f/{a}"),
        ("/f/a/b", "/f/{*a}"),
        ("/f/", "/f/{*a}"),
        ("/g/new", "/{a}/new"),
    ] {
        assert_eq!(find("HEAD", path), Ok(pattern), "{path}");
    }
    assert_eq!(find("PUT", "/f/all"), Ok("/f/{a}"));
    assert_eq!(
        find("POST", "/f/all"),
        Err(Unmatched::Method(vec!["GET", "HEAD", "PUT"]))
    );
    for path in ["", "/f", "//new", "/g/new/", "/f/a/../b", "/f/%2e"] {
        assert_eq!(find("GET", path), Err(Unmatched::Path), "{path}");
    }
}

#[test]
fn a_value_is_passed_exactly_or_refused() {
    let mut command = handler("POST /{*fileId}", &[]);
    command["arguments"] = json!([
        {"name": "file-id", "type": "text"},
        {"name": "tag", "type": {"list": "u8"}},
        {"name": "first", "type": "bytes", "kind": "optional"},
        {"name": "page-size", "type": "u8", "kind": "optional"},
        {"name": "open", "type": "bool", "kind": {"flag": "OPEN"}},
    ]);
    let schema = load(&[command]).unwrap();
    for (target, expected) in [
        ("/a+b//%2525", "a+b//%25|[]"),
        ("/open?open&tag=1&tag=2", "open|['1','2']|OPEN"),
        ("/a?open=false&first=%ff+%2B=", "a|[]|\\xff +="),
        ("/a?first=", "a|[]|"),
        ("/a?pageSize=7", "a|[]|\\xffhostd:absent\\xff|7"),
        ("/%ff", "`file_id` must be text in UTF-8"),
        (
            "/a?tag=1&tag=256",
            "`tag[1]` must be an integer from 0 to 255",
        ),
        ("/a?page_size=1&page-size=1", "`page_size` is given twice"),
        (
            "/a?first=open",
            "`first` cannot be one of the command's keywords",
        ),
        (
            "/a?first=%ffhostd:absent%ff",
            "`first` cannot be the marker for an absent argument",
        ),
        (
            "/a?fileId=b",
            "`fileId` is not a known parameter of this route's query",
        ),
    ] {
        assert_eq!(bound(&schema, target, &[], b""), expected);
    }
    assert_eq!(
        bound(&schema, "/a", &[], b"x"),
        "`body` must be empty for this route"
    );
}

#[test]
fn only_named_headers_and_no_credentials_become_arguments() {
    let mut command = handler("POST /", &["x-kind", "raw-query", "body"]);
    command["route"]["headers"] = json!(["x-kind"]);
    let schema = load(&[command]).unwrap();
    let headers: [(&str, &[u8]); 4] = [
        ("X-Kind", b"a"),
        ("cookie", b"c"),
        ("x_kind", b"d"),
        ("x-kind", b"b"),
    ];
    assert_eq!(
        bound(&schema, "/?body=%zz+", &headers, b"\r\n"),
        "a, b|body=%zz+|\\r\\n"
    );
    assert_eq!(
        bound(&schema, "/?x-kind=a", &[], b""),
        "`x_kind` is missing; send the header x-kind"
    );
    let refused = bound(&schema, "/?access_%74oken=hush", &headers, b"");
    assert!(
        refused.contains("credential") && !refused.contains("hush"),
        "{refused}"
    );
}

#[test]
fn an_answer_has_only_headers_that_concern_itself() {
    let good = answer("GET", 418, &[("X-Name", "größe")]).unwrap();
    assert_eq!(good.headers, [("x-name".into(), "größe".into())]);
    assert_eq!((good.status, good.body), (418, vec![0xff]));
    let names = "Set-Cookie Access-Control-Allow-Origin Content-Security-Policy Service-Worker-Allowed WWW-Authenticate Refresh \
                 Link X-Accel-Redirect X-Sendfile X-Content-Type-Options Content-Length Transfer-Encoding Connection Alt-Svc";
    for name in names.split(' ') {
        assert!(
            answer("GET", 200, &[(name, "1")])
                .unwrap_err()
                .contains("cannot set")
        );
    }
    for headers in [
        &[("x-a", "1\r\nset-cookie: a")][..],
        &[("x-a: b", "1")],
        &[("x-a", "1"); 33],
        &[("x-a", &"a".repeat(8190))],
        &[("location", "a"); 2],
        &[("content-type", "Multipart/X-Mixed-Replace")],
    ] {
        assert!(answer("GET", 200, headers).is_err(), "{headers:?}");
    }
    for status in [101, 204, 600, 65_736] {
        assert!(answer("GET", status, &[]).is_err(), "{status}");
    }
}

#[test]
fn a_redirect_does_not_lead_to_the_node_or_another_plugin() {
    let to = |location| answer("GET", 302, &[("location", location)]).map(|it| it.foreign_host);
    for location in [
        "c",
        "../v1/c",
        "?a=/v1/b",
        "/",
        "/shop/app/web/c",
        "http://localhost:5173/done",
        "https://a.example",
    ] {
        assert_eq!(to(location), Ok(None), "{location}");
    }
    assert_eq!(to("https://a.example/v1/b"), Ok(Some("a.example".into())));
    for location in [
        "/v1/log",
        " /shop/%761/log",
        "/keys/a",
        "/app/other/",
        "../../other/",
        "%2e%2e/.%2E/other/",
        "/app/web/../other/",
        "\\v1\\log",
        "/v\t1/log",
        "HTTP:/v1/log",
        "//127.1/v1/log",
        "///a.example/v1/log",
        "http://a.example:11001/v1/log",
        "http://b@a.example/v1/log",
        "http://a.localhost/metrics",
    ] {
        assert!(to(location).is_err(), "{location}");
    }
    for (method, allowed) in [("POST", &[301, 302, 303][..]), ("DELETE", &[303])] {
        let found =
            (300..=308).filter(|status| answer(method, *status, &[("location", "c")]).is_ok());
        assert_eq!(found.collect::<Vec<_>>(), allowed);
    }
}

#[test]
fn a_typed_body_is_taken_from_githubs_form() {
    let form = "payload=%5B%22a+b%2B%26%22%5D";
    for (style, ty, body) in [
        ("github", json!({"list": "text"}), "['a b+&']"),
        ("github", json!("text"), form),
        ("stripe", json!({"list": "text"}), form),
    ] {
        let mut hook = handler("POST /", &["body"]);
        hook["arguments"][0]["type"] = ty;
        hook["route"]["signature"] = json!({"style": style, "secret": "s"});
        assert_eq!(
            bound(&load(&[hook]).unwrap(), "/", &[], form.as_bytes()),
            body
        );
    }
}

#[test]
fn a_write_gets_a_precondition_or_is_refused() {
    let mut put = handler("POST /", &["if-match"]);
    put["route"]["headers"] = json!(["if-match"]);
    let schema = load(&[put]).unwrap();
    let with = |name| bound(&schema, "/", &[("If-Match", b"7"), (name, b"*")], b"");
    assert_eq!(with("If-Unmodified-Since"), "7");
    assert!(with("If-None-Match").starts_with("`if-none-match` is not checked"));
}

#[test]
fn nullable_fields_match_their_vectors() {
    let vectors: Value = serde_json::from_str(include_str!("../../vectors.json")).unwrap();
    let (schema, dates) = (Schema::default(), Dates::default());
    for vector in vectors["nullable"].as_array().unwrap() {
        let mut ty = vector["type"].clone();
        let bytes = crate::value::from_hex(vector["hex"].as_str().unwrap()).unwrap();
        let typed = |ty: &Value| serde_json::from_value(ty.clone()).unwrap();
        assert_eq!(
            schema.encode_json(&typed(&ty), &vector["json"], dates),
            Ok(bytes.clone())
        );
        assert_eq!(
            schema.value_json(&typed(&ty), &bytes, dates).unwrap(),
            vector["json"]
        );
        ty["record"][0]["required"] = true.into();
        assert_eq!(
            schema
                .encode_json(&typed(&ty), &vector["json"], dates)
                .is_err(),
            bytes.is_empty()
        );
    }
}

#[test]
fn a_status_that_misleads_clients_is_refused() {
    let secret = json!({"record": [{"name": "pin", "type": "text", "secret": true}]});
    let rejection = |status: u16, body: Value| json!({"rejections": [{"code": "no", "status": status, "body": body}]});
    for (properties, expected) in [
        (json!({"statuses": [307]}), "200, 201, 202 or 204"),
        (json!({"statuses": [400]}), "200, 201, 202 or 204"),
        (json!({"statuses": [204]}), "allows no body"),
        (json!({"statuses": [200, 201]}), "only a typed response"),
        (json!({"envelope": true}), "as the SDK's type does"),
        (
            json!({"style": ["ignore-null", "refuse-null"]}),
            "remove one",
        ),
        (rejection(200, Value::Null), "one of the statuses"),
        (rejection(408, Value::Null), "one of the statuses"),
        (rejection(503, Value::Null), "one of the statuses"),
        (rejection(409, json!("text")), "a compound type"),
        (rejection(409, secret), "a secret field"),
    ] {
        let mut command = handler("POST /", &[]);
        command["reply"] = json!("text");
        for (name, value) in properties.as_object().unwrap() {
            command["route"][name] = value.clone();
        }
        let problem = load(&[command]).unwrap_err();
        assert!(problem.contains(expected), "{properties}: {problem}");
    }
}

#[test]
fn styles_reach_every_record_of_a_body() {
    let item = json!({"record": [{"name": "a", "type": {"option": "u8"}}]});
    let body = json!({"tuple": [{"list": item}, {"map": ["text", item]}, {"enum": [{"name": "one", "type": item}]}]});
    let mut command = handler("POST /", &["body"]);
    command["arguments"][0]["type"] = body;
    let plain = load(std::slice::from_ref(&command)).unwrap();
    command["route"]["style"] = json!(["ignore-unknown", "refuse-null"]);
    let styled = load(&[command]).unwrap();
    assert!(styled.needs_version_15() && !plain.needs_version_15());
    let unknown = br#"[[{"a":1,"b":2}],{"k":{"b":2}},{"one":{"b":2}}]"#;
    assert_eq!(
        bound(&styled, "/?c=3", &[], unknown),
        "[[{'a':1}],{'k':{}},{'one':{}}]"
    );
    for (body, path) in [
        (
            r#"[[{"a":null}],{},{"one":{}}]"#,
            "`body[0][0].a` cannot be null",
        ),
        (
            r#"[[],{"k":{"a":null}},{"one":{}}]"#,
            "`body[1][0].value.a` cannot be null",
        ),
        (
            r#"[[],[["k",{"a":null}]],{"one":{}}]"#,
            "`body[1][0].a` cannot be null",
        ),
        (
            r#"[[],{},{"one":{"a":null}}]"#,
            "`body[2].one.a` cannot be null",
        ),
    ] {
        assert!(
            bound(&styled, "/", &[], body.as_bytes()).starts_with(path),
            "{body}"
        );
        assert!(
            bound(&plain, "/", &[], body.as_bytes()).contains("null}"),
            "{body}"
        );
    }
}

#[test]
fn a_get_cannot_change_the_cookie() {
    let login = [("Hostd-Login", "hostd_login_a")];
    assert_eq!(
        answer("POST", 200, &login).unwrap().headers[0].0,
        "hostd-login"
    );
    assert!(answer("GET", 200, &login).unwrap_err().contains("use POST"));
    assert!(
        answer("POST", 200, &[login[0]; 2])
            .unwrap_err()
            .contains("twice")
    );
}
