//! Redis's databases. The host keeps them apart, so most commands do not know about them.
//!
//! Scripts and the setting of keyspace notifications are the same for all databases. Their rows are in database 0.

use hostd_sdk::prelude::*;
use hostd_sdk::state::KeyRange;

use super::changes::{remove_all, totals};
use super::copies::copy_rows;
use super::rows::{EVENTS, SCRIPT};

/// As in a Redis with default settings.
pub(crate) const DATABASES: u32 = 16;

/// Up to so many keys of one command are removed one by one, so that subscribers learn of each.
const REMOVED_MAX: u64 = 10_000;

/// The database with this number, if there is one.
pub(crate) fn database(number: i64) -> Option<u32> {
    u32::try_from(number)
        .ok()
        .filter(|number| *number < DATABASES)
}

/// Works on the rows that all databases have in common.
pub(crate) fn common<T>(view: &View, work: impl FnOnce() -> T) -> T {
    view.databases().within(0, work)
}

/// Removes every key of these databases.
pub(crate) fn clear(ctx: &Context, databases: impl IntoIterator<Item = u32>) {
    let mut removed_max = REMOVED_MAX;
    for database in databases {
        ctx.databases()
            .within(database, || clear_selected(ctx, &mut removed_max));
    }
}

fn clear_selected(ctx: &Context, removed_max: &mut u64) {
    let totals = totals(ctx);
    if totals.keys == 0 {
        return;
    }
    if let Some(left) = removed_max.checked_sub(totals.keys) {
        *removed_max = left;
    } else {
        let has_common = ctx.databases().selected() == 0;
        if has_common {
            move_common(ctx, 0, 1);
        }
        ctx.databases().clear();
        if has_common {
            move_common(ctx, 1, 0);
        }
    }
    remove_all(ctx, totals.last_number);
}

/// Exchanges the keys of two databases.
pub(crate) fn swap(ctx: &Context, one: u32, other: u32) {
    if one == other {
        return;
    }
    ctx.databases().swap(one, other);
    if one.min(other) == 0 {
        move_common(ctx, one.max(other), 0);
    }
}

fn move_common(ctx: &Context, from: u32, to: u32) {
    for prefix in [[SCRIPT], [EVENTS]] {
        let databases = ctx.databases();
        databases.within(to, || copy_rows(ctx, from, &prefix, &prefix));
        databases.within(from, || ctx.state().delete_range(KeyRange::prefix(prefix)));
    }
}
