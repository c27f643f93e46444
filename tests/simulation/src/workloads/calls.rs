//! Calls between plugins: a command and its nested call take effect together, and a nested call that fails leaves
//! nothing behind, also if its caller goes on.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use anyhow::{Context as _, Result};
use hostd_client::Reply;

use super::registers::text;
use super::{Boxed, CallResult, User, Workload, lock};
use crate::world::World;

/// The fixture's own name, and that of its copy.
const CALLER: &str = "relay-x";
const CALLEE: &str = "relay-a";

/// Whether the caller and the callee have a command's key.
type Effect = [bool; 2];

const NOTHING: Effect = [false, false];

/// What the caller does after it has written the key `#`, and the effect of it all. `try` goes on after a rejection.
const SCRIPTS: [(&str, Effect); 7] = [
    ("call relay-a.run [ put # 1 ]", [true, true]),
    ("try relay-a.run [ put # 1 ]", [true, true]),
    ("try relay-a.run [ put # 1 reject ]", [true, false]),
    ("try relay-a.run [ put # 1 panic ]", [true, false]),
    ("call relay-a.run [ put # 1 reject ]", NOTHING),
    ("call relay-a.run [ put # 1 ] reject", NOTHING),
    ("call relay-a.run [ put # 1 ] panic", NOTHING),
];

/// The files of both plugins. The callee is written into `directory`.
pub(super) fn plugins(plugins: &Path, directory: &Path) -> Result<Vec<PathBuf>> {
    let (caller, copy) = (plugins.join("caller.wasm"), directory.join("callee.wasm"));
    let advice = || {
        format!(
            "{}; make it with: cargo xtask plugins --all",
            caller.display()
        )
    };
    let mut bytes = std::fs::read(&caller).with_context(advice)?;
    // The names are exchanged, because no plugin may declare a call of itself.
    for at in 0..bytes.len() {
        let mut renamings = [(CALLER, CALLEE), (CALLEE, CALLER)].into_iter();
        if let Some((_, to)) = renamings.find(|(from, _)| bytes[at..].starts_with(from.as_bytes()))
        {
            bytes[at..at + to.len()].copy_from_slice(to.as_bytes());
        }
    }
    std::fs::write(&copy, bytes)?;
    Ok(vec![caller, copy])
}

#[derive(Default)]
pub(super) struct Calls {
    commands: Mutex<Vec<Command>>,
    /// The keys of the caller and of the callee at the end.
    keys: Mutex<Vec<BTreeSet<String>>>,
}

struct Command {
    key: String,
    script: &'static str,
    /// The effects that agree with its answer.
    allowed: Vec<Effect>,
}

impl Workload for Calls {
    fn name(&self) -> &'static str {
        "nested calls"
    }

    fn step(self: Arc<Self>, mut user: User) -> Boxed<User> {
        Box::pin(async move {
            let key = format!("{}-{}", user.number, user.done);
            let (script, effect) = *user.chance.pick(&SCRIPTS).expect("there are scripts");
            let words = format!("put # 1 {script}").replace('#', &key);
            let words: Vec<&str> = words.split(' ').collect();
            let allowed = match user.call(&format!("{CALLER}.run"), &words, None).await {
                CallResult::Reply(reply) => {
                    user.counters.add("commands with nested calls", 1);
                    // Access rules or an old cluster version may refuse a nested call that would succeed.
                    let is_refused = |result: &String| result.starts_with('!');
                    let is_caught = texts(&reply).iter().any(is_refused);
                    vec![if is_caught { [true, false] } else { effect }]
                }
                CallResult::Rejected(_) | CallResult::Refused => vec![NOTHING],
                CallResult::Unknown if script.starts_with("try") => {
                    vec![NOTHING, effect, [true, false]]
                }
                CallResult::Unknown => vec![NOTHING, effect],
            };
            lock(&self.commands).push(Command {
                key,
                script,
                allowed,
            });
            user
        })
    }

    fn finish(self: Arc<Self>, user: User) -> Boxed<()> {
        Box::pin(async move {
            for plugin in [CALLER, CALLEE] {
                let reply = user.insist(&format!("{plugin}.look"), &["keys"]).await;
                lock(&self.keys).push(texts(&reply).into_iter().collect());
            }
        })
    }

    fn judge(&self, _world: &World) -> Result<(), String> {
        let keys = lock(&self.keys);
        let [outer, inner] = &keys[..] else {
            return Err("the keys were not read".into());
        };
        for command in lock(&self.commands).iter() {
            let (key, script, allowed) = (&command.key, command.script, &command.allowed);
            let effect = [outer.contains(key), inner.contains(key)];
            if !allowed.contains(&effect) {
                return Err(format!(
                    "after '{script}', whether caller and callee have the key {key} is {effect:?}, not one of {allowed:?}"
                ));
            }
        }
        Ok(())
    }
}

/// The texts in nested arrays.
fn texts(reply: &Reply) -> Vec<String> {
    match reply {
        Reply::Array(items) => items.iter().flat_map(texts).collect(),
        Reply::Text(one) => vec![one.clone()],
        other => text(other).into_iter().collect(),
    }
}
