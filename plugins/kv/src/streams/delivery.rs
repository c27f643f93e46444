//! Gives entries to the consumers of a group: `XREADGROUP`.

use std::collections::BTreeMap;

use hostd_sdk::prelude::*;

use super::entries::{Entries, Fields};
use super::groups::GroupChanges;
use super::ids::Id;
use super::pending::Pending;
use super::reading::ReplyBudget;

/// An entry as `XREADGROUP` shows it. Its fields are nil if it was removed since it was delivered.
pub(super) type Delivered = (String, Option<Fields>);

/// Gives a consumer entries that the group has not read yet. `acknowledged` ones do not become pending.
pub(super) fn deliver_new(
    ctx: &Context,
    entries: &Entries,
    mut changes: GroupChanges<'_>,
    consumer: &[u8],
    budget: &mut ReplyBudget,
    acknowledged: bool,
) -> Vec<Delivered> {
    let new = entries.read_after(ctx, changes.group.last, budget);
    let (Some((first, _)), Some((last, _))) = (new.first(), new.last()) else {
        return Vec::new();
    };
    // They are pending already if the group was set back.
    let pending: BTreeMap<_, _> = if changes.group.pending == 0 || acknowledged {
        BTreeMap::new()
    } else {
        changes.pending.read(ctx, *first..=*last, None).collect()
    };
    let given = Pending {
        consumer: changes.see(consumer).into_owned(),
        delivered: ctx.now(),
        deliveries: 1,
    };
    for (id, _) in &new {
        changes.group.advance(*id, &entries.summary);
        if !acknowledged {
            changes.give(*id, pending.get(id), &given);
        }
    }
    changes.write();
    let new = new.into_iter();
    new.map(|(id, fields)| (id.to_text(), Some(fields)))
        .collect()
}

/// Gives a consumer once more the entries after an ID that it has and did not acknowledge.
pub(super) fn deliver_again(
    ctx: &Context,
    entries: &Entries,
    mut changes: GroupChanges<'_>,
    consumer: &[u8],
    after: Id,
    budget: &mut ReplyBudget,
) -> Vec<Delivered> {
    let consumer = &*changes.see(consumer);
    let mut ids = after.next().map_or_else(Vec::new, |start| {
        let ids = start..=Id::MAX;
        let limit = Some(budget.limit());
        changes.pending.ids_of(ctx, consumer, ids, limit).collect()
    });
    let mut fields = Vec::with_capacity(ids.len());
    // One by one, because a few large entries fill the plugin's memory.
    for id in &ids {
        let read = entries.get(ctx, *id);
        let bytes = read.iter().flatten().map(Vec::len).sum();
        fields.push(read);
        if !budget.take(1, bytes) {
            break;
        }
    }
    ids.truncate(fields.len());
    let pending = changes.pending.get_many(ctx, &ids);
    for ((id, old), fields) in pending.iter().zip(&fields) {
        if fields.is_some() {
            let given = Pending {
                consumer: consumer.to_vec(),
                delivered: ctx.now(),
                deliveries: old.deliveries + 1,
            };
            changes.give(*id, Some(old), &given);
        }
    }
    changes.write();
    let ids = ids.into_iter().map(super::ids::Id::to_text);
    ids.zip(fields).collect()
}
