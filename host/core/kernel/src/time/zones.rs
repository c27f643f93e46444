//! The cluster's time zones: one row for each, so a live query depends only on those that it uses.
//!
//! It must not know: plugins, and where the rules come from.

use hostd_protocol::zones::{NAME_BYTES_MAX, ZoneData};
use hostd_schema::Zone;
use hostd_store::{Key, Layers, Table, Writes, decode, encode};

use crate::Fault;

const VERSION: &[u8] = b"zones";

/// A zone that the cluster has.
pub(crate) struct Found {
    /// As the database spells it.
    pub(crate) name: String,
    pub(crate) zone: Zone,
    /// The size of its rules.
    pub(crate) bytes: usize,
}

fn key(name: &str) -> Key {
    Table::Zone.key(&[name.to_ascii_lowercase().as_bytes()])
}

/// `None` until a plugin needs zones.
pub fn version(layers: &Layers) -> Result<Option<String>, Fault> {
    layers.value(&Table::System.key(&[VERSION]))
}

pub(crate) fn find(layers: &Layers, name: &str) -> Result<Option<Found>, Fault> {
    if name.len() > NAME_BYTES_MAX {
        return Ok(None);
    }
    let Some(row) = layers.get(&key(name))? else {
        return Ok(None);
    };
    let (name, rules): (String, &[u8]) = decode(&row.value)?;
    let zone = Zone::parse(rules).ok_or_else(|| Fault::Corrupt("time zone row".into()))?;
    let bytes = rules.len();
    Ok(Some(Found { name, zone, bytes }))
}

/// The rows of checked data. A zone that they lack keeps its rules, because schedules and rows may name it.
pub(crate) fn rows(data: &ZoneData) -> Writes {
    let mut writes = Writes::new();
    let version = encode(&data.version).into();
    writes.insert(Table::System.key(&[VERSION]), Some(version));
    for zone in &data.zones {
        writes.insert(key(&zone.0), Some(encode(zone).into()));
    }
    writes
}
