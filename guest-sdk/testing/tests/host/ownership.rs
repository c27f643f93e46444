//! Ownership checks find the calls that reach another user's rows, and no others.

use std::fs;
use std::sync::Arc;

use hostd_machine::{OwnershipChecks, RowAccess};
use hostd_testing::{BreachKind, Host, engine, transcribe, transcribe_in};
use serde_json::{Value, json};

use super::{fixture, script};

const NONE: [&str; 0] = [];

/// The breaches of the last calls, without values: `show shows invoices: title in the reply`.
fn found(host: &mut Host) -> Vec<String> {
    let breaches = host.breaches().into_iter();
    let lines = breaches.map(|it| match &it.kind {
        BreachKind::Shown { field, place } => format!("{}: {field} in {place}", it.name()),
        BreachKind::Changed { fields } => format!("{}: {}", it.name(), fields.join(" ")),
        BreachKind::Unchecked { reason } => format!("{}: {reason}", it.name()),
        _ => it.name(),
    });
    lines.collect()
}

/// Makes calls that succeed, and returns their breaches.
#[track_caller]
fn calls(host: &mut Host, user: &str, lines: &[&str]) -> Vec<String> {
    host.call_as_end_user(user, &[]);
    for line in lines {
        let words: Vec<_> = line.split(' ').collect();
        host.call(words[0], &words[1..]).expect(line);
    }
    found(host)
}

/// Ada and Bob each have a team, with equal invoices.
fn teams(component: &[u8]) -> Host {
    let mut host = Host::new(component);
    for (user, bill) in [("ada", "bill 1 hosting 2"), ("bob", "bill 2 hosting 2")] {
        assert_eq!(calls(&mut host, user, &["create acme", bill]), NONE);
    }
    host
}

fn vault(id: u64, owner: &str, changed: &Value) -> String {
    let mut vault = json!({
        "id": id, "owner": owner, "label": "gold", "count": 3, "price": "12.50", "ratio": 0.25, "at": "2024-05-06T07:08:09Z",
        "day": "2024-02-29", "token": "123e4567-e89b-42d3-a456-426614174000", "blob": "/wAH", "colour": "red", "is_public": false,
        "is_locked": true, "note": {"lines": ["left", "right"]}, "pin": "sesame",
    });
    for (name, value) in changed.as_object().into_iter().flatten() {
        vault[name] = value.clone();
    }
    vault.to_string()
}

fn store(id: u64, owner: &str, changed: &Value) -> String {
    format!("store {}", vault(id, owner, changed))
}

/// Ada has the vault 1, and Bob an equal one.
fn vaults() -> Host {
    let mut host = Host::new(&fixture("vaults"));
    for (id, user) in [(1, "ada"), (2, "bob")] {
        assert_eq!(
            calls(&mut host, user, &[&store(id, user, &Value::Null)]),
            NONE
        );
    }
    host
}

/// A fixture in which a text of its schema is replaced by one of the same length.
fn patched(name: &str, old: &str, new: &str) -> Vec<u8> {
    let mut bytes = fixture(name).to_vec();
    while let Some(at) = bytes.windows(old.len()).position(|it| it == old.as_bytes()) {
        bytes[at..][..old.len()].copy_from_slice(new.as_bytes());
    }
    bytes
}

#[test]
fn joining_leaving_cascades_and_open_fields_are_no_breaches() {
    let mut host = teams(&fixture("owned"));
    let open = ["names", "like 1", "show-by-link 1", "list 2", "show 2"];
    assert_eq!(calls(&mut host, "bob", &open), NONE);
    host.call("show", &["1"]).unwrap_err();
    assert_eq!(
        calls(&mut host, "ada", &["invite 1 bob", "invite 1 cy"]),
        NONE
    );
    assert_eq!(
        calls(
            &mut host,
            "bob",
            &["accept 1", "show-any 1", "total", "leave 1"]
        ),
        NONE
    );
    assert_eq!(calls(&mut host, "ada", &["delete 1"]), NONE);
}

#[test]
fn each_careless_command_is_a_breach() {
    let mut host = teams(&fixture("owned"));
    calls(&mut host, "ada", &["invite 1 cy"]);
    for (line, expected) in [
        ("total", &["total shows invoices: amount in the reply"][..]),
        (
            "announce 1",
            &["announce shows invoices: title in an event of announced"],
        ),
        (
            "copy 1 2",
            &["copy shows invoices: title in a row of invoices"],
        ),
        ("revoke 1 cy", &["revoke deletes invitations"]),
        ("revoke 1 cy", &[]),
        ("join 1", &["join inserts members"]),
    ] {
        assert_eq!(calls(&mut host, "bob", &[line]), expected);
    }
    host.call_as("default");
    host.call("amount", &["1"]).unwrap_err();
    let text =
        "amount shows `title` of invoices/1 in the rejection, but a visitor may not see that row";
    let breach = &host.breaches()[0];
    assert_eq!(breach.to_string(), text);
    let bare = text
        .replace("invoices/1", "a row of invoices")
        .replace("a visitor", "the caller");
    assert_eq!(breach.without_values().to_string(), bare);
    host.call_as("operator");
    host.call("show-any", &["1"]).unwrap();
    assert_eq!(found(&mut host), NONE);
}

#[test]
fn a_value_of_each_type_is_found_only_if_it_comes_from_a_hidden_row() {
    let mut host = vaults();
    let fields = "label count price ratio at day token blob colour is_locked note pin";
    for field in fields.split(' ') {
        let expected = format!("peek shows vaults: {field} in the reply");
        assert_eq!(
            calls(&mut host, "bob", &[&format!("peek 1 {field}")]),
            [expected]
        );
        assert_eq!(calls(&mut host, "bob", &[&format!("peek 2 {field}")]), NONE);
    }
    for (line, field) in [
        ("ids ada", "id"),
        ("worth ada", "price"),
        ("peek 1 difference", "count"),
    ] {
        let command = line.split(' ').next().unwrap();
        let expected = format!("{command} shows vaults: {field} in the reply");
        assert_eq!(calls(&mut host, "bob", &[line]), [expected]);
    }
    // `first 1` would have Ada's vault in the place of Bob's if a mark made it public.
    let harmless = [
        "first 1",
        "first 9",
        "ids bob",
        "worth bob",
        "red",
        "peek 1 label-length",
    ];
    assert_eq!(calls(&mut host, "bob", &harmless), NONE);
}

#[test]
fn what_the_caller_has_sent_or_is_named_is_no_breach() {
    let mut host = vaults();
    for label in ["label", "bob"] {
        calls(
            &mut host,
            "ada",
            &[&store(1, "ada", &json!({"label": label}))],
        );
        assert_eq!(calls(&mut host, "bob", &["peek 1 label"]), NONE);
    }
}

#[test]
fn a_text_is_found_behind_a_filter_on_itself() {
    let mut host = vaults();
    host.call_as("test");
    for (id, owner) in [(1, "ada"), (2, "cy"), (3, "bob")] {
        let vault = vault(id, owner, &json!({"label": "Salaries of the board"}));
        host.call("store", &[&vault]).unwrap();
    }
    for filter in ["part lar", "start Sal", "end ard", "word board"] {
        let found = calls(&mut host, "bob", &[&format!("search {filter}")]);
        assert_eq!(found, ["search shows vaults: label in the reply"]);
    }
    assert_eq!(calls(&mut host, "bob", &["search own Sal"]), NONE);
}

#[test]
fn a_list_may_filter_out_hundreds_of_hidden_rows() {
    let mut host = vaults();
    host.call_as("test");
    host.call("store", &[&vault(3, "ada", &Value::Null), "200"])
        .unwrap();
    assert_eq!(calls(&mut host, "bob", &["first 500"]), NONE);
}

#[test]
fn bodies_and_headers_of_routes_are_searched() {
    let mut host = vaults();
    calls(
        &mut host,
        "ada",
        &[&store(1, "ada", &json!({"label": "a\"b"}))],
    );
    host.call_as_end_user("bob", &[]);
    for (form, expected) in [
        ("html", "label in the reply"),
        ("json", "label in the reply"),
        ("header", "label in the reply"),
        ("count", "count in the reply"),
        ("problem", "label in the rejection"),
    ] {
        for id in [1, 2] {
            host.http("GET", &format!("/{id}/{form}"), &[], "").unwrap();
        }
        assert_eq!(found(&mut host), [format!("page shows vaults: {expected}")]);
    }
    host.reruns("peek", &["1", "label"]).unwrap();
    assert_eq!(found(&mut host).len(), 1);
}

#[test]
fn a_written_row_shows_a_value_only_to_those_who_may_see_it() {
    let mut host = vaults();
    let expected = ["send shows vaults: label in a row of pages"];
    assert_eq!(calls(&mut host, "bob", &["send 1 page"]), expected);
    assert_eq!(
        calls(&mut host, "bob", &["send 1 log", "send 2 page"]),
        NONE
    );
}

#[test]
fn both_rows_of_an_update_must_be_allowed_and_an_equal_row_is_no_change() {
    let mut host = vaults();
    assert_eq!(
        calls(&mut host, "bob", &[&store(1, "ada", &Value::Null)]),
        NONE
    );
    let expected = ["store changes vaults: count pin"];
    let changed = json!({"count": 4, "pin": "other"});
    assert_eq!(
        calls(&mut host, "bob", &[&store(1, "ada", &changed)]),
        expected
    );
    // Bob may see the row after the first call, and before the second, so their replies are no breaches.
    for line in ["send 1 itself bob", "send 2 itself ada"] {
        assert_eq!(
            calls(&mut host, "bob", &[line]),
            ["send changes vaults: owner"]
        );
    }
}

#[test]
fn a_check_sees_the_allowed_changes_in_indexes_and_not_the_others() {
    let mut host = vaults();
    let page = |id| json!({"id": id, "owner": "cy", "vault": id});
    let own = format!(
        "store-with-page {} {}",
        vault(3, "bob", &Value::Null),
        page(3)
    );
    assert_eq!(calls(&mut host, "bob", &[&own]), NONE);
    let taken = format!(
        "store-with-page {} {}",
        vault(1, "bob", &Value::Null),
        page(1)
    );
    let expected = [
        "store-with-page inserts pages",
        "store-with-page changes vaults: owner",
    ];
    assert_eq!(calls(&mut host, "bob", &[&taken]), expected);
}

#[test]
fn rows_follow_an_allowed_deletion_along_chains_of_references() {
    let with_pages = || {
        let mut host = vaults();
        host.call_as("test");
        for page in [
            json!({"id": 9, "owner": "ada", "vault": 1}),
            json!({"id": 8, "owner": "cy", "parent": 9}),
            json!({"id": 7, "owner": "cy", "parent": 8}),
            json!({"id": 6, "owner": "cy", "link": 7}),
        ] {
            host.call("write", &[&page.to_string()]).unwrap();
        }
        host
    };
    assert_eq!(calls(&mut with_pages(), "ada", &["destroy 1"]), NONE);
    assert_eq!(calls(&mut with_pages(), "bob", &["destroy 1"]).len(), 5);
    assert_eq!(
        calls(&mut with_pages(), "ada", &["tear 9 6"]),
        ["tear changes pages: link text"]
    );
    assert_eq!(calls(&mut with_pages(), "bob", &["by-token 9"]), NONE);
}

#[test]
fn a_table_without_checks_passes_a_cascade_on_but_excuses_none() {
    for (line, expected) in [
        ("forget 501", &["forget deletes pages"][..]),
        ("destroy 1", &[]),
    ] {
        let mut host = vaults();
        let page = format!("write {}", json!({"id": 1, "owner": "cy", "log": 501}));
        assert_eq!(calls(&mut host, "cy", &["send 1 log", &page]), NONE);
        assert_eq!(calls(&mut host, "ada", &[line]), expected);
    }
}

#[test]
fn a_call_that_logs_a_user_in_may_do_what_that_user_may() {
    let mut host = vaults();
    host.call_as("default");
    let own = vault(3, ":vaults:cy", &json!({"label": "new"}));
    host.call("enter", &["cy", &own, "3"]).unwrap();
    let second = vault(4, ":vaults:cy", &json!({"label": "other"}));
    host.call("enter", &["cy", &second, "3"]).unwrap();
    assert_eq!(found(&mut host), NONE);
    let third = vault(5, ":vaults:cy", &json!({"label": "other"}));
    host.call("enter", &["eve", &third, "3"]).unwrap();
    assert_eq!(
        found(&mut host),
        [
            "enter inserts vaults",
            "enter shows vaults: label in the reply"
        ]
    );
}

#[test]
fn what_cannot_be_checked_is_reported() {
    let mut host = vaults();
    host.call_as("test");
    host.call("store", &[&vault(3, "ada", &Value::Null), "998"])
        .unwrap();
    assert_eq!(calls(&mut host, "bob", &["first 1"]), NONE);
    let cursed = calls(
        &mut host,
        "bob",
        &[&store(2000, "bob", &json!({"label": "cursed"}))],
    );
    assert!(cursed[0].contains("this label is cursed"), "{cursed:?}");
    let expected = [
        "first is unchecked for vaults: the call reads more than 1000 of its rows; \
        let it use fewer rows, as with an index, or name it in the check's `except`",
    ];
    assert_eq!(calls(&mut host, "bob", &["first 1"]), expected);
}

#[test]
fn a_wrong_declaration_fails_an_inspection_but_no_installation() {
    let wrong = patched("vaults", "byToken", "byTaken");
    let problem = hostd_machine::inspect(&engine(), &wrong).unwrap().problems[0].to_string();
    assert!(problem.contains("unknown command byTaken"), "{problem}");
    let found = calls(&mut Host::new(&wrong), "bob", &["red"]);
    assert!(found[0].contains("the declarations are wrong"), "{found:?}");
}

#[test]
fn checks_change_no_outcome_fuel_event_or_digest() {
    let run = |checks| {
        let mut host = vaults();
        host.set_ownership_checks(checks);
        host.restart();
        let lines = [
            "send 1 page",
            "send 1 news",
            "peek 1 label",
            "send 1 itself bob",
            "destroy 1",
            "destroy 1",
        ];
        let outcomes = lines.map(|line| {
            let words: Vec<_> = line.split(' ').collect();
            host.measure(words[0], &words[1..])
        });
        (
            found(&mut host).len(),
            (outcomes, host.events(), host.digest()),
        )
    };
    let (checked, unchecked) = (run(Some(OwnershipChecks::default())), run(None));
    assert_eq!((checked.0, unchecked.0), (4, 0));
    assert_eq!(checked.1, unchecked.1);
}

#[test]
fn another_version_or_a_fallback_judges_tables_without_checks() {
    let mut host = teams(&patched("owned", "ownership", "unchecked"));
    let careless = ["announce 1", "list 2", "like 1"];
    assert_eq!(calls(&mut host, "bob", &careless), NONE);
    let shown = "announce shows invoices: title in an event of announced";
    let version = Some(engine().compile(&fixture("owned")).unwrap());
    host.set_ownership_checks(Some(OwnershipChecks {
        version,
        fallback: None,
    }));
    assert_eq!(calls(&mut host, "bob", &careless), [shown]);
    let has_team_2 = |it: &RowAccess<'_>| it.table == "members" || it.key.ends_with(&[2]);
    host.set_ownership_checks(Some(OwnershipChecks {
        version: None,
        fallback: Some(Arc::new(has_team_2)),
    }));
    assert_eq!(
        calls(&mut host, "bob", &careless),
        [shown, "like changes teams: likes"]
    );
}

#[test]
fn the_access_rules_decide_about_events_and_admins() {
    let project = tempfile::tempdir().unwrap();
    let rules = "['jwt:* call vaults.send', 'jwt:* read users/{subject}', 'jwt:root admin']";
    let declared = format!("name = 'app'\nrules = {rules}\nplugins.vaults.path = '.'");
    fs::write(project.path().join("app.toml"), declared).unwrap();
    let outside = tempfile::tempdir().unwrap();
    let (file, vault) = (
        outside.path().join("it.script"),
        vault(1, "ada", &Value::Null),
    );
    let lines =
        "end-user root\n> peek 1 label\nend-user bob\n> send 1 users/ada\n> send 1 users/bob";
    fs::write(&file, format!("> store '{vault}'\n{lines}\n---\n")).unwrap();
    let error = transcribe_in(project.path(), &fixture("vaults"), &file, false)
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("at line 6: send shows `label` of vaults/1 in an event,"),
        "{error}"
    );
}

#[test]
fn a_script_fails_at_a_breach_unless_its_block_shows_it() {
    let lines = "end-user ada\n> create acme\nend-user bob\n> join 1\n> names\n";
    let breach = "join inserts members/1/bob, but jwt:bob may not change that row";
    let error = script("owned", &format!("{lines}---\n\nbreaches\n---\n")).unwrap_err();
    assert!(
        error
            .to_string()
            .contains(&format!("at line 4: {breach}\n")),
        "{error}"
    );
    let shown = script("owned", &format!("{lines}breaches\nbreaches\n---\n")).unwrap();
    assert!(
        shown.now.ends_with(&format!("{breach}\nno breaches\n")),
        "{}",
        shown.now
    );
    let leak = "end-user ada\n> create acme\n> bill 1 rent 5\ncaller default\n> show-any 1\n---\n";
    let error = script("owned", leak).unwrap_err().to_string();
    assert!(
        error.contains("shows `title`, `amount` of invoices/1"),
        "{error}"
    );
    let vault = vault(1, "ada", &Value::Null);
    let route = format!("> store '{vault}'\nend-user bob\nhttp GET /1/html\n---\n");
    let error = script("vaults", &route).unwrap_err().to_string();
    assert!(error.contains("line 3: GET /1/html: page shows"), "{error}");
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, format!("breaches\n{lines}---\n")).unwrap();
    let error = transcribe(&fixture("owned"), file.path(), true).unwrap_err();
    assert!(error.to_string().contains(breach), "{error}");
}
