//! The file of a snapshot.
//!
//! ```text
//! HOSTDSNP   format   length of the header   header      numbers of four bytes, little-endian
//! length   chunk                                          once for each chunk of the machine's
//! 0   BLAKE3 of everything before it
//! ```
//!
//! The chunks are those that a node is sent that the log cannot bring up to date. In format 2 each is one zstd frame
//! that states its size; in format 1 they are not compressed. In format 3 each is an encrypted object of the archive, so that
//! the header and the checksum need no key.

use std::{
    fmt,
    fs::File,
    io::{self, BufReader, BufWriter, Read, Write},
    path::{Path, PathBuf},
};

use hostd_archive::{Hashes, Identities, Recipients, Unreadable, seal, unseal};
use hostd_machine::{InstallError, Position, SnapshotReader, check_snapshot};
use hostd_protocol::{TimeNs, codec};
use hostd_replica::inspect::{self, CHUNK_BYTES_MAX, compress};
use serde::{Deserialize, Serialize};

use super::error::SnapshotError;

const MAGIC: [u8; 8] = *b"HOSTDSNP";
/// The format that is written for recipients.
const ENCRYPTED: u32 = 3;
/// The format that is written otherwise.
const COMPRESSED: u32 = 2;
/// The format that is only read.
const UNCOMPRESSED: u32 = 1;
/// A file is synced in steps of this size. One sync of gigabytes would stall the log on the same disk, and show no progress.
const SYNC_BYTES: u64 = 8 << 20;
const HEADER_BYTES_MAX: u32 = 64 << 10;
/// The path for which encrypted chunks are sealed.
const CHUNK_PATH: &str = "chunk";

/// What a snapshot says about itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotHeader {
    /// Identity of the cluster that it is of.
    pub cluster: String,
    /// Term of the last entry in it.
    pub term: u64,
    /// Log index of the last entry in it.
    pub index: u64,
    /// When it was taken, by the wall clock of the node that took it.
    pub time: TimeNs,
    /// Digest of the state.
    pub digest: [u8; 32],
    /// Version of the hostd that wrote it.
    pub version: String,
}

impl SnapshotHeader {
    pub(crate) fn position(&self) -> Position {
        Position {
            term: self.term,
            index: self.index,
        }
    }
}

/// A snapshot that was read completely and is undamaged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checked {
    /// What it says about itself.
    pub header: SnapshotHeader,
    /// How many rows it has.
    pub rows: u64,
    /// Digest of all rows but those that say who the cluster, its members and its version are: equal for a state
    /// and what was restored of it.
    pub contents: [u8; 32],
    /// Size of the file.
    pub size_bytes: u64,
}

/// Writes a snapshot's file with what `reader` reads, without encryption. Returns the size.
pub fn write(file: File, header: &SnapshotHeader, reader: SnapshotReader) -> io::Result<u64> {
    let chunks = reader.map(|chunk| chunk.map_err(io::Error::other));
    write_chunks(file, header, &Recipients::default(), chunks)
}

pub(super) fn write_chunks(
    file: File,
    header: &SnapshotHeader,
    recipients: &Recipients,
    chunks: impl Iterator<Item = io::Result<Vec<u8>>>,
) -> io::Result<u64> {
    let mut out = Hashing::new(BufWriter::new(Syncing::new(file)));
    out.write_all(&MAGIC)?;
    let format = if recipients.is_empty() {
        COMPRESSED
    } else {
        ENCRYPTED
    };
    out.write_all(&format.to_le_bytes())?;
    let header = codec::encode(header);
    out.write_all(&length(&header)?)?;
    out.write_all(&header)?;
    for chunk in chunks {
        let chunk = match format {
            ENCRYPTED => Vec::from(seal(CHUNK_PATH, &chunk?, &Hashes::default(), recipients)?),
            _ => compress(&chunk?)?,
        };
        out.write_all(&length(&chunk)?)?;
        out.write_all(&chunk)?;
    }
    out.write_all(&0u32.to_le_bytes())?;
    let sum = *out.hasher.finalize().as_bytes();
    out.write_all(&sum)?;
    out.inner.flush()?;
    Ok(out.bytes)
}

/// Writes a large file, and syncs it in small steps. `flush` syncs the rest.
#[derive(Debug)]
pub struct Syncing {
    file: File,
    unsynced_bytes: u64,
}

impl Syncing {
    /// Writes to `file`.
    pub fn new(file: File) -> Self {
        Self {
            file,
            unsynced_bytes: 0,
        }
    }
}

impl Write for Syncing {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.unsynced_bytes >= SYNC_BYTES {
            self.flush()?;
        }
        let written = self.file.write(bytes)?;
        self.unsynced_bytes += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.unsynced_bytes = 0;
        self.file.sync_all()
    }
}

fn length(bytes: &[u8]) -> io::Result<[u8; 4]> {
    let length = u32::try_from(bytes.len()).map_err(io::Error::other)?;
    Ok(length.to_le_bytes())
}

type Input = Hashing<BufReader<Box<dyn Read + Send + Sync>>>;

/// A snapshot's file, open behind its header.
pub struct SnapshotFile {
    path: PathBuf,
    header: SnapshotHeader,
    format: u32,
    input: Input,
    identities: Identities,
    /// The first stored chunk, if it was read to try the keys.
    first: Option<Vec<u8>>,
    progress: Box<dyn FnMut(u64) + Send + Sync>,
}

impl fmt::Debug for SnapshotFile {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("SnapshotFile")
            .field("path", &self.path)
            .finish_non_exhaustive()
    }
}

impl SnapshotFile {
    /// Opens a file and reads what it says about itself.
    pub fn open(path: &Path) -> Result<Self, SnapshotError> {
        let file = File::open(path).map_err(SnapshotError::io("read", path))?;
        Self::from_reader(path, Box::new(file))
    }

    /// As [`Self::open`], for bytes that come from elsewhere. `path` names them in errors.
    pub fn from_reader(
        path: &Path,
        reader: Box<dyn Read + Send + Sync>,
    ) -> Result<Self, SnapshotError> {
        let mut input = Hashing::new(BufReader::new(reader));
        let not_a_snapshot = |_: io::Error| SnapshotError::NotASnapshot(path.to_owned());
        let mut magic = [0; 8];
        input.read_exact(&mut magic).map_err(not_a_snapshot)?;
        if magic != MAGIC {
            return Err(SnapshotError::NotASnapshot(path.to_owned()));
        }
        let found = input.number().map_err(not_a_snapshot)?;
        if !(UNCOMPRESSED..=ENCRYPTED).contains(&found) {
            return Err(SnapshotError::NewerFormat {
                path: path.to_owned(),
                found,
                known: ENCRYPTED,
            });
        }
        let header = read_header(&mut input).map_err(|source| SnapshotError::Damaged {
            path: path.to_owned(),
            source: source.into(),
        })?;
        Ok(Self {
            path: path.to_owned(),
            header,
            format: found,
            input,
            identities: Identities::default(),
            first: None,
            progress: Box::new(|_| {}),
        })
    }

    /// Calls `progress` after each chunk, with the bytes of the file that were read so far.
    #[must_use]
    pub fn with_progress(mut self, progress: impl FnMut(u64) + Send + Sync + 'static) -> Self {
        self.progress = Box::new(progress);
        self
    }

    /// Whether its rows can be read only [with a key](Self::with_keys).
    pub fn is_encrypted(&self) -> bool {
        self.format == ENCRYPTED
    }

    /// Gives it the private keys for its rows, and tries them.
    ///
    /// # Errors
    /// [`SnapshotError::Locked`] if it is encrypted, and no key fits.
    pub fn with_keys(mut self, identities: Identities) -> Result<Self, SnapshotError> {
        if self.is_encrypted() {
            self.first = self.next_stored().map_err(|error| self.damaged(error))?;
            let opened = self
                .first
                .as_ref()
                .map(|it| unseal(CHUNK_PATH, it, &identities));
            if let Some(Err(why @ (Unreadable::Encrypted | Unreadable::WrongKey))) = opened {
                return Err(SnapshotError::Locked(self.path, why));
            }
        }
        self.identities = identities;
        Ok(self)
    }

    /// Compares only the file's checksum, which needs no key and takes a fraction of the time of [`Self::check`].
    pub fn check_checksum(mut self) -> Result<(), SnapshotError> {
        while self
            .next_stored()
            .map_err(|error| self.damaged(error))?
            .is_some()
        {}
        Ok(())
    }

    fn damaged(&self, source: io::Error) -> SnapshotError {
        SnapshotError::Damaged {
            path: self.path.clone(),
            source: source.into(),
        }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// What it says about itself. Whether it is so is known once all of it was read.
    pub fn header(&self) -> &SnapshotHeader {
        &self.header
    }

    /// Reads all of it.
    ///
    /// # Errors
    /// [`SnapshotError::Damaged`] if its content has changed.
    pub fn check(mut self) -> Result<Checked, SnapshotError> {
        let (path, header) = (self.path.clone(), self.header.clone());
        let damaged = |source| SnapshotError::Damaged {
            path: path.clone(),
            source,
        };
        let sum = check_snapshot(header.position(), self.chunks()).map_err(damaged)?;
        if sum.digest != header.digest {
            return Err(damaged(InstallError::Damaged(
                "its content does not match its header".into(),
            )));
        }
        let size_bytes = self.input.bytes;
        Ok(Checked {
            header,
            rows: sum.rows,
            contents: sum.contents,
            size_bytes,
        })
    }

    /// The chunks. The last item is an error unless the file ends where and as it was written.
    pub(crate) fn chunks(&mut self) -> impl Iterator<Item = io::Result<Vec<u8>>> {
        let mut has_ended = false;
        std::iter::from_fn(move || {
            if has_ended {
                return None;
            }
            let next = match self.next_stored() {
                Ok(Some(object)) if self.is_encrypted() => Some(self.decrypt(&object)),
                Ok(Some(frame)) if self.format == COMPRESSED => Some(decompress(&frame)),
                stored => stored.transpose(),
            };
            has_ended = !matches!(next, Some(Ok(_)));
            next
        })
    }

    fn decrypt(&self, object: &[u8]) -> io::Result<Vec<u8>> {
        let opened = unseal(CHUNK_PATH, object, &self.identities);
        Ok(opened.map_err(|why| altered(&format!("a chunk {why}")))?.0)
    }

    fn next_stored(&mut self) -> io::Result<Option<Vec<u8>>> {
        if self.first.is_some() {
            return Ok(self.first.take());
        }
        let next = next_chunk(&mut self.input);
        (self.progress)(self.input.bytes);
        next
    }
}

fn decompress(frame: &[u8]) -> io::Result<Vec<u8>> {
    inspect::decompress(frame).map_err(|error| altered(&format!("it is altered: {error}")))
}

fn read_header(input: &mut Input) -> io::Result<SnapshotHeader> {
    let length = input.number()?;
    if length > HEADER_BYTES_MAX {
        return Err(altered("its header is too long"));
    }
    let mut header = vec![0; length as usize];
    input.read_exact(&mut header).map_err(truncated)?;
    codec::decode(&header).map_err(|error| altered(&error.to_string()))
}

/// The next chunk; `None` at the end, once the checksum is found to be right.
fn next_chunk(input: &mut Input) -> io::Result<Option<Vec<u8>>> {
    let length = input.number()? as usize;
    if length > CHUNK_BYTES_MAX {
        return Err(altered("it is altered: a chunk is too long"));
    }
    if length > 0 {
        let mut chunk = vec![0; length];
        input.read_exact(&mut chunk).map_err(truncated)?;
        return Ok(Some(chunk));
    }
    let expected = *input.hasher.finalize().as_bytes();
    let mut sum = [0; 32];
    input.read_exact(&mut sum).map_err(truncated)?;
    if sum != expected {
        return Err(altered("it is altered: its checksum does not match"));
    }
    match input.inner.read(&mut [0])? {
        0 => Ok(None),
        _ => Err(altered("it has data after its end")),
    }
}

fn altered(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.to_owned())
}

fn truncated(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => altered("it is truncated"),
        _ => error,
    }
}

/// Hashes what passes.
#[derive(Debug)]
struct Hashing<T> {
    inner: T,
    hasher: blake3::Hasher,
    bytes: u64,
}

impl<T> Hashing<T> {
    fn new(inner: T) -> Self {
        Self {
            inner,
            hasher: blake3::Hasher::new(),
            bytes: 0,
        }
    }
}

impl<T: Write> Hashing<T> {
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.hasher.update(bytes);
        self.bytes += bytes.len() as u64;
        self.inner.write_all(bytes)
    }
}

impl<T: Read> Hashing<T> {
    fn read_exact(&mut self, bytes: &mut [u8]) -> io::Result<()> {
        self.inner.read_exact(bytes)?;
        self.bytes += bytes.len() as u64;
        self.hasher.update(bytes);
        Ok(())
    }

    fn number(&mut self) -> io::Result<u32> {
        let mut bytes = [0; 4];
        self.read_exact(&mut bytes).map_err(truncated)?;
        Ok(u32::from_le_bytes(bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A frame that states a size, and has `blocks` times 128 KiB of zeros (RFC 8878, section 3.1.1).
    fn frame(stated: u64, blocks: usize) -> Vec<u8> {
        let (head, block, last) = ([0x28, 0xb5, 0x2f, 0xfd, 0xe0], [2, 0, 0x10, 0], [1, 0, 0]);
        [
            &head[..],
            &stated.to_le_bytes(),
            &block.repeat(blocks),
            &last,
        ]
        .concat()
    }

    #[test]
    fn a_chunk_is_never_larger_than_it_states_or_than_the_limit() {
        assert_eq!(decompress(&frame(1 << 20, 8)).unwrap().len(), 1 << 20);
        for wrong in [
            frame(1 << 20, 8192),
            frame(1 << 20, 7),
            frame(1 << 30, 8192),
            frame(1 << 20, 8).repeat(2),
        ] {
            assert!(decompress(&wrong).is_err());
        }
    }
}
