use proptest::prelude::*;
use serde_json::json;

use super::*;

/// A plugin whose tables have the key `id` and these other fields.
fn plugin(tables: &[(&str, Value)]) -> Schema {
    let table = |(name, fields): &(&str, Value)| {
        let mut all = vec![json!({"name": "id", "type": "u64"})];
        let fields = fields.as_object().unwrap().iter();
        all.extend(fields.map(|(name, ty)| json!({"name": name, "type": ty})));
        json!({"name": name, "key": ["id"], "row": {"record": all}})
    };
    let tree = |name| json!({"record": [{"name": name, "type": "text"}, {"name": "below", "type": {"list": {"ref": name}}}]});
    let tables: Vec<_> = tables.iter().map(table).collect();
    let types = json!({"oak": tree("oak"), "elm": tree("elm")});
    serde_json::from_value(json!({"tables": tables, "types": types})).unwrap()
}

fn users(fields: Value) -> Schema {
    plugin(&[("users", fields)])
}

fn record(name: &str, ty: impl Into<Value>) -> Value {
    json!({"record": [{"name": name, "type": ty.into()}]})
}

fn variants(names: &[&str]) -> Value {
    json!({"enum": names.iter().map(|it| json!({"name": it})).collect::<Vec<_>>()})
}

fn renaming(pairs: &[(&str, &str)]) -> Request {
    Request {
        renames: pairs.iter().map(|it| (it.0.into(), it.1.into())).collect(),
        ..Request::default()
    }
}

/// Adds the step as its file has it.
fn add(steps: &mut Vec<Step>, schema: &Schema, request: &Request) -> Result<Draft, Refusal> {
    let drafted = draft(steps, schema, request)?;
    let mut step: Step = serde_json::from_str(&file_text(&drafted.step)).unwrap();
    assert_eq!(step, drafted.step);
    step.name = format!("{}_step", steps.len());
    for change in &step.tables {
        crate::steps::chain::check_renames(&step, change).unwrap();
    }
    steps.push(step);
    Ok(drafted)
}

fn between(old: &Schema, new: &Schema, request: &Request) -> Result<Draft, Refusal> {
    let mut steps = Vec::new();
    add(&mut steps, old, &Request::default()).unwrap();
    let drafted = add(&mut steps, new, request)?;
    assert_recorded(&steps, new);
    Ok(drafted)
}

fn assert_recorded(steps: &[Step], current: &Schema) {
    let recorded = Schema::recorded_by(steps).unwrap();
    assert_eq!(recorded.tables.len(), current.tables.len());
    for table in &current.tables {
        let known = recorded.table(&table.name).unwrap();
        assert_eq!(known.key, table.key);
        assert_eq!(
            tagged_differences((&recorded, &known.row), (current, &table.row)),
            []
        );
    }
    assert_eq!(
        draft(steps, current, &Request::default())
            .unwrap()
            .step
            .tables,
        []
    );
}

#[test]
fn only_a_changed_type_or_a_new_required_field_needs_code() {
    let optional = json!({"option": "text"});
    let cases = [
        (json!({}), json!({"a": optional}), false),
        (json!({"a": optional}), json!({"a": "text"}), false),
        (json!({"a": "text"}), json!({}), false),
        (json!({"a": "u64"}), json!({"a": "i8"}), false),
        (
            json!({"a": variants(&["x", "y"])}),
            json!({"a": variants(&["x"])}),
            false,
        ),
        (json!({}), json!({"a": "text"}), true),
        (
            json!({"a": "text"}),
            json!({"a": {"password": "hash"}}),
            true,
        ),
        (
            json!({"a": {"list": record("b", "text")}}),
            json!({"a": {"list": record("b", "u8")}}),
            true,
        ),
    ];
    for (old, new, needs_code) in cases {
        let drafted = between(&users(old), &users(new), &Request::default()).unwrap();
        assert_eq!(
            drafted.step.tables[0].convert, needs_code,
            "{:?}",
            drafted.effects
        );
        assert_eq!(drafted.code.functions.is_empty(), !needs_code);
    }
}

#[test]
fn a_possible_rename_is_asked_about_and_needs_no_code() {
    let old = plugin(&[(
        "people",
        json!({"mail": "text", "at": record("zip", variants(&["x"])), "age": "u8"}),
    )]);
    let new = users(json!({"email": "text", "at": record("zip", variants(&["y"])), "age": "u8"}));
    let answers = [
        ("people", "users"),
        ("users.at.zip.x", "y"),
        ("users.mail", "email"),
    ];
    for (known, (gone, candidate)) in answers.into_iter().enumerate() {
        let Err(Refusal::Unclear(questions)) = between(&old, &new, &renaming(&answers[..known]))
        else {
            panic!("{gone} was guessed");
        };
        assert!(
            questions
                .iter()
                .any(|it| it.gone == gone && it.candidates == [candidate])
        );
    }
    let change = &between(&old, &new, &renaming(&answers))
        .unwrap()
        .step
        .tables[0];
    assert_eq!(
        json!(change.rename),
        json!({"at.zip.x": "y", "mail": "email"})
    );
    assert_eq!(
        (change.convert, change.old_name(), change.before.len()),
        (false, "people", 2)
    );
}

#[test]
fn a_field_that_code_may_make_of_another_is_asked_about() {
    let [old, new] = [json!({"days": "u32"}), json!({"hours": "u64"})].map(users);
    let refusal = between(&old, &new, &Request::default()).unwrap_err();
    assert!(matches!(refusal, Refusal::Unclear(it) if it[0].candidates == ["hours"]));
}

#[test]
fn only_the_additions_of_a_deployed_version_are_recorded() {
    let [few, more] = [json!({}), json!({"note": {"option": "text"}})].map(users);
    let mut steps = Vec::new();
    add(&mut steps, &few, &Request::default()).unwrap();
    assert_eq!(
        catch_up(&steps, &more).unwrap().effects,
        ["users.note is new"]
    );
    add(&mut steps, &more, &Request::default()).unwrap();
    assert!(catch_up(&steps, &few).is_err());
}

#[test]
fn a_rename_in_a_type_that_contains_itself_needs_code() {
    let [old, new] = ["oak", "elm"].map(|it| users(json!({"tree": {"ref": it}})));
    let drafted = between(&old, &new, &renaming(&[("users.tree.oak", "elm")]));
    assert!(drafted.unwrap().step.tables[0].convert);
}

#[test]
fn code_copies_renamed_fields_and_gets_the_parent() {
    let shops = ("shops", json!({"city": "text", "size": "u8"}));
    let old = plugin(&[
        (
            "users",
            json!({"gone": "bool", "price": "f64", "shop": "u64"}),
        ),
        shops.clone(),
    ]);
    let mut new = plugin(&[("users", json!({"price": "u32", "store": "u64"})), shops]);
    new.tables[0].references =
        serde_json::from_value(json!([{"fields": ["store"], "table": "shops"}])).unwrap();
    let mut request = renaming(&[("users.shop", "store")]);
    request.lookups.insert("shops".into(), vec!["city".into()]);
    let Draft { step, code, .. } = between(&old, &new, &request).unwrap();
    let change = &step.tables[0];
    assert!(change.rename.is_empty());
    assert_eq!(
        json!([change.lookups, change.drops]),
        json!([{"shops": {"table": "shops", "fields": ["shop"]}}, ["gone"]])
    );
    let [up, down] = &code.functions[..] else {
        panic!()
    };
    assert!(matches!(
        up.sources[..],
        [Source::Copy(0), Source::Gap(_), Source::Copy(3)]
    ));
    assert_eq!([&up.input, &down.output], ["Input", "Before"]);
}

#[test]
fn an_option_that_fits_nothing_is_refused() {
    let schema = users(json!({"a": "u8"}));
    let seed = Request {
        seeds: [("users".into(), vec![json!({"id": 1, "a": 300})])].into(),
        ..Request::default()
    };
    let twice = Request {
        seeds: [("users".into(), vec![json!({"id": 1, "a": 3}); 2])].into(),
        ..Request::default()
    };
    for (request, wanted) in [
        (twice, "--seed users: row 2: an earlier one"),
        (renaming(&[("users.a", "b")]), "--rename users.a: "),
        (seed, "--seed users: row 1: "),
    ] {
        let refusal = between(&schema, &schema, &request).unwrap_err();
        assert!(
            matches!(&refusal, Refusal::Wrong(it) if it.starts_with(wanted)),
            "{refusal:?}"
        );
    }
}

#[test]
fn a_removed_table_is_erased_once() {
    let (mut steps, none) = (Vec::new(), plugin(&[]));
    let erase = Request {
        erasures: ["users".into()].into(),
        ..Request::default()
    };
    add(&mut steps, &users(json!({})), &Request::default()).unwrap();
    add(&mut steps, &none, &Request::default()).unwrap();
    add(&mut steps, &none, &erase).unwrap();
    let actions = steps.iter().map(|it| it.tables[0].action);
    assert!(actions.eq([TableAction::Create, TableAction::Remove, TableAction::Erase]));
    assert!(add(&mut steps, &none, &erase).is_err());
}

#[test]
fn squash_carries_seeds_through_renames_but_not_through_code() {
    let seeding = |table: &str, rows: Value, request: Request| Request {
        seeds: [(table.into(), rows.as_array().unwrap().clone())].into(),
        ..request
    };
    let mut steps = Vec::new();
    let old = plugin(&[(
        "people",
        json!({"a": {"list": record("b", variants(&["x"]))}, "gone": "u8"}),
    )]);
    let rows = json!([{"id": 1, "a": [{"b": "x"}], "gone": 2}]);
    add(
        &mut steps,
        &old,
        &seeding("people", rows, Request::default()),
    )
    .unwrap();
    let new = users(json!({"c": {"list": record("d", variants(&["y"]))}}));
    let renames = renaming(&[
        ("people", "users"),
        ("users.a", "c"),
        ("users.a.b", "d"),
        ("users.a.b.x", "y"),
    ]);
    let rows = json!([{"id": "1", "c": []}, {"id": 2, "c": []}]);
    add(&mut steps, &new, &seeding("users", rows, renames)).unwrap();
    let squashed = squash(&steps).unwrap();
    assert_eq!(squashed.replaces, ["0_step"]);
    assert_eq!(
        json!(squashed.tables[0].seed),
        json!([{"id": 1, "c": [{"d": "y"}]}, {"id": 2, "c": []}])
    );
    add(&mut steps, &users(json!({"c": "u8"})), &Request::default()).unwrap();
    assert!(
        squash(&steps)
            .unwrap_err()
            .contains("2_step changes the seed rows of users")
    );
}

fn any_plugin() -> impl Strategy<Value = Schema> {
    let name = || prop::sample::select(vec!["a", "b", "c"]);
    let leaves = vec![
        json!("u8"),
        json!("u64"),
        json!("text"),
        json!({"ref": "oak"}),
        json!({"ref": "elm"}),
        variants(&["x"]),
        variants(&["x", "y"]),
        variants(&["z"]),
    ];
    let ty = prop::sample::select(leaves).prop_recursive(2, 4, 2, move |inner| {
        prop_oneof![
            inner.clone().prop_map(|it| json!({"list": it})),
            (name(), inner.clone()).prop_map(|(name, it)| record(name, json!({"option": it}))),
            (name(), inner).prop_map(|(name, it)| record(name, it)),
        ]
    });
    let fields = prop::collection::btree_map(name(), ty, 0..3).prop_map(|it| json!(it));
    prop::collection::btree_map(name(), fields, 0..3).prop_map(|it| plugin(&Vec::from_iter(it)))
}

proptest! {
    #[test]
    fn the_steps_record_the_tables_whatever_the_answers(versions in prop::collection::vec((any_plugin(), any::<u64>()), 1..5)) {
        let mut steps = Vec::new();
        for (schema, mut choices) in versions {
            let mut request = Request::default();
            while let Err(refusal) = add(&mut steps, &schema, &request) {
                let Refusal::Unclear(questions) = refusal else { panic!("{refusal:?}") };
                let Question { gone, candidates } = questions[0].clone();
                choices = choices.rotate_left(1);
                let is_new = if choices % 2 == 0 {
                    request.removals.insert(gone)
                } else {
                    request.renames.insert(gone, candidates[0].clone()).is_none()
                };
                prop_assert!(is_new);
            }
            assert_recorded(&steps, &schema);
            assert_recorded(&[squash(&steps).unwrap()], &schema);
        }
    }
}

/// A plugin with the job `purge` and a map with this name, whose states and values have this type.
fn with_collections(map: &str, ty: &Value) -> Schema {
    let jobs = json!([{"name": "purge", "key": "unit", "state": ty}]);
    let stored = json!({format!("Map {map}"): {"tuple": ["text", ty]}, "Counter next": "i64"});
    serde_json::from_value(json!({"jobs": jobs, "stored": stored})).unwrap()
}

#[test]
fn jobs_and_declared_collections_are_recorded_and_compared_as_tables() {
    let packed = |ty: &str| json!({"packed_record": [{"name": "at", "type": ty}]});
    let (mut steps, plain) = (Vec::new(), Request::default());
    let mut effects = |map, ty, request| {
        let drafted = add(&mut steps, &with_collections(map, &packed(ty)), request);
        drafted.map(|it| (it.effects, it.code.functions.len()))
    };
    assert_eq!(
        effects("a", "u32", &plain).unwrap().0,
        ["job/purge is new", "map/a is new"]
    );
    assert_eq!(effects("a", "u32", &plain).unwrap().0, [""; 0]);
    let (wider, functions) = effects("a", "u64", &plain).unwrap();
    assert_eq!(
        (&*wider[0], functions),
        ("job/purge.state.at changes from u32 to u64", 0)
    );
    assert_eq!(effects("a", "text", &plain).unwrap().1, 4);
    let (gone, candidates) = ("map/a".into(), vec!["map/b".into()]);
    assert_eq!(
        effects("b", "text", &plain),
        Err(Refusal::Unclear(vec![Question { gone, candidates }]))
    );
    let renamed = renaming(&[("map/a", "map/b")]);
    assert_eq!(
        effects("b", "text", &renamed).unwrap().0,
        ["map/a is renamed to map/b"]
    );
}

#[test]
fn counters_and_plain_keys_need_no_record() {
    let (schema, mut steps) = (users(json!({})), Vec::new());
    add(&mut steps, &schema, &Request::default()).unwrap();
    let mut request = renaming(&[("counter/a", "counter/b")]);
    request.conversions.insert("counter/b".into());
    request.fills.insert("users".into(), "plain/keys".into());
    request.erasures.insert("plain/keys".into());
    let drafted = add(&mut steps, &schema, &request).unwrap();
    let effects = [
        "plain/keys is removed, and its rows are deleted",
        "code adds rows to users from plain/keys",
        "counter/a is renamed to counter/b",
        "code converts each row of counter/b",
    ];
    assert_eq!(drafted.effects, effects);
    assert_recorded(&steps, &schema);
    let across = draft(&steps, &schema, &renaming(&[("counter/a", "plain/keys")]));
    assert!(matches!(across, Err(Refusal::Wrong(it)) if it.contains("cannot change what kind")));
}
