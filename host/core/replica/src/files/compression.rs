//! Compresses the chunks of snapshots, in files and between nodes. Each becomes one zstd frame that states its size.

use std::io;

use super::spool::CHUNK_BYTES_MAX;

const ZSTD_LEVEL: i32 = 1;

/// Makes one frame of a chunk.
pub fn compress(chunk: &[u8]) -> io::Result<Vec<u8>> {
    let mut frame = zstd::bulk::compress(chunk, ZSTD_LEVEL)?;
    // It has the capacity of the whole chunk, and a sender limits the frames that it keeps by their lengths.
    frame.shrink_to_fit();
    Ok(frame)
}

/// Decompresses in one pass, so zstd needs no window, and writes no more than the stated size.
pub fn decompress(frame: &[u8]) -> io::Result<Vec<u8>> {
    let size = zstd::zstd_safe::get_frame_content_size(frame)
        .ok()
        .flatten();
    let size = size.filter(|size| *size <= CHUNK_BYTES_MAX as u64);
    let size = size.ok_or_else(|| io::Error::other("a chunk has no valid size"))?;
    zstd::bulk::decompress(frame, size as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_compressed_chunk_takes_little_memory() {
        let chunk = vec![7; 256 << 10];
        let frame = compress(&chunk).unwrap();
        assert!(frame.capacity() < 1 << 10);
        assert_eq!(decompress(&frame).unwrap(), chunk);
    }
}
