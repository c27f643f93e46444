//! Copies rows, also between databases.

use hostd_sdk::prelude::*;
use hostd_sdk::state::KeyRange;

/// How many bytes of rows are copied together.
const COPIED_BYTES_AT_ONCE: usize = 64 << 10;

/// Copies the rows with a prefix from a database into the selected one, where they get a new prefix.
pub(super) fn copy_rows(ctx: &Context, from: u32, prefix: &[u8], new_prefix: &[u8]) {
    let mut source = ctx.state().scan(KeyRange::prefix(prefix));
    loop {
        let mut rows = Vec::new();
        ctx.databases().within(from, || {
            let mut bytes = 0;
            while bytes < COPIED_BYTES_AT_ONCE
                && let Some((key, value)) = source.next()
            {
                bytes += key.len() + value.len();
                rows.push(([new_prefix, &key[prefix.len()..]].concat(), value));
            }
        });
        if rows.is_empty() {
            return;
        }
        let rows = rows.iter().map(|(key, value)| (&key[..], Some(&value[..])));
        ctx.state().write_batch(&rows.collect::<Vec<_>>());
    }
}
