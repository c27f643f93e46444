//! The tables that the host keeps, and plugins that keep their own. The scripts of the fixture `posts` have single cases.

use std::collections::{BTreeMap, BTreeSet};

use hostd_protocol::{Command, RejectionCode, json::of_reply};
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};
use serde_json::{Value, json};

use super::cluster::{Cluster, activate, result};
use crate::common::{Log, Rig, built, call, code, component};

fn posts() -> Vec<u8> {
    // Only such a component can store NaN, which its indexes must sort.
    super::guards::not_strict(component("tests/fixtures/posts"))
}

fn posts_own() -> Vec<u8> {
    component("tests/fixtures/posts-own")
}

fn put(id: u64, score: f64, labels: &[&str]) -> Command {
    let post = json!({"id": id, "slug": id.to_string(), "score": score, "labels": labels});
    call(&format!("put {post}"))
}

fn write(cluster: &mut Cluster, commands: impl IntoIterator<Item = Command>) {
    for outcome in cluster.batch(commands.into_iter().collect()) {
        outcome.unwrap();
    }
}

fn read(cluster: &Cluster, line: &str) -> Value {
    of_reply(&cluster.rig.query(line).unwrap())
}

/// The ids of a page, and its next cursor, which is empty at the end.
fn page(cluster: &Cluster, query: &str, cursor: &str) -> (Vec<u64>, String) {
    let mut page = read(cluster, &format!("{query} {cursor}"));
    let ids = serde_json::from_value(page["rows"].take()).unwrap();
    (ids, page["next"].as_str().unwrap_or_default().into())
}

#[test]
fn only_a_plugin_that_imports_tables_needs_cluster_version_13() {
    let needs = |name| {
        built(&format!("tests/fixtures/{name}"))
            .1
            .cluster_version_min()
    };
    assert_eq!(["posts", "posts-own", "caller"].map(needs), [13, 12, 12]);
    let log = Log::bootstrapped(vec![posts(), posts_own()]).with_cluster_version(12);
    let outcomes = Rig::new().follow(&log).remove(0).0;
    assert_eq!(code(&outcomes[1]), &RejectionCode::InvalidArgument);
    assert_eq!(result(&outcomes[2]), "installed");
}

#[test]
fn a_cursor_of_another_index_is_refused() {
    let mut cluster = Cluster::new(vec![posts()]);
    write(&mut cluster, (1..4).map(|id| put(id, 0.0, &["a"])));
    let [own, other] = ["below 1 1", "search a 1"].map(|query| page(&cluster, query, "").1);
    assert_eq!(page(&cluster, "below 1 9", &own).0, [2, 3]);
    for cursor in [format!("{own}.{other}"), format!(".{other}"), other] {
        let refused = cluster
            .rig
            .query(&format!("below 1 9 {cursor}"))
            .unwrap_err();
        assert_eq!(refused.code, RejectionCode::InvalidArgument);
        assert!(refused.message.contains("another index"), "{refused}");
    }
}

/// The pages of a client that keeps the ends of each.
struct LivePages {
    query: &'static str,
    ends: Vec<String>,
}

impl LivePages {
    fn rows(&mut self, cluster: &Cluster) -> Vec<u64> {
        let (mut all, mut from) = (Vec::new(), String::new());
        for number in 0..1_000 {
            let to = self.ends.get(number);
            let cursor = to.map_or(from.clone(), |to| format!("{from}.{to}"));
            let (rows, next) = page(cluster, self.query, &cursor);
            all.extend(rows);
            if next.is_empty() {
                assert_eq!(to, None);
                return all;
            }
            if to != Some(&next) {
                self.ends.insert(number, next.clone());
            }
            from = next;
        }
        panic!("the pages have no end");
    }
}

#[test]
fn a_page_between_two_cursors_keeps_its_ends_until_it_is_split() {
    let mut cluster = Cluster::new(vec![posts()]);
    write(&mut cluster, (1..=6).map(|tens| put(10 * tens, 0.0, &[])));
    let from = page(&cluster, "below 1 2", "").1;
    let to = page(&cluster, "below 1 2", &from).1;
    let between = format!("{from}.{to}");
    write(&mut cluster, [15, 21, 41].map(|id| put(id, 0.0, &[])));
    write(&mut cluster, [call("delete 40")]);
    let query = "below 1 4";
    assert_eq!(
        page(&cluster, query, &format!(".{from}")),
        (vec![10, 15, 20], from)
    );
    assert_eq!(page(&cluster, query, &between), (vec![21, 30], to.clone()));
    write(&mut cluster, [22, 23, 24].map(|id| put(id, 0.0, &[])));
    let (half, middle) = page(&cluster, query, &between);
    assert_eq!(half, [21, 22]);
    assert_eq!(
        page(&cluster, query, &format!("{middle}.{to}")),
        (vec![23, 24, 30], to)
    );
}

struct Post {
    slug: u64,
    /// The score's place in the index.
    rank: usize,
    labels: BTreeSet<&'static str>,
}

#[derive(Default)]
struct Model(BTreeMap<u64, Post>);

impl Model {
    /// Makes a random write. Returns its call, and whether that succeeds.
    fn write(&mut self, random: &mut SplitMix64) -> (String, bool) {
        const SCORES: [(&str, usize); 6] = [
            ("null", 0),
            ("-1", 1),
            ("-0.0", 2),
            ("0", 2),
            ("1", 3),
            ("\"NaN\"", 4),
        ];
        let mut below = |bound: u64| random.next_u64() % bound;
        let (id, other) = (below(16), below(16));
        match below(5) {
            0 => {
                self.0.remove(&id);
                (format!("delete {id}"), true)
            }
            1 => {
                let is_free = id == other || !self.0.contains_key(&other);
                let post = is_free.then(|| self.0.remove(&id)).flatten();
                let moved = post.map(|post| self.0.insert(other, post));
                (format!("renumber {id} {other}"), moved.is_some())
            }
            _ => {
                let (slug, (score, rank)) = (below(24), SCORES[below(6) as usize]);
                let labels = (0..below(5)).map(|_| ["", "a", "a\0", "ab", "b"][below(5) as usize]);
                let labels: Vec<_> = labels.collect();
                let list = json!(labels);
                let is_free = self
                    .0
                    .iter()
                    .all(|(at, post)| *at == id || post.slug != slug);
                if is_free {
                    let labels = labels.into_iter().collect();
                    self.0.insert(id, Post { slug, rank, labels });
                }
                (
                    format!(r#"put {{"id":{id},"slug":"{slug}","score":{score},"labels":{list}}}"#),
                    is_free,
                )
            }
        }
    }

    /// The ids of the posts that have a key, in its order.
    fn sorted<K: Ord>(&self, key: impl Fn(&Post) -> Option<K>) -> Vec<u64> {
        let keys = self
            .0
            .iter()
            .filter_map(|(id, post)| Some((key(post)?, *id)));
        keys.collect::<BTreeSet<_>>()
            .iter()
            .map(|(_, id)| *id)
            .collect()
    }
}

#[test]
fn indexes_and_live_pages_agree_with_a_model() {
    let (mut cluster, mut model) = (Cluster::new(vec![posts()]), Model::default());
    let mut random = SplitMix64::seed_from_u64(1);
    let [mut below, mut search] = ["below 1 2", "search a 3"].map(|query| LivePages {
        query,
        ends: Vec::new(),
    });
    for step in 0..300 {
        let (line, succeeds) = model.write(&mut random);
        assert_eq!(cluster.call(&line).is_ok(), succeeds, "{line}");
        if step % 70 == 69 {
            cluster.checkpoint();
        }
        let entries = model.0.values().map(|post| 2 + post.labels.len());
        assert_eq!(read(&cluster, "entries"), entries.sum::<usize>());
        let wanted = BTreeSet::from(["a", "b"]);
        let both = model.sorted(|post| post.labels.is_superset(&wanted).then_some(post.rank));
        assert_eq!(read(&cluster, "labelled a b"), json!(both));
        let low = model.sorted(|post| (1..3).contains(&post.rank).then_some(post.rank));
        assert_eq!(below.rows(&cluster), low);
        let mut found =
            model.sorted(|post| Some((*post.labels.range("a".."b").next()?, post.rank)));
        found.reverse();
        assert_eq!(search.rows(&cluster), found);
    }
}

#[test]
fn fuel_is_the_same_with_cold_and_warm_caches() {
    let mut cluster = Cluster::new(vec![posts()]);
    write(&mut cluster, (0..200).map(|id| put(id, 1.0, &["a", "b"])));
    write(&mut cluster, [call("delete 7")]);
    cluster.checkpoint();
    read(&cluster, "labelled a b");
    let mut restarted = Rig::new();
    restarted.follow(&cluster.log);
    let cold = [restarted.restart(), cluster.rig.clone_by_snapshot()];
    let mut commands = vec![put(3, 2.0, &["b", "c"]), put(7, 2.0, &[])];
    commands.extend(["renumber 4 400", "renumber 5 6", "delete 9", "probe"].map(call));
    cluster.log.batch(cluster.time + 1, commands);
    let warm = cluster.rig.follow(&cluster.log);
    assert_eq!(of_reply(warm[0].0[5].as_ref().unwrap()), 198);
    for mut rig in cold {
        assert_eq!(rig.follow(&cluster.log), warm);
    }
}

#[test]
fn an_upgrade_and_a_rollback_rebuild_the_index_over_a_float() {
    let mut cluster = Cluster::new(vec![posts_own()]);
    let zeros = |cluster: &Cluster| json!([read(cluster, "scored 0"), read(cluster, "scored -0")]);
    let same_slug = |slug| format!(r#"put {{"id":9,"slug":"{slug}","labels":[]}}"#);
    let duplicate = RejectionCode::Rejected("duplicate".into());
    write(&mut cluster, [put(1, 0.0, &["a"]), put(2, -0.0, &[])]);
    assert_eq!(zeros(&cluster), json!([[1], [2]]));

    assert_eq!(result(&cluster.upgrade(&posts())), "migrating");
    write(&mut cluster, [put(3, -0.0, &[])]);
    cluster.work();
    assert_eq!(zeros(&cluster), json!([[1, 2, 3], [1, 2, 3]]));
    assert_eq!(read(&cluster, "entries"), 2 * 3 + 1);
    assert_eq!(code(&cluster.call(&same_slug(1))), &duplicate);
    write(&mut cluster, [put(4, -0.0, &["a"]), call("delete 2")]);

    assert_eq!(result(&cluster.one(activate(&posts_own()))), "migrating");
    write(&mut cluster, [put(5, 0.0, &[])]);
    cluster.work();
    assert_eq!(zeros(&cluster), json!([[1, 5], [3, 4]]));
    assert_eq!(code(&cluster.call(&same_slug(4))), &duplicate);
    write(&mut cluster, [call("delete 4")]);
    assert_eq!(read(&cluster, "entries"), 2 * 3);
    cluster.others_agree_after("delete 1");
}

#[test]
fn an_index_over_a_list_is_filled_while_writes_go_on() {
    const ROWS: u64 = 1_200;
    let mut cluster = Cluster::new(vec![posts_own()]);
    write(
        &mut cluster,
        (0..ROWS).map(|id| put(id, 1.0, &["kept", "old", "old"])),
    );
    cluster.upgrade(&posts()).unwrap();
    let (mut changed, mut steps) = (BTreeSet::new(), 0);
    while cluster.rig.query("labelled new").is_err() {
        // Rows that the filling has passed, and rows that it has not reached.
        for id in [steps, 1_100 + steps] {
            let delete = call(&format!("delete {}", id + 50));
            write(&mut cluster, [put(id, 1.0, &["new", "kept"]), delete]);
            changed.insert(id);
        }
        cluster.one(Command::Work).unwrap();
        steps += 1;
        assert!(steps < 50, "the filling has no end");
    }
    assert!(steps > 1);
    cluster.work();
    assert_eq!(read(&cluster, "labelled new kept"), json!(changed));
    assert_eq!(read(&cluster, "labelled old new"), json!([]));
    assert_eq!(read(&cluster, "entries"), 4 * (ROWS - 2 * steps));
}
