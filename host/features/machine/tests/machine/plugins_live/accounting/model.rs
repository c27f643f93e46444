//! Random sequences of schema changes, writes, cancellations and rollbacks, against a model of the rows.
//! `HOSTD_MIGRATION_SEEDS` sets the number of sequences.

use std::collections::{BTreeMap, BTreeSet};

use hostd_protocol::migration::{MigrationReport, UpgradeOptions};
use hostd_protocol::{Command, PluginChange, RejectionCode};
use hostd_schema::{Report, Severity};
use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64;
use serde_json::json;

use super::super::cluster::{change, result};
use super::plugin::{Rule, Version};
use super::{App, cancel, options, record, table, with_field};
use crate::common::{Rig, engine};

/// Few names, so that removed ones are soon used again.
const TABLES: [char; 3] = ['a', 'b', 'c'];
const FIELDS: [&str; 4] = ["name", "phone", "code", "note"];

type Tables = BTreeMap<char, BTreeSet<&'static str>>;
/// By table and id. No two writes have the same value.
type Rows = BTreeMap<(char, u64), BTreeMap<&'static str, String>>;

#[derive(Clone, Debug)]
struct Release {
    tables: Tables,
    version: Version,
    declares_loss: bool,
}

struct Model {
    random: Pcg64,
    app: App,
    /// The last one runs.
    releases: Vec<Release>,
    rows: Rows,
    /// What a removal has hidden, until its row is written again.
    hidden: Rows,
    counter: usize,
}

#[test]
fn no_value_is_lost_revived_or_changed_unless_the_report_says_so() {
    let seeds = std::env::var("HOSTD_MIGRATION_SEEDS").map_or(8, |seeds| seeds.parse().unwrap());
    let mut endings = BTreeMap::new();
    for seed in 0..seeds {
        println!("seed {seed}");
        let mut model = Model::new(seed);
        for _ in 0..25 {
            model.write(12);
            *endings.entry(model.upgrade()).or_insert(0) += 1;
            assert_eq!(model.read(), model.rows);
        }
    }
    println!("{endings:?}");
    for ending in [
        "cancelled",
        "erased",
        "lost",
        "migrated",
        "refused",
        "revived",
        "stopped",
        "upgraded",
    ] {
        assert!(endings.contains_key(ending), "nothing was {ending}");
    }
}

impl Model {
    fn new(seed: u64) -> Self {
        let first = Release {
            tables: Tables::from([('a', ["name", "phone"].into())]),
            version: Version {
                state_version: 1,
                tables: vec![table('a', record(&FIELDS[..2]))],
                ..Version::default()
            },
            declares_loss: false,
        };
        Self {
            random: Pcg64::seed_from_u64(seed),
            app: App::new(&first.version),
            releases: vec![first],
            rows: Rows::new(),
            hidden: Rows::new(),
            counter: 0,
        }
    }

    fn pick<T>(&mut self, among: impl IntoIterator<Item = T>) -> Option<T> {
        let mut all: Vec<_> = among.into_iter().collect();
        let at = (self.random.next_u64() as usize).checked_rem(all.len())?;
        Some(all.swap_remove(at))
    }

    fn one_in(&mut self, count: u64) -> bool {
        self.random.next_u64().is_multiple_of(count)
    }

    fn running(&self) -> Release {
        self.releases.last().unwrap().clone()
    }

    fn write(&mut self, count: usize) {
        for _ in 0..count {
            let (table, fields) = self.pick(self.running().tables).unwrap();
            let id = self.pick(1..20).unwrap();
            self.hidden.remove(&(table, id));
            if self.one_in(4) {
                self.app.delete(table, &json!({"id": id}));
                self.rows.remove(&(table, id));
                continue;
            }
            self.counter += 1;
            let counter = self.counter;
            let present = fields.into_iter().filter(|_| !self.one_in(3));
            let row: BTreeMap<_, _> = present
                .map(|field| (field, format!("{field}{counter}")))
                .collect();
            let mut json = json!(row);
            json["id"] = id.into();
            self.app.put(table, &json);
            self.rows.insert((table, id), row);
        }
    }

    fn read(&self) -> Rows {
        let mut rows = Rows::new();
        for table in self.running().tables.into_keys() {
            for row in self.app.rows(table) {
                let values = FIELDS
                    .into_iter()
                    .filter_map(|field| Some((field, row[field].as_str()?.to_owned())));
                rows.insert((table, row["id"].as_u64().unwrap()), values.collect());
            }
        }
        rows
    }

    /// A random change; `None` if the running version does not allow the one that was drawn.
    fn next_release(&mut self) -> Option<Release> {
        let running = self.running();
        let (old, mut new) = (&running.tables, running.tables.clone());
        let (&from, fields) = self.pick(old)?;
        let (field, mut read) = (self.pick(fields.clone()), fields.clone());
        let free_field = self.pick(FIELDS.into_iter().filter(|name| !fields.contains(name)));
        let other = self.pick(old.keys().copied().filter(|name| *name != from));
        let free_table = self.pick(TABLES.into_iter().filter(|name| !old.contains_key(name)));
        let copy = |into, fields: &BTreeSet<&'static str>| Rule {
            from,
            into,
            fields: fields.iter().map(|name| (*name, *name)).collect(),
            ..Rule::default()
        };
        let mut rules = Vec::new();
        let kinds = [
            "add",
            "add",
            "remove",
            "remove",
            "add table",
            "remove table",
            "roll back",
            "roll back",
            "rename",
            "rename table",
            "split",
            "merge",
            "join",
            "forget",
            "filter",
        ];
        let kind = self.pick(kinds)?;
        match kind {
            "add" => _ = new.get_mut(&from)?.insert(free_field?),
            "remove" => _ = new.get_mut(&from)?.remove(field?),
            "add table" => _ = new.insert(free_table?, [free_field?].into()),
            "remove table" => _ = new.remove(&other?),
            "roll back" => {
                let before = self.releases.iter().rev().nth(1).cloned();
                return before.filter(|before| {
                    before.version.state_version == running.version.state_version
                });
            }
            "rename" => {
                new.get_mut(&from)?.remove(field?);
                rules.push(copy(from, &new[&from]));
                rules[0].fields.push((field?, free_field?));
                new.get_mut(&from)?.insert(free_field?);
            }
            "rename table" | "merge" => {
                let into = if kind == "merge" { other? } else { free_table? };
                new.remove(&from);
                new.entry(into).or_default().extend(fields);
                rules.push(copy(into, fields));
            }
            "split" => {
                new.get_mut(&from)?.remove(field?);
                new.insert(free_table?, [field?].into());
                rules.extend([from, free_table?].map(|into| copy(into, &new[&into])));
            }
            "join" => {
                let joined = new
                    .remove(&other?)
                    .filter(|joined| joined.is_disjoint(fields))?;
                new.get_mut(&from)?.extend(joined);
                rules.push(Rule {
                    join: other,
                    ..copy(from, &new[&from])
                });
            }
            "forget" => {
                read.remove(field?);
                rules.push(copy(from, &read));
            }
            _ => rules.push(Rule {
                skips_odd_ids: true,
                ..copy(from, fields)
            }),
        }
        let declares_loss = self.one_in(4);
        let drops = match kind {
            _ if !declares_loss => json!([]),
            "forget" => json!([format!("{from}.{}", field?)]),
            "join" => json!([other]),
            _ => json!([from]),
        };
        let conversions = rules.iter().map(|rule| match rule.join {
            Some(joined) => {
                let old = with_field(
                    record(&read),
                    &joined.to_string(),
                    json!({"option": record(&old[&joined])}),
                );
                json!({"tables": [from, joined], "into": from, "old": old, "drops": drops})
            }
            None => json!({"table": from, "into": rule.into, "old": record(&read), "drops": drops}),
        });
        self.counter += 1;
        let version = Version {
            number: self.counter,
            state_version: running.version.state_version + u32::from(!rules.is_empty()),
            tables: new
                .iter()
                .map(|(name, fields)| table(*name, record(fields)))
                .collect(),
            conversions: conversions.collect(),
            converts_only_listed: !self.counter.is_multiple_of(3),
            rules,
            ..Version::default()
        };
        println!("{kind}: {new:?}");
        Some(Release {
            tables: new,
            version,
            declares_loss,
        })
    }

    /// Tries a random version, and returns how that has ended.
    fn upgrade(&mut self) -> &'static str {
        let next = std::iter::repeat_with(|| self.next_release())
            .flatten()
            .next()
            .unwrap();
        let converts = next.version.state_version != self.running().version.state_version;
        let is_rollback = self
            .releases
            .iter()
            .any(|kept| kept.version.number == next.version.number);
        let options = options(self.one_in(3), !converts && self.one_in(5));
        let component = next.version.component();
        let plugin = engine().compile(&component).unwrap();
        let findings = self.app.view().plugins().check_upgrade(&plugin).unwrap();
        let begun = self.app.begin(&component, options);
        if let Err(refused) = begun {
            assert_eq!(
                refused.code,
                RejectionCode::Rejected("removed_values".into()),
                "{refused}"
            );
            assert!(!is_rollback && options == UpgradeOptions::default());
            self.app
                .0
                .one(change(PluginChange::Discard {
                    digest: plugin.digest(),
                }))
                .unwrap();
            return "refused";
        }
        let rules = if converts {
            &next.version.rules[..]
        } else {
            &[]
        };
        let mut has_collided = false;
        while self.app.info().migration.is_some() {
            if self.one_in(25) {
                self.app.0.one(cancel("app")).unwrap();
                return "cancelled";
            }
            if self.one_in(10) {
                self.app.0.checkpoint();
                self.app.0.rig = std::mem::replace(&mut self.app.0.rig, Rig::new()).restart();
            }
            for _ in 0..4 {
                self.write(1);
                has_collided |= self.converted(rules).is_none();
            }
            self.app.0.one(Command::Work).unwrap();
        }
        let failure = self.app.info().failed.map(|failed| failed.reason);
        if has_collided && failure.as_ref().is_some_and(|why| why.contains("two rows")) {
            return "collided";
        }
        let expected = self.converted(rules).expect("no two rows have one key");
        let report = (result(&begun) == "migrating").then(|| self.app.report());
        let loses = report
            .as_ref()
            .is_some_and(|report| self.check_losses(report, rules));
        assert_eq!(
            failure.is_some(),
            loses && !options.allow_data_loss && !next.declares_loss,
            "{failure:?}"
        );
        if failure.is_some() {
            return "stopped";
        }
        self.releases.push(next);
        let before = std::mem::replace(&mut self.rows, expected);
        self.hide_removed(&findings);
        let revives = self.take_revived(&findings);
        assert!(!revives || options.keep_old_values || is_rollback);
        let Some(report) = report else {
            return if revives { "revived" } else { "upgraded" };
        };
        check_counts(&report, [&before, &self.rows]);
        match report.tables.values().any(|table| table.erased > 0) {
            _ if loses => "lost",
            true => "erased",
            false => "migrated",
        }
    }

    /// The rows after these conversions; `None` if two get one key.
    fn converted(&self, rules: &[Rule]) -> Option<Rows> {
        let mut rows = self.rows.clone();
        rows.retain(|(table, _), _| {
            rules
                .iter()
                .all(|rule| rule.from != *table && rule.join != Some(*table))
        });
        for rule in rules {
            for (&(table, id), row) in &self.rows {
                if table != rule.from || (rule.skips_odd_ids && id % 2 == 1) {
                    continue;
                }
                let joined = rule.join.and_then(|table| self.rows.get(&(table, id)));
                let value = |name: &str| row.get(name).or_else(|| joined?.get(name)).cloned();
                let new = rule
                    .fields
                    .iter()
                    .filter_map(|(old, new)| Some((*new, value(old)?)));
                if rows.insert((rule.into, id), new.collect()).is_some() {
                    return None;
                }
            }
        }
        Some(rows)
    }

    /// Checks that the report has exactly what these conversions lose. Returns whether there is anything.
    fn check_losses(&self, report: &MigrationReport, rules: &[Rule]) -> bool {
        let after = self.converted(rules).unwrap();
        let values: BTreeSet<_> = after.values().flat_map(BTreeMap::values).collect();
        let mut lost = BTreeMap::new();
        for ((table, id), row) in &self.rows {
            let rule = rules
                .iter()
                .find(|rule| rule.from == *table || rule.join == Some(*table));
            let mut lose =
                |path: &'static str| *lost.entry((table.to_string(), path)).or_insert(0) += 1;
            if after.contains_key(&(rule.map_or(*table, |rule| rule.into), *id)) {
                row.iter()
                    .filter(|(_, value)| !values.contains(value))
                    .for_each(|(field, _)| lose(field));
            } else {
                lose("");
            }
        }
        let mut reported = BTreeMap::new();
        for (name, table) in &report.tables {
            reported.insert((name.clone(), ""), table.rows.lost);
            reported.extend(
                table
                    .fields
                    .iter()
                    .map(|(path, field)| ((name.clone(), &**path), field.lost + field.changed)),
            );
        }
        reported.retain(|_, count| *count != 0);
        assert_eq!(reported, lost);
        !lost.is_empty()
    }

    /// Takes out what the running version has no place for. The check must have called that a breaking change.
    fn hide_removed(&mut self, findings: &Report) {
        let tables = self.running().tables;
        for (key, row) in &mut self.rows {
            let is_gone = |field: &&str, _: &mut String| {
                tables
                    .get(&key.0)
                    .is_none_or(|fields| !fields.contains(field))
            };
            for (field, value) in row.extract_if(.., is_gone) {
                assert!(
                    names(findings, Severity::Breaks, key.0, field),
                    "{key:?} {field}: {findings:?}"
                );
                self.hidden.entry(*key).or_default().insert(field, value);
            }
        }
        for (key, _) in self
            .rows
            .extract_if(.., |key, _| !tables.contains_key(&key.0))
        {
            self.hidden.entry(key).or_default();
        }
    }

    /// Adds what has come back. It must be what a removal has hidden, and the check must have warned of it.
    fn take_revived(&mut self, findings: &Report) -> bool {
        let expected = self.rows.clone();
        for (key, row) in self.read() {
            assert!(
                self.rows.contains_key(&key) || self.hidden.contains_key(&key),
                "{key:?}"
            );
            let known = self.rows.entry(key).or_default();
            for field in row.into_keys() {
                known.entry(field).or_insert_with(|| {
                    assert!(
                        names(findings, Severity::Warning, key.0, field),
                        "{key:?} {field}: {findings:?}"
                    );
                    self.hidden[&key][field].clone()
                });
            }
        }
        self.rows != expected
    }
}

/// Whether a finding is about this field, or its whole table.
fn names(findings: &Report, severity: Severity, table: char, field: &str) -> bool {
    let places = [
        format!("table {table}"),
        format!("table {table}, field {field}"),
    ];
    findings
        .of(severity)
        .any(|finding| places.contains(&finding.place))
}

fn check_counts(report: &MigrationReport, sides: [&Rows; 2]) {
    for name in TABLES {
        let rows = sides.map(|rows| rows.range((name, 0)..(name, u64::MAX)));
        let Some(table) = report.tables.get(&name.to_string()) else {
            let [before, after] = rows;
            assert!(before.eq(after), "{name}");
            continue;
        };
        assert_eq!(
            [table.rows.before, table.rows.after],
            rows.clone().map(|rows| rows.count() as i64),
            "{name}"
        );
        for field in FIELDS {
            let counts = table.fields.get(field).copied().unwrap_or_default();
            let values = rows
                .clone()
                .map(|rows| rows.filter(|(_, row)| row.contains_key(field)).count() as i64);
            assert_eq!([counts.before, counts.after], values, "{name}.{field}");
        }
    }
}
