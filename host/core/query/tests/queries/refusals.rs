//! Each mistake is refused at its place, with what to do.

use hostd_query::Queries;
use serde_json::{Value, json};

use crate::support::{blog, declare, record, schema, ty};

/// `‹…›` marks the expected place.
#[track_caller]
fn refused(marked: &str, mut query: Value, advice: &str) {
    let sql = marked.replace(['‹', '›'], "");
    query["sql"] = sql.clone().into();
    let Err(problem) = declare(&blog(), query) else {
        panic!("accepted: {sql}")
    };
    let (start, end) = (problem.place.start, problem.place.end);
    assert!(problem.message.contains(advice), "{sql}: {problem}");
    assert_eq!(
        format!("{}‹{}›{}", &sql[..start], &sql[start..end], &sql[end..]),
        marked,
        "{problem}"
    );
}

#[test]
fn wrong_names_and_types_are_refused() {
    for (sql, row, advice) in [
        (
            "select id from ‹post› limit 1",
            "u32",
            "write one of users, posts, follows",
        ),
        (
            "select ‹titel› from posts limit 1",
            "text",
            "did you mean `title`?",
        ),
        (
            "select ‹id› from posts, users",
            "u32",
            "write `posts.id` or `users.id`",
        ),
        ("select ‹x›.id from posts p", "u32", "no table is named `x`"),
        (
            "select id from users where name like 'a%' escape ‹'a'›",
            "u32",
            "one punctuation mark",
        ),
        (
            "select id from posts limit ‹case when false then 9 end›",
            "u32",
            "give it a default",
        ),
        (
            "select id from posts where id = ‹:me›",
            "u32",
            "no argument `me`",
        ),
        (
            "select id from posts where state = ‹'pubilc'›",
            "u32",
            "did you mean `public`?",
        ),
        (
            "select id from posts where ‹title = id›",
            "u32",
            "an integer does not go with text",
        ),
        (
            "select id from posts where ‹score < price›",
            "u32",
            "does not go with a float",
        ),
        (
            "select id from posts where ‹tags› = 'a'",
            "u32",
            "value = ANY(list)",
        ),
        (
            "select id from posts where editor = ‹null›",
            "u32",
            "IS NULL",
        ),
        (
            "select id from posts where at > ‹'2026-01-31'›",
            "u32",
            "must be a timestamp",
        ),
        (
            "select id from posts where ‹count›(*) > 1",
            "u32",
            "use HAVING",
        ),
        (
            "select ‹editor› from posts limit 1",
            "u32",
            "make it optional",
        ),
        (
            "select ‹u.name› from posts p left join users u on u.id = p.editor limit 1",
            "text",
            "can be absent",
        ),
        ("select ‹sum(price)› from posts", "money", "coalesce"),
        (
            "select ‹price * 1.19› from posts limit 1",
            "money",
            "write `round(…, 2)`",
        ),
        (
            "select ‹price / 2› from posts limit 1",
            "money",
            "round(a / b, 2)",
        ),
        ("select ‹avg(price)› from posts", "money?", "round(avg"),
        (
            "select ‹'x' || token› as text from users limit 1",
            "text: text?",
            "this is secret",
        ),
        (
            "‹select› id from users limit 1",
            "User",
            "nothing fills the field `name`",
        ),
        (
            "select id, name, ‹bio› from users limit 1",
            "User",
            "the row has no field `bio`",
        ),
        (
            "select p.id, u.‹id›, name from posts p, users u",
            "User",
            "selected twice",
        ),
        (
            "‹select› title from posts group by author",
            "text",
            "`posts.title` can have several values",
        ),
    ] {
        refused(sql, json!({"row": ty(row)}), advice);
    }
    let with = |arguments| json!({"row": "u32", "arguments": record(arguments)});
    refused(
        "‹select› id from posts limit 1",
        with("tenant: u32"),
        "does not use its argument `tenant`",
    );
    refused(
        "select id from posts where author = ‹me›",
        with("me: u32"),
        "write `:me`",
    );
}

#[test]
fn other_sql_is_refused_by_its_name() {
    for (sql, name) in [
        ("select 1 ‹union› select 2", "UNION"),
        ("select ‹extract›(month from at) from posts", "extract"),
        ("‹with› x as (select 1) select 1", "WITH"),
        ("select ‹distinct› author from posts", "DISTINCT"),
        ("select count(*) ‹over› () from posts", "OVER"),
        ("select 1 from posts ‹right› join users on true", "RIGHT"),
        ("select 1 from posts join users ‹using› (id)", "USING"),
        ("select 1 from ‹(›select 1) x", "subquery"),
        ("select ‹cast›(id as text) from posts", "CAST"),
        ("select id‹:›:text from posts", "casts"),
        ("select id from posts where title ‹~› 'a'", "use LIKE"),
        (
            "select 1 from posts ‹full› join users on true",
            "NOT EXISTS",
        ),
        ("select ‹upper›(title) from posts", "`upper`"),
        (
            "select 1 from posts where at > ‹now()›",
            "pass it as an argument",
        ),
        ("select 1 from posts where id = ‹$›1", "`:name`"),
        ("‹delete› from posts", "DELETE"),
        ("select 1; ‹select› 2", "the end of the query"),
        ("select ‹from› posts", "keyword"),
    ] {
        refused(sql, json!({"row": "u32"}), name);
    }
}

#[test]
fn habits_from_other_databases_get_the_form_that_works() {
    for (sql, advice) in [
        (
            "select id from posts order by ‹'price'› limit 9",
            "names no field",
        ),
        (
            "select id from posts where state = ‹\"draft\"›",
            "write 'draft'",
        ),
        (
            "select count(*) as n from posts group by author having ‹n› > 1",
            "repeat the expression",
        ),
        ("select id from posts where id = ‹@›id", "`:name`"),
        (
            "select id from posts where ‹at > date(at)›",
            "use two timestamps",
        ),
        (
            "select id from posts where title = 'P-' || ‹id›",
            "in the command",
        ),
        (
            "select id from posts where id = ‹'abc'›",
            "must be an integer",
        ),
        ("select id from posts limit 10‹,› 20", "OFFSET"),
        ("select id‹,› from posts", "remove this comma"),
        ("select ‹array_agg(id)› from posts", "array(select …)"),
        ("select ‹ifnull(editor, 0)› from posts", "coalesce"),
        (
            "select id from posts where editor is ‹distinct› from 3",
            "never true for NULL",
        ),
        (
            "select date_trunc(‹'months'›, at) from posts",
            "'month', 'quarter'",
        ),
        (
            "select date_trunc('month', ‹title›) from posts",
            "a timestamp or a date",
        ),
        ("select abs(‹title›) from posts", "a number"),
    ] {
        refused(sql, json!({"row": "u32"}), advice);
    }
    let sorted = json!({"row": "u32", "arguments": record("sort: text")});
    refused(
        "select id from posts order by ‹:sort› limit 9",
        sorted,
        "case when",
    );
}

#[test]
fn each_wrong_query_is_reported() {
    let query = |name, sql| json!({"name": name, "sql": sql, "row": "u32", "arguments": record(""), "returns": "rows"});
    let queries = [
        query("a", "select x"),
        query("b", "select 1"),
        query("c", "select y"),
    ];
    let exported = json!({"planner": 1, "queries": queries}).to_string();
    let first = Queries::new(&exported, &schema(&blog())).unwrap_err();
    let further: Vec<_> = first.further.iter().map(|it| &*it.query).collect();
    assert_eq!((&*first.query, further), ("a", vec!["c"]));
}

#[test]
fn a_long_list_of_wrong_queries_says_where_it_is_cut() {
    let is_cut = |count| {
        let query = |it| json!({"name": format!("q{it}"), "sql": "select x", "row": "u32", "arguments": record(""), "returns": "rows"});
        let exported = json!({"planner": 1, "queries": Vec::from_iter((0..count).map(query))});
        let first = Queries::new(&exported.to_string(), &schema(&blog())).unwrap_err();
        assert_eq!(first.further.len(), 19);
        first.further[18].message.ends_with("are not checked yet")
    };
    assert_eq!([is_cut(20), is_cut(21)], [false, true]);
}

#[test]
fn a_scan_is_refused_with_the_index_that_avoids_it() {
    for (sql, arguments, advice) in [
        (
            "select id from ‹posts› where title = :t",
            "t: text",
            "Add an index on (title).",
        ),
        (
            "select id from ‹posts› where state = 'public' order by id desc limit 9",
            "",
            "Add an index on (state).",
        ),
        (
            "select id from ‹posts› where state = 'public' order by price limit 9",
            "",
            "Add an index on (state, price).",
        ),
        (
            "select id from ‹posts› order by price desc limit 9",
            "",
            "Add an index on (price).",
        ),
        (
            "select id from ‹posts› where title like :t || '%'",
            "t: text",
            "(title ignoring case)",
        ),
        (
            "select id from ‹posts› where :a is null or author = :a",
            "a: u32?",
            "if :a is absent. Add a filter or a LIMIT",
        ),
        (
            "select id from ‹posts› where author = 1 or editor = 1 limit 9",
            "",
            "use no index, but IN does",
        ),
        (
            "select p.id from posts p join ‹users› u on u.id = p.author where u.bio = 'x' order by p.id limit 9",
            "",
            "index on (bio)",
        ),
        (
            "select (select count(*) from ‹follows› where author = u.id) from users u limit 9",
            "",
            "index on (author)",
        ),
        (
            "select id from ‹posts› where id is not null",
            "",
            "Add a filter",
        ),
        (
            "select p.id from posts p join ‹follows› f on f.follower = p.author and f.author = p.id order by p.id limit 9",
            "",
            "Add a filter",
        ),
        (
            "select coalesce(max(editor), 0) from ‹posts›",
            "",
            "Add an index on (editor).",
        ),
        (
            "select id from ‹users› where team is not null and bio = 'x'",
            "",
            "Add an index on (bio, team).",
        ),
        (
            "select id from ‹users› where team is not null and team <> 7",
            "",
            "Add a filter that compares",
        ),
        (
            "select id from ‹users› order by team nulls last limit 9",
            "",
            "absent values first",
        ),
        (
            "select id from users where id in (select author from ‹posts›)",
            "",
            "EXISTS in place of IN",
        ),
        (
            "select count(*) from ‹users›",
            "",
            "Give one of its indexes totals",
        ),
        (
            "select count(*) from ‹posts› group by state",
            "",
            "index on (state), with totals",
        ),
    ] {
        let query = json!({"row": "u32", "arguments": record(arguments)});
        refused(sql, query.clone(), advice);
        let table = sql.split(['‹', '›']).nth(1).unwrap();
        let allowed = json!({"sql": sql.replace(['‹', '›'], ""), "scans": [table], "row": "u32", "arguments": query["arguments"]});
        assert!(
            declare(&blog(), allowed)
                .unwrap()
                .query()
                .explain()
                .to_string()
                .contains("SCAN"),
            "{sql}"
        );
    }
}

#[test]
fn a_page_needs_a_cursor_and_a_size_and_shows_no_secret() {
    let paged =
        |arguments| json!({"row": "u32", "returns": "page", "arguments": record(arguments)});
    refused(
        "‹select› id from users limit 5",
        paged(""),
        "the argument `after`",
    );
    refused(
        "‹select› id from users",
        paged("after: text?"),
        "needs LIMIT",
    );
    refused(
        "select id from users limit 5 offset ‹5›",
        paged("after: text?"),
        "remove OFFSET",
    );
    refused(
        "select id from users order by ‹token› limit 5",
        paged("after: text?"),
        "would show this secret",
    );
}

#[test]
fn outer_is_no_alias() {
    refused(
        "select title from posts ‹outer› join users u on u.id = author",
        json!({"row": "text"}),
        "write LEFT JOIN",
    );
}

#[test]
fn a_subquery_does_not_make_an_outer_field_present() {
    let sql = "select (select coalesce(max(u.id), p.editor) from users u where u.id = p.editor) from posts p where id = 1";
    let [required, optional] =
        ["u32", "u32?"].map(|row| declare(&blog(), json!({"sql": sql, "row": ty(row)})));
    assert!(required.err().unwrap().message.contains("optional"));
    assert!(optional.is_ok());
}

#[test]
fn a_short_text_cannot_grow_into_huge_plans() {
    let doubled = |text: &str, times| {
        (0..times).fold(format!("'{text}'"), |inner, _| {
            format!("nullif({inner}, 'a')")
        })
    };
    let names = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let filters = names
        .map(|it| format!(" and (:{it} is null or id > :{it})"))
        .concat();
    let arguments = record(&names.map(|it| format!("{it}: u32?")).join("; "));
    let plan = |value: String| {
        let sql = format!("select id from users where name = {value}{filters}");
        declare(
            &blog(),
            json!({"sql": sql, "row": "u32", "arguments": arguments}),
        )
    };
    assert!(plan(doubled("x", 2)).is_ok());
    for value in [doubled(&"x".repeat(20_000), 7), doubled("x", 13)] {
        let problem = plan(value).err().expect("it is refused");
        assert!(problem.message.contains("too long to plan"), "{problem}");
    }
}

#[test]
fn a_huge_query_is_refused_before_it_holds_up_a_node() {
    let between = (0..20).fold("true".to_owned(), |inner, _| {
        format!("({inner} between false and true)")
    });
    let nested = format!("{}1{}", "(".repeat(1000), ")".repeat(1000));
    for (sql, advice) in [
        (between, "too long to plan"),
        (nested, "nested more than"),
        (["1"; 1000].join("+"), "operators"),
        (vec!["1"; 9000].join("+"), "words"),
    ] {
        let problem = declare(
            &blog(),
            json!({"sql": format!("select {sql}"), "row": "bool"}),
        )
        .err()
        .unwrap();
        assert!(problem.message.contains(advice), "{problem}");
    }
}
