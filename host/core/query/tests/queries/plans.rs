//! Plans and fuel are replicated, so `plans.txt` pins them for the usual kinds of queries. It also shows how few rows each reads.

use std::fmt::Write as _;

use serde_json::json;

use crate::answers::post;
use crate::support::{Data, blog, declare, record, stored};

const QUERIES: [&str; 22] = [
    "select p.id from posts p join users u on u.id = p.author where p.author in (select author from follows where follower = :n) order by p.id desc limit 20",
    "select p.id from follows f join posts p on p.author = f.author where f.follower = :n order by p.id desc limit 20",
    "select p.id from posts p join users u on u.id = p.author where lower(u.name) = lower('U7') and :n > 0 order by p.id desc limit 20",
    "select u.id from posts p join users u on u.id = p.author order by p.id desc limit :n offset 1900",
    "select id from posts where 't3' = any(tags) and price > :n - 1 order by id desc limit 20",
    "select id from posts where 't3' = any(tags) and author = :n order by price limit 20",
    "select id from posts where :maybe is null or author = :maybe order by id limit :n",
    "select id from posts where at < '2026-01-01T00:00:00Z' order by at desc, id limit :n",
    "select id from posts where editor = :n - 1",
    "select id from users where name like 'U1' || '%' order by lower(name) limit :n",
    "select count(*) from posts where :n > 0",
    "select count(*) from posts where author in (select author from follows where follower = :n)",
    "select author from posts group by author order by sum(price) desc limit :n",
    "select count(*) from posts p join users u on u.id = p.author where p.id between :n and 100 group by u.name limit 2",
    "select (select count(*) from posts where author = u.id) from users u left join follows f on f.follower = :n and f.author = u.id limit 3",
    "select id from users u where id < 5 and not exists (select 1 from follows where follower = :n and author = u.id)",
    "select max(author) from posts where :n > 0",
    "select min(id) from posts where author in (:n, 7, 9)",
    "select id from users where lower(name) like lower('U1' || '%') limit :n",
    "select p.id from posts p join users u on u.id = p.author where u.name like 'u17%' and p.at < '2026-01-01T00:00:00Z' order by p.at limit :n",
    "select min(team) from users where :n > 0",
    "select id from posts where author > 0 and at > '2026-01-01T00:00:00Z' and :n > 0",
];

#[test]
fn plans_and_fuel_never_change() {
    let users: Vec<_> = (0..50)
        .map(|id| json!({"id": id, "name": format!("u{id}"), "team": (id > 40).then_some(id)}))
        .collect();
    let posts: Vec<_> = (0..2000).map(|id| post(id, id * 7 % 50)).collect();
    let follows: Vec<_> = (0..25)
        .map(|author| json!({"follower": 1, "author": 2 * author}))
        .collect();
    let mut data = Data::new(&stored(
        &blog(),
        &json!({"users": users, "posts": posts, "follows": follows}),
    ));
    let mut text = String::new();
    for sql in QUERIES {
        let arguments = record(if sql.contains(":maybe") {
            "n: u32; maybe: u32?"
        } else {
            "n: u32"
        });
        let declared = declare(
            &blog(),
            json!({"sql": sql, "name": "plan", "row": {"option": "u32"}, "arguments": arguments}),
        );
        let declared = declared.unwrap_or_else(|problem| panic!("{sql}: {problem}"));
        let ran = data.run(&declared, &json!({"n": 1})).unwrap();
        writeln!(
            text,
            "{sql}\n{}{} rows read, {} fuel\n",
            declared.query().explain(),
            ran.rows_read,
            ran.fuel
        )
        .unwrap();
    }
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/queries/plans.txt");
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        std::fs::write(file, &text).unwrap();
    }
    assert!(
        text == std::fs::read_to_string(file).unwrap(),
        "a released planner must not change; these are the plans now:\n{text}"
    );
}
