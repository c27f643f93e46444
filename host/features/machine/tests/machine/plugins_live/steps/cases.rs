//! Single steps, and what they cost.

use books::{Change, Function, Kind, Project, Version, create, field, member, table};
use hostd_protocol::migration::UpgradeOptions;
use hostd_protocol::{PluginChange, Reply};
use hostd_schema::Severity;
use serde_json::{Value, json};

use super::super::cluster::change;
use super::{Books, losing, rollback};
use crate::common::engine;

fn first(tables: &[Value]) -> Version {
    let creates: Vec<_> = tables.iter().map(create).collect();
    Version {
        number: 1,
        tables: tables.into(),
        steps: vec![json!({"name": "0_initial", "checksum": "0", "tables": creates})],
        ..Version::default()
    }
}

/// The version after a further step, whose short name is `s` and its number.
fn then(version: &Version, tables: &[Value], changes: &[Value]) -> Version {
    let mut next = version.clone();
    (next.number, next.tables) = (version.number + 1, tables.into());
    let name = format!("{0}_s{0}", next.number);
    next.steps
        .push(json!({"name": name, "checksum": "0", "tables": changes}));
    next
}

/// Adds a function to the last step that computes `v` of the table `a`.
fn computing(mut version: Version, direction: &str, code: &str) -> Version {
    let (id, value) = (member("id", "u32"), member("v", json!({"option": "i64"})));
    let step = format!("s{}", version.number);
    version.functions.push(Function {
        declaration: json!({"step": step, "table": "a", "direction": direction, "input": {"record": [id, value]}, "output": {"record": [value]}}),
        fields: vec![("v".into(), code.replace('V', &field("v")).replace('I', &field("id")))],
        keeps: "(i64.const 1)".into(),
    });
    version
}

fn accounts() -> Value {
    let mut table = table("a", &[member("v", "i64")]);
    table["indexes"] =
        json!([{"name": "by_v", "fields": ["v"], "totals": {"depth": 0, "sums": ["v"]}}]);
    table
}

fn account(id: u32, value: i64) -> Value {
    json!({"id": id, "v": value.to_string()})
}

fn converting(version: &Version, up: &str) -> Version {
    computing(
        then(
            version,
            &version.tables,
            &[json!({"table": "a", "convert": true})],
        ),
        "up",
        up,
    )
}

fn states(names: &[&str]) -> Value {
    json!({"enum": names.iter().map(|it| json!({"name": it})).collect::<Value>()})
}

impl Books {
    /// Deploys a version, and returns the size of all that its migration has written.
    fn bytes_written_by(&mut self, version: &Version) -> u64 {
        self.cluster.checkpoint();
        self.begin(version, UpgradeOptions::default()).unwrap();
        let before = self.cluster.rig.machine.overlay_bytes();
        self.finish(version).unwrap();
        self.cluster
            .rig
            .machine
            .overlay_bytes()
            .saturating_sub(before)
    }
}

#[test]
fn fields_variants_and_tables_are_renamed_without_code_and_back() {
    let place = |zip: &str| json!({"list": {"record": [member(zip, "text")]}});
    let before = [
        member("mail", "text"),
        member("state", states(&["open", "done"])),
        member("homes", place("zip")),
    ];
    let after = [
        member("email", "text"),
        member("state", states(&["active", "done"])),
        member("places", place("code")),
    ];
    let one = first(&[table("people", &before)]);
    let rename =
        json!({"mail": "email", "state.open": "active", "homes": "places", "homes.zip": "code"});
    let step = json!({"table": "users", "renamed_from": "people", "rename": rename, "before": before, "after": after});
    let two = then(&one, &[table("users", &after)], &[step]);
    let old = |id| json!({"id": id, "mail": "m", "state": "open", "homes": [{"zip": "z"}]});
    let new = |id| json!({"id": id, "email": "m", "state": "active", "places": [{"code": "z"}]});
    let mut books = Books::new(&one);
    books.put("people", [old(1)]);
    // The sequence passes the keys of all rows, so a new one would show.
    for _ in 2..=4 {
        books.write(one.next_id("people")).unwrap();
    }
    assert_eq!(
        books.findings(&two, Severity::Breaks) + &books.findings(&two, Severity::Warning),
        ""
    );
    books.deploy(&two).unwrap();
    books.put("users", [new(2)]);
    assert_eq!(books.rows("users"), [new(1), new(2)]);
    assert_eq!(books.write(two.next_id("users")), Ok(Reply::Integer(5)));

    assert!(books.deploy(&one).unwrap_err().contains("hostctl rollback"));
    books.deploy_with(&one, rollback()).unwrap();
    assert_eq!(books.rows("people"), [old(1), old(2)]);
    books.deploy(&two).unwrap();
    assert_eq!(books.write(two.next_id("users")), Ok(Reply::Integer(6)));
}

#[test]
fn a_narrower_type_is_checked_on_the_rows_and_rewrites_none() {
    let before = [
        member("mail", json!({"option": "text"})),
        member("state", states(&["open", "gone"])),
        member("age", "u32"),
    ];
    let after = [
        member("mail", "text"),
        member("state", states(&["open"])),
        member("age", "u8"),
    ];
    let one = first(&[table("a", &before)]);
    let two = then(
        &one,
        &[table("a", &after)],
        &[json!({"table": "a", "before": before, "after": after})],
    );
    let good = |id: u32| json!({"id": id, "mail": "m", "state": "open", "age": 7});
    let mut books = Books::new(&one);
    books.put("a", (1..=3_000).map(good));
    for (field, value, reason) in [
        ("mail", Value::Null, "is missing"),
        ("state", "gone".into(), "is removed"),
        ("age", 300.into(), "u8"),
    ] {
        let mut bad = good(5);
        bad[field] = value;
        // The check has passed this row when it is written.
        books.begin(&two, UpgradeOptions::default()).unwrap();
        assert!(books.step());
        books.put("a", [bad]);
        for refusal in [books.finish(&two), books.deploy(&two)].map(Result::unwrap_err) {
            assert!(
                [field, reason, "a/5"].iter().all(|it| refusal.contains(it)),
                "{refusal}"
            );
        }
        books.put("a", [good(5)]);
    }
    assert!(books.bytes_written_by(&two) < 10_000);
    assert_eq!(books.rows("a").len(), 3_000);
    // Later versions need no further check.
    books
        .begin(&Version { number: 3, ..two }, UpgradeOptions::default())
        .unwrap();
    assert_eq!(
        (books.info().migration, books.info().versions.len()),
        (None, 3)
    );
}

#[test]
fn a_rollback_past_a_new_variant_depends_on_the_rows() {
    let version = |number, names| Version {
        number,
        tables: vec![table("a", &[member("s", states(names))])],
        ..Version::default()
    };
    let (one, two) = (version(1, &["open"]), version(2, &["open", "held"]));
    let mut books = Books::new(&one);
    books.deploy(&two).unwrap();
    books.put("a", [json!({"id": 1, "s": "held"})]);
    assert!(
        books
            .deploy_with(&one, rollback())
            .unwrap_err()
            .contains("a/1")
    );
    books.put("a", [json!({"id": 1, "s": "open"})]);
    books.deploy_with(&one, rollback()).unwrap();
}

#[test]
fn a_fix_writes_only_the_rows_that_it_changes_unless_they_are_many() {
    let one = first(&[accounts()]);
    let two = converting(&one, "(select (i64.const 1) V (i64.eq I (i64.const 77)))");
    let three = converting(&two, "(i64.add V (i64.const 1))");
    let mut books = Books::new(&one);
    books.put("a", (1..=6_000).map(|id| account(id, 100 + i64::from(id))));
    assert!(books.bytes_written_by(&two) < 10_000);
    assert_eq!(
        books.select("a", Some("by_v"))[..2],
        [account(77, 1), account(1, 101)]
    );
    assert_eq!(books.select("a", Some("by_v")).len(), 6_000);
    assert!(books.bytes_written_by(&three) > 100_000);
    assert_eq!(
        books.select("a", Some("by_v"))[..2],
        [account(77, 2), account(1, 102)]
    );
}

#[test]
fn a_fix_can_fill_a_field_that_becomes_required_and_is_indexed() {
    let mut optional = accounts();
    optional["row"]["record"][1] = member("v", json!({"option": "i64"}));
    let one = first(&[optional.clone()]);
    let step = json!({"table": "a", "convert": true, "before": [optional["row"]["record"][1]], "after": [member("v", "i64")]});
    let two = computing(
        then(&one, &[accounts()], &[step]),
        "up",
        "(select V (i64.const 9) (i32.wrap_i64 V))",
    );
    let mut books = Books::new(&one);
    books.put("a", [json!({"id": 1}), account(2, 5)]);
    books.deploy(&two).unwrap();
    assert_eq!(
        books.select("a", Some("by_v")),
        [account(2, 5), account(1, 9)]
    );
    books.deploy(&Version { number: 3, ..two }).unwrap();
}

#[test]
fn invariants_see_a_patch() {
    let one = first(&[accounts()]);
    let mut books = Books::new(&one);
    books.put("a", [account(1, 12), account(2, 13)]);
    let guarded = |up| Version {
        unlucky: Some("a".into()),
        ..converting(&one, up)
    };
    let refusal = books
        .deploy(&guarded("(i64.add V (i64.const 1))"))
        .unwrap_err();
    assert!(
        refusal.contains("lucky") && refusal.contains("a/1"),
        "{refusal}"
    );
    books.deploy(&guarded("(i64.mul V (i64.const 2))")).unwrap();
    assert_eq!(books.rows("a"), [account(1, 24), account(2, 26)]);
}

#[test]
fn the_way_back_is_checked_on_each_row() {
    let one = first(&[accounts()]);
    let cents = converting(&one, "(i64.mul V (i64.const 100))");
    let mut books = Books::new(&one);
    books.put("a", [account(1, 5), account(2, 7)]);
    assert!(
        books
            .findings(&cents, Severity::Warning)
            .contains("cannot be rolled back: it has no function `down`")
    );
    let mut wrong = computing(cents.clone(), "down", "V");
    assert!(
        books
            .deploy(&wrong)
            .unwrap_err()
            .contains("`down` does not restore a.v")
    );
    wrong.steps[1]["tables"][0]["drops"] = json!(["v"]);
    assert!(
        books
            .deploy(&wrong)
            .unwrap_err()
            .contains("would change it twice")
    );

    books
        .deploy(&computing(cents, "down", "(i64.div_u V (i64.const 100))"))
        .unwrap();
    books.put("a", [account(3, 550)]);
    let refusal = books.deploy_with(&one, rollback()).unwrap_err();
    assert!(
        refusal.contains("a.v in 1 row") && refusal.contains("a/3"),
        "{refusal}"
    );
    books.deploy_with(&one, losing(rollback())).unwrap();
    assert_eq!(
        books.rows("a"),
        [account(1, 5), account(2, 7), account(3, 5)]
    );
}

#[test]
fn a_step_deletes_rows_only_if_it_says_so() {
    let one = first(&[accounts()]);
    let mut two = converting(&one, "V");
    two.functions[0].keeps = field("v");
    let mut books = Books::new(&one);
    books.put("a", [account(1, 0), account(2, 7)]);
    assert!(
        books
            .deploy(&two)
            .unwrap_err()
            .contains("\"deletes_rows\": true for a")
    );
    two.steps[1]["tables"][0]["deletes_rows"] = true.into();
    books.deploy(&two).unwrap();
    assert_eq!(
        [books.rows("a"), books.select("a", Some("by_v"))],
        [[account(2, 7)], [account(2, 7)]]
    );
}

#[test]
fn a_removed_table_keeps_its_rows_until_a_step_erases_them() {
    let other = table("b", &[]);
    let one = first(&[accounts(), other.clone()]);
    let two = then(
        &one,
        std::slice::from_ref(&other),
        &[
            json!({"table": "a", "action": "remove", "old_key": ["id"], "before": accounts()["row"]["record"]}),
        ],
    );
    let three = then(&two, &[other], &[json!({"table": "a", "action": "erase"})]);
    let mut books = Books::new(&one);
    books.put("a", (1..=50).map(|id| account(id, 1)));
    books.put("b", [json!({"id": 1})]);
    let mut behind = books.copy();
    books.deploy(&two).unwrap();
    books.deploy_with(&one, rollback()).unwrap();
    assert_eq!(books.rows("a").len(), 50);
    books.deploy(&two).unwrap();
    assert!(
        behind
            .findings(&three, Severity::Breaks)
            .contains("table a is erased")
    );
    for books in [&mut books, &mut behind] {
        books.deploy(&three).unwrap();
        assert_eq!(books.info().keys, 1);
    }
    assert!(
        books
            .deploy_with(&two, rollback())
            .unwrap_err()
            .contains("it erases the table a")
    );
}

#[test]
fn seed_rows_reach_a_new_plugin_once_and_pass_later_steps() {
    let mut one = first(&[accounts()]);
    one.steps[0]["tables"][0]["seed"] = json!([account(1, 5), account(2, 6)]);
    let two = converting(&one, "(i64.mul V (i64.const 100))");
    let mut books = Books::new(&two);
    assert_eq!(
        books.select("a", Some("by_v")),
        [account(1, 500), account(2, 600)]
    );
    assert_eq!(books.write(two.next_id("a")), Ok(Reply::Integer(3)));
    books.write(two.delete("a", 1)).unwrap();
    let three = then(
        &two,
        &two.tables,
        &[json!({"table": "a", "seed": [account(2, 1), account(9, 1)]})],
    );
    books.deploy(&three).unwrap();
    assert_eq!(books.rows("a"), [account(2, 600), account(9, 1)]);
    assert_eq!(books.write(three.next_id("a")), Ok(Reply::Integer(10)));

    let purge = PluginChange::Remove {
        plugin: "books".into(),
        purge: true,
    };
    books.cluster.one(change(purge)).unwrap();
    books.deploy(&three).unwrap();
    assert_eq!(
        books.rows("a"),
        [account(1, 500), account(2, 600), account(9, 1)]
    );
}

#[test]
fn a_cluster_that_is_behind_gets_the_defaults_of_each_step() {
    let role = |hex: &str| json!({"name": "role", "type": "text", "default": hex});
    let one = first(&[table("a", &[])]);
    let two = then(
        &one,
        &[table("a", &[role("61")])],
        &[json!({"table": "a", "after": [role("61")]})],
    );
    let three = then(
        &two,
        &[table("a", &[role("62")])],
        &[json!({"table": "a", "before": [role("61")], "after": [role("62")]})],
    );
    let mut books = Books::new(&one);
    books.put("a", [json!({"id": 1})]);
    let mut behind = books.copy();
    books.deploy(&two).unwrap();
    for books in [&mut books, &mut behind] {
        books.deploy(&three).unwrap();
        assert_eq!(books.rows("a"), [json!({"id": 1, "role": "a"})]);
    }
}

#[test]
fn squashed_and_edited_steps_are_recognised() {
    let one = first(&[accounts()]);
    let two = converting(&one, "(i64.mul V (i64.const 2))");
    let mut squashed = Version {
        number: 5,
        ..one.clone()
    };
    squashed.steps[0] = json!({"name": "2_s2", "checksum": "1", "replaces": ["0_initial"], "tables": [create(&accounts())]});
    let mut books = Books::new(&one);
    books.put("a", [account(1, 5), account(2, 6)]);
    assert!(
        books
            .deploy(&squashed)
            .unwrap_err()
            .contains("first deploy the last commit that has the file migrations/0_initial.json")
    );
    books.deploy(&two).unwrap();
    let mut edited = Version { number: 4, ..two };
    edited.steps[1]["checksum"] = "1".into();
    assert!(
        books
            .findings(&edited, Severity::Breaks)
            .contains("step 2_s2 was edited after it ran")
    );
    assert_eq!(books.findings(&squashed, Severity::Breaks), "");
    books
        .deploy(&converting(&squashed, "(i64.mul V (i64.const 3))"))
        .unwrap();
    assert_eq!(books.rows("a"), [account(1, 30), account(2, 36)]);
}

#[test]
fn a_rollback_to_a_version_without_steps_keeps_the_tables_that_the_first_step_records() {
    let plain = Version {
        number: 7,
        tables: vec![accounts()],
        ..Version::default()
    };
    let mut books = Books::new(&plain);
    books.put("a", [account(1, 5), account(2, 6)]);
    let up = converting(&first(&[accounts()]), "(i64.mul V (i64.const 2))");
    books
        .deploy(&computing(up, "down", "(i64.div_u V (i64.const 2))"))
        .unwrap();
    assert_eq!(books.rows("a"), [account(1, 10), account(2, 12)]);
    books.deploy_with(&plain, rollback()).unwrap();
    assert_eq!(books.rows("a"), [account(1, 5), account(2, 6)]);
}

#[test]
fn a_write_to_a_row_that_very_many_look_up_begins_the_migration_again() {
    let look_up = Project(vec![Change {
        id: 0,
        table: 0,
        kind: Kind::LookUp,
    }]);
    let one = Version {
        burn: 0,
        ..Project::default().version(1)
    };
    let two = look_up.version(2);
    let mut books = Books::new(&one);
    books.put("a", [account(1, 5)]);
    books.put("o", (1..=2_500).map(|id| json!({"id": id, "of": 1})));
    books.begin(&two, UpgradeOptions::default()).unwrap();
    for value in 1..=4 {
        assert!(books.step());
        books.put("a", [account(1, value)]);
    }
    assert!(
        books
            .finish(&two)
            .unwrap_err()
            .contains("look up fewer fields")
    );
    books.begin(&two, UpgradeOptions::default()).unwrap();
    assert!(books.step());
    books.put("a", [account(1, 9)]);
    books.finish(&two).unwrap();
    assert!(books.rows("o").iter().all(|it| it["c0"] == "9"));
}

#[test]
fn a_rollback_loses_looked_up_values_only_if_they_cannot_be_looked_up_again() {
    let (id, table, kind) = (0, 0, Kind::LookUp);
    let [one, two] = [
        Project::default().version(1),
        Project(vec![Change { id, table, kind }]).version(2),
    ];
    let mut books = Books::new(&one);
    books.put("a", [json!({"id": 1, "v": "5"})]);
    books.put("o", [json!({"id": 1, "of": 1})]);
    books.deploy(&two).unwrap();
    books.deploy_with(&one, rollback()).unwrap();
    books.deploy(&two).unwrap();
    books.put("o", [json!({"id": 1, "of": 1, "c0": "6"})]);
    let reason = books.deploy_with(&one, rollback()).unwrap_err();
    assert!(reason.contains("o.c0 in 1 row"), "{reason}");
}

#[test]
fn code_for_a_field_that_another_branch_has_renamed_is_refused() {
    let change = |id, kind| Change { id, table: 0, kind };
    for kind in [Kind::Scale, Kind::LookUp, Kind::Fill] {
        let renamed = Project(vec![change(0, Kind::RenameField)]).version(2);
        let mut merged = Project(vec![change(1, kind)]).version(3);
        merged.steps.insert(1, renamed.steps[1].clone());
        let error = engine()
            .compile(&merged.component())
            .err()
            .unwrap()
            .to_string();
        assert!(
            error.contains("v, which the table lacks at this step"),
            "{error}"
        );
    }
}

#[test]
fn a_first_step_that_lacks_a_stored_table_names_the_way_out() {
    let mut unrecorded = Project::default().version(1);
    unrecorded.steps.clear();
    unrecorded.tables.push(books::table("people", &[]));
    let mut books = Books::new(&unrecorded);
    books.put("people", [json!({"id": 1})]);
    let warnings = books.findings(&Project::default().version(2), Severity::Warning);
    assert!(
        warnings.contains("lacks people") && warnings.contains("--from books"),
        "{warnings}"
    );
}

#[test]
fn a_rollback_keeps_a_field_that_was_deployed_before_a_step_recorded_it() {
    let (note, remark) = (
        member("note", json!({"option": "i64"})),
        member("remark", json!({"option": "i64"})),
    );
    let with = |number, field: &Value| Version {
        number,
        tables: vec![table("t", std::slice::from_ref(field))],
        ..first(&[table("t", &[])])
    };
    let (one, mut two) = (with(1, &note), with(2, &remark));
    two.steps.extend([
        json!({"name": "1_before", "tables": [{"table": "t", "after": [note]}]}),
        json!({"name": "2_remark", "tables": [{"table": "t", "rename": {"note": "remark"}, "before": [note], "after": [remark]}]}),
    ]);
    let (mut books, row) = (Books::new(&one), json!({"id": 1, "note": "5"}));
    books.put("t", [row.clone()]);
    books.deploy(&two).unwrap();
    assert_eq!(books.rows("t"), [json!({"id": 1, "remark": "5"})]);
    books.deploy_with(&one, rollback()).unwrap();
    assert_eq!(books.rows("t"), [row]);
}

#[test]
fn a_rollback_counts_the_values_of_a_new_field_and_the_next_deploy_finds_them() {
    let old = first(&[table("a", &[])]);
    let mut new = old.clone();
    (new.number, new.tables) = (
        2,
        vec![table("a", &[member("v", json!({"option": "i64"}))])],
    );
    let mut books = Books::new(&old);
    books.deploy(&new).unwrap();
    let rows = [
        json!({"id": 1}),
        json!({"id": 2, "v": "5"}),
        json!({"id": 3, "v": "6"}),
    ];
    books.put("a", rows.clone());
    let refusal = books.deploy_with(&old, rollback()).unwrap_err();
    assert!(
        refusal.contains("a.v in 2 rows (at the row a/2)"),
        "{refusal}"
    );
    books.deploy_with(&old, losing(rollback())).unwrap();
    new.number = 3;
    books.deploy(&new).unwrap();
    assert_eq!(books.rows("a"), rows);
}

#[test]
fn a_step_that_makes_duplicates_lists_them() {
    let mut accounts = table("a", &[member("v", json!({"option": "i64"}))]);
    accounts["indexes"] = json!([{"name": "by_v", "fields": ["v"], "unique": true}]);
    let old = first(std::slice::from_ref(&accounts));
    let mut books = Books::new(&old);
    books.put(
        "a",
        (1..=2_500).map(|id| json!({"id": id, "v": id.to_string()})),
    );
    let merging = "(i64.sub V (i64.extend_i32_u (i64.eqz (i64.rem_u V (i64.const 800)))))";
    let new = then(&old, &[accounts], &[json!({"table": "a", "convert": true})]);
    let refusal = books.deploy(&computing(new, "up", merging)).unwrap_err();
    for id in [800, 1_600, 2_400] {
        assert!(
            refusal.contains(&format!("a/{} and a/{id}", id - 1)),
            "{refusal}"
        );
    }
}

#[test]
fn a_rollback_counts_the_rows_of_a_new_table_that_has_an_old_name() {
    let one = first(&[table("a", &[])]);
    let tables = [table("b", &[]), table("a", &[])];
    let two = then(
        &one,
        &tables[..1],
        &[json!({"table": "b", "renamed_from": "a"})],
    );
    let three = then(&two, &tables, &[create(&tables[1])]);
    let mut books = Books::new(&one);
    books.put("a", [json!({"id": 1})]);
    books.deploy(&three).unwrap();
    books.put("a", [json!({"id": 2})]);
    let refusal = books.deploy_with(&one, rollback()).unwrap_err();
    assert!(refusal.contains("1 row of a"), "{refusal}");
    books.deploy_with(&one, losing(rollback())).unwrap();
    assert_eq!(books.rows("a"), [json!({"id": 1})]);
}

#[test]
fn a_rollback_to_a_later_version_needs_consent_to_what_its_steps_delete() {
    let value = [member("v", json!({"option": "i64"}))];
    let one = first(&[table("a", &value)]);
    let step = json!({"table": "a", "before": value, "after": [], "drops": ["v"]});
    let two = then(&one, &[table("a", &[])], &[step]);
    let mut books = Books::new(&one);
    books.put("a", [account(1, 5)]);
    let refusal = books.deploy_with(&two, rollback()).unwrap_err();
    assert!(refusal.contains("delete values of table a"), "{refusal}");
    books.deploy_with(&two, losing(rollback())).unwrap();
}
