//! The import `wit/logins.wit`.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use hostd_kernel::sandbox::RunCheck;
use hostd_kernel::sandbox::errors::trapped;
use hostd_kernel::sandbox::host::{HostState, Interface, Scope, Store, Task, charge, charge_bytes};
use hostd_protocol::logins::{TOKEN_PREFIX, issuer_and_user};
use hostd_protocol::principal::{PROVIDER_BYTES_MAX, is_provider_name};
use hostd_protocol::{Rejection, hex};
use hostd_schema::Schema;
use hostd_store::{Writes, space_prefix};

use super::{Logins, Stored, id_of};
use crate::Fault;

/// Fuel for the rows of a login that is made or ended, and for a claim beside its bytes. These constants are fixed by the cluster version.
const LOGIN_FUEL: usize = 20_000;
const CLAIM_FUEL: usize = 100;

const USER_BYTES_MAX: usize = 128;
const CLAIMS_BYTES_MAX: usize = 4 << 10;

/// Up to 400 days, which is as long as browsers keep a cookie.
const LIFETIMES_NS: RangeInclusive<u64> = 1_000_000_000..=400 * 24 * 3_600 * 1_000_000_000;

pub(crate) fn add(interface: &mut Interface<'_>) -> wasmtime::Result<()> {
    interface.func_wrap("log-in", log_in)?;
    interface.func_wrap("log-out", |mut store, (): ()| {
        charge(&mut store, LOGIN_FUEL)?;
        let (logins, task, writes) = changeable(&mut store.data_mut().scope)?;
        if let Some(id) = task.claims.login.as_deref() {
            logins.end(&task.layers, writes, id)?;
        }
        Ok(())
    })?;
    interface.func_wrap("log-out-all", log_out_all)?;
    interface.func_wrap("user", |mut store, (): ()| {
        let scope = &mut store.data_mut().scope;
        scope.asked_caller = true;
        let task = scope.task()?;
        // Nodes refuse the JWTs of a provider that has the plugin's name, so the identity is enough.
        let own = issuer_and_user(&task.caller).filter(|(issuer, _)| *issuer == &*task.plugin_name);
        let user = own.map(|(_, user)| user.to_owned());
        charge(&mut store, user.as_ref().map_or(0, String::len))?;
        Ok((user,))
    })
}

/// Checks that a plugin can be an issuer, and completes its routes.
pub(crate) fn declare(schema: &mut Schema, databases: u32) -> Result<Option<RunCheck>, String> {
    if !is_provider_name(&schema.name) {
        return Err(format!(
            "a plugin that logs users in is an issuer, so its name must have at most {PROVIDER_BYTES_MAX} characters and no `_`; rename it"
        ));
    }
    schema.declare_logins()?;
    // Logins belong to the plugin and rows to a database, so the user 1 of one database would be the user 1 of all others.
    if databases > 1 {
        return Err("a plugin with logins must have one database, or a login would count in all of them; remove `databases`".into());
    }
    Ok(schema.has_passwords().then_some(check_logged_out))
}

fn log_in(
    mut store: Store<'_>,
    (user, lifetime_ns, claims): (String, u64, Vec<(String, String)>),
) -> wasmtime::Result<(String,)> {
    let sizes = claims
        .iter()
        .map(|(name, value)| CLAIM_FUEL + name.len() + value.len());
    // It may end another login.
    charge(
        &mut store,
        2 * LOGIN_FUEL + user.len() + sizes.sum::<usize>(),
    )?;
    let (logins, task, writes) = changeable(&mut store.data_mut().scope)?;
    check_user(&user)?;
    if !LIFETIMES_NS.contains(&lifetime_ns) {
        return Err(trapped("the lifetime of a login must be from 1 second to 400 days").into());
    }
    let now = task.time.now();
    let login = Stored {
        user,
        claims: object(claims)?,
        expires: now.saturating_add(lifetime_ns),
    };
    let token = format!("{TOKEN_PREFIX}{}", hex(&task.generator.token()));
    logins.add(
        &task.layers,
        writes,
        id_of(&task.layers, &token)?,
        task.claims.login.as_deref(),
        &login,
        now,
    )?;
    Ok((token,))
}

fn log_out_all(
    mut store: Store<'_>,
    (user, keep_current): (String, bool),
) -> wasmtime::Result<(u32,)> {
    charge(&mut store, user.len())?;
    check_user(&user)?;
    store.data_mut().scope.waives_check = true;
    let (logins, task, writes) = changeable(&mut store.data_mut().scope)?;
    let count = logins.of_user(&task.layers, writes, &user)?.len();
    charge_bytes(&mut store, count * LOGIN_FUEL)?;
    let (logins, task, writes) = changeable(&mut store.data_mut().scope)?;
    let (now, kept) = (
        task.time.now(),
        task.claims.login.as_deref().filter(|_| keep_current),
    );
    Ok((logins.end_all(&task.layers, writes, &user, kept, now)?,))
}

/// Reports a command that has changed or removed a password's hash, and has ended the logins of no user. Cascades have run by now.
fn check_logged_out(
    HostState { scope, layouts, .. }: &mut HostState,
    schema: &Schema,
) -> Result<Result<(), Rejection>, Fault> {
    let is_checked = |task: &&Task| !task.migrating && !scope.waives_check;
    let Some(task) = scope.task.as_deref().filter(is_checked) else {
        return Ok(Ok(()));
    };
    let mut changed = None;
    for (key, row) in &scope.writes {
        let own_key = key.get(space_prefix(0).len()..);
        if let Some((layout, order)) = own_key.and_then(|it| layouts.of_key(it))
            && order.index.is_none()
            && schema.has_hash(layout.table())
            && key.starts_with(&task.databases.get().table_space(layout))
            && let Some(old) = task.layers.get_with(&Writes::new(), key)?
            && let Some(hash) = schema.hash_in(layout.table(), &old)
            && row
                .as_ref()
                .and_then(|it| schema.hash_in(layout.table(), it))
                != Some(hash)
        {
            changed = Some(&layout.table().name);
            break;
        }
    }
    Ok(changed.map_or(Ok(()), |table| {
        scope.danger(&format!(
            "the command has changed or removed a password in `{table}`, but the user's logins still work; end them with \
             `logOutAll` (Rust: `log_out_all`, Go: `LogOutAll`)"
        ))
    }))
}

fn changeable(scope: &mut Scope) -> wasmtime::Result<(Logins, &mut Task, &mut Writes)> {
    let (task, writes) = scope.writable()?;
    match task.host_space.map(Logins) {
        Some(logins) if !task.migrating => Ok((logins, task, writes)),
        _ => Err(trapped("the plugin tried to change a login while its state is migrated").into()),
    }
}

/// Only ASCII, because which other characters are visible depends on the version of Unicode. With a colon in front, it would be a subject,
/// and a logout would silently end nothing.
fn check_user(user: &str) -> wasmtime::Result<()> {
    let is_plain = user.bytes().all(|byte| byte.is_ascii_graphic()) && !user.starts_with(':');
    if is_plain && (1..=USER_BYTES_MAX).contains(&user.len()) && user != "*" {
        return Ok(());
    }
    let message = "the user of a login must have 1 to 128 visible ASCII characters, and neither be `*` nor begin with `:`; use the \
                   id of its row, and not its subject";
    Err(trapped(message).into())
}

/// Claims as a JSON object; empty if there are none.
fn object(claims: Vec<(String, String)>) -> wasmtime::Result<String> {
    let count = claims.len();
    let sorted: BTreeMap<_, _> = claims.into_iter().collect();
    let object = serde_json::to_string(&sorted)?;
    if sorted.len() < count || object.len() > CLAIMS_BYTES_MAX {
        return Err(trapped(
            "the claims of a login must have different names, and at most 4 KiB as JSON",
        )
        .into());
    }
    Ok(if count == 0 { String::new() } else { object })
}
