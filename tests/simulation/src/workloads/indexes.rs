//! Partial indexes, and indexes that ignore case: random writes have the outcomes of a model, and lookups, pages and totals have
//! its rows. The plugin has plain indexes at first. The upgrade that refines them fails while there are duplicates. Later, the
//! plugin goes back, and the upgrade is repeated.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::invariants::insist;
use super::references::{call_once, table_problems};
use super::{Boxed, User, Workload, lock};
use crate::chance::Chance;
use crate::fixtures::Fixtures;
use crate::operations::plugins;
use crate::world::{CLIENTS, World};

/// The one who writes. The client after it only reads, because an upgrade can take longer than clients may go without an answer.
pub(super) const WRITER: u64 = CLIENTS + 97;

const PLUGIN: &str = "members";
const MEMBERS: u64 = 8;
const TEAMS: [&str; 2] = ["A", "a"];
/// Each address with its lowercase, which can be shorter or longer.
const MAILS: [(&str, &str); 9] = [
    ("Bo@x", "bo@x"),
    ("bO@X", "bo@x"),
    ("İl@x", "il@x"),
    ("IL@x", "il@x"),
    ("ıl@x", "ıl@x"),
    ("Ⱥẞ@x", "ⱥß@x"),
    ("ⱥß@X", "ⱥß@x"),
    ("Σ@x", "σ@x"),
    ("ς@x", "ς@x"),
];

/// Compiles the version with plain indexes, and the one with refined ones.
pub(crate) fn prepare(fixtures: &mut Fixtures, plugins: &Path) -> Result<()> {
    fixtures.members = fixtures.compile(plugins, &["members-loose.wasm", "members.wasm"])?;
    Ok(())
}

fn one_of<T: Copy>(chance: &mut Chance, all: &[T]) -> T {
    all[chance.below(all.len() as u64) as usize]
}

#[derive(Clone, Copy, Debug)]
struct Member {
    team: &'static str,
    mail: (&'static str, &'static str),
    is_owner: bool,
    left: Option<u32>,
}

impl Member {
    fn collides_with(&self, other: &Self) -> bool {
        self.left.or(other.left).is_none()
            && self.team == other.team
            && (self.mail.1 == other.mail.1 || (self.is_owner && other.is_owner))
    }
}

/// An id, and its new row unless it is deleted.
type Write = (u64, Option<Member>);

#[derive(Clone, Default)]
struct Model {
    is_refined: bool,
    members: BTreeMap<u64, Member>,
}

impl Model {
    fn random_write(&self, chance: &mut Chance) -> Write {
        let id = chance.below(MEMBERS);
        let new = Member {
            team: one_of(chance, &TEAMS),
            mail: one_of(chance, &MAILS),
            is_owner: chance.percent(30),
            left: one_of(chance, &[None, None, None, Some(44), Some(300)]),
        };
        // Most writes change only a field of a condition, or only an indexed one.
        let old = self.members.get(&id).copied().unwrap_or(new);
        let Member {
            left,
            mail,
            is_owner,
            ..
        } = new;
        let changed = [
            Member { left, ..old },
            Member { mail, ..old },
            Member { is_owner, ..old },
            new,
        ];
        (
            id,
            Some(one_of(chance, &changed)).filter(|_| chance.percent(90)),
        )
    }

    fn is_duplicate(&self, (id, member): Write) -> bool {
        let mut others = self.members.iter().filter(|(other, _)| **other != id);
        member.is_some_and(|member| others.any(|(_, other)| member.collides_with(other)))
    }

    fn first_duplicate(&self) -> Option<u64> {
        let mut all = self.members.iter();
        all.find(|(id, member)| self.is_duplicate((**id, Some(**member))))
            .map(|(id, _)| *id)
    }

    /// The wanted members of a team, by id.
    fn ids(&self, team: &str, is_wanted: impl Fn(&Member) -> bool) -> Vec<u64> {
        let wanted = self
            .members
            .iter()
            .filter(|(_, it)| it.team == team && is_wanted(it));
        wanted.map(|(id, _)| *id).collect()
    }

    /// The present members of a team whose lowercase address is wanted, by that address.
    fn by_mail(&self, team: &str, is_wanted: impl Fn(&str) -> bool) -> Vec<u64> {
        let mut ids = self.ids(team, |it| it.left.is_none() && is_wanted(it.mail.1));
        ids.sort_by_key(|id| self.members[id].mail.1);
        ids
    }
}

/// The writer, with what it knows.
struct Club<'a> {
    user: &'a mut User,
    model: Model,
    calls: u64,
}

impl Club<'_> {
    async fn call(&mut self, line: &str) -> Result<Value, String> {
        self.calls += 1;
        call_once(self.user, PLUGIN, self.calls, line).await
    }

    async fn write(&mut self, (id, member): Write) -> Result<()> {
        let line = member.map_or(format!("drop-member {id}"), |it| {
            let role = if it.is_owner { "owner" } else { "guest" };
            let left = it.left.map(|it| it.to_string()).unwrap_or_default();
            format!("member {id} {} {} {role} {left}", it.team, it.mail.0)
        });
        let expected =
            (self.model.is_refined && self.model.is_duplicate((id, member))).then_some("duplicate");
        let found = self.call(&line).await.err();
        ensure!(
            found.as_deref() == expected,
            "the index gives `{line}` the code {found:?} instead of {expected:?}"
        );
        match (expected, member) {
            (Some(_), _) => self.user.counters.add("duplicates prevented", 1),
            (None, Some(member)) => drop(self.model.members.insert(id, member)),
            (None, None) => drop(self.model.members.remove(&id)),
        }
        Ok(())
    }

    async fn expect(&mut self, line: String, expected: Value) -> Result<()> {
        let found = self.call(&line).await.map_err(anyhow::Error::msg)?;
        ensure!(
            found == expected,
            "the index gives `{line}` the reply {found} instead of {expected}"
        );
        Ok(())
    }

    async fn compare(&mut self) -> Result<()> {
        let (model, chance) = (self.model.clone(), &mut self.user.chance);
        let (team, (mail, lower)) = (one_of(chance, &TEAMS), one_of(chance, &MAILS));
        let [local, lower_local] = [mail, lower].map(|it| &it[..it.len() - "@x".len()]);
        let present = model.by_mail(team, |_| true);
        let groups = [
            model.ids(team, |it| it.is_owner && it.left.is_none()),
            model.ids(team, |it| it.left.is_some()),
            model.ids(team, |it| it.left == Some(300)),
        ];
        for (line, expected) in [
            (
                format!("find {team} {mail}"),
                json!(model.by_mail(team, |it| it == lower)),
            ),
            (
                format!("starting {team} {local}"),
                json!(model.by_mail(team, |it| it.starts_with(lower_local))),
            ),
            (
                format!("size {team}"),
                json!([present.len(), present.iter().sum::<u64>()]),
            ),
            (format!("groups {team}"), json!(groups)),
            (
                format!("with-parts X {local}"),
                json!(model.ids("A", |it| it.mail.1 == lower)),
            ),
        ] {
            self.expect(line, expected).await?;
        }
        let (mut found, mut after) = (Vec::new(), Some(String::new()));
        while let Some(cursor) = after {
            let page = self
                .call(&format!("list {team} {mail} {cursor}"))
                .await
                .map_err(anyhow::Error::msg)?;
            found.extend(
                page["rows"]
                    .as_array()
                    .into_iter()
                    .flatten()
                    .filter_map(Value::as_u64),
            );
            after = page["next"].as_str().map(String::from);
        }
        let expected = model.by_mail(team, |it| it >= lower);
        ensure!(
            found == expected,
            "the index has the pages {found:?} from {mail} on, instead of {expected:?}"
        );
        Ok(())
    }

    /// Changes the version beside writes that add no duplicate, and leave those of the ids from [`MEMBERS`] on. Returns why
    /// that has failed.
    async fn upgrade(&mut self, version: &Arc<[u8]>) -> Result<Option<String>> {
        insist(|| plugins::replace(&self.user.client, version)).await?;
        loop {
            let write = self.model.random_write(&mut self.user.chance);
            if !self.model.is_duplicate(write) {
                self.write(write).await?;
            }
            let (all, _) = insist(|| self.user.client.plugins()).await?;
            let plugin = all.into_iter().find(|it| it.name == PLUGIN);
            let plugin = plugin.context("the plugin is gone")?;
            if plugin.migration.is_none() {
                return Ok(plugin.failed.map(|it| it.reason));
            }
        }
    }

    async fn refine(&mut self, version: &Arc<[u8]>) -> Result<()> {
        for (id, mail) in (MEMBERS..).zip(&MAILS[..2]) {
            let member = Member {
                team: "B",
                mail: *mail,
                is_owner: false,
                left: None,
            };
            self.write((id, Some(member))).await?;
        }
        let reason = self.upgrade(version).await?;
        let reason = reason.context("a unique index was added in spite of duplicates")?;
        ensure!(
            reason.contains("has duplicates"),
            "a wrong reason: {reason}"
        );
        while let Some(id) = self.model.first_duplicate() {
            let member = Member {
                left: Some(44),
                ..self.model.members[&id]
            };
            self.write((id, Some(member))).await?;
        }
        let failed = self.upgrade(version).await?;
        ensure!(failed.is_none(), "rules that hold were refused: {failed:?}");
        self.model.is_refined = true;
        self.user.counters.add("indexes refined", 1);
        Ok(())
    }

    async fn step(&mut self, versions: &[Arc<[u8]>]) -> Result<()> {
        match self.user.done {
            3 | 18 => self.refine(&versions[1]).await?,
            16 => {
                let failed = self.upgrade(&versions[0]).await?;
                ensure!(failed.is_none(), "plain indexes were refused: {failed:?}");
                self.model.is_refined = false;
            }
            _ => {}
        }
        for _ in 0..5 {
            let write = self.model.random_write(&mut self.user.chance);
            self.write(write).await?;
        }
        if self.model.is_refined {
            self.compare().await?;
        }
        Ok(())
    }
}

#[derive(Default)]
pub(super) struct Indexes {
    versions: Vec<Arc<[u8]>>,
    model: Mutex<Model>,
    violations: Mutex<Vec<String>>,
}

impl Indexes {
    pub(super) fn new(world: &World) -> Self {
        Self {
            versions: world.fixtures.members.clone(),
            ..Self::default()
        }
    }
}

impl Workload for Indexes {
    fn name(&self) -> &'static str {
        "indexes"
    }

    fn step(self: Arc<Self>, mut user: User) -> Boxed<User> {
        Box::pin(async move {
            if user.number != WRITER {
                user.call("members.size", &["A"], None).await;
            } else if lock(&self.violations).is_empty() {
                let model = lock(&self.model).clone();
                let mut club = Club {
                    user: &mut user,
                    model,
                    calls: 0,
                };
                let stepped = club.step(&self.versions).await;
                lock(&self.violations).extend(stepped.err().map(|it| it.to_string()));
                *lock(&self.model) = club.model;
            }
            user
        })
    }

    fn finish(self: Arc<Self>, user: User) -> Boxed<()> {
        Box::pin(async move {
            let problems = table_problems(&user).await;
            lock(&self.violations).extend(problems);
        })
    }

    fn judge(&self, _world: &World) -> Result<(), String> {
        let violations = lock(&self.violations);
        violations
            .is_empty()
            .then_some(())
            .ok_or_else(|| violations.join("; "))
    }
}
