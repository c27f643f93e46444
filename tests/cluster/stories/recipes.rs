//! The plugins of `plugins/recipes` on three nodes.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::WAIT_TIMEOUT;
use hostd_client::{Client, Reply};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::support::{connect, runtime, story_with};

/// The number of clients that compete for the lock, and how often they take it in all.
const CONTENDERS: usize = 4;
const HOLDERS: usize = 200;

/// How long a client asks for the lock. One in so many times it is not unlocked, so that its time must end.
const TIME: Duration = Duration::from_millis(200);
const FORGETS: usize = 20;

/// All tokens so far.
type Tokens = Arc<Mutex<BTreeSet<i64>>>;

/// Takes and unlocks the lock, again and again.
async fn contend(client: Client, tokens: Tokens) -> Result<()> {
    let given = || tokens.lock().expect("nobody panics").len();
    let time = format!("{}ms", TIME.as_millis());
    while given() < HOLDERS {
        let asked = Instant::now();
        let token = match client.call("lock", ["door", &time]).await {
            Ok(Reply::Integer(token)) => token,
            Err(error) if error.message().contains("holds door") => continue,
            other => anyhow::bail!("{other:?} is no token"),
        };
        let is_new = tokens.lock().expect("nobody panics").insert(token);
        ensure!(is_new, "two hold the lock with token {token}");
        if given().is_multiple_of(FORGETS) {
            continue;
        }
        // There may only be a later token if the time of this one had ended.
        let newest = tokens.lock().expect("nobody panics").last().copied();
        match client.call("unlock", ["door", &token.to_string()]).await {
            Ok(_) => ensure!(
                newest == Some(token),
                "{token} and {newest:?} held the lock"
            ),
            Err(error) => ensure!(
                error.message().contains("does not hold") && asked.elapsed() >= TIME,
                "{error}, though its time was not up"
            ),
        }
    }
    Ok(())
}

#[test]
fn no_two_holders_have_the_same_token_although_the_leader_dies() {
    story_with(&["lock"], 3, |cluster| {
        runtime()?.block_on(async {
            let tokens = Tokens::default();
            let mut contenders = JoinSet::new();
            for _ in 0..CONTENDERS {
                contenders.spawn(contend(connect(cluster).await?, Arc::clone(&tokens)));
            }
            let half = async {
                while tokens.lock().expect("nobody panics").len() < HOLDERS / 2 {
                    if let Some(contender) = contenders.try_join_next() {
                        contender??;
                    }
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
                anyhow::Ok(())
            };
            timeout(2 * WAIT_TIMEOUT, half)
                .await
                .context("no client gets the lock any more")??;
            let leader = cluster.wait_leader()?;
            cluster.node(leader)?.kill()?;
            while let Some(contender) = contenders.join_next().await {
                contender??;
            }
            Ok(())
        })
    });
}
