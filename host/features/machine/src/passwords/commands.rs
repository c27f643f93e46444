//! What the machine does with the words that a node has logged in the place of passwords.

use std::borrow::Cow;

use hostd_kernel::apply::{Kernel, Ran, Run};
use hostd_kernel::data::keyspace::databases::Database;
use hostd_kernel::plugins::catalogue::{Catalogue, Installed};
use hostd_protocol::cluster_version::VERSION_GUARDS;
use hostd_protocol::{Rejection, RejectionCode};
use hostd_schema::{CommandSpec, FoundPassword, Layout, Password};
use hostd_store::{Key, Layers};
use serde_bytes::ByteBuf;

use super::RIGHT;
use crate::Fault;
use crate::logins::issuers;

/// The words of a call. `places` says which values the node has made: an upgrade since then may have turned a client's own
/// text into a password, or a word into plain text.
pub(crate) fn words<'a>(
    spec: &'a CommandSpec,
    places: &str,
    arguments: &[ByteBuf],
) -> Result<Vec<FoundPassword<'a>>, Rejection> {
    if places.is_empty() && !spec.takes_passwords() {
        return Ok(Vec::new());
    }
    let found = spec.find_passwords(arguments).ok();
    found.filter(|it| FoundPassword::places(it) == places).ok_or_else(|| {
        let message = "the command's passwords have changed since a node received this call; send it again";
        Rejection::new(RejectionCode::InvalidArgument, message)
    })
}

/// The arguments by which a retry is recognised. They have no hashes, since each try has another salt.
#[hostd_planted::site("salt-makes-new-request")]
pub(crate) fn without_salts<'a>(
    spec: &CommandSpec,
    arguments: &'a [ByteBuf],
) -> Cow<'a, [ByteBuf]> {
    let found = spec.find_passwords(arguments).unwrap_or_default();
    if found.is_empty() {
        return arguments.into();
    }
    let kept = |found: &FoundPassword<'_>| match found.declared {
        // Visitors share their idempotency keys, so a wrong password must not get the reply to a right one. The caller's own
        // password is wrong in the retry of a call that has changed it.
        Password::Attempt { by, .. } if !by.is_empty() => found.text.starts_with(RIGHT).to_string(),
        _ => String::new(),
    };
    FoundPassword::replace(&found, arguments, kept).into()
}

/// What a right attempt says about a hash that is to be replaced.
struct Replacement<'a> {
    layout: &'a Layout,
    /// The row's key in the state.
    key: Key,
    old: &'a str,
    new: &'a str,
}

impl<'a> Replacement<'a> {
    fn of(
        found: &'a FoundPassword<'_>,
        installed: &'a Installed,
        database: &Database,
    ) -> Option<Self> {
        let Password::Attempt { table, .. } = found.declared else {
            return None;
        };
        let verdict = found.text.strip_prefix(RIGHT)?;
        let [old, new, primary_key] = verdict.split(' ').collect::<Vec<_>>()[..] else {
            return None;
        };
        let layout = installed.plugin.layouts().named(table)?;
        let (space, primary_key) = (
            database.table_space(layout),
            hostd_schema::from_hex(primary_key)?,
        );
        let key = Key::from([&space[..], layout.prefix(), &primary_key].concat());
        Some(Self {
            layout,
            key,
            old,
            new,
        })
    }
}

/// Lets an attempt match the hash that an overlapping login has put in the place of the verified one. Both logins have
/// computed the same replacement, which shows that the password is the same.
#[hostd_planted::site("verdict-outlasts-password")]
pub(crate) fn follow_replacements(
    installed: &Installed,
    database: u32,
    layers: &Layers,
    words: &[FoundPassword<'_>],
    arguments: &mut Cow<'_, [ByteBuf]>,
) -> Result<(), Fault> {
    for found in words {
        if let Some(it) = Replacement::of(found, installed, &installed.databases[database as usize])
            && let Some(row) = layers.get(&it.key)?
            && installed
                .plugin
                .schema()
                .hash_in(it.layout.table(), &row.value)
                == Some(it.new)
        {
            let word = |_: &FoundPassword<'_>| format!("{RIGHT}{}", it.new);
            *arguments =
                FoundPassword::replace(std::slice::from_ref(found), arguments, word).into();
        }
    }
    Ok(())
}

/// Undoes a run that has acted on a wrong password, and replaces the imported hashes that right
/// ones have matched.
pub(crate) fn settle(
    kernel: &mut Kernel,
    run: &Run<'_>,
    words: &[FoundPassword<'_>],
    ran: &mut Ran,
) -> Result<(), Fault> {
    let state = &kernel.state;
    let mut attempts = (words.iter())
        .filter(|it| matches!(it.declared, Password::Attempt { .. }))
        .peekable();
    if attempts.peek().is_some() && !attempts.any(|it| it.text.starts_with(RIGHT)) {
        refuse_unverified_login(&state.catalogue, ran);
        if kernel.cluster_version() >= VERSION_GUARDS {
            refuse_unverified_change(&state.layers, run.installed, ran)?;
        }
    }
    replace_hashes(&mut kernel.state.layers, run, words, ran)
}

/// Undoes a command that has made a login, itself or in a callee, although none of its attempts is right.
fn refuse_unverified_login(catalogue: &Catalogue, ran: &mut Ran) {
    if issuers::all(catalogue).any(|(_, logins)| logins.gets_one_from(&ran.writes)) {
        let message = "the command has made a login although the password is wrong; reject the call unless the attempt's \
                       `matches` is true";
        ran.trap(message);
    }
}

/// Fails a command that changes or removes a stored hash although its attempt is wrong. A strict
/// plugin has compared the attempt, and may mean that. The oldest SDKs do not say whether it has.
fn refuse_unverified_change(
    layers: &Layers,
    installed: &Installed,
    ran: &mut Ran,
) -> Result<(), Fault> {
    let schema = installed.plugin.schema();
    if schema.is_strict() {
        return Ok(());
    }
    for (key, row) in &ran.writes {
        if let Some((table, _)) = installed.own_key(key).and_then(|it| schema.table_of(it.1))
            && let Some(old) = layers.get(key)?
            && let Some(hash) = schema.hash_in(table, &old.value)
            && row.as_ref().and_then(|it| schema.hash_in(table, it)) != Some(hash)
        {
            ran.trap("the command has changed or removed a password although the attempt is wrong");
            break;
        }
    }
    Ok(())
}

/// Adds to a successful command's writes the hashes that replace imported ones. No index has a hash, so only rows change.
fn replace_hashes(
    layers: &mut Layers,
    run: &Run<'_>,
    words: &[FoundPassword<'_>],
    ran: &mut Ran,
) -> Result<(), Fault> {
    let (installed, schema) = (run.installed, run.installed.plugin.schema());
    let databases = ran
        .databases
        .as_ref()
        .map_or(&installed.databases, |it| &it.all);
    for found in words.iter().filter(|_| ran.outcome.is_ok()) {
        if let Some(it) = Replacement::of(found, installed, &databases[run.database as usize])
            && let Some(row) = layers.get_for_update(&ran.writes, &it.key, true)?
            && schema.hash_in(it.layout.table(), &row) == Some(it.old)
            && let Some(row) = schema.with_hash(it.layout.table(), &row, it.new)
        {
            ran.writes.insert(it.key, Some(row.into()));
        }
    }
    Ok(())
}
