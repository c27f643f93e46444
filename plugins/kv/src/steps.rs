//! Steps of an iteration over the members of a hash or a set.

use hostd_glob::Pattern;
use hostd_sdk::prelude::*;

use crate::errors;
use crate::store::{Elements, Kind, Member};

/// How many members a step looks at if the caller does not say.
const COUNT: i64 = 10;

/// One step: the next cursor, and members with their values.
pub(crate) fn step(
    view: &View,
    key: &Key,
    kind: Kind,
    cursor: &[u8],
    pattern: Option<&[u8]>,
    count: Option<i64>,
) -> Result<(Vec<u8>, Vec<Member>)> {
    let cursor = str::from_utf8(cursor).ok();
    let cursor = cursor.and_then(|cursor| cursor.parse().ok());
    let cursor = cursor.ok_or_else(errors::invalid_cursor)?;
    let Some(elements) = Elements::find(view, key, kind)? else {
        return Ok((b"0".to_vec(), Vec::new()));
    };
    let count = count.unwrap_or(COUNT);
    if count < 1 {
        return Err(errors::syntax());
    }
    // As in Redis, a small collection comes in one step, and in its order.
    let (next, mut members) = match (kind, elements.head.is_large) {
        (_, true) => {
            let count = u32::try_from(count).unwrap_or(u32::MAX);
            elements.members().scan(view, cursor, count)
        }
        (Kind::Hash, false) => (0, elements.fields(view)),
        (_, false) => {
            let members = elements.set_members(view).into_iter();
            (0, members.map(|member| (member, Vec::new())).collect())
        }
    };
    if let Some(pattern) = pattern.map(Pattern::new) {
        members.retain(|(member, _)| pattern.matches(member));
    }
    Ok((next.to_string().into_bytes(), members))
}
