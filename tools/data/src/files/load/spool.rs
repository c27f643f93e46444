//! Keeps checked rows on disk, in the batches in which they are sent. So what is written is what was checked, also if the
//! file changes meanwhile.

use std::fs::File;
use std::io::{self, Seek as _, Write as _};
use std::os::unix::fs::FileExt as _;

use hostd_client::write::{Changes, Expect};
use hostd_protocol::{Limits, codec};
use serde::Deserialize;

use super::quota::Size;
use crate::files::read::Row;

/// Other writes wait while a batch is applied.
const BATCH_ROWS: usize = 1_000;
/// With index entries.
const BATCH_BYTES: u64 = 1 << 20;

#[derive(Default, Deserialize)]
pub(super) struct Batch {
    /// Consecutive rows that omit the same fields.
    pub(super) parts: Vec<(Vec<usize>, Changes)>,
    pub(super) lines: Vec<u64>,
}

/// Where a batch is.
struct Place {
    first_row: u64,
    offset: u64,
    bytes: usize,
}

pub(super) struct Spool {
    file: File,
    places: Vec<Place>,
    expect: Expect,
    batch: Batch,
    batch_bytes: u64,
    batch_bytes_max: u64,
    /// Of all batches, without their lines.
    pub(super) hash: blake3::Hasher,
    pub(super) rows: u64,
    pub(super) size: Size,
}

impl Spool {
    pub(super) fn new(file: File, expect: Expect, limits: &Limits) -> Self {
        Self {
            file,
            places: Vec::new(),
            expect,
            batch: Batch::default(),
            batch_bytes: 0,
            batch_bytes_max: BATCH_BYTES.min(limits.overlay_bytes_max / 16),
            hash: blake3::Hasher::new(),
            rows: 0,
            size: Size::default(),
        }
    }

    pub(super) fn push(&mut self, row: &Row<'_>, key_bytes: usize) -> io::Result<()> {
        let bytes = (row.value.len() + key_bytes) as u64;
        if self.batch.lines.len() == BATCH_ROWS || self.batch_bytes + bytes > self.batch_bytes_max {
            self.flush()?;
        }
        let Batch { parts, lines } = &mut self.batch;
        if parts
            .last()
            .is_none_or(|(omitted, _)| omitted != row.omitted)
        {
            parts.push((row.omitted.into(), Changes::default()));
        }
        let last = parts.len() - 1;
        parts[last].1.put(row.value, self.expect);
        lines.push(row.line);
        self.batch_bytes += bytes;
        Ok(())
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        let Batch { parts, lines } = std::mem::take(&mut self.batch);
        if lines.is_empty() {
            return Ok(());
        }
        let encoded = codec::encode(&parts);
        self.hash.update(&encoded);
        let encoded = codec::append(&lines, encoded);
        self.places.push(Place {
            first_row: self.rows,
            offset: self.file.stream_position()?,
            bytes: encoded.len(),
        });
        self.rows += lines.len() as u64;
        self.batch_bytes = 0;
        self.file.write_all(&encoded)
    }

    /// The batches from the one that begins with this row.
    pub(super) fn batches(&self, from: u64) -> impl Iterator<Item = io::Result<Batch>> {
        let places = self.places.iter().filter(move |it| it.first_row >= from);
        places.map(|place| self.read(place))
    }

    /// The same batches from this row on, under the same hash. `change` writes each new row to an empty buffer.
    pub(super) fn changed(
        &self,
        file: File,
        from: u64,
        mut change: impl FnMut(&[u8], &mut Vec<u8>) -> io::Result<()>,
    ) -> io::Result<Self> {
        let (mut copy, mut out) = (Self::new(file, self.expect, &Limits::default()), Vec::new());
        copy.rows = from;
        for batch in self.batches(from) {
            copy.batch = batch?;
            for (_, rows) in &mut copy.batch.parts {
                for row in std::mem::take(rows).each().flatten() {
                    out.clear();
                    change(row.bytes, &mut out)?;
                    rows.put(&out, row.expect);
                }
            }
            copy.flush()?;
        }
        (copy.hash, copy.size) = (self.hash.clone(), self.size);
        Ok(copy)
    }

    pub(super) fn line_of(&self, row: u64) -> Option<u64> {
        let place = self.places.iter().rfind(|it| it.first_row <= row)?;
        let lines = self.read(place).ok()?.lines;
        lines.get((row - place.first_row) as usize).copied()
    }

    fn read(&self, place: &Place) -> io::Result<Batch> {
        let mut encoded = vec![0; place.bytes];
        self.file.read_exact_at(&mut encoded, place.offset)?;
        codec::decode(&encoded).map_err(io::Error::other)
    }
}
