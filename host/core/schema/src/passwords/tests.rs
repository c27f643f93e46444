use std::sync::Arc;

use hostd_protocol::{Access, ArgumentKind};
use serde_bytes::ByteBuf;
use serde_json::{Value, json};

use super::*;
use crate::tests::description;
use crate::{CommandSpec, Fields, Layouts};

const BCRYPT: &str = "$2b$04$abcdefghijklmnopqrstuuabcdefghijklmnopqrstuvwxyzABCDE";

fn new() -> Value {
    json!({"password": {"new": {"min": 8}}})
}

fn attempt(by: &[&str]) -> Value {
    json!({"password": {"attempt": {"table": "users", "by": by}}})
}

fn record(fields: &[(&str, Value)]) -> Value {
    let field = |(name, ty): &(&str, Value)| json!({"name": name, "type": ty});
    json!({"record": fields.iter().map(field).collect::<Vec<_>>()})
}

/// The command `run`, with these arguments and further properties, in a plugin with the table `users`.
fn load(arguments: &[(&str, Value)], mut command: Value) -> Result<Arc<CommandSpec>, String> {
    let kind = |name: &str| match name {
        "new" => ArgumentKind::Keyword("NEW".into()),
        _ => ArgumentKind::Required,
    };
    let kinds: Vec<_> = arguments.iter().map(|it| (it.0, kind(it.0))).collect();
    let mut description = description(&kinds);
    if command["writes"] == false {
        description.commands[0].access = Access::Read;
    }
    command["name"] = "run".into();
    command["arguments"] = arguments.iter().map(|it| json!({"type": it.1})).collect();
    let user = [
        ("id", json!("u32")),
        ("email", json!("text")),
        ("hash", json!({"password": "hash"})),
    ];
    let indexes =
        json!([{"name": "email", "fields": ["email"], "unique": true, "ignore_case": ["email"]}]);
    let users = json!({"name": "users", "row": {"ref": "User"}, "key": ["id"], "indexes": indexes});
    let document =
        json!({"commands": [command], "tables": [users], "types": {"User": record(&user)}});
    let schema = Schema::new(&description, Some(&document.to_string()))?;
    Ok(CommandSpec::all_of(&description, &Arc::new(schema)).remove(0))
}

fn words(words: &[&str]) -> Vec<ByteBuf> {
    words
        .iter()
        .map(|it| it.as_bytes().to_vec().into())
        .collect()
}

#[test]
fn a_password_is_refused_where_it_could_leak_or_be_forged() {
    let route = |path: &str| json!({"route": {"method": "POST", "path": path}});
    let signed = json!({"route": {"method": "POST", "path": "/", "signature": {"style": "stripe", "secret": "s"}}});
    let body = || ("body", record(&[("word", new())]));
    let with_default = json!({"record": [{"name": "word", "type": new(), "default": "61"}]});
    for (arguments, command, problem) in [
        (
            vec![("word", new())],
            json!({"writes": false}),
            "only a write",
        ),
        (vec![("word", new())], json!({"blocks": {}}), "blocking"),
        (vec![("word", new())], route("/"), "into `body`"),
        (vec![("word", new())], route("/{word}"), "into `body`"),
        (
            vec![body(), ("raw-query", json!("text"))],
            route("/"),
            "`raw-query`",
        ),
        (vec![body()], signed, "signed"),
        (vec![("key", new())], json!({}), "a key"),
        (
            vec![("user", json!({"ref": "User"}))],
            json!({}),
            "hand in a hash",
        ),
        (
            vec![],
            json!({"reply": {"list": {"ref": "User"}}}),
            "in its reply",
        ),
        (
            vec![("all", json!({"map": [new(), "u8"]}))],
            json!({}),
            "key of a map",
        ),
        (vec![("body", with_default)], json!({}), "default"),
        (
            vec![("word", json!({"password": {"new": {"min": 0}}}))],
            json!({}),
            "from 1 to 64",
        ),
        (
            vec![("word", attempt(&["hash"]))],
            json!({}),
            r#"has ["hash"], but must list the fields of the primary key or of a unique index of `users`: ["id"] or ["email"]"#,
        ),
        (vec![("word", attempt(&["email"]))], json!({}), "by `email`"),
        (
            vec![("word", attempt(&["email:word"]))],
            json!({}),
            "by `word`",
        ),
    ] {
        let refusal = load(&arguments, command).err().unwrap_or_default();
        assert!(refusal.contains(problem), "{problem}: {refusal}");
    }
    let spec = load(&[body()], route("/")).unwrap();
    assert!(spec.declared().arguments[0].secret);
    assert_eq!(
        spec.schema().secret_fields(&spec.schema().tables[0].row),
        ["hash"].into()
    );
}

#[test]
fn passwords_are_found_and_replaced_at_any_depth() {
    let login = record(&[
        ("name", json!("text")),
        (
            "word",
            json!({"option": {"option": attempt(&["email:name"])}}),
        ),
    ]);
    let body = record(&[
        ("how", json!({"enum": [{"name": "a/b", "type": login}]})),
        (
            "list",
            json!({"list": {"tuple": ["u8", {"option": new()}]}}),
        ),
        ("map", json!({"map": ["text", {"option": new()}]})),
    ]);
    let spec = load(&[("body", body), ("new", new())], json!({})).unwrap();
    for map in [r#"{"k":"p3"}"#, r#"[["k","p3"]]"#] {
        let body =
            r#"{"how":{"a/b":{"name":"ada","word":"p1"}},"list":[[1,null],[2,"p2"]],"map":MAP}"#;
        let body = body.replace("MAP", map);
        let arguments = words(&[&body, "new", "p4"]);
        let found = spec.find_passwords(&arguments).unwrap();
        assert_eq!(found[0].account, ["ada"]);
        assert_eq!(found[1].invalid(String::new()).path, "body.list[1][1]");
        let replaced = FoundPassword::replace(&found, &arguments, |it| it.text.replace('p', "w"));
        assert_eq!(
            replaced,
            words(&[&body.replace(r#""p"#, r#""w"#), "new", "w4"])
        );
    }
    let many = json!({"list": [[1, "a"], [1, "b"], [1, "c"], [1, "d"], [1, "e"]]}).to_string();
    assert!(spec.find_passwords(&words(&[&many])).is_err());
    assert!(spec.find_passwords(&words(&["{}", "nwe", "p4"])).is_err());
}

#[test]
fn an_account_has_one_key_however_it_is_spelt() {
    let spec = load(&[], json!({})).unwrap();
    let layouts = Layouts::new(spec.schema());
    let key = |by: &[String], value: &str| {
        Some(
            spec.schema()
                .account_key(&layouts.all()[0], by, &[value.into()])?
                .1,
        )
    };
    let email = ["email".to_owned()];
    assert_eq!(
        key(&email, "Ada@Example.com").unwrap(),
        key(&email, "ada@example.com").unwrap()
    );
    assert!(key(&[], "7").is_some());
    assert_eq!(key(&[], "07"), None);
}

#[test]
fn a_row_takes_only_hashes_with_bounded_costs() {
    let spec = load(&[], json!({})).unwrap();
    let (schema, layouts) = (spec.schema(), Layouts::new(spec.schema()));
    let is_stored = |hash: &str| {
        let row = json!({"id": 1, "email": "a", "hash": hash});
        let row = schema
            .encode_json(&schema.tables[0].row, &row, Dates::default())
            .unwrap();
        layouts.all()[0].check(&row, &mut Fields::default()).is_ok()
    };
    let argon2 = StoredHash::argon2id_text(19_456, 2, &[1; 16], &[2; 32]);
    let pbkdf2 = format!("pbkdf2_sha256$1000000$salt${}=", "A".repeat(43));
    for hash in [
        &argon2,
        &format!("argon2{argon2}"),
        BCRYPT,
        &format!("bcrypt_sha256${BCRYPT}"),
        &pbkdf2,
    ] {
        assert!(is_stored(hash), "{hash}");
    }
    for hash in [
        "",
        "too_short",
        "a clear text",
        &argon2.replace("m=19456", "m=131073"),
        &argon2.replace("m=19456,t=2", "m=131072,t=5"),
        &argon2.replace("m=19456", "m=7"),
        &argon2.replace("p=1", "p=1,keyid=a"),
        &BCRYPT.replace("$04$", "$15$"),
        &BCRYPT.replace("$04$", "$03$"),
        &BCRYPT.replace("$2b$", "$2x$"),
        &pbkdf2.replace("1000000", "3000001"),
        &pbkdf2.replace("salt", "sa lt"),
    ] {
        assert!(!is_stored(hash), "{hash}");
    }
}

#[test]
fn plain_text_that_is_named_as_a_password_gets_a_warning() {
    let warns = |name: &str, ty: Value| {
        let nested = [(
            "body",
            json!({"list": record(&[(name, json!({"option": ty}))])}),
        )];
        [&nested, &[(name, ty)]]
            .map(|it| !load(it, json!({})).unwrap().schema().warnings().is_empty())
    };
    for name in [
        "password",
        "newPassword",
        "password2",
        "password_confirmation",
        "pwd",
    ] {
        assert_eq!(warns(name, json!("text")), [true; 2], "{name}");
    }
    assert_eq!(warns("password_reset_token", json!("text")), [false; 2]);
    assert_eq!(warns("has_password", json!("bool")), [false; 2]);
    assert_eq!(warns("password", new()), [false; 2]);
    let plain = load(&[("smtp-password", json!("text"))], json!({})).unwrap();
    let mut schema = crate::Schema::clone(plain.schema());
    schema.not_passwords.push("smtpPassword".into());
    assert_eq!(schema.warnings(), [""; 0]);
}
