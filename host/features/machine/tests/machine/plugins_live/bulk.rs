//! Tables are replaced, truncated and imported into, and that is taken back.

use std::ops::Range;

use hostd_machine::{Input, Replay, WriteSet};
use hostd_protocol::migration::UpgradeOptions;
use hostd_protocol::rows::bulk::LaterWrites::{self, Displace, Leave, Refuse};
use hostd_protocol::rows::bulk::{
    Action, BulkChange, KEPT_HOURS, Kept, Phase, Staged, Stepped, first_step,
};
use hostd_protocol::rows::write::{Expect, Part, Purpose, Step, Write};
use hostd_protocol::{Command, Entry, Outcome, PluginChange, Rejection, Revision, TableQuery};
use hostd_schema::{Dates, Severity};
use serde_json::{Value, json};

use super::cluster::{Cluster, change};
use crate::common::{built, call, component, integer};

struct Sales(Cluster);

impl Sales {
    /// It has the bronze customers 1 and 2.
    fn new() -> Self {
        let mut sales = Self(Cluster::new(vec![component("tests/fixtures/sales")]));
        sales.call("customer 1 bronze");
        sales.call("customer 2 bronze");
        sales
    }

    fn call(&mut self, line: &str) {
        self.0.call(line).unwrap();
    }

    fn step(&mut self, action: &Action, key: u64) -> Result<Stepped, Rejection> {
        let change = Box::new(BulkChange {
            action: action.clone(),
            plugin: "sales".into(),
            once: key.to_string(),
        });
        let reply = self.0.one(Command::Bulk {
            principal: "admin".into(),
            change,
        })?;
        Ok(Stepped::from_reply(&reply).unwrap())
    }

    /// Runs an action to its end, and repeats the last step as if its answer were lost.
    fn run(&mut self, action: &Action) -> Result<Stepped, Rejection> {
        let key = self.0.time;
        loop {
            let stepped = self.step(action, key);
            if !stepped.as_ref().is_ok_and(|it| it.phase != Phase::Done) {
                assert_eq!(self.step(action, key), stepped);
                return stepped;
            }
        }
    }

    fn begin(&mut self, tables: &[&str], total: u64) -> Revision {
        let tables = tables.iter().map(|it| Staged {
            table: (*it).into(),
            sequence: None,
        });
        self.run(&Action::Begin {
            tables: tables.collect(),
            content: [0; 16],
            total,
        })
        .unwrap()
        .revision
    }

    /// Sends gold customers as a batch, twice. Each refers to the one before it, and the first to itself.
    fn batch(&mut self, step: Step, ids: Range<u64>) -> Outcome {
        let row =
            |id: u64| json!({"id": id, "name": "", "tier": "gold", "referrer": (id - 1).max(2)});
        self.import(step, "customers", ids.map(row).collect())
    }

    fn import(&mut self, step: Step, table: &str, rows: Vec<Value>) -> Outcome {
        let view = self.0.rig.machine.views().latest();
        let schema = view.tables().schema_named("sales").unwrap();
        let table = schema.table(table).unwrap();
        let mut part = Part {
            plugin: "sales".into(),
            table: table.name.clone(),
            row_type: schema.row_type(table),
            ..Part::default()
        };
        for row in rows {
            part.rows.put(
                &schema
                    .encode_json(&table.row, &row, Dates::default())
                    .unwrap(),
                Expect::Any,
            );
        }
        let write = Box::new(Write {
            purpose: Purpose::Import(step),
            once: None,
            parts: vec![part],
        });
        let command = Command::Rows {
            principal: "admin".into(),
            write,
        };
        let mut outcomes = self.0.batch(vec![command; 2]);
        assert_eq!(outcomes[0], outcomes[1]);
        outcomes.remove(0)
    }

    /// Stages customers from 2 on.
    fn stage(&mut self, count: u64) -> Revision {
        let id = self.begin(&["customers"], count);
        self.batch(first_step(id, count), 2..2 + count).unwrap();
        id
    }

    fn truncate(&mut self, tables: &[&str]) -> Result<Revision, Rejection> {
        let id = self.begin(tables, 0);
        Ok(self.run(&swap(id))?.revision)
    }

    fn revert(&mut self, id: Revision, later: LaterWrites) -> Result<Stepped, Rejection> {
        self.run(&Action::Revert { id, later })
    }

    fn kept(&self) -> Vec<Kept> {
        self.0.rig.machine.views().latest().bulk().kept_rows()
    }

    fn count(&self) -> i64 {
        integer(&self.0.rig.query("up-to gold"))
    }

    fn customers(&self) -> Vec<String> {
        let query = TableQuery {
            plugin: "sales".into(),
            table: "customers".into(),
            limit: 100,
            ..TableQuery::default()
        };
        let view = self.0.rig.machine.views().latest();
        view.tables()
            .table_page_unchecked(&query)
            .unwrap()
            .unwrap()
            .rows
    }
}

fn swap(id: Revision) -> Action {
    Action::Swap {
        id,
        only_if_empty: false,
    }
}

#[track_caller]
fn refused<T: std::fmt::Debug>(outcome: Result<T, Rejection>, words: &str) {
    let message = outcome.unwrap_err().message;
    assert!(message.contains(words), "{message}");
}

#[test]
fn a_swap_is_taken_back_without_losing_later_writes() {
    let mut sales = Sales::new();
    let (before, id) = (sales.customers(), sales.stage(5));
    refused(
        sales.run(&Action::Swap {
            id,
            only_if_empty: true,
        }),
        "has rows",
    );
    assert_eq!(sales.customers(), before);
    let replaced = sales.run(&swap(id)).unwrap().revision;
    let truncated = sales.truncate(&["customers"]).unwrap();
    assert_eq!(sales.count(), 0);
    refused(sales.revert(replaced, Refuse), "replaced again");
    sales.revert(truncated, Refuse).unwrap();
    sales.0.checkpoint();
    sales.call("drop-customer 6");
    refused(sales.revert(replaced, Refuse), "written to since");
    let forced = sales.revert(replaced, Displace).unwrap().revision;
    assert_eq!(sales.customers(), before);
    sales.revert(forced, Refuse).unwrap();
    assert_eq!(sales.count(), 4);
    sales.0.others_agree_after("customer 9 gold");
}

#[test]
fn a_swap_leaves_no_orphan_of_a_write_during_its_check() {
    let mut sales = Sales::new();
    sales.0.batch(
        (10..2510)
            .map(|id| call(&format!("order {id} 1 1.00 1")))
            .collect(),
    );
    sales.call("order 2 2 1.00 0");
    refused(sales.truncate(&["orders"]), "2500 orphans");
    let id = sales.truncate(&["orders", "lines"]).unwrap();
    let first = sales.step(&Action::Revert { id, later: Refuse }, 0);
    assert_eq!(first.unwrap().phase, Phase::Checking);
    sales.call("drop-customer 2");
    refused(sales.revert(id, Refuse), "must stay as long as orders/2");
    sales.call("customer 2 bronze");
    sales.revert(id, Refuse).unwrap();

    sales.truncate(&["orders", "lines"]).unwrap();
    sales.call("order 2 2 1.00 0");
    let id = sales.stage(2500);
    assert_eq!(sales.step(&swap(id), 1).unwrap().phase, Phase::Checking);
    sales.call("order 3 1 1.00 0");
    refused(sales.run(&swap(id)), "orders/3 refers");
    sales.call("drop-order 3");
    sales.run(&swap(id)).unwrap();
    assert_eq!(sales.count(), 2500);
    refused(sales.0.call("order 3 1 1.00 0"), "does not exist");
    refused(sales.0.call("drop-customer 2"), "must stay");
}

#[test]
fn an_import_is_taken_back_except_for_what_later_writes_need() {
    let mut sales = Sales::new();
    let before = sales.customers();
    let step = |from| Step {
        from,
        total: 9,
        ..Step::default()
    };
    sales.batch(step(0), 2..5).unwrap();
    sales.batch(step(3), 5..8).unwrap();
    let id = sales.kept()[0].id;
    let view = sales.0.rig.machine.views().latest();
    let report = view
        .plugins()
        .check_upgrade(&built("tests/fixtures/sales-next").1);
    drop(view);
    let (report, lost) = (report.unwrap(), format!("from the import {id}"));
    assert!(
        report
            .of(Severity::Warning)
            .any(|it| it.change.ends_with(&lost))
    );
    sales.call("order 1 4 1.00 0");
    refused(sales.revert(id, Refuse), "orders/1 refers");
    sales.call("customer 6 silver");
    refused(
        sales.revert(id, Refuse),
        "'6' of the table 'customers' was written",
    );
    assert_eq!(sales.count(), 7);
    sales.0.checkpoint();
    // 6 has changed, 4 has an order, and 4 refers to 3.
    let partial = sales.revert(id, Leave).unwrap();
    assert_eq!((partial.rows, partial.left, sales.count()), (3, 3, 5));
    refused(sales.batch(step(6), 8..11), "not the next one");
    sales.call("drop-order 1");
    sales.call("drop-customer 6");
    assert_eq!(sales.revert(id, Refuse).unwrap().rows, 2);
    assert_eq!((sales.customers(), sales.kept()), (before, vec![]));
    sales.0.others_agree_after("customer 9 gold");
}

#[test]
fn kept_rows_end_with_a_discard_their_time_or_a_migration() {
    let mut sales = Sales::new();
    let keys = |sales: &Sales| sales.0.rig.machine.views().latest().plugins().list()[0].keys;
    let id = sales.begin(&["customers"], 2);
    refused(sales.run(&swap(id)), "no complete staging");
    sales.run(&Action::Discard(id)).unwrap();
    refused(sales.batch(first_step(id, 2), 2..4), "discarded");

    let id = sales.truncate(&["customers"]).unwrap();
    sales.0.one(Command::Work).unwrap();
    assert_eq!(sales.kept().len(), 1);
    sales.0.time += KEPT_HOURS * 3_600_000_000_000;
    sales.0.one(Command::Work).unwrap();
    sales.0.work();
    refused(sales.revert(id, Refuse), "keeps no rows");
    assert_eq!(keys(&sales), 0);

    let id = sales.stage(3);
    sales.run(&swap(id)).unwrap();
    sales.call("order 1 2 1.00 1");
    sales.truncate(&["orders", "lines"]).unwrap();
    sales.call("order 1 2 1.00 1");
    let unconverted = sales.truncate(&["lines"]).unwrap();
    let id = sales.stage(4);
    let view = sales.0.rig.machine.views().latest();
    let report = view
        .plugins()
        .check_upgrade(&built("tests/fixtures/sales-next").1)
        .unwrap();
    let lost: Vec<_> = report.of(Severity::Breaks).map(|it| &it.place).collect();
    assert_eq!(lost, ["table orders", "table lines"]);
    assert!(
        report
            .of(Severity::Breaks)
            .all(|it| it.advice.contains("--force"))
    );
    sales
        .0
        .upgrade(&component("tests/fixtures/sales-next"))
        .unwrap();
    refused(sales.run(&swap(id)), "being upgraded");
    sales.0.work();
    assert_eq!((sales.kept().len(), sales.count()), (1, 3));
    sales.revert(unconverted, Refuse).unwrap();
}

#[test]
fn kept_rows_outlast_a_removal_but_not_a_purge() {
    let mut sales = Sales::new();
    let remove = |purge| {
        change(PluginChange::Remove {
            plugin: "sales".into(),
            purge,
        })
    };
    let staged = sales.begin(&["lines"], 1);
    let id = sales.truncate(&["customers"]).unwrap();
    sales.0.one(remove(false)).unwrap();
    sales.run(&Action::Discard(staged)).unwrap();
    sales.0.work();
    assert_eq!(sales.kept().len(), 1);
    refused(sales.revert(id, Refuse), "install it again");
    sales.0.upgrade(&component("tests/fixtures/sales")).unwrap();
    sales.revert(id, Refuse).unwrap();
    assert_eq!(sales.count(), 2);

    let id = sales.kept()[0].id;
    sales.0.one(remove(false)).unwrap();
    sales.0.one(remove(true)).unwrap();
    sales.0.work();
    refused(sales.run(&Action::Discard(id)), "keeps no rows");
    assert!(
        !sales
            .0
            .rig
            .machine
            .views()
            .latest()
            .bulk()
            .has_expired_rows(u64::MAX)
    );
}

#[test]
fn staged_rows_must_fit_the_quota() {
    let mut sales = Sales::new();
    let limit = PluginChange::Limit {
        plugin: None,
        values: vec![("keys_max".into(), Some(1000))],
    };
    sales.0.one(change(limit)).unwrap();
    let id = sales.stage(500);
    refused(sales.run(&swap(id)), "may have 1000 keys");
}

#[test]
fn a_revert_that_stops_says_how_far_it_is_and_keeps_its_journal_longer() {
    let mut sales = Sales::new();
    let step = |from| Step {
        from,
        total: 6,
        ..Step::default()
    };
    sales.batch(step(0), 2..5).unwrap();
    sales.batch(step(3), 5..8).unwrap();
    sales.call("customer 9 gold 3");
    let kept = sales.kept().remove(0);
    refused(
        sales.revert(kept.id, Refuse),
        "3 of the rows are taken back already",
    );
    assert!(sales.kept()[0].expires > kept.expires);
}

#[test]
fn the_shadow_of_a_dry_run_follows_an_import_and_its_revert() {
    let mut sales = Sales::new();
    sales.0.checkpoint();
    let (source, start) = (sales.0.rig.machine.replay_source(), sales.0.log.0.len());
    let [mut real, mut shadow] = [(); 2].map(|()| source.begin(u64::MAX).unwrap());
    let order = json!({"id": 1, "customer": 1, "total": "1.00"});
    sales
        .import(
            Step {
                total: 1,
                ..Step::default()
            },
            "orders",
            vec![order],
        )
        .unwrap();
    sales.revert(sales.kept()[0].id, Refuse).unwrap();
    let next = component("tests/fixtures/sales-next");
    shadow
        .take_over(&next, UpgradeOptions::default())
        .unwrap()
        .unwrap();
    let all = [&WriteSet::All; 2];
    shadow.follow(&real.view(), "sales", all).unwrap().unwrap();
    for entry in &sales.0.log.0[start..] {
        let Entry::Batch(batch) = entry else {
            unreachable!()
        };
        let mut position = real.position().unwrap();
        position.index += 1;
        let [one, other] = [&mut real, &mut shadow].map(|replay| {
            let part = replay.apply_part(position, batch, 0..batch.commands.len());
            replay.apply(position, Input::Blank).unwrap();
            part.unwrap().written
        });
        shadow
            .follow(&real.view(), "sales", [&one, &other])
            .unwrap()
            .unwrap();
        let count = |it: &Replay| {
            let query = TableQuery {
                plugin: "sales".into(),
                table: "orders".into(),
                limit: 9,
                ..TableQuery::default()
            };
            it.view()
                .tables()
                .table_page_unchecked(&query)
                .unwrap()
                .unwrap()
                .rows
                .len()
        };
        assert_eq!(count(&shadow), count(&real));
    }
}
