//! Cascades and totals, in schemas that no fixture has.

use std::sync::Arc;

use hostd_protocol::Limits;
use hostd_schema::{Dates, Layout, Layouts, Schema};
use hostd_store::{Layers, Store, Writes, space_prefix};
use serde_json::{Value, json};

use super::{Mode, Scratch, Stop, Tables};

/// A table with the fields `x`, `y` and `items`, and with `z` unless it is optional. It cascades from its parents.
fn table(name: &str, key: &[&str], parents: &[(&str, &[&str])]) -> Value {
    let z = if key.contains(&"z") {
        json!("u8")
    } else {
        json!({"option": "u8"})
    };
    let fields = json!([
        {"name": "x", "type": "u8"},
        {"name": "y", "type": "u8"},
        {"name": "z", "type": z},
        {"name": "items", "type": {"list": "u8"}}
    ]);
    let references: Vec<_> = parents
        .iter()
        .map(|(table, fields)| json!({"table": table, "fields": fields, "on_delete": "cascade"}))
        .collect();
    json!({"name": name, "row": {"record": fields}, "key": key, "references": references})
}

fn schema(tables: &[Value]) -> Arc<Schema> {
    let schema: Schema =
        serde_json::from_value(json!({"declared": true, "tables": tables})).unwrap();
    Arc::new(schema.with_host_tables().unwrap())
}

/// Runs a command on an empty state, with plenty of fuel.
fn command<T>(schema: &Arc<Schema>, run: impl FnOnce(&mut Tables<'_>, &Layouts) -> T) -> T {
    let store = Store::in_memory();
    let (mut layers, mut writes) = (Layers::new(store.base()), Writes::new());
    let (limits, mut scratch) = (Limits::default(), Scratch::default());
    let mut tables = Tables {
        layers: &mut layers,
        writes: &mut writes,
        space: space_prefix(1),
        limits: &limits,
        fuel: u64::MAX,
        scratch: &mut scratch,
    };
    run(&mut tables, &Layouts::new(schema))
}

fn put(tables: &mut Tables<'_>, schema: &Schema, table: &Layout, row: &Value) {
    let row = schema.encode_json(&table.table().row, row, Dates::default());
    tables.write(table, &row.unwrap(), Mode::Put).unwrap();
}

/// Ends a command that has so much fuel left, and returns what it has then.
fn end(tables: &mut Tables<'_>, layouts: &Layouts, fuel: u64) -> Result<u64, Stop> {
    tables.fuel = fuel;
    tables.enforce_references(layouts, &|_: &Layout| space_prefix(1))?;
    Ok(tables.fuel)
}

#[test]
fn a_large_cascade_names_the_deleted_row_wherever_its_fuel_ends() {
    let schema = schema(&[
        table("a", &["x"], &[]),
        table("b", &["x", "y"], &[("a", &["x"])]),
        table("c", &["x", "y", "z"], &[("b", &["x", "y"])]),
    ]);
    let delete = |fuel: u64| {
        command(&schema, |tables, layouts| {
            for table in layouts.all() {
                for number in 0..9 {
                    let row = json!({"x": 1, "y": number / 3, "z": number % 3, "items": []});
                    put(tables, &schema, table, &row);
                }
            }
            let root = layouts.named("a").unwrap();
            let key = tables.key(root, &[0x15, 1]).unwrap();
            tables.delete(root, &key).unwrap().unwrap();
            end(tables, layouts, fuel)
        })
    };
    let needed = u64::MAX - delete(u64::MAX).unwrap();
    for fuel in (500..needed).step_by(250) {
        let Err(Stop::Refused(refusal)) = delete(fuel) else {
            panic!("no advice with {fuel} of {needed} units");
        };
        let message = refusal.message;
        assert!(message.contains("from a/1 to the table b"), "{message}");
    }
}

#[test]
fn a_row_that_loses_its_reference_cannot_become_a_duplicate() {
    let mut child = table("b", &["x"], &[("a", &["z"])]);
    child["references"][0]["on_delete"] = json!("absent");
    child["indexes"] = json!([
        {"name": "by_z", "fields": ["z"]},
        {"name": "loose", "fields": ["y"], "unique": true, "where": [{"field": "z", "is": "absent"}]}
    ]);
    let schema = schema(&[table("a", &["x"], &[]), child]);
    let ended = command(&schema, |tables, layouts| {
        for (name, x, z) in [("a", 1, None), ("b", 1, None), ("b", 2, Some(1))] {
            let row = json!({"x": x, "y": 0, "z": z, "items": []});
            put(tables, &schema, layouts.named(name).unwrap(), &row);
        }
        let parent = layouts.named("a").unwrap();
        let key = tables.key(parent, &[0x15, 1]).unwrap();
        tables.delete(parent, &key).unwrap();
        end(tables, layouts, u64::MAX)
    });
    let Err(Stop::Refused(refusal)) = ended else {
        panic!("{ended:?}");
    };
    let expected = "the row b/2 cannot lose its reference `z`: the row '1' of the table 'b'";
    assert!(refusal.message.starts_with(expected), "{refusal}");
}

#[test]
fn writes_and_queries_pay_for_conditions_and_for_ignoring_case() {
    let used = |mut index: Value| {
        (index["name"], index["fields"]) = (json!("i"), json!(["text"]));
        let row =
            json!({"record": [{"name": "x", "type": "u8"}, {"name": "text", "type": "text"}]});
        let schema = schema(&[json!({"name": "a", "row": row, "key": ["x"], "indexes": [index]})]);
        command(&schema, |tables, layouts| {
            let table = &layouts.all()[0];
            put(tables, &schema, table, &json!({"x": 1, "text": "abc"}));
            let left = tables.fuel;
            tables.select(table, 1, b"=\xfe\x03abc", &[]).unwrap();
            [u64::MAX - left, left - tables.fuel]
        })
    };
    let [write, query] = used(json!({}));
    // The entry has 17 bytes, and the query's conditions 6.
    assert_eq!(
        used(json!({"ignore_case": ["text"]})),
        [write + 8 * 17, query + 8 * 6]
    );
    let condition = json!({"field": "text", "is": {"equal": "616263"}});
    assert_eq!(used(json!({"where": [condition]})), [write + 16 + 3, query]);
}

#[test]
fn taking_the_first_row_again_and_again_is_linear_from_cluster_version_16() {
    let schema = schema(&[table("a", &["x"], &[])]);
    let last_search = |cluster_version| {
        command(&schema, |tables, layouts| {
            tables.scratch.begin(cluster_version, false);
            let table = &layouts.all()[0];
            for x in 1..=201 {
                put(
                    tables,
                    &schema,
                    table,
                    &json!({"x": x, "y": 0, "items": []}),
                );
            }
            let searches = (1..=200).map(|x| {
                let key = tables.key(table, &[0x15, x]).unwrap();
                tables.delete(table, &key).unwrap().unwrap();
                let (left, all) = (tables.fuel, tables.select(table, 0, &[], &[]).unwrap());
                assert_eq!(tables.count(&all, 1).unwrap(), 1);
                left - tables.fuel
            });
            let searches: Vec<_> = searches.collect();
            searches[199] - searches[0]
        })
    };
    assert_eq!([15, 16].map(last_search), [199 * 16, 0]);
}

#[test]
fn a_write_pays_for_each_reference_to_its_table() {
    let used = |children: usize| {
        let mut all = vec![table("a", &["x"], &[])];
        all.extend((0..children).map(|it| table(&format!("b{it}"), &["x"], &[("a", &["x"])])));
        let schema = schema(&all);
        command(&schema, |tables, layouts| {
            let row = json!({"x": 1, "y": 0, "items": []});
            put(tables, &schema, layouts.named("a").unwrap(), &row);
            u64::MAX - end(tables, layouts, u64::MAX).unwrap()
        })
    };
    assert!(used(20) >= 10 * used(1).max(1));
}

#[test]
fn the_groups_of_a_list_cost_fuel_although_no_total_changes() {
    let mut tagged = table("a", &["x"], &[]);
    tagged["indexes"] = json!([{"name": "i", "fields": ["items"], "totals": {"sums": ["z"]}}]);
    let schema = schema(&[tagged]);
    command(&schema, |tables, layouts| {
        let items = vec![7; 1_000];
        for z in [None, Some(0)] {
            tables.fuel = u64::MAX;
            let row = json!({"x": 1, "y": 0, "z": z, "items": items});
            put(tables, &schema, layouts.named("a").unwrap(), &row);
        }
        assert!(u64::MAX - tables.fuel > 100_000);
    });
}

#[test]
fn the_children_of_one_parent_pay_for_it_once() {
    let schema = schema(&[
        table("a", &["x"], &[]),
        table("b", &["x", "y"], &[("a", &["x"])]),
    ]);
    command(&schema, |tables, layouts| {
        let large = json!({"x": 1, "y": 0, "items": vec![7; 50_000]});
        put(tables, &schema, layouts.named("a").unwrap(), &large);
        let children = layouts.named("b").unwrap();
        for y in 0..100 {
            put(
                tables,
                &schema,
                children,
                &json!({"x": 1, "y": y, "items": []}),
            );
        }
        assert!(end(tables, layouts, 500_000).is_ok());
        put(
            tables,
            &schema,
            children,
            &json!({"x": 2, "y": 0, "items": []}),
        );
        assert!(matches!(
            end(tables, layouts, 500_000),
            Err(Stop::Refused(_))
        ));
    });
}

/// A table `a` with the key `id`, an optional `price` with an index, a secret `pin` with one, and a list of floats.
fn shop() -> Arc<Schema> {
    let fields = json!([
        {"name": "id", "type": "u32"},
        {"name": "price", "type": {"option": "u8"}},
        {"name": "pin", "type": {"option": "u8"}, "secret": true},
        {"name": "rates", "type": {"option": {"list": "f64"}}}
    ]);
    let indexes = json!([{"name": "by_price", "fields": ["price"]}, {"name": "by_pin", "fields": ["pin", "price"]}]);
    schema(&[json!({"name": "a", "row": {"record": fields}, "key": ["id"], "indexes": indexes})])
}

#[test]
fn the_next_id_passes_taken_keys_in_few_reads_from_version_16_on() {
    let schema = shop();
    let ids = |version| {
        command(&schema, |tables, layouts| {
            let table = &layouts.all()[0];
            tables.scratch.begin(version, false);
            for id in (1..=5_000).chain([5_002]) {
                put(tables, &schema, table, &json!({"id": id}));
            }
            tables.fuel = 30_000;
            [(); 2].map(|()| tables.next_id(table).unwrap())
        })
    };
    assert_eq!(ids(15), [1, 2]);
    let [first, second] = ids(16);
    assert!([5_001, 5_003].contains(&first) && second > 5_002.max(first));
}

#[test]
fn nan_in_a_row_and_a_secret_in_a_cursor_are_mistakes() {
    let schema = shop();
    command(&schema, |tables, layouts| {
        let table = &layouts.all()[0];
        tables.scratch.begin(16, true);
        for (rate, is_mistake) in [("Infinity", false), ("NaN", true)] {
            put(
                tables,
                &schema,
                table,
                &json!({"id": 1, "rates": [1.5, rate]}),
            );
            let mistake = tables.scratch.mistake.take();
            assert_eq!(mistake.is_some_and(|it| it.contains("`rates`")), is_mistake);
        }
        for (index, conditions, is_mistake) in
            [(1, &b""[..], false), (2, b"", true), (2, b"=\0", false)]
        {
            let selection = tables.select(table, index, conditions, &[]).unwrap();
            tables.page(selection, &[], &[], 5).unwrap();
            let danger = tables.scratch.danger.take();
            assert_eq!(danger.is_some_and(|it| it.contains("`pin`")), is_mistake);
        }
    });
}

#[test]
fn a_range_that_would_differ_in_a_strict_plugin_is_reported() {
    let schema = shop();
    let reported = |conditions: &[u8], is_strict| {
        command(&schema, |tables, layouts| {
            tables.scratch.begin(16, is_strict);
            tables
                .select(&layouts.all()[0], 1, conditions, &[])
                .unwrap();
            tables.scratch.mistake.take().unwrap_or_default()
        })
    };
    assert!(reported(b")\x15\x09", false).contains("`price` of the table 'a' includes absent"));
    assert!(reported(b")\0", false).contains("has an absent bound"));
    for (conditions, is_strict) in [
        (&b"!)\x15\x09"[..], false),
        (b"[\x15\x09", false),
        (b")\x15\x09", true),
    ] {
        assert_eq!(reported(conditions, is_strict), "");
    }
}

#[test]
fn a_query_between_a_deletion_and_its_cascade_is_a_mistake_if_it_has_those_rows() {
    let schema = schema(&[
        table("a", &["x"], &[]),
        table("b", &["x", "y"], &[("a", &["x"])]),
    ]);
    let is_mistake = |queried: u8, is_first: bool| {
        command(&schema, |tables, layouts| {
            let [a, b] = ["a", "b"].map(|name| layouts.named(name).unwrap());
            tables.scratch.begin(16, true);
            for (table, x) in [(a, 1), (a, 2), (b, 1), (b, 2)] {
                put(
                    tables,
                    &schema,
                    table,
                    &json!({"x": x, "y": 0, "items": []}),
                );
            }
            for queries in [is_first, !is_first] {
                if queries {
                    tables.select(b, 0, &[b'=', 0x15, queried], &[]).unwrap();
                } else {
                    let key = tables.key(a, &[0x15, 1]).unwrap();
                    tables.delete_for_plugin(a, &key).unwrap();
                }
            }
            end(tables, layouts, u64::MAX).unwrap();
            tables.scratch.mistake.is_some()
        })
    };
    assert!(is_mistake(1, false));
    assert!(!is_mistake(1, true) && !is_mistake(2, false));
}
