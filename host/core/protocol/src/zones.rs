//! The rules of time zones, as they are logged.

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

/// Zones of a cluster. The IANA database has about 600.
pub const ZONES_MAX: usize = 2_000;

/// Bytes of one zone's rules. The largest of the IANA database has 4 KiB.
pub const ZONE_BYTES_MAX: usize = 8 << 10;

/// Bytes of a zone's name, and of a version.
pub const NAME_BYTES_MAX: usize = 64;

/// A release of the IANA time zone database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ZoneData {
    /// Such as `2026a`.
    pub version: String,
    /// Each zone's name, and its rules in the format TZif (RFC 9636).
    #[serde(deserialize_with = "crate::call::arguments")]
    pub zones: Vec<(String, ByteBuf)>,
}

impl ZoneData {
    /// The size of the rules.
    pub fn size_bytes(&self) -> usize {
        self.zones.iter().map(|(_, rules)| rules.len()).sum()
    }
}
