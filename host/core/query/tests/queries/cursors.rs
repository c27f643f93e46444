//! What an ownership check learns of a cursor.

use hostd_schema::Layouts;
use hostd_store::space_prefix;
use serde_json::json;

use crate::answers::post;
use crate::support::{Data, blog, declare, record, schema, stored};

/// The fields in the cursor after the first row, each as `table/key.field`.
fn sources(sql: &str) -> String {
    let users = json!([{"id": 0, "name": "Ada", "bio": ""}, {"id": 1, "name": "bo"}, {"id": 2, "name": "cy"}]);
    let mut posts = [post(1, 1), post(2, 1), post(3, 0)];
    posts[1]["price"] = "9.00".into();
    let mut data = Data::new(&stored(&blog(), &json!({"users": users, "posts": posts})));
    data.reads_rows = true;
    let scans = ["users", "posts"].into_iter().filter(|it| sql.contains(it));
    let query = json!({"sql": format!("select 1 from {sql} limit 1"), "row": "u32", "returns": "page",
        "arguments": record("after: text?"), "scans": Vec::from_iter(scans)});
    let ran = data.run(&declare(&blog(), query).unwrap(), &json!({}));
    let (ran, layouts) = (ran.unwrap(), Layouts::new(&schema(&blog()).into()));
    let cursor = ran.cursor.unwrap();
    assert_eq!(ran.json["next"], cursor.text);
    let named = cursor.sources.iter().map(|(key, field)| {
        let own = key.strip_prefix(&space_prefix(1)[..]).unwrap();
        let (layout, _) = layouts.of_key(own).unwrap();
        let key = layout.key_text(&own[layout.prefix().len()..]);
        format!("{}/{key}.{field}", layout.table().name)
    });
    Vec::from_iter(named).join(" ")
}

#[test]
fn a_cursor_shows_the_fields_that_its_values_are_made_of() {
    for (sql, expected) in [
        ("posts order by at desc", "posts/3.at posts/3.id"),
        ("posts order by state", "posts/1.id posts/1.state"),
        ("posts order by -price * 2", "posts/2.id posts/2.price"),
        ("posts order by editor", "posts/2.editor posts/2.id"),
        ("users order by bio desc", "users/0.bio users/0.id"),
        ("users order by lower(name)", "users/0.id users/0.name"),
        (
            "users order by coalesce(bio, name)",
            "users/0.bio users/0.id",
        ),
        (
            "users order by coalesce(bio, name) desc",
            "users/2.bio users/2.id users/2.name",
        ),
        (
            "posts p join users u on u.id = p.author order by u.name",
            "posts/3.id users/0.name",
        ),
    ] {
        assert_eq!(sources(sql), expected, "{sql}");
    }
}

#[test]
fn a_condition_is_shown_only_if_it_chooses_among_constants() {
    let by = |term| {
        sources(&format!(
            "posts order by case when price > 2 {term} end desc"
        ))
    };
    assert_eq!(by("then title"), "posts/2.id posts/2.title");
    assert_eq!(by("then 1 else 0"), "posts/2.id posts/2.price");
    assert_eq!(by("and false then title else ''"), "posts/3.id");
}

#[test]
fn an_aggregate_shows_the_rows_that_give_its_value() {
    for (aggregate, shown) in [
        ("sum(price)", "posts/1.price posts/2.price "),
        ("max(price)", "posts/2.price "),
        ("count(price)", ""),
    ] {
        assert_eq!(
            sources(&format!("posts group by author order by {aggregate} desc")),
            format!("posts/1.author {shown}").trim_end()
        );
        // The sum comes from a total.
        let subquery = format!("(select {aggregate} from posts where author = u.id)");
        assert_eq!(
            sources(&format!("users u order by {subquery} desc")),
            format!("{shown}users/1.id")
        );
    }
}
