//! What the comparison with PostgreSQL does not cover: nested results, failures, and hostile cursors.

use hostd_schema::encoding::cursor;
use serde_json::{Value, json};

use crate::support::{Data, Ran, blog, declare, record, stored, ty};

pub(crate) fn post(id: u32, author: u32) -> Value {
    json!({"id": id, "author": author, "editor": (id == 1).then_some(0), "title": format!("Post {id}"), "tags": [format!("t{}", id % 10)],
        "price": "1.25", "state": "public", "score": 0.1, "at": "1969-12-31T23:00:00Z"})
}

fn data() -> Data {
    let users = json!([{"id": 0, "name": "Émile\0"}, {"id": 1, "name": "bo"}]);
    Data::new(&stored(
        &blog(),
        &json!({"users": users, "posts": [post(1, 1), post(2, 1), post(3, 0)]}),
    ))
}

fn run(sql: &str, row: &str) -> Result<Value, String> {
    let declared = declare(&blog(), json!({"sql": sql, "row": ty(row)})).unwrap();
    data().run(&declared, &json!({})).map(|ran| ran.json)
}

#[test]
fn records_and_lists_are_nested_in_each_way() {
    let sql = r#"select p.*, u.id as "author.id", u.name as "author.name", e as editor,
        (select * from users where id = p.id) as same, array(select u from users u order by id desc limit 1) as last, date(at) as day
        from posts p join users u on u.id = p.author left join users e on e.id = p.editor where p.author = 1 order by p.id"#;
    let (emile, bo) = (
        json!({"id": 0, "name": "Émile\0"}),
        json!({"id": 1, "name": "bo"}),
    );
    let row = |editor: &Value, same: &Value| json!({"state": "public", "author": bo, "editor": editor, "same": same, "last": [bo], "day": "1969-12-31"});
    let found = run(
        sql,
        "state: text; author: User; editor: User?; same: User?; last: User[]; day: date",
    );
    assert_eq!(
        found,
        Ok(json!([row(&emile, &bo), row(&Value::Null, &Value::Null)]))
    );
}

#[test]
fn a_record_of_named_columns_is_absent_if_their_left_join_finds_no_row() {
    let sql = r#"select e.bio as "editor.bio", e.id as "editor.id", e.bio as "both.bio", p.id as "both.id"
        from posts p left join users e on e.id = p.editor where p.author = 1 order by p.id"#;
    let part = json!({"option": ty("bio: text?; id: u32")});
    let row = json!({"record": [{"name": "editor", "type": part}, {"name": "both", "type": part}]});
    let found = run(sql, &row.to_string());
    let part = |id| json!({"bio": null, "id": id});
    assert_eq!(
        found,
        Ok(json!([{"editor": part(0), "both": part(1)}, {"editor": null, "both": part(2)}]))
    );
}

#[test]
fn a_record_of_several_left_joins_is_absent_if_none_finds_a_row() {
    let sql = r#"select e.name as "people.editor", n.name as "people.next"
        from posts p left join users e on e.id = p.editor left join users n on n.id = p.id - 1 and p.id = 2 order by p.id limit 9"#;
    let people = json!({"option": record("editor: text?; next: text?")});
    let row = json!({"record": [{"name": "people", "type": people}]});
    let expected = [
        json!({"editor": "Émile\0", "next": null}),
        json!({"editor": null, "next": "bo"}),
        Value::Null,
    ];
    assert_eq!(
        run(sql, &row.to_string()),
        Ok(json!(expected.map(|it| json!({"people": it}))))
    );
}

#[test]
fn a_group_with_and_without_joined_rows_has_its_record() {
    let row = json!({"record": [{"name": "by", "type": {"option": ty("bio: text?; posts: u32")}}]})
        .to_string();
    let groups = |key: &str| {
        let sql = format!(
            r#"select e.bio as "by.bio", count(*) as "by.posts"
            from posts p left join users e on e.id = p.editor where p.author in (0, 1) group by {key}"#
        );
        run(&sql, &row).unwrap()
    };
    assert_eq!(groups("e.bio"), json!([{"by": {"bio": null, "posts": 3}}]));
    assert_eq!(
        groups("e.id"),
        json!([{"by": null}, {"by": {"bio": null, "posts": 1}}])
    );
}

#[test]
fn an_alias_in_a_term_means_the_selected_item() {
    let level = json!({"enum": [{"name": "low", "rank": 0}, {"name": "high", "rank": 1}]});
    let row =
        json!({"record": [{"name": "level", "type": level}, {"name": "posts", "type": "u32"}]});
    let sql = "select case when author = 0 then 'high' else 'low' end as level, count(*) as posts
        from posts where id > 0 group by level order by level";
    assert_eq!(
        run(sql, &row.to_string()),
        Ok(json!([{"level": "low", "posts": 2}, {"level": "high", "posts": 1}]))
    );
    // The users have a field `team` too.
    let sql = "select array(select id / 2 as team from posts where author = u.id group by team) from users u where id = 1";
    assert_eq!(run(sql, "u32[]"), Ok(json!([[0, 1]])));
}

/// The generated tables are too small for a scan of the table beside that of an index, and for an offset that passes whole batches.
#[test]
fn long_ranges_have_their_own_rows_however_those_lie_in_the_table() {
    const ROWS: u32 = 3000;
    let orders: [fn(u32) -> u32; 5] = [
        |id| id,
        |id| ROWS - id,
        |id| id ^ 1,
        |id| id * 7 % 1000,
        |id| id % 2 * ROWS + id,
    ];
    for author_of in orders {
        let posts: Vec<_> = (0..ROWS).map(|id| post(id, author_of(id))).collect();
        let mut data = Data::new(&stored(&blog(), &json!({"posts": posts})));
        let gone = stored(&blog(), &json!({"posts": posts[500..503]}));
        data.writes = gone.keys().map(|key| (key[..].into(), None)).collect();
        let mut ids: Vec<_> = (0..500).chain(503..ROWS).collect();
        ids.sort_by_key(|id| author_of(*id));
        for (direction, offset) in [("asc", 0), ("desc", 0), ("asc", 1234), ("desc", 2990)] {
            let sql = format!(
                "select title from posts where author >= 0 order by author {direction} offset {offset}"
            );
            let declared = declare(&blog(), json!({"sql": sql, "row": "text"})).unwrap();
            let titles: Vec<_> = ids[offset..]
                .iter()
                .map(|id| format!("Post {id}"))
                .collect();
            let [live, plain] = [true, false].map(|is_live| {
                data.is_live = is_live;
                data.run(&declared, &json!({})).unwrap()
            });
            assert!(
                live.json == json!(titles) && plain.json == live.json,
                "{sql}"
            );
            assert_eq!(
                (plain.fuel, plain.rows_read),
                (live.fuel, live.rows_read),
                "{sql}"
            );
            ids.reverse();
        }
    }
}

#[test]
fn a_timestamp_is_truncated_in_utc_also_before_1970() {
    for (period, start) in [
        ("second", "12-31T23:58:59"),
        ("minute", "12-31T23:58:00"),
        ("HOUR", "12-31T23:00:00"),
        ("day", "12-31T00:00:00"),
        ("week", "12-29T00:00:00"),
        ("month", "12-01T00:00:00"),
        ("quarter", "10-01T00:00:00"),
        ("year", "01-01T00:00:00"),
    ] {
        let sql = format!("select date_trunc('{period}', '1970-01-01T00:58:59.5+01:00')");
        assert_eq!(
            run(&sql, "timestamp"),
            Ok(json!([format!("1969-{start}Z")]))
        );
    }
    let months = "select date(date_trunc('month', at)) as month, count(*) as posts from posts where author = 1 group by 1";
    assert_eq!(
        run(months, "month: date; posts: u32"),
        Ok(json!([{"month": "1969-12-01", "posts": 2}]))
    );
}

#[test]
fn an_escaped_wildcard_is_a_letter_also_for_an_index() {
    let names = ["_a", "ba", "_b", "%!", "_"].into_iter().zip(0..);
    let users: Vec<_> = names
        .map(|(name, id)| json!({"id": id, "name": name}))
        .collect();
    let mut data = Data::new(&stored(&blog(), &json!({"users": users})));
    for (pattern, ids) in [
        ("!_A", json!([0])),
        ("!__", json!([0, 2])),
        ("!%!!", json!([3])),
        ("!_!", json!([])),
    ] {
        let sql =
            format!("select id from users where name like '{pattern}' escape '!' order by id");
        let declared = declare(&blog(), json!({"sql": sql, "row": "u32"})).unwrap();
        assert_eq!(
            data.run(&declared, &json!({})).unwrap().json,
            ids,
            "{pattern}"
        );
    }
}

#[test]
fn case_is_ignored_in_all_letters() {
    assert_eq!(
        run("select id from users where name like 'éMI_e%'", "u32"),
        Ok(json!([0]))
    );
    assert_eq!(
        run(
            "select id from users where lower(name) = lower('BO')",
            "u32"
        ),
        Ok(json!([1]))
    );
    assert_eq!(
        run("select id from users where name = 'BO'", "u32"),
        Ok(json!([]))
    );
}

#[test]
fn a_value_is_exact_or_the_query_fails() {
    let huge = "9999999999999999999999999999";
    for (sql, row, problem) in [
        (
            "select id * 100 from posts limit 9",
            "u8",
            "does not fit the row",
        ),
        (
            "select score from posts limit 9",
            "f32",
            "does not fit the row",
        ),
        (
            "select 9007199254740993 + id - 1 from posts limit 1",
            "f64",
            "cannot hold its digits",
        ),
        (&format!("select {huge} * {huge}"), "i64", "too large"),
        (
            "select 1 / author from posts limit 9",
            "u32",
            "divides by zero",
        ),
        (
            "select (select id from posts where author = 1)",
            "u32?",
            "several rows",
        ),
    ] {
        let error = run(sql, row).unwrap_err();
        assert!(
            error.starts_with("trapped: the query 'q' ") && error.contains(problem),
            "{sql}: {error}"
        );
    }
    let one = declare(
        &blog(),
        json!({"sql": "select id from posts where author = :a", "row": "u32", "returns": "one", "arguments": record("a: u32")}),
    );
    let [found, several, none] = [0, 1, 2].map(|author| {
        data()
            .run(one.as_ref().unwrap(), &json!({"a": author}))
            .map(|it| it.json)
    });
    assert_eq!([found, none], [Ok(json!(3)), Ok(Value::Null)]);
    assert!(several.unwrap_err().contains("several rows"));
}

#[test]
fn a_join_drops_a_row_whose_reference_the_running_command_has_broken() {
    let declared = declare(
        &blog(),
        json!({"sql": "select p.id from posts p join users u on u.id = p.author order by p.id desc limit 1", "row": "u32"}),
    );
    let mut data = data();
    let gone = stored(&blog(), &json!({"users": [{"id": 0, "name": "Émile\0"}]}));
    data.writes = gone.keys().map(|key| (key[..].into(), None)).collect();
    assert_eq!(
        data.run(&declared.unwrap(), &json!({})).unwrap().json,
        json!([2])
    );
}

#[test]
fn fuel_and_memory_end_a_large_query() {
    let posts: Vec<_> = (0..300).map(|id| post(id, 0)).collect();
    let mut data = Data::new(&stored(&blog(), &json!({"posts": posts})));
    let pairs = |rest: &str| {
        declare(&blog(), json!({"sql": format!("select a.id from posts a, posts b {rest}"), "row": "u32", "scans": ["posts"]})).unwrap()
    };
    data.spare_bytes.set(1 << 20);
    let refusal = data
        .run(&pairs("order by b.title"), &json!({}))
        .unwrap_err();
    assert!(refusal.ends_with("the budget is used up"), "{refusal}");
    data.spare_bytes.set(1 << 20);
    data.memory_bytes_max = 1 << 20;
    assert!(
        data.run(&pairs("order by b.title"), &json!({}))
            .unwrap_err()
            .starts_with("memory_exceeded")
    );
    assert_eq!(
        data.run(&pairs("order by b.title limit 1"), &json!({}))
            .unwrap()
            .json,
        json!([0])
    );
    data.fuel = 100_000;
    assert_eq!(
        data.run(&pairs("order by b.title limit 1"), &json!({}))
            .unwrap_err(),
        "OutOfFuel"
    );
}

/// Runs a query over 100 words, with 1 MiB of memory. Its argument `text` has 100 000 bytes.
fn with_a_long_text(sql: &str, fuel: u64) -> Result<Ran, String> {
    let document = json!({"tables": [{"name": "words", "row": record("word: text; page: u32; line: u32"), "key": ["word", "page", "line"]}]});
    let words = (0..100).map(|page| json!({"word": format!("{page:03}"), "page": page, "line": 0}));
    let mut data = Data::new(&stored(
        &document,
        &json!({"words": words.collect::<Vec<_>>()}),
    ));
    (data.memory_bytes_max, data.fuel) = (1 << 20, fuel);
    let query =
        json!({"sql": sql, "row": "bool", "arguments": record("text: text"), "scans": ["words"]});
    data.run(
        &declare(&document, query).unwrap(),
        &json!({"text": "x".repeat(100_000)}),
    )
}

#[test]
fn copies_of_a_value_must_fit_before_they_are_made() {
    let copies = |function: &str| {
        let copy = |number| format!("{function}(case when line <> {number} then :text end)");
        (1..=100).map(copy).collect::<Vec<_>>().join(", ")
    };
    for rest in [
        format!("where word in ({})", [":text"; 100].join(", ")),
        format!("order by {}", copies("")),
        format!("group by {}", copies("")),
        format!("having coalesce({}) = ''", copies("max")),
    ] {
        // Copies that are counted only at the end run out of this fuel.
        let refusal =
            with_a_long_text(&format!("select true from words {rest}"), 1_000_000).unwrap_err();
        assert!(
            refusal.starts_with("memory_exceeded"),
            "{}: {refusal}",
            &rest[..20]
        );
    }
}

#[test]
fn a_long_value_is_paid_each_time_that_it_is_compared_or_copied() {
    for sql in [
        "select max(:text) is null from words",
        "select true from words where word = :text and page in (select page from words) and line between 2 and 1",
    ] {
        let ran = with_a_long_text(sql, u64::MAX).unwrap();
        assert!(ran.fuel > 100 * 100_000 / 8, "{sql}: {}", ran.fuel);
    }
}

#[test]
fn a_maximum_holds_only_its_present_value() {
    let sql = "select max(case when page % 2 = 0 then word || :text else word end) is not null from words";
    assert_eq!(with_a_long_text(sql, u64::MAX).unwrap().json, json!([true]));
}

#[test]
fn a_correlated_in_stops_at_its_first_match() {
    let posts: Vec<_> = (0..300).map(|id| post(id, 0)).collect();
    let users = json!([{"id": 0, "name": "Ada"}]);
    let mut data = Data::new(&stored(&blog(), &json!({"users": users, "posts": posts})));
    for (value, answer, rows_read) in [
        ("2", json!(true), 4),
        ("300", json!(false), 301),
        ("team", Value::Null, 2),
    ] {
        let sql = format!(
            "select {value} in (select id from posts where author = u.id) from users u where id = 0"
        );
        let declared = declare(&blog(), json!({"sql": sql, "row": {"option": "bool"}}));
        let ran = data.run(&declared.unwrap(), &json!({})).unwrap();
        assert_eq!((ran.json, ran.rows_read), (json!([answer]), rows_read));
    }
}

#[test]
fn a_page_is_split_or_cut_and_takes_only_its_own_cursors() {
    let paged = |order: &str| {
        let sql = format!("select title from posts where author = 0 order by {order} limit :size");
        declare(&blog(), json!({"sql": sql, "row": "text", "returns": "page", "arguments": record("size: i32; after: text?")})).unwrap()
    };
    let mut posts: Vec<_> = (0..12).map(|id| post(id, 0)).collect();
    posts[9]["title"] = "x".repeat(70_000).into();
    let mut data = Data::new(&stored(&blog(), &json!({"posts": posts})));
    let mut page = |order, size: i32, after: Value| {
        data.run(&paged(order), &json!({"size": size, "after": after}))
            .map(|it| it.json)
    };
    let eighth = page("id", 8, Value::Null).unwrap()["next"].clone();
    let half = page("id", 4, format!(".{}", eighth.as_str().unwrap()).into()).unwrap();
    assert_eq!(half, page("id", 2, Value::Null).unwrap());
    let cut = page("id", 4, eighth.clone()).unwrap();
    assert_eq!(
        page("id", 4, cut["next"].clone()).unwrap(),
        json!({"rows": ["Post 10", "Post 11"], "next": null})
    );

    assert!(
        page("id desc", 4, eighth)
            .unwrap_err()
            .contains("begin again")
    );
    assert!([0, -1].into_iter().all(|size| {
        page("id", size, Value::Null)
            .unwrap_err()
            .starts_with("invalid_argument")
    }));
    let text = page("state", 1, Value::Null).unwrap()["next"].clone();
    let origin = hostd_schema::encoding::hash("state;draft,public<-posts.id;an integer<-");
    assert!(cursor::position_in_query(text.as_str().unwrap().as_bytes(), origin).is_ok());
    for forged in [
        &[][..],
        &[1, 1, 2, 1, 0],
        &[3, 0, 1, 0],
        &[1, 0, 1, 0, 0],
        &[1, 200],
    ] {
        let error = page("state", 1, cursor::of_query(forged, origin).into()).unwrap_err();
        assert!(
            error.starts_with("invalid_argument: expected a cursor"),
            "{forged:?}: {error}"
        );
    }
}
