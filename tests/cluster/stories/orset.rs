//! The plugin `orset` on three nodes: no update is lost, through any node.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use anyhow::{Result, ensure};
use cluster_tests::{WAIT_TIMEOUT, wait_for};

use crate::support::{Resp, story_with};

/// The number of writers, one for each node, and of things that each adds to the cart.
const WRITERS: usize = 3;
const THINGS: usize = 60;

/// The content of the cart, as one reader sees it.
#[derive(Debug)]
struct Cart {
    context: String,
    things: BTreeSet<String>,
}

impl Cart {
    /// Reads the cart through a node. Each value is a list of things. There are several values if their writers had not
    /// seen each other's.
    fn look(node: &mut Resp) -> Result<Self> {
        let answer = node.ask(&["VALUES", "cart"])?;
        let words: Vec<&str> = answer.split('"').skip(1).step_by(2).collect();
        let ["context", context, "values", values @ ..] = &words[..] else {
            anyhow::bail!("this is no cart: {answer}");
        };
        let lists = values.iter().skip(1).step_by(2);
        let things = lists.flat_map(|list| list.split('+')).map(str::to_owned);
        Ok(Self {
            context: (*context).to_owned(),
            things: things.collect(),
        })
    }

    /// Replaces all lists that were read by a single one, with one more thing.
    fn add(mut self, node: &mut Resp, thing: &str) -> Result<()> {
        self.things.insert(thing.to_owned());
        let list = Vec::from_iter(self.things).join("+");
        let answer = node.ask(&["ADD", "cart", &list, "CONTEXT", &self.context])?;
        ensure!(answer.starts_with('"'), "{answer}");
        Ok(())
    }
}

/// Adds things to the cart. Each writer uses its own node as long as that runs.
fn fill(addresses: &[String], writer: usize, added: &AtomicUsize) -> Result<()> {
    let mut node = writer;
    for thing in 0..THINGS {
        let thing = format!("{writer}.{thing}");
        wait_for(&format!("{thing} is in the cart"), 2 * WAIT_TIMEOUT, || {
            let put = Resp::connect(&addresses[node % addresses.len()])
                .and_then(|mut node| Cart::look(&mut node)?.add(&mut node, &thing));
            node += usize::from(put.is_err());
            put.is_ok()
        })?;
        added.fetch_add(1, Ordering::Relaxed);
    }
    Ok(())
}

#[test]
fn no_update_is_lost_over_a_kill_and_by_a_disconnected_client() {
    story_with(&["orset"], 3, |cluster| {
        let hostctl = cluster.hostctl();
        // A client reads the cart, and is then disconnected.
        hostctl.call(&["add", "cart", "first"])?;
        ensure!(hostctl.call(&["writer"])? == "1");
        let away = Cart::look(&mut Resp::to(cluster, 2)?)?;

        let (addresses, added) = (cluster.addresses(), AtomicUsize::new(0));
        thread::scope(|scope| {
            let writers = (0..WRITERS).map(|writer| {
                let (addresses, added) = (&addresses, &added);
                scope.spawn(move || fill(addresses, writer, added))
            });
            let writers: Vec<_> = writers.collect();
            let reach = |part: usize| {
                let what = format!("{part} thirds are in the cart");
                let reached = || added.load(Ordering::Relaxed) >= part * WRITERS * THINGS / 3;
                wait_for(&what, 2 * WAIT_TIMEOUT, reached)
            };
            reach(1)?;
            let leader = cluster.wait_leader()?;
            cluster.node(leader)?.kill()?;
            reach(2)?;
            cluster.restart(leader)?;
            for writer in writers {
                writer.join().expect("a writer does not panic")?;
            }
            anyhow::Ok(())
        })?;

        // The disconnected client returns. It does not know whether its write arrives, so it repeats it at every node.
        for id in cluster.ids() {
            let words = [
                "ADD",
                "cart",
                "first+late",
                "CONTEXT",
                &away.context,
                "AS",
                "1@1",
            ];
            ensure!(Resp::to(cluster, id)?.ask(&words)? == "\"1@1\"");
        }
        let mut things: BTreeSet<String> = (0..WRITERS)
            .flat_map(|writer| (0..THINGS).map(move |thing| format!("{writer}.{thing}")))
            .collect();
        things.extend(["first".into(), "late".into()]);
        let cart = Cart::look(&mut Resp::to(cluster, 1)?)?;
        ensure!(cart.things == things, "{cart:?}");

        // Every node has the values in its own state.
        let values = hostctl.call(&["values", "cart"])?;
        for id in cluster.ids() {
            let hostctl = cluster.hostctl_at(id)?;
            let own = || hostctl.ok(["call", "--read", "stale", "values", "cart"]);
            wait_for(&format!("node {id} has the same"), WAIT_TIMEOUT, || {
                own().is_ok_and(|own| own == values)
            })?;
        }
        Ok(())
    });
}
