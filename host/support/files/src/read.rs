//! Reads files up to a limit. Somebody can name a wrong file, such as a disk image, and it must not fill the memory.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

/// Most bytes of a text file that people write: a configuration, certificates, a password.
pub const TEXT_BYTES_MAX: u64 = 16 << 20;

/// Reads a file of at most `bytes_max` bytes.
///
/// # Errors
/// The file cannot be read, or is larger ([`ErrorKind::FileTooLarge`]).
pub fn read(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    read_from(File::open(path)?, bytes_max)
}

/// Reads `source` to its end, such as standard input, if that is at most `bytes_max` bytes.
///
/// # Errors
/// As [`read()`]. At most one byte too many is read.
pub fn read_from(source: impl Read, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    source
        .take(bytes_max.saturating_add(1))
        .read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        let most = match bytes_max >> 20 {
            mib if mib << 20 == bytes_max && mib > 0 => format!("{mib} MiB"),
            _ => format!("{bytes_max} bytes"),
        };
        let message = format!("it has more than {most}, the most that can be used");
        return Err(io::Error::new(ErrorKind::FileTooLarge, message));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_up_to_the_limit() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        std::fs::write(&path, "1234").unwrap();
        assert_eq!(read(&path, 4).unwrap(), b"1234");
        let refused = read(&path, 3).unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::FileTooLarge);
        assert_eq!(
            refused.to_string(),
            "it has more than 3 bytes, the most that can be used"
        );
    }

    #[test]
    fn an_endless_source_is_refused() {
        let refused = read_from(io::repeat(b'x'), 1 << 20)
            .unwrap_err()
            .to_string();
        assert!(refused.contains("more than 1 MiB"), "{refused}");
    }
}
