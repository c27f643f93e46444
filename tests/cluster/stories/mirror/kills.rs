//! A mirror that is killed again and again.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::WAIT_TIMEOUT;
use hostd_client::Client;
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};

use super::{Directories, Mirror, read, text};
use crate::support::{connect, runtime, story_with};

/// How often the mirror is killed. `HOSTD_STORY_KILLS` sets another number.
const KILLS: u64 = 20;

/// Objects that are changed all the time, all by the same command.
const OBJECTS: u64 = 12;

/// The content of an object after a change. It cannot be mistaken for a mix of two others.
fn content(object: u64, round: u64) -> Vec<u8> {
    let line = format!("{object} {round}\n");
    line.repeat((object * 1_000 + round * 37 % 5_000) as usize + 1)
        .into_bytes()
}

/// Changes all objects again and again until `stop` is set. Returns how often.
async fn change(client: Client, stop: Arc<AtomicBool>) -> Result<u64> {
    let mut round = 0;
    while !stop.load(Ordering::Relaxed) {
        round += 1;
        let changes = (0..OBJECTS).flat_map(|object| {
            let path = format!("/app/{}/{object}", object % 3);
            [b"store".to_vec(), path.into_bytes(), content(object, round)]
        });
        client.call("change", changes).await?;
    }
    Ok(round)
}

/// Checks that each file is complete, and returns the round of its content.
fn rounds(directory: &Path) -> Result<BTreeMap<u64, u64>> {
    let mut rounds = BTreeMap::new();
    for (name, bytes) in read(directory)? {
        let first = bytes
            .split(|byte| *byte == b'\n')
            .next()
            .unwrap_or_default();
        let first = std::str::from_utf8(first)?;
        let (object, round) = first
            .split_once(' ')
            .with_context(|| format!("{name}: {first}"))?;
        let (object, round) = (object.parse()?, round.parse()?);
        ensure!(name == format!("{}/{object}", object % 3));
        ensure!(bytes == content(object, round), "{name} is not whole");
        rounds.insert(object, round);
    }
    Ok(rounds)
}

#[test]
fn every_file_is_complete_after_a_mirror_was_killed() {
    let kills = std::env::var("HOSTD_STORY_KILLS").map_or(KILLS, |kills| {
        kills.parse().expect("HOSTD_STORY_KILLS is a number")
    });
    story_with(&["secrets"], 3, |cluster| {
        let directories = Directories::new()?;
        let runtime = runtime()?;
        let stop = Arc::new(AtomicBool::new(false));
        let client = runtime.block_on(connect(cluster))?;
        let changing = runtime.spawn(change(client, Arc::clone(&stop)));
        let log = directories.other.join("log");
        let pull = ["/app", text(&directories.target)];
        // Some are killed before they have begun, and others while they wait for changes.
        let begun = Instant::now();
        let elsewhere = directories.other.join("first");
        cluster
            .hostctl()
            .ok(["pull", "/app", text(&elsewhere), "--once"])?;
        let mut life_max = 2 * begun.elapsed();
        let mut before = BTreeMap::<u64, u64>::new();
        let mut random = SplitMix64::seed_from_u64(1);
        for kill in 0.. {
            if kill >= kills {
                if before.values().any(|round| *round > 1) {
                    break;
                }
                // The first pull may have found no objects yet, or a machine that was less busy.
                ensure!(life_max < WAIT_TIMEOUT, "no mirror lived long enough");
                life_max *= 2;
            }
            let mirror = Mirror::start(&cluster.hostctl(), &pull, &log)?;
            let fraction = f64::from(random.next_u32()) / f64::from(u32::MAX);
            std::thread::sleep(life_max.mul_f64(fraction));
            drop(mirror);
            if !directories.target.exists() {
                continue;
            }
            let now = rounds(&directories.target)?;
            for (object, round) in &before {
                ensure!(
                    now.get(object) >= Some(round),
                    "{object} was newer before kill {kill}"
                );
            }
            before = now;
            if kill == kills / 2 {
                let leader = cluster.wait_leader()?;
                cluster.node(leader)?.kill()?;
                cluster.restart(leader)?;
            }
        }
        stop.store(true, Ordering::Relaxed);
        let last = runtime.block_on(changing)??;
        cluster.hostctl().ok(["pull", "/app", pull[1], "--once"])?;
        let all = (0..OBJECTS).map(|object| (object, last)).collect();
        ensure!(rounds(&directories.target)? == all);
        let left = fs::read_dir(directories.target.join(".hostd/incoming"))?.count();
        ensure!(left == 0, "{left} files were left");
        Ok(())
    });
}
