//! The import `wit/pending.wit`.

use std::collections::BTreeMap;

use hostd_kernel::sandbox::errors::{out_of_memory, trapped};
use hostd_kernel::sandbox::host::{Interface, Scope, Store, Task, charge, metered};
use hostd_kernel::sandbox::types::pack;
use hostd_protocol::Rejection;

use crate::outbox::pending::{Pending, digest};
use crate::outbox::rows::Request;

/// Fuel for each request that a list looks at, beside that for its bytes.
const REQUEST_FUEL: u64 = 500;

pub(crate) fn add(interface: &mut Interface<'_>) -> wasmtime::Result<()> {
    interface.func_wrap("contexts", |mut store, (handler,): (String,)| {
        list(&mut store, |_, request, items| {
            if request.handler == handler {
                pack(items, &request.context);
            }
        })
    })?;
    interface.func_wrap("requests", |mut store, (wanted,): (String,)| {
        list(&mut store, |endpoint, Request { http, .. }, items| {
            if endpoint == wanted {
                for item in [http.method.as_bytes(), http.path.as_bytes(), &http.body] {
                    pack(items, item);
                }
            }
        })
    })?;
    interface.func_wrap(
        "count",
        |mut store, (handler, context): (String, Vec<u8>)| {
            charge(&mut store, handler.len() + context.len())?;
            let (task, pending) = of_invariant(&store.data().scope)?;
            let wanted = digest(task.databases.selected, &handler, &context);
            Ok((pending.count(&task.layers, wanted)?,))
        },
    )
}

/// The items that `add` makes of the requests, the oldest first.
fn list(
    store: &mut Store<'_>,
    add: impl Fn(&str, &Request, &mut Vec<u8>),
) -> wasmtime::Result<(Vec<u8>,)> {
    charge(store, 0)?;
    metered(store, |scope, meter| {
        let (task, pending) = of_invariant(scope)?;
        let (mut all, mut bytes) = (BTreeMap::new(), 0);
        pending.visit::<wasmtime::Error>(&task.layers, |endpoint, id, request| {
            meter.take(REQUEST_FUEL + request.as_ref().map_or(0, Request::bytes))?;
            if let Some(request) = request.filter(|it| it.database == task.databases.selected) {
                let items: &mut Vec<u8> = all.entry(id).or_default();
                add(endpoint, &request, items);
                bytes += items.len() as u64;
            }
            if bytes > task.limits.memory_bytes_max {
                return Err(out_of_memory().into());
            }
            Ok(())
        })?;
        Ok((all.into_values().flatten().collect(),))
    })
}

fn of_invariant(scope: &Scope) -> Result<(&Task, &Pending), Rejection> {
    let (task, _) = scope.readable()?;
    let refusal = || {
        trapped(
            "only an invariant can see pending requests; a command needs its own record of them",
        )
    };
    // The plugins that an invariant calls have its attachment too.
    let own = task
        .attached()
        .filter(|it: &&Pending| it.name == *task.plugin_name);
    Ok((task, own.ok_or_else(refusal)?))
}
