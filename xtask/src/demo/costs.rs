//! What it costs to compile each crate of the demo, to tell how far a build is. The figures come from `cargo build --timings`;
//! only their proportions matter, so they may be a little out of date.

/// Seconds for crates that take long, in order of their names.
const SECONDS: [(&str, f64); 23] = [
    ("cranelift_assembler_x64", 8.0),
    ("cranelift_codegen", 28.0),
    ("hostctl", 10.0),
    ("hostd", 7.0),
    ("hostd_backup", 2.0),
    ("hostd_data", 7.0),
    ("hostd_gateway", 8.0),
    ("hostd_kernel", 7.0),
    ("hostd_machine", 7.0),
    ("hostd_protocol", 7.0),
    ("hostd_replay", 3.5),
    ("hostd_replica", 18.0),
    ("hostd_schema", 7.0),
    ("libsqlite3_sys", 6.0),
    ("object_store", 5.0),
    ("openraft", 8.0),
    ("pulley_interpreter", 6.0),
    ("redb", 5.0),
    ("wasmparser", 7.0),
    ("wasmtime", 10.0),
    ("wasmtime_environ", 9.0),
    ("wasmtime_internal_cranelift", 5.0),
    ("zstd_sys", 8.0),
];

/// Seconds for each of the others.
const OTHERS: f64 = 0.5;

/// Seconds for everything.
const ALL: f64 = 470.0;

/// What everything costs.
pub(super) fn all() -> f64 {
    ALL
}

/// What a crate costs.
pub(super) fn seconds(name: &str) -> f64 {
    let place = SECONDS.binary_search_by(|(known, _)| (*known).cmp(name));
    place.map_or(OTHERS, |place| SECONDS[place].1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crates_are_found_by_name() {
        assert!(SECONDS.is_sorted_by_key(|(name, _)| name));
        assert!(seconds("cranelift_codegen") > 20.0);
        assert!(seconds("itoa") < 2.0);
    }
}
