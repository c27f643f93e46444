//! Makes the lines that show, below a call, what the ownership checks have found.

use hostd_machine::{Breach, OwnershipChecks, Query};

use crate::service::Read;

/// A line for each breach, to append to that of the call. In a copy, keys and callers are real data.
pub(super) fn lines(breaches: &[Breach], is_copy: bool) -> String {
    let bare: Option<Vec<_>> =
        is_copy.then(|| breaches.iter().map(Breach::without_values).collect());
    let mut lines = Breach::lines(bare.as_deref().unwrap_or(breaches));
    for line in &mut lines {
        line.insert_str(0, "\n      ownership: ");
    }
    lines.dedup();
    lines.concat()
}

/// Checks a read, and returns its [`lines`].
pub(super) fn of_read(read: &Read<'_>, is_copy: bool) -> String {
    let query = Query {
        principal: &read.caller.identity,
        claims: read.caller.claims.as_deref(),
        plugin: read.call.plugin.as_deref(),
        command: &read.call.command,
        arguments: &read.call.arguments,
    };
    match (read.view)
        .ownership()
        .query_breaches(read.time, query, &OwnershipChecks::default())
    {
        Ok(breaches) => lines(&breaches, is_copy),
        Err(fault) => format!("\n      ownership: the read is unchecked: {fault}"),
    }
}
