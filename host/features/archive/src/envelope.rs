//! The bytes around an object's content. It must not know what the content is, or where it is stored.
//!
//! An object is `hostdarc`, a byte for the format, a byte that is 1 if it is encrypted, a zstd frame or an age file of one,
//! the [`Hashes`] with their number, and a checksum. Format 1, which is only read, lacks the hashes. Every later format has to
//! keep the first two and the last, so that it is never taken for damage.

use std::io::{self, Cursor, Read as _, Write as _};

use age::{DecryptError, Decryptor};
use bytes::Bytes;
use thiserror::Error;
use zstd::bulk::Compressor;
use zstd::zstd_safe::{compress_bound, get_frame_content_size};

use crate::hashes::Hashes;
use crate::keys::{Identities, Recipients};

const MAGIC: &[u8] = b"hostdarc";
const FORMAT: u8 = 2;
const ZSTD_LEVEL: i32 = 1;

/// Limits the memory that a reader needs. Nodes write objects of a few MiB, unless one entry or row is larger.
const CONTENT_BYTES_MAX: u64 = 1 << 30;

/// Content that cannot be compressed grows a little.
pub(crate) const OBJECT_BYTES_MAX: u64 = CONTENT_BYTES_MAX + (16 << 20);

/// Why an object is of no use. It displays as what follows the object's name.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Unreadable {
    /// The store does not have it.
    #[error("is missing")]
    Missing,
    /// It is not what was uploaded under its name.
    #[error("is damaged: {0}")]
    Damaged(String),
    /// It is intact, and no private key was given.
    #[error("is encrypted; name the file with the private key in --backup-identity")]
    Encrypted,
    /// It is intact, and none of the private keys fits.
    #[error(
        "is encrypted for another key; add --backup-identity for a --backup-recipient of that time"
    )]
    WrongKey,
    /// It is intact, and has this format.
    #[error("has the format {0}, which a newer hostd wrote; read it with that version")]
    NewerFormat(u8),
}

fn damaged(how: impl ToString) -> Unreadable {
    Unreadable::Damaged(how.to_string())
}

fn checksum(path: &str, bytes: &[u8]) -> [u8; blake3::OUT_LEN] {
    let mut hasher = blake3::Hasher::new();
    hasher.update(path.as_bytes()).update(&[0]).update(bytes);
    hasher.finalize().into()
}

/// Makes the object for a path: compresses the content, and encrypts it if there are recipients.
pub fn seal(
    path: &str,
    content: &[u8],
    Hashes(hashes): &Hashes,
    recipients: &Recipients,
) -> io::Result<Bytes> {
    if content.len() as u64 > CONTENT_BYTES_MAX {
        let text = format!("{path} would have more than {CONTENT_BYTES_MAX} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, text));
    }
    let encryptor = recipients.encryptor().map_err(io::Error::other)?;
    let mut compressor = Compressor::new(ZSTD_LEVEL)?;
    let mut object = [MAGIC, &[FORMAT, u8::from(encryptor.is_some())]].concat();
    object.reserve(compress_bound(content.len()) + blake3::OUT_LEN);
    if let Some(encryptor) = encryptor {
        let mut writer = encryptor.wrap_output(&mut object)?;
        writer.write_all(&compressor.compress(content)?)?;
        writer.finish()?;
    } else {
        let mut end = Cursor::new(&mut object);
        end.set_position(end.get_ref().len() as u64);
        compressor.compress_to_buffer(content, &mut end)?;
    }
    object.extend(hashes.iter().flat_map(|hash| hash.to_le_bytes()));
    object.extend((hashes.len() as u32).to_le_bytes());
    object.extend(checksum(path, &object));
    Ok(object.into())
}

/// Whether an object can be read without a key.
pub fn is_unencrypted(object: &[u8]) -> bool {
    matches!(object.strip_prefix(MAGIC), Some([1..=FORMAT, 0, ..]))
}

/// The hashes of an object that was [sealed](seal) for this path. That needs no key. A newer format passes, without hashes.
pub fn check(path: &str, object: &[u8]) -> Result<Hashes, Unreadable> {
    Ok(split_hashes(checked(path, object)?)?.1)
}

fn split_hashes(inner: &[u8]) -> Result<(&[u8], Hashes), Unreadable> {
    if inner.first() != Some(&FORMAT) {
        return Ok((inner, Hashes::default()));
    }
    let split = inner.split_last_chunk().and_then(|(rest, count)| {
        let bytes = 8 * u32::from_le_bytes(*count) as usize;
        Some(rest.split_at(rest.len().checked_sub(bytes)?))
    });
    let (rest, hashes) = split.ok_or_else(|| damaged("its hashes are cut"))?;
    let hashes = hashes.as_chunks().0.iter().copied();
    Ok((rest, Hashes(hashes.map(u64::from_le_bytes).collect())))
}

/// What is between the magic and the checksum.
fn checked<'a>(path: &str, object: &'a [u8]) -> Result<&'a [u8], Unreadable> {
    let Some((bytes, sum)) = object.split_last_chunk() else {
        return Err(damaged(format!("it was cut to {} bytes", object.len())));
    };
    let inner = bytes.strip_prefix(MAGIC);
    inner
        .filter(|_| *sum == checksum(path, bytes))
        .ok_or_else(|| damaged("its checksum is wrong, so it was cut, altered or renamed"))
}

/// The content and the hashes of an object that was [sealed](seal) for this path.
pub fn unseal(
    path: &str,
    object: &[u8],
    identities: &Identities,
) -> Result<(Vec<u8>, Hashes), Unreadable> {
    let (inner, hashes) = split_hashes(checked(path, object)?)?;
    let content = match inner {
        [1..=FORMAT, 0, frame @ ..] => decompress(frame),
        [1..=FORMAT, 1, file @ ..] => decompress(&decrypt(file, identities)?),
        [format, ..] if *format > FORMAT => Err(Unreadable::NewerFormat(*format)),
        _ => Err(damaged("its header is invalid")),
    };
    Ok((content?, hashes))
}

fn decrypt(file: &[u8], identities: &Identities) -> Result<Vec<u8>, Unreadable> {
    if identities.is_empty() {
        return Err(Unreadable::Encrypted);
    }
    let reader = Decryptor::new_buffered(file).and_then(|file| file.decrypt(identities.keys()));
    let mut reader = reader.map_err(|error| match error {
        DecryptError::NoMatchingKeys => Unreadable::WrongKey,
        _ => damaged("its encryption header is invalid"),
    })?;
    let mut frame = Vec::with_capacity(file.len());
    reader.read_to_end(&mut frame).map_err(damaged)?;
    Ok(frame)
}

fn decompress(frame: &[u8]) -> Result<Vec<u8>, Unreadable> {
    match get_frame_content_size(frame) {
        Ok(Some(bytes)) if bytes <= CONTENT_BYTES_MAX => {
            zstd::bulk::decompress(frame, bytes as usize).map_err(damaged)
        }
        _ => Err(damaged("the size of its content is invalid")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::tests::{classic, identities, post_quantum};

    const CONTENT: &[u8] = b"the password is hunter2";

    fn seal(path: &str, content: &[u8], recipients: &Recipients) -> io::Result<Bytes> {
        super::seal(path, content, &Hashes(vec![0, 7]), recipients)
    }

    fn unseal(path: &str, object: &[u8], keys: &Identities) -> Result<Vec<u8>, Unreadable> {
        Ok(super::unseal(path, object, keys)?.0)
    }

    fn with_checksum(inner: &[u8]) -> Vec<u8> {
        let bytes = [b"hostdarc", inner].concat();
        let sum = blake3::hash(&[b"a/b\0", &bytes[..]].concat());
        [&bytes[..], sum.as_bytes()].concat()
    }

    #[test]
    fn content_is_compressed_and_read_again() {
        for content in [&b""[..], CONTENT, &CONTENT.repeat(50_000)] {
            let object = seal("a/b", content, &Recipients::default()).unwrap();
            assert!(object.len() < 1000);
            assert_eq!(
                unseal("a/b", &object, &Identities::default()).unwrap(),
                content
            );
        }
    }

    #[test]
    fn each_recipient_reads_and_nobody_else() {
        for pair in [classic, post_quantum] {
            let ((first, one), (second, other), (stranger, _)) = (pair(), pair(), pair());
            let object = seal("a/b", CONTENT, &Recipients::parse(&[one, other]).unwrap()).unwrap();
            assert!(!object.windows(7).any(|bytes| bytes == b"hunter2"));
            assert_eq!(check("a/b", &object), Ok(Hashes(vec![0, 7])));
            let read = |keys: &str| unseal("a/b", &object, &identities(keys).unwrap());
            assert_eq!(read(&first).unwrap(), CONTENT);
            assert_eq!(read(&format!("{stranger}\n{second}")).unwrap(), CONTENT);
            assert_eq!(read(&stranger), Err(Unreadable::WrongKey));
            assert_eq!(
                unseal("a/b", &object, &Identities::default()),
                Err(Unreadable::Encrypted)
            );
        }
    }

    #[test]
    fn every_cut_changed_byte_and_new_name_is_found_without_a_key() {
        for keys in [&[][..], &[classic().1]] {
            let object = seal("a/b", CONTENT, &Recipients::parse(keys).unwrap()).unwrap();
            let assert_damaged = |path, object: &[u8]| {
                let error = check(path, object).unwrap_err();
                assert!(matches!(error, Unreadable::Damaged(_)), "{error}");
                assert_eq!(unseal(path, object, &Identities::default()), Err(error));
            };
            assert_damaged("a/c", &object);
            assert_damaged("a/b", &[&object[..], b"\n"].concat());
            for at in 0..object.len() {
                assert_damaged("a/b", &object[..at]);
                let mut changed = object.to_vec();
                changed[at] ^= 2;
                assert_damaged("a/b", &changed);
            }
        }
    }

    #[test]
    fn the_format_is_fixed_and_a_newer_one_is_no_damage() {
        let read = |inner: &[u8]| unseal("a/b", &with_checksum(inner), &Identities::default());
        // A frame that declares its size, with one raw block.
        let declaring = |size: u64| {
            [
                b"\x01\0\x28\xb5\x2f\xfd\xe0",
                &size.to_le_bytes()[..],
                b"\x11\0\0hi",
            ]
            .concat()
        };
        assert_eq!(read(&declaring(2)).unwrap(), b"hi");
        assert!(matches!(read(&declaring(1)), Err(Unreadable::Damaged(_))));
        assert_eq!(
            read(&declaring(CONTENT_BYTES_MAX + 1)),
            Err(damaged("the size of its content is invalid"))
        );
        let second = [b"\x02", &declaring(2)[1..], b"\x09\0\0\0\0\0\0\0\x01\0\0\0"].concat();
        assert_eq!(read(&second).unwrap(), b"hi");
        assert_eq!(check("a/b", &with_checksum(&second)), Ok(Hashes(vec![9])));
        assert_eq!(
            read(b"\x02\0\x01\0\0\0"),
            Err(damaged("its hashes are cut"))
        );
        assert_eq!(read(b"\x03new"), Err(Unreadable::NewerFormat(3)));
        assert_eq!(
            check("a/b", &with_checksum(b"\x03new")),
            Ok(Hashes::default())
        );
    }
}
