//! Tables: a plugin and operators move coins between purses, also during a migration. Each coin is in exactly one purse:
//! in every read snapshot, in its index, and in a mirror that follows the feed. An operator's write takes effect as its
//! answer says. One operator also replaces the purses and imports receipts, and takes both back.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hostd_client::bulk::{Action, LaterWrites, Staged, first_step};
use hostd_client::feed::{FeedPosition, FeedQuery};
use hostd_client::read::{Contents, KeyRange, Open, ReadSnapshot, Scan};
use hostd_client::write::{Expect, Part, Purpose, Step};
use hostd_client::{CallError, Client, PluginChange, Reply};
use hostd_protocol::Revision;
use hostd_schema::{Dates, Schema, Table};
use serde_json::{Value, json};

use super::{Boxed, CallResult, User, Workload, lock};
use crate::operator::Mailbox;
use crate::world::{CLIENTS, Violation, World};

const CALLER: u64 = CLIENTS + 65;
const FOLLOWER: u64 = CALLER + 1;
const IMPORTER: u64 = CALLER + 3;
/// The last two clients are operators.
pub(super) const NUMBERS: RangeInclusive<u64> = CALLER..=CALLER + 3;

/// The plugin, and its main table.
const PURSES: &str = "purses";
const COINS: u64 = 10;
/// Enough rows that the migration goes on for some steps after it has passed all others.
const BALLAST: u64 = 4_000;
/// So many writes of operators come before the migration.
const WRITES_BEFORE: usize = 100;
/// Further writes of only a receipt in each step, so that faults often meet one that is under way.
const MORE_WRITES: usize = 8;

/// The coins of each purse.
type Purses = BTreeMap<u64, Vec<u64>>;

#[derive(Default)]
pub(super) struct Tables {
    next_version: Arc<[u8]>,
    /// For each write of an operator, whether its receipt must exist, if that is known.
    receipts: Mutex<Vec<Option<bool>>>,
    mirror: Mutex<Option<State>>,
    violations: Mutex<Vec<String>>,
    mailbox: Mailbox,
}

/// What a read snapshot has.
#[derive(Clone)]
struct State {
    schema: Arc<Schema>,
    purses: Purses,
    revisions: BTreeMap<u64, Revision>,
    /// Asks for what has changed since.
    feed: FeedQuery,
}

impl State {
    fn new(contents: Contents) -> Self {
        let plugin = contents.plugins.iter().find(|it| it.name == PURSES);
        let schema = serde_json::from_str(&plugin.expect("it is installed").schema);
        Self {
            schema: Arc::new(schema.expect("a schema")),
            purses: Purses::new(),
            revisions: BTreeMap::new(),
            feed: FeedQuery {
                cluster: contents.cluster,
                plugin: PURSES.into(),
                table: Some(PURSES.into()),
                secrets: false,
                from: FeedPosition::before(contents.until.index),
                component: None,
            },
        }
    }

    fn table(&self, name: &str) -> &Table {
        self.schema.table(name).expect("the fixture has it")
    }

    fn decode(&self, table: &str, row: &[u8]) -> (u64, Vec<u64>) {
        let row = self
            .schema
            .value_json(&self.table(table).row, row, Dates::default());
        let row = row.expect("a row");
        let coins = row["coins"].as_array().into_iter().flatten();
        (
            row["id"].as_u64().expect("an id"),
            coins.filter_map(Value::as_u64).collect(),
        )
    }

    /// The write of one row. An empty purse is deleted.
    fn part(&self, name: &str, row: &Value, expect: Expect) -> Part {
        let (schema, table, dates) = (&self.schema, self.table(name), Dates::default());
        let mut part = Part {
            plugin: PURSES.into(),
            table: name.into(),
            row_type: schema.row_type(table),
            ..Part::default()
        };
        if row["coins"] == json!([]) {
            let key = schema.parse_key_text(table, &row["id"].to_string(), dates);
            part.rows.delete(&key.expect("a key"), expect);
        } else {
            let row = schema.encode_json(&table.row, row, dates);
            part.rows.put(&row.expect("a row"), expect);
        }
        part
    }

    /// The writes that move a coin, unless one of the purses has changed.
    fn moving(&self, coin: u64, to: u64) -> Vec<Part> {
        let mut purses = self.purses.clone();
        purses.retain(|id, coins| *id == to || coins.contains(&coin));
        for coins in purses.values_mut() {
            coins.retain(|other| *other != coin);
        }
        purses.entry(to).or_default().push(coin);
        let parts = purses.iter().map(|(id, coins)| {
            let expect = self
                .revisions
                .get(id)
                .copied()
                .map_or(Expect::Absent, Expect::Revision);
            self.part(PURSES, &json!({"id": id, "coins": coins}), expect)
        });
        parts.collect()
    }
}

/// The rows in one order, read in several batches.
async fn scan(snapshot: &ReadSnapshot, order: u8) -> Result<Vec<(Revision, Vec<u8>)>, CallError> {
    let (mut rows, mut rest) = (Vec::new(), Some(KeyRange::prefix(&[])));
    while let Some(range) = rest {
        let scan = Scan {
            plugin: PURSES.into(),
            table: PURSES.into(),
            order,
            ranges: vec![range],
            with_revisions: true,
            batch_rows: 4,
            ..Scan::default()
        };
        let batch = snapshot.batch(scan).await?;
        rows.extend(batch.rows().map(|row| (row.revision, row.value.to_vec())));
        rest = batch.rest;
    }
    Ok(rows)
}

impl Tables {
    pub(super) fn new(world: &World) -> Self {
        Self {
            next_version: Arc::clone(&world.fixtures.purses_moved),
            mailbox: world.mailbox.clone(),
            ..Self::default()
        }
    }

    fn check(&self, holds: bool, violation: impl FnOnce() -> String) {
        lock(&self.violations).extend((!holds).then(violation));
    }

    /// Checks that each coin has one purse, and returns these in the order of the coins.
    fn owners(&self, place: &str, purses: &Purses) -> Vec<u64> {
        let pairs = purses
            .iter()
            .flat_map(|(id, coins)| coins.iter().map(|coin| (*coin, *id)));
        let mut pairs: Vec<_> = pairs.collect();
        pairs.sort_unstable();
        self.check(pairs.iter().map(|pair| pair.0).eq(0..COINS), || {
            format!("{place} has lost or doubled a coin: {purses:?}")
        });
        pairs.into_iter().map(|pair| pair.1).collect()
    }

    async fn read(&self, client: &Client) -> Result<State, CallError> {
        let open = Open {
            at: None,
            secrets: false,
            purpose: "simulation".into(),
        };
        let (snapshot, contents) = client.read_snapshot(open).await?.expect("the present");
        let (rows, entries) = (scan(&snapshot, 0).await, scan(&snapshot, 1).await);
        snapshot.close().await;
        if let Err(CallError::Rejected(rejection)) = &entries {
            lock(&self.violations).push(rejection.to_string());
        }
        let (rows, entries, until) = (rows?, entries?, contents.until);
        self.check(rows.iter().chain(&entries).all(|row| row.0 < until), || {
            format!("a read snapshot before {until} has a later row")
        });
        let mut state = State::new(contents);
        for (revision, row) in rows {
            let (id, coins) = state.decode(PURSES, &row);
            state.purses.insert(id, coins);
            state.revisions.insert(id, revision);
        }
        let indexed: Vec<_> = entries
            .iter()
            .map(|row| state.decode(PURSES, &row.1).0)
            .collect();
        self.check(self.owners("the table", &state.purses) == indexed, || {
            format!("the index has {indexed:?} for {:?}", state.purses)
        });
        Ok(state)
    }

    async fn operate(&self, user: &User, coin: u64, to: u64) -> Result<(), CallError> {
        let client = &user.client;
        let state = self.read(client).await?;
        let migrates =
            state.schema.version == "1.0.0" && lock(&self.receipts).len() >= WRITES_BEFORE;
        if migrates {
            let digest = client.upload(&self.next_version, |_| {}).await?;
            client
                .change_plugins(PluginChange::Activate {
                    digest,
                    replace: true,
                })
                .await?;
        }
        self.write(user, &state, state.moving(coin, to)).await?;
        if migrates
            && client
                .plugins()
                .await?
                .0
                .iter()
                .any(|it| it.migration.is_some())
        {
            user.counters
                .add("writes of operators during migrations", 1);
        }
        for _ in 0..MORE_WRITES {
            self.write(user, &state, Vec::new()).await?;
        }
        Ok(())
    }

    /// Writes rows together with a new receipt.
    async fn write(
        &self,
        user: &User,
        state: &State,
        mut parts: Vec<Part>,
    ) -> Result<(), CallError> {
        let number = lock(&self.receipts).len();
        lock(&self.receipts).push(None);
        // If the write ran twice, its own receipt would make it fail.
        parts.push(state.part("receipts", &json!({"id": number}), Expect::Absent));
        let written = user.client.write_rows(Purpose::Put, parts).await;
        let (effect, counted) = match written.as_ref().map_err(CallResult::of) {
            Ok(_) => (Some(true), "writes of operators"),
            Err(CallResult::Unknown) => (None, "calls of unknown outcome"),
            Err(_) => (Some(false), "writes of operators refused"),
        };
        lock(&self.receipts)[number] = effect;
        user.counters.add(counted, 1);
        written.map(drop)
    }

    /// Replaces the purses by one with all coins. Then takes that back, which needs force if a coin has moved since.
    async fn replace(&self, user: &User, coin: u64, to: u64) -> Result<(), CallError> {
        let client = &user.client;
        let change = |action| client.change_tables(PURSES, action, drop);
        let purse = json!({"id": to, "coins": (0..COINS).collect::<Vec<_>>()});
        let part = self
            .read(client)
            .await?
            .part(PURSES, &purse, Expect::Absent);
        let tables = vec![Staged {
            table: PURSES.into(),
            sequence: None,
        }];
        let id = change(Action::Begin {
            tables,
            content: [0; 16],
            total: 1,
        })
        .await?
        .revision;
        let mut importer = client.importer(first_step(id, 1));
        importer.send(vec![part]).await?;
        let staged = importer.finish().await?.revision;
        let id = change(Action::Swap {
            id,
            only_if_empty: false,
        })
        .await?
        .revision;
        if coin.is_multiple_of(2) {
            user.call("purses.give", &["0", &coin.to_string()], None)
                .await;
        }
        let revisions = self.read(client).await?.revisions;
        self.check(
            revisions.values().all(|it| *it == staged || *it > id),
            || format!("a purse has outlasted the swap at {id}"),
        );
        let revert = |later| change(Action::Revert { id, later });
        if revert(LaterWrites::Refuse).await.is_ok() {
            self.check(revisions.values().all(|it| *it == staged), || {
                format!("the revert of {id} has lost a later write")
            });
        } else {
            revert(LaterWrites::Displace).await?;
        }
        user.counters.add("replacements taken back", 1);
        let revisions = self.read(client).await?.revisions;
        self.check(revisions.values().all(|it| *it != staged), || {
            format!("a purse has outlasted the revert of {id}")
        });
        Ok(())
    }

    /// Imports two receipts in a batch each, and takes them back.
    async fn import(&self, user: &User) -> Result<(), CallError> {
        let (client, state) = (&user.client, self.read(&user.client).await?);
        let first = lock(&self.receipts).len();
        lock(&self.receipts).extend([None; 2]);
        let step = Step {
            id: (first as u128 + 1).to_le_bytes(),
            total: 2,
            ..Step::default()
        };
        let mut importer = client.importer(step);
        for id in first..first + 2 {
            importer
                .send(vec![state.part(
                    "receipts",
                    &json!({"id": id}),
                    Expect::Absent,
                )])
                .await?;
        }
        importer.finish().await?;
        let kept = client.kept_rows().await?;
        if let Some(id) = kept
            .iter()
            .find(|it| it.import.id == step.id)
            .map(|it| it.id)
        {
            let revert = Action::Revert {
                id,
                later: LaterWrites::Refuse,
            };
            client.change_tables(PURSES, revert, drop).await?;
            lock(&self.receipts)[first..first + 2].fill(Some(false));
            user.counters.add("imports taken back", 1);
        }
        Ok(())
    }

    /// Applies a page of the feed to the mirror, and returns that.
    async fn follow(&self, user: &User) -> Result<State, CallError> {
        let known = lock(&self.mirror).clone();
        let mut mirror = match known {
            Some(mirror) => mirror,
            None => self.read(&user.client).await?,
        };
        let page = user
            .client
            .feed(mirror.feed.clone())
            .await
            .inspect_err(|error| {
                if error.code() == "compacted" {
                    user.counters.add("mirrors begun anew", 1);
                    *lock(&self.mirror) = None;
                }
            })?;
        for changes in page.tables.values() {
            for row in &changes.deleted {
                // It has only an id, as a receipt does.
                mirror.purses.remove(&mirror.decode("receipts", row).0);
            }
            for row in &changes.put {
                mirror.purses.extend([mirror.decode(PURSES, row)]);
            }
            user.counters.add("pages of the feed", 1);
        }
        if page.next.is_consistent() {
            self.owners("the mirror", &mirror.purses);
        }
        mirror.feed.from = page.next;
        *lock(&self.mirror) = Some(mirror.clone());
        Ok(mirror)
    }

    /// Compares the mirror with the table. Returns false if they are not at the same entry.
    async fn compare(&self, user: &User) -> Result<bool, CallError> {
        let (mirror, table) = (self.follow(user).await?, self.read(&user.client).await?);
        let at = mirror.feed.from;
        let is_level = at.is_consistent() && at.index == table.feed.from.index;
        self.check(!is_level || mirror.purses == table.purses, || {
            format!("the mirror has {:?} for {:?}", mirror.purses, table.purses)
        });
        Ok(is_level)
    }
}

impl Workload for Tables {
    fn name(&self) -> &'static str {
        "tables"
    }

    fn step(self: Arc<Self>, mut user: User) -> Boxed<User> {
        Box::pin(async move {
            if user.done == 0 {
                let counts = [&*COINS.to_string(), &*BALLAST.to_string()];
                user.insist("purses.mint", &counts).await;
            }
            let (coin, to) = (user.chance.below(COINS), user.chance.below(COINS));
            match user.number {
                CALLER => {
                    let words = [&*coin.to_string(), &*to.to_string()];
                    user.call("purses.give", &words, None).await;
                }
                FOLLOWER => _ = self.compare(&user).await,
                IMPORTER if user.done.is_multiple_of(6) => _ = self.replace(&user, coin, to).await,
                IMPORTER if user.done % 6 == 3 => _ = self.import(&user).await,
                _ => _ = self.operate(&user, coin, to).await,
            }
            // Only the first violation counts, so the run need not go on.
            if let Some(text) = lock(&self.violations).first() {
                let violation = Violation::new(self.name(), text);
                self.mailbox.put(|world| world.fail(violation));
            }
            user
        })
    }

    fn finish(self: Arc<Self>, user: User) -> Boxed<()> {
        Box::pin(async move {
            while lock(&self.violations).is_empty() {
                match self.compare(&user).await {
                    Ok(true) => break,
                    // The run ends with a node that is not upgraded.
                    Err(error) if error.code() == "unsupported" => break,
                    _ => tokio::time::sleep(Duration::from_millis(50)).await,
                }
            }
            let Reply::Array(found) = user.insist("purses.receipts", &[]).await else {
                unreachable!("the fixture replies with a list")
            };
            for (id, effect) in (0..).zip(&*lock(&self.receipts)) {
                let exists = found.contains(&Reply::Integer(id));
                self.check(*effect != Some(!exists), || {
                    format!("whether the receipt {id} exists is {exists}, against the answer to its write")
                });
            }
        })
    }

    fn judge(&self, _world: &World) -> Result<(), String> {
        lock(&self.violations).first().cloned().map_or(Ok(()), Err)
    }
}
