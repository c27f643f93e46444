use std::path::Path;

use hostd_protocol::PluginDescription;
use hostd_protocol::settings::SettingValue;
use hostd_schema::Settings;
use serde_json::json;

use crate::endpoint::read_pem;
use crate::{App, AppFile};

const SHOP: &str = r#"name = "shop"
rules = [
    "jwt:* exact call shop.hold {subject}", # größe
    "backend call shop.*",
]

[plugins.shop]
path = "plugin"
settings = { fee = 250, key = { env = "NOT_SET_IN_TESTS" }, tiers = { a = 1, b = 2 } }
limits = { keys_max = 1_000, data_bytes_max = "2GiB" }

[plugins.kv]

[endpoints.payments]
url = "https://pay.example.org"
plugin = "shop"
secret-header = { Authorization = "payments-token" }
rate = "5/s"
attempt-timeout = "2s"

[users.backend]
secret = { env = "NOT_SET_IN_TESTS" }

[env.production]
rules = ["ops observe", "backend call shop.*"]
plugins.shop.settings.tiers = { c = 3 }
endpoints.payments.url = ["https://a.example.org", "https://b.example.org"]
users.backend.secret = { file = "secret" }

[env.staging]
"#;

fn parse(text: &str) -> Result<AppFile, String> {
    AppFile::parse(Path::new("app.toml"), text.as_bytes()).map_err(|error| error.to_string())
}

/// The application of a file whose second line is the first of `rest`.
fn app(rest: &str) -> App {
    let file = parse(&format!("name = \"a\"\n{rest}")).unwrap();
    file.environment(None).unwrap().clone()
}

fn settings(app: &App) -> Vec<(&str, Option<SettingValue>)> {
    let all = app.plugins[0].settings.iter();
    all.map(|it| (it.name.as_str(), it.read().ok())).collect()
}

fn text(text: &str) -> SettingValue {
    SettingValue::Text(text.into())
}

#[test]
fn environment_adds_rules_and_replaces_other_values() {
    let file = parse(SHOP).unwrap();
    let production = file.environment(Some("production")).unwrap();
    let rules = production.rules.iter();
    let rules: Vec<_> = rules
        .map(|it| format!("{} {}", it.place, it.rule))
        .collect();
    let expected = [
        "app.toml:3 jwt:* exact call shop.hold {subject}",
        "app.toml:4 backend call shop.* /",
        "app.toml:25 ops observe",
    ];
    assert_eq!(rules, expected);
    let tiers = Some(SettingValue::Json(r#"{"c":3}"#.into()));
    let expected = [("fee", Some(text("250"))), ("key", None), ("tiers", tiers)];
    assert_eq!(settings(production), expected);
    let limits = [
        ("data_bytes_max".into(), 2 << 30),
        ("keys_max".into(), 1_000),
    ];
    assert_eq!(production.plugins[0].limits, limits);
    assert_eq!(production.plugins[1].path, None);
    let (endpoint, options) = production.endpoints[0].resolve(read_pem).unwrap();
    assert_eq!((endpoint.urls.len(), endpoint.timeout_ms), (2, 2_000));
    assert_eq!(endpoint.secret_headers[0].0, "authorization");
    assert_eq!(options.get("rate"), Some("5/s"));
    let missing = production.users[0].digest().unwrap_err().to_string();
    assert!(
        missing.starts_with("app.toml:28: the file secret cannot be read"),
        "{missing}"
    );
    assert_eq!(file.environment(Some("staging")).unwrap().rules.len(), 2);
}

#[test]
fn environment_must_be_named_and_known() {
    let file = parse(SHOP).unwrap();
    let refusal = |name| file.environment(name).unwrap_err().message;
    assert_eq!(
        refusal(None),
        "choose an environment with --env: production, staging"
    );
    assert!(refusal(Some("prodution")).ends_with("did you mean `production`?"));
    assert!(refusal(Some("prod")).ends_with("there are: production, staging"));
    assert!(refusal(Some("dev")).contains("is for `hostd dev`"));
    let only_dev = parse("name = \"a\"\n[env.dev]").unwrap();
    assert!(only_dev.environment(None).is_ok());
    assert!(only_dev.environment(Some("production")).is_err());
}

#[test]
fn dev_inherits_no_url_and_no_secret() {
    let file = parse(SHOP).unwrap();
    let dev = file.dev();
    assert!(!dev.endpoints[0].has_url());
    assert!(!format!("{dev:?}").contains("example.org"));
    assert_eq!(dev.users[0].secret, None);
    let names: Vec<_> = settings(dev).into_iter().map(|(name, _)| name).collect();
    assert_eq!(names, ["fee", "tiers"]);

    let file =
        parse(&(SHOP.to_owned() + "[env.dev.endpoints.payments]\nurl = \"http://localhost:1\""))
            .unwrap();
    assert!(file.dev().endpoints[0].has_url());
    let (endpoint, _) = file.dev().endpoints[0].resolve(read_pem).unwrap();
    assert_eq!(
        (endpoint.secret_headers.len(), endpoint.timeout_ms),
        (0, 2_000)
    );
}

#[test]
fn mistake_is_refused_with_its_line_and_without_a_secret() {
    let endpoint = "[endpoints.e]\nplugin = \"p\"\nurl = \"https://a\"\n";
    let mut cases = vec![
        ("rule = []", "2: unknown key `rule`; did you mean `rules`?"),
        ("[plugins.p]\nrules = []", "3: `rules` must stand before"),
        ("[[plugins]]", "2: `plugins` must be a table"),
        ("[plugins.P]", "2: a name has"),
        (
            "[env.x.plugins.p]\npaht = \".\"",
            "3: unknown key `paht`; did you mean `path`?",
        ),
        (
            "[env.dev.plugin.p]",
            "2: unknown key `plugin`; did you mean `plugins`?",
        ),
        (
            "[env.x]\nname = \"b\"",
            "3: unknown key `name`; there are: rules,",
        ),
        ("rules = [\n\"a admin\",\n\"a fly\"]", "4: 'fly' is no rule"),
        (
            "rules = [\"a admin\\nb admin\"]",
            "2: `rules` must be a list with one rule",
        ),
        ("rules = [\"jwt:* admin\"]", "2: anybody with a token"),
        ("rules = [\"a read {subject}\"]", "2: only end users"),
        (
            "[plugins.p.limits]\nkey_max = 1",
            "3: unknown limit `key_max`; did you mean `keys_max`?",
        ),
        (
            "[plugins.p.limits]\nplugins_max = 1",
            "3: `plugins_max` is a limit of the whole",
        ),
        (
            "[plugins.p.limits]\nfuel_per_command = 1",
            "3: fuel_per_command must be between",
        ),
        (
            "[plugins.p.limits]\nkeys_max = 1.5",
            "3: `keys_max` must be a whole number",
        ),
        (
            "[plugins.p.settings]\nk = { env = \"$hunter2\" }",
            "3: `env` must be the name",
        ),
        (
            "[users.u]\nsecret = \"hunter2\"",
            "3: `secret` must be { env",
        ),
        ("[users.u]\nsecret = hunter2", "3: "),
        ("[users.u]\nsecret = \"hunter2", "3: "),
        (
            "[users.u]\nsecret = { evn = \"A\" }",
            "3: unknown key `evn`; did you mean `env`?",
        ),
        (
            "[users.u]\n[env.x]",
            "2: `u` needs a `secret` in the environment x",
        ),
        ("[users.\"jwt:u\"]", "2: `jwt:u` is the name of"),
        ("[endpoints.e]\nplugin = \"p\"", "2: `e` needs a `url`"),
        (
            "[endpoints.e]\nurl = \"https://a\"",
            "2: `e` needs a `plugin`",
        ),
        (
            "[endpoints.e]\nurl = \"https://a?k=hunter2\"",
            "3: a URL's query",
        ),
        (
            "[endpoints.e]\nurl = \"https://hooks.slack.com/services/hunter2\"",
            "3: `url` seems to",
        ),
    ]
    .into_iter()
    .map(|(rest, why)| (rest.to_owned(), why))
    .collect::<Vec<_>>();
    cases.extend(
        [
            (
                "retry_for = \"1h\"",
                "5: unknown key `retry_for`; did you mean `retry-for`?",
            ),
            ("retry-for = 5", "5: `retry-for` must be a time"),
            ("concurrency = 0", "5: concurrency must be between"),
            ("rate = \"fast\"", "5: rate: write"),
            (
                "oauth-client-id = \"a\"",
                "2: OAuth2 also needs oauth-token-url",
            ),
            (
                "header.Authorization = \"hunter2\"",
                "5: the value of the header",
            ),
            (
                "secret-header.Authorization = \"Bearer hunter2\"",
                "5: secret-header takes",
            ),
            (
                "secret-header.Authorization = { env = \"A\" }",
                "5: `Authorization` takes the name",
            ),
            ("sign-with = \"whsec_hunter2\"", "5: sign-with takes"),
        ]
        .map(|(line, why)| (format!("{endpoint}{line}"), why)),
    );
    for (rest, why) in cases {
        let error = parse(&format!("name = \"a\"\n{rest}")).unwrap_err();
        assert!(
            error.starts_with(&format!("app.toml:{why}")),
            "{rest}\n{error}"
        );
        assert!(!error.contains("hunter2"), "{error}");
    }
    assert!(parse("").unwrap_err().contains("needs a name"));
}

#[test]
fn file_is_the_same_however_it_was_saved() {
    let windows = format!("\u{feff}{}", SHOP.replace('\n', "\r\n"));
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for saved in [windows.as_bytes(), &utf16] {
        assert_eq!(
            AppFile::parse(Path::new("app.toml"), saved).ok(),
            Some(parse(SHOP).unwrap())
        );
    }
}

#[test]
fn numbers_keep_their_digits() {
    let app = app(
        "[plugins.p.settings]\na = 0.10\nb = +1_000\nc = 0xff\nd = [18446744073709551615, 1_0.50, \"\\\"\"]",
    );
    let list = Some(SettingValue::Json(
        r#"[18446744073709551615,10.50,"\""]"#.into(),
    ));
    let expected = [
        ("a", Some(text("0.10"))),
        ("b", Some(text("1000"))),
        ("c", Some(text("255"))),
        ("d", list),
    ];
    assert_eq!(settings(&app), expected);
}

#[test]
fn secrets_are_read_beside_the_file_and_never_shown() {
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| std::fs::write(directory.path().join(name), text).unwrap();
    let declared = "name = \"a\"\nusers.u.secret.file = \"s\"\nendpoints.e = { plugin = \"p\", url.file = \"s\" }";
    write("app.toml", declared);
    let file = AppFile::read(directory.path()).unwrap();
    let app = file.environment(None).unwrap();
    let long = "hunter2".repeat(5);
    for (start, end) in [("", ""), ("", "\n"), ("", "\n\n"), ("\u{feff}", "\r\n")] {
        write("s", &format!("{start}{long}{end}"));
        let stored = *blake3::hash(long.as_bytes()).as_bytes();
        assert_eq!(app.users[0].digest(), Ok(stored));
    }
    for wrong in ["hunter2", "\n", &format!("{long} "), "https://hunter2:x@a"] {
        write("s", wrong);
        let errors = (
            app.users[0].digest().unwrap_err(),
            app.endpoints[0].resolve(read_pem).unwrap_err(),
        );
        assert!(
            !format!("{errors:?} {file:?}").contains("hunter2"),
            "{errors:?}"
        );
    }
    write("s", "https://a\n");
    assert_eq!(
        app.endpoints[0].resolve(read_pem).unwrap().0.urls,
        ["https://a"]
    );
}

#[test]
fn settings_are_checked_against_the_schema() {
    let document = json!({"settings": [
        {"name": "fee", "type": "u8", "default": "00"},
        {"name": "key", "type": "text", "default": "", "secret": true},
    ]});
    let schema = serde_json::from_value(document.clone()).unwrap();
    let declared = Settings::new(&document.to_string(), &schema).unwrap();
    let values = |line: &str| {
        let values = app(&format!("[plugins.p.settings]\n{line}")).plugins[0].values(&declared);
        values
            .map(|values| values.len())
            .map_err(|error| error.to_string())
    };
    assert_eq!(values("fee = 7\nkey.env = \"PATH\""), Ok(2));
    for (line, why) in [
        ("fees = 7", "unknown setting `fees`; did you mean `fee`?"),
        ("fee = 256", "fee"),
        ("key = \"hunter2\"", "`key` is a secret setting"),
        (
            "key.env = \"NOT_SET_IN_TESTS\"",
            "the variable NOT_SET_IN_TESTS is not set",
        ),
    ] {
        let error = values(line).unwrap_err();
        assert!(
            error.starts_with("app.toml:3: ") && error.contains(why),
            "{error}"
        );
    }
    assert!(!values("fee.env = \"PATH\"").unwrap_err().contains("/bin"));
}

#[test]
fn rule_for_a_missing_command_is_reported() {
    let hold = json!({"name": "hold", "access": "Write", "arguments": [], "summary": "", "details": "", "examples": []});
    let shop = PluginDescription {
        name: "shop".into(),
        version: String::new(),
        summary: String::new(),
        state_version: 1,
        reads_state_versions: Vec::new(),
        migrates_state_versions: Vec::new(),
        migrates_by_key: false,
        commands: vec![serde_json::from_value(hold).unwrap()],
    };
    let app = app(
        "rules = [\n'a call shop.hold',\n'a call shop.*',\n'a call shop.hodl',\n'plugin:shp call kv.get']",
    );
    let found: Vec<_> = app
        .unknown_names(&[&shop])
        .iter()
        .map(ToString::to_string)
        .collect();
    let expected = [
        "app.toml:5: unknown command of shop: `hodl`; did you mean `hold`?",
        "app.toml:6: unknown plugin `shp`; did you mean `shop`?",
        "app.toml:6: unknown plugin `kv`; there are: shop",
    ];
    assert_eq!(found, expected);
}

#[test]
fn file_above_a_plugin_is_found_if_it_declares_the_plugin() {
    let root = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| std::fs::write(root.path().join(name), text).unwrap();
    let find = |directory: &str, name| {
        std::fs::create_dir_all(root.path().join(directory)).unwrap();
        AppFile::find(&root.path().join(directory), name).map(|file| file.is_some())
    };
    assert_eq!(find("plugins/a", None), Ok(false));
    write("app.toml", "name = 'x'\nplugins.a.path = 'plugins/a'");
    write("plugins/app.toml", "[of-another-program]");
    assert_eq!(find("plugins/a", None), Ok(true));
    assert_eq!(find("plugins/a-v2", Some("a")), Ok(true));
    assert_eq!(find("plugins/b", Some("b")), Ok(false));
    write("app.toml", "name = 'x'\nplugin.a.path = 'plugins/a'");
    assert!(find("plugins/a", None).is_err());
}

#[test]
fn typographic_quotes_are_named() {
    for line in [
        "rules = [\n“a admin”]",
        "plugins.p.path = ‘hunter2’",
        "users.„u“.secret.env = 'A'",
    ] {
        let error = parse(&format!("name = 'a'\n{line}")).unwrap_err();
        assert!(
            error.contains("typographic quote") && !error.contains("hunter2"),
            "{error}"
        );
    }
    assert!(
        !parse("# “a”\nname = a")
            .unwrap_err()
            .contains("typographic")
    );
}

#[test]
fn a_site_has_defaults_and_an_environment_replaces_its_keys() {
    let text = "name = 'a'\n[plugins.kv]\n[site]\npath = 'dist'\nbuild = 'make'\n[env.staging.site]\napi = '/v1'\nimmutable = 'x/'";
    let file = parse(text).unwrap();
    let [dev, staging] =
        [file.dev(), file.environment(Some("staging")).unwrap()].map(|it| it.site.clone().unwrap());
    assert_eq!(
        (&*dev.plugin, &*dev.api, &*staging.api),
        ("kv", "/api", "/v1")
    );
    assert_eq!(staging.path.as_deref(), Some(Path::new("dist")));
    assert_eq!(dev.is_immutable("/assets/index-B1a2c3D4.js"), None);
    assert_eq!(
        ["/x/a", "/xy/a"].map(|it| staging.is_immutable(it)),
        [Some(true), Some(false)]
    );
    for (lines, error) in [
        ("api = '/'", "must be a path"),
        ("api = '/v1/call'", "hostd itself answers"),
        ("build = 'make'", "needs a `path`"),
        ("plugin = 'kw'", "kw"),
        ("fallback = { page = 'a', status = 302 }", "200 or 404"),
        ("fallback = { status = 200 }", "needs a `page`"),
        ("redirects.old = '/a'", "a pattern is a path"),
        ("redirects.'/a/:id' = '/b'", "a pattern is a path"),
        ("redirects.'/api/a' = '/b'", "only for pages"),
        ("redirects.'/a' = '//b.test'", "leads to a path"),
        ("redirects.'/a' = '/\\b.test'", "leads to a path"),
        ("redirects.'/a' = \"/b\\r\\nx: y\"", "leads to a path"),
        ("redirects.'/a*' = 'https://b.test:splat'", "the host"),
        ("redirects.'/a' = '/:splat'", "has a `*`"),
        ("redirects.'/*' = '/en/:splat'", "never end"),
        ("redirects.'/a' = { to = '/b', status = 200 }", "`fallback`"),
        ("headers.'/*'.X-A = \"1\\nX-B: 2\"", "one line"),
        ("headers.'/*'.'X: A' = '1'", "letters, digits"),
        ("headers.'/*'.Set-Cookie = 'a=1'", "cannot set"),
        ("headers.'/*'.Content-Type = 'a/b'", "[site.types]"),
        ("types.'/a' = 'json'", "application/json"),
        ("[plugins.ticket]", "needs a `plugin`"),
    ] {
        let found = parse(&format!("name = 'a'\n[plugins.kv]\n[site]\n{lines}")).unwrap_err();
        assert!(found.contains(error), "{found}");
    }
}
