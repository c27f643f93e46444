//! A row's value and its form in snapshots and in the table of format 1.

pub(crate) mod batch;
pub(crate) mod bytes;
pub(crate) mod digest;
pub(crate) mod encoding;
pub(crate) mod key;

use hostd_protocol::Revision;

use crate::Fault;
use bytes::SmallBytes;
use digest::row_hash;

/// The value of a row.
pub type Value = SmallBytes;

/// A row: a value, and when it was written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Row {
    /// The command that wrote it.
    pub revision: Revision,
    /// Its bytes.
    pub value: Value,
}

/// `index` (8 bytes, little-endian), `position` (4), checksum (4), then the value.
const HEADER_BYTES: usize = 16;

impl Row {
    /// Its part of the state's digest.
    pub fn hash(&self, key: &[u8]) -> [u8; 32] {
        row_hash(key, self.revision, &self.value)
    }

    /// The row as stored, and its hash for the state digest. The checksum is the hash's first
    /// four bytes: one computation serves both.
    pub fn encode(&self, key: &[u8]) -> (Vec<u8>, [u8; 32]) {
        let hash = self.hash(key);
        let mut bytes = Vec::with_capacity(HEADER_BYTES + self.value.len());
        bytes.extend_from_slice(&self.revision.index.to_le_bytes());
        bytes.extend_from_slice(&self.revision.position.to_le_bytes());
        bytes.extend_from_slice(&hash[..4]);
        bytes.extend_from_slice(&self.value);
        (bytes, hash)
    }

    /// Reads a stored row and verifies its checksum, so that a damaged row is a fault and never
    /// an answer. Returns the row and its hash.
    pub fn decode(key: &[u8], bytes: &[u8]) -> Result<(Self, [u8; 32]), Fault> {
        let damaged = || Fault::Corrupt(format!("row {} fails its checksum", hex_start(key)));
        let (header, value) = bytes
            .split_first_chunk::<HEADER_BYTES>()
            .ok_or_else(damaged)?;
        let [index @ .., a, b, c, d, _, _, _, _] = *header;
        let revision = Revision {
            index: u64::from_le_bytes(index),
            position: u32::from_le_bytes([a, b, c, d]),
        };
        let hash = row_hash(key, revision, value);
        if header[12..] != hash[..4] {
            return Err(damaged());
        }
        let value = value.into();
        Ok((Self { revision, value }, hash))
    }
}

/// The start of a key for messages: enough to find it, too little to leak a value.
fn hex_start(key: &[u8]) -> String {
    format!("{:02x?}", &key[..key.len().min(16)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flipped_bit_of_a_stored_row_is_found() {
        let row = Row {
            revision: Revision {
                index: 9,
                position: 2,
            },
            value: b"value".to_vec().into(),
        };
        let (bytes, hash) = row.encode(b"key");
        assert_eq!(Row::decode(b"key", &bytes).unwrap(), (row, hash));
        for bit in 0..bytes.len() * 8 {
            let mut damaged = bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(Row::decode(b"key", &damaged).is_err(), "bit {bit}");
        }
        assert!(Row::decode(b"other", &bytes).is_err());
        assert!(Row::decode(b"key", &bytes[..10]).is_err());
    }
}
