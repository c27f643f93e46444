//! The text of a cursor: `c`, and then in base64url a position, the index that it belongs to, and a checksum.
//!
//! The SDKs of hostd 0.3 make the same text without the index. Each side reads the cursors of the other, because clients
//! keep them over an upgrade, and plugins pass on those of their callees.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use crate::value::hash_bytes;

/// Follows the index.
const MARK: [u8; 3] = [0xfe, 0xff, 0xfd];

/// The error for text that is no cursor.
pub const MALFORMED: &str = "expected a cursor: the `next` of a page";
pub(super) const FOREIGN: &str =
    "this cursor belongs to another index or query; begin again without a cursor";

/// What a cursor was made for.
#[derive(Clone, Copy)]
pub(super) struct Origin {
    pub(super) order: u32,
    /// The lowest byte of the plugin's state version.
    pub(super) state_version: u8,
}

pub(super) fn encode(position: &[u8], origin: Origin) -> String {
    let mut bytes = [
        position,
        &origin.order.to_le_bytes(),
        &[origin.state_version],
        &MARK,
    ]
    .concat();
    bytes.extend(hash_bytes(&bytes).to_le_bytes());
    format!("c{}", URL_SAFE_NO_PAD.encode(bytes))
}

/// The position, and the index if the cursor names one.
pub(super) fn decode(text: &[u8]) -> Option<(Vec<u8>, Option<Origin>)> {
    let bytes = URL_SAFE_NO_PAD.decode(text.strip_prefix(b"c")?).ok()?;
    let (bytes, checksum) = bytes.split_last_chunk()?;
    if *checksum != hash_bytes(bytes).to_le_bytes() {
        return None;
    }
    Some(
        match bytes
            .strip_suffix(&MARK)
            .and_then(<[u8]>::split_last_chunk::<5>)
        {
            Some((position, &[order @ .., state_version])) => {
                let order = u32::from_le_bytes(order);
                (
                    position.into(),
                    Some(Origin {
                        order,
                        state_version,
                    }),
                )
            }
            None => (bytes.into(), None),
        },
    )
}

/// The cursor of a position in a declared query. `order` stands for how that is sorted.
pub fn of_query(position: &[u8], order: u32) -> String {
    encode(
        position,
        Origin {
            order,
            state_version: 0,
        },
    )
}

/// Reads what [`of_query`] has made.
pub fn position_in_query(text: &[u8], order: u32) -> Result<Vec<u8>, &'static str> {
    match decode(text).ok_or(MALFORMED)? {
        (position, Some(origin)) if origin.order == order => Ok(position),
        _ => Err(FOREIGN),
    }
}

/// The two cursors of `FROM.TO`, `.TO` or `FROM`.
pub fn ends(text: &[u8]) -> [Option<&[u8]>; 2] {
    let mut ends = text.splitn(2, |byte| *byte == b'.');
    [ends.next().filter(|from| !from.is_empty()), ends.next()]
}

/// Whether this text is a cursor of some index, or two that enclose a page.
pub fn is_cursor(text: &[u8]) -> bool {
    !text.is_empty()
        && ends(text)
            .into_iter()
            .flatten()
            .all(|it| decode(it).is_some())
}
