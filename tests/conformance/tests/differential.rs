//! Sends the same random commands to Redis 7.0 and to kv, and compares the replies and what is stored in the end.
//!
//! The commands come from the templates in `differential/commands.txt`. A seed decides them, their group and the version
//! of RESP. `agreement` lists what may differ. tests/README.md has the environment variables.

#[path = "differential/agreement.rs"]
mod agreement;
#[path = "differential/resp.rs"]
mod resp;
#[path = "differential/servers.rs"]
mod servers;
#[path = "differential/shrink.rs"]
mod shrink;
#[path = "differential/templates.rs"]
mod templates;

use std::collections::BTreeSet;
use std::fmt::{self, Display, Formatter};
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Tool, has, skip, workspace_root};

use agreement::Difference;
use resp::Command;
use servers::Servers;
use templates::{Step, Table};

const SEEDS: &str = "1-40";
const STEPS: &str = "500";

fn setting(name: &str) -> Option<String> {
    std::env::var(format!("HOSTD_DIFFERENTIAL_{name}")).ok()
}

fn table() -> Result<Table> {
    let file = workspace_root().join("tests/conformance/differential/commands.txt");
    Table::parse(&std::fs::read_to_string(file)?)
}

/// `None` if the test is skipped.
fn servers() -> Result<Option<Servers>> {
    if !has(&[Tool::REDIS_SERVER]) {
        return Ok(None);
    }
    let servers = Servers::start()?;
    let info = servers.ask_redis("INFO server")?.to_string();
    if !info.contains("redis_version:7.0.") {
        skip("redis-server is not Redis 7.0, whose replies kv has");
        return Ok(None);
    }
    Ok(Some(servers))
}

/// What a seed stands for.
struct Run {
    seed: u64,
    resp: u64,
    steps: Vec<Step>,
}

impl Run {
    /// Seeds in a row take each group with RESP2, and then each with RESP3.
    fn new(table: &Table, seed: u64, group: Option<usize>, length: usize) -> Self {
        let groups = table.groups().len() as u64;
        let steps = table.steps(seed, group.unwrap_or((seed % groups) as usize));
        Self {
            seed,
            resp: 2 + seed / groups % 2,
            steps: steps.take(length).collect(),
        }
    }

    /// The runs that the environment asks for.
    fn selected(table: &Table) -> Result<impl Iterator<Item = Self>> {
        let seeds = setting("SEEDS").unwrap_or(SEEDS.into());
        let (first, last) = seeds.split_once('-').unwrap_or((&seeds, &seeds));
        let length = setting("STEPS").unwrap_or(STEPS.into()).parse()?;
        let groups = table.groups();
        let group = setting("GROUP").map(|name| {
            let group = groups.iter().position(|it| *it == name);
            group.with_context(|| format!("the groups are {groups:?}"))
        });
        let group = group.transpose()?;
        let without = setting("WITHOUT").unwrap_or_default();
        Ok((first.parse()?..=last.parse()?).map(move |seed| {
            let mut run = Self::new(table, seed, group, length);
            for word in without.split_terminator(',') {
                (run.steps).retain(|step| !step.iter().any(|command| command.has(word)));
            }
            run
        }))
    }

    /// Compares the replies, and then the contents by further steps.
    fn compare(&mut self, servers: &Servers) -> Result<Option<Difference>> {
        let reads = servers.reads_after(&self.steps.concat())?;
        self.steps.extend(reads.into_iter().map(|read| vec![read]));
        servers.compare(self.resp, &self.steps.concat())
    }

    fn shrink(mut self, servers: &Servers, mut difference: Difference) -> Result<Finding> {
        let mut before = 0;
        self.steps.retain(|step| {
            before += step.len();
            before - step.len() <= difference.index
        });
        let commands = shrink::shrink(self.steps, |commands| {
            // Removing a part of a step can make the rest unspecified. So only the same kind of difference counts.
            let found = servers.compare(self.resp, commands)?;
            let found = found.filter(|found| found.kind() == difference.kind());
            Ok(found.map(|found| difference = found).is_some())
        })?;
        Ok(Finding {
            seed: self.seed,
            resp: self.resp,
            commands,
            difference,
        })
    }
}

/// A difference, and the few commands that show it.
struct Finding {
    seed: u64,
    resp: u64,
    commands: Vec<Command>,
    difference: Difference,
}

impl Display for Finding {
    fn fmt(&self, out: &mut Formatter) -> fmt::Result {
        let (seed, resp) = (self.seed, self.resp);
        writeln!(
            out,
            "HOSTD_DIFFERENTIAL_SEEDS={seed}, for redis-cli -{resp}:"
        )?;
        for command in &self.commands {
            writeln!(out, "{command}")?;
        }
        let (redis, kv) = (&self.difference.redis, &self.difference.kv);
        let (redis, kv) = (redis.to_string(), kv.to_string());
        let same = (redis.bytes().zip(kv.bytes())).take_while(|(one, other)| one == other);
        let start = same.count().saturating_sub(200);
        let cut = if start > 0 { "…" } else { "" };
        writeln!(out, "  to {:.100}", self.difference.command.to_string())?;
        writeln!(out, "  Redis replies {cut}{:.400}", &redis[start..])?;
        writeln!(out, "  and kv        {cut}{:.400}", &kv[start..])
    }
}

#[test]
fn kv_replies_and_stores_what_redis_does() -> Result<()> {
    let Some(servers) = servers()? else {
        return Ok(());
    };
    let (table, mut commands) = (table()?, 0);
    let (mut failed, mut shown) = (Vec::new(), BTreeSet::new());
    for mut run in Run::selected(&table)? {
        let (seed, begun) = (run.seed, Instant::now());
        let difference = run.compare(&servers);
        println!("seed {seed}: {:.1?}", begun.elapsed());
        commands += run.steps.iter().map(Vec::len).sum::<usize>();
        if let Some(difference) = difference.with_context(|| format!("seed {seed}"))? {
            failed.push(seed);
            if shown.insert(difference.kind()) {
                println!("{}", run.shrink(&servers, difference)?);
            }
        }
    }
    println!("{commands} commands");
    ensure!(failed.is_empty(), "kv differs with the seeds {failed:?}");
    Ok(())
}

#[test]
fn the_table_has_every_command_of_kv_that_redis_has() -> Result<()> {
    let Some(servers) = servers()? else {
        return Ok(());
    };
    let text = |reply: &resp::Reply| String::from_utf8_lossy(reply.bytes()).into_owned();
    let of_redis = servers.ask_redis("COMMAND LIST")?;
    let mut missing = BTreeSet::new();
    for pair in servers.ask_kv("COMMAND DOCS")?.items().chunks(2) {
        let mut fields = pair[1].items().chunks(2);
        let is_of_kv = fields.any(|it| text(&it[0]) == "group" && text(&it[1]) == "kv");
        if is_of_kv && of_redis.items().contains(&pair[0]) {
            missing.insert(text(&pair[0]));
        }
    }
    ensure!(missing.len() > 150, "kv lists only {missing:?}");
    let table = table()?;
    for group in 0..table.groups().len() {
        for command in table.steps(0, group).take(2000).flatten() {
            missing.remove(&command.name());
        }
    }
    ensure!(missing.is_empty(), "the table lacks {missing:?}");
    Ok(())
}

#[test]
fn a_planted_difference_is_found_and_shrunk() -> Result<()> {
    let Some(mut servers) = servers()? else {
        return Ok(());
    };
    // The reply is the same, so only a later read shows it.
    servers.planted = |command| {
        if command.name() == "rpushx" {
            command.words[0] = "LPUSHX".into();
        }
    };
    let table = Table::parse(
        "wrapped = PING\n== all\nSET s<1..3> <1..9>\nRPUSH l {9 a}\nRPUSHX l {9 b}\nLLEN l\nSADD t {9 <1..9>}",
    )?;
    let mut run = Run::new(&table, 1, None, 200);
    let difference = run.compare(&servers)?.context("nothing is found")?;
    assert_eq!(
        run.shrink(&servers, difference)?.to_string(),
        r#"HOSTD_DIFFERENTIAL_SEEDS=1, for redis-cli -3:
RPUSH l a
RPUSHX l b
LRANGE l 0 -1
  to LRANGE l 0 -1
  Redis replies *[$"a", $"b"]
  and kv        *[$"b", $"a"]
"#
    );
    Ok(())
}
