//! Plugins call each other. The scripts are those of `tests/fixtures/caller`.

mod callees;
mod end_users;
mod limits;
mod queries;
mod read_sets;
mod resets;
mod subtransactions;

use std::sync::{Arc, OnceLock};

use hostd_machine::Plugin;
use hostd_protocol::{Command, Outcome, PluginChange, PolicyChange, RejectionCode, Reply};

use super::cluster::{Cluster, change};
use crate::common::{component, engine};

/// The fixture under the name `relay-x`, which is its own, or `relay-a` to `relay-e`.
fn caller(letter: char) -> Vec<u8> {
    // Kept, so that the engine does not compile them for each test.
    static CALLERS: [OnceLock<(Vec<u8>, Arc<Plugin>)>; 26] = [const { OnceLock::new() }; 26];
    let (component, _) = CALLERS[letter as usize - 'a' as usize].get_or_init(|| {
        let component = match letter {
            'x' => component("tests/fixtures/caller"),
            _ => renamed(caller('x'), letter as u8),
        };
        let plugin = engine().compile(&component).expect("a plugin");
        (component, plugin)
    });
    component.clone()
}

/// The name has seven bytes: the compiler would make a number of eight, in which no letter can be found.
fn renamed(mut component: Vec<u8>, letter: u8) -> Vec<u8> {
    let stem = b"relay-";
    for at in stem.len()..component.len() {
        if component[..at].ends_with(stem) {
            component[at] = match component[at] {
                b'x' => letter,
                own if own == letter => b'x',
                other => other,
            };
        }
    }
    component
}

fn cluster(letters: &str) -> Cluster {
    Cluster::new(letters.chars().map(caller).collect())
}

/// An outcome in one line, with `!` before the code of a rejection.
fn shown(outcome: &Outcome) -> String {
    match outcome {
        Ok(Reply::Nil) => "nil".into(),
        Ok(Reply::Ok) => "ok".into(),
        Ok(Reply::Integer(number)) => number.to_string(),
        Ok(Reply::Text(text)) => text.clone(),
        Ok(Reply::Bytes(bytes)) => String::from_utf8_lossy(bytes).into(),
        Ok(Reply::Array(items)) => {
            let items: Vec<_> = items.iter().map(|item| shown(&Ok(item.clone()))).collect();
            format!("[{}]", items.join(" "))
        }
        Ok(other) => format!("{other:?}"),
        Err(rejection) => match &rejection.code {
            RejectionCode::Rejected(own) => format!("!{own}"),
            code => format!("!{}", code.as_str()),
        },
    }
}

/// Runs a script in `relay-x`.
fn run(cluster: &mut Cluster, script: &str) -> String {
    shown(&cluster.call(&format!("relay-x.run {script}")))
}

fn look(cluster: &Cluster, letter: char, script: &str) -> String {
    shown(&cluster.rig.query(&format!("relay-{letter}.look {script}")))
}

fn allow(rule: &str) -> Command {
    Command::Policy {
        principal: "admin".into(),
        change: PolicyChange::Allow(vec![rule.parse().unwrap()]),
    }
}

fn limit(cluster: &mut Cluster, plugin: &str, name: &str, value: u64) {
    let limit = change(PluginChange::Limit {
        plugin: Some(plugin.into()),
        values: vec![(name.into(), Some(value))],
    });
    cluster.one(limit).unwrap();
}
