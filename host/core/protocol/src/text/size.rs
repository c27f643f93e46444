//! Reads and shows sizes as people write them.

use bytesize::ByteSize;

/// Reads a size or another number: `1048576`, `1MiB`, `1.5 GiB`. K, M, G, T and P are powers of 1000, Ki, Mi, Gi, Ti and Pi
/// of 1024, each with or without B.
///
/// # Errors
/// Says what to write instead.
pub fn size(text: &str) -> Result<u64, String> {
    let size = text.trim().parse::<ByteSize>().ok();
    // What is too large for 64 bits becomes the largest number.
    size.map(|size| size.as_u64())
        .filter(|bytes| *bytes < u64::MAX)
        .ok_or_else(|| format!("{text:?} is not a size; write one such as 32MiB"))
}

/// A size in the largest fitting unit, such as `1.5 MiB`.
pub fn show_size(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["B", "KiB", "MiB", "GiB", "TiB"];
    let mut value = bytes as f64;
    let mut unit = 0;
    while value >= 1024.0 && unit + 1 < UNITS.len() {
        value /= 1024.0;
        unit += 1;
    }
    if unit == 0 {
        format!("{bytes} B")
    } else {
        format!("{value:.1} {}", UNITS[unit])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_shown_in_the_largest_unit() {
        assert_eq!(show_size(0), "0 B");
        assert_eq!(show_size(1_023), "1023 B");
        assert_eq!(show_size(1_536), "1.5 KiB");
        assert_eq!(show_size(3 << 20), "3.0 MiB");
        assert_eq!(show_size(u64::MAX), "16777216.0 TiB");
    }

    #[test]
    fn sizes_have_the_usual_units() {
        for (text, bytes) in [
            ("0", 0),
            ("1024", 1024),
            ("1125899906842624", 1 << 50),
            ("1k", 1000),
            ("1K", 1000),
            ("32M", 32_000_000),
            ("32 MB", 32_000_000),
            ("1G", 1_000_000_000),
            ("4KiB", 4 << 10),
            ("32Mi", 32 << 20),
            ("32MiB", 32 << 20),
            ("32mib", 32 << 20),
            ("1.5 GiB", 3 << 29),
            ("2TiB", 2 << 40),
            ("1PiB", 1 << 50),
        ] {
            assert_eq!(size(text), Ok(bytes), "{text:?}");
        }
        for bad in [
            "",
            "M",
            "-1",
            "32 apples",
            "1,5GiB",
            "99999999999999999999",
            "99999999999G",
        ] {
            assert!(size(bad).is_err(), "{bad:?}");
        }
    }
}
