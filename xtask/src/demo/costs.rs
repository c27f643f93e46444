//! What it costs to compile each crate of the demo, to tell how far a build is. The figures come from `cargo build --timings`;
//! only their proportions matter, so they may be a little out of date.

/// Seconds for crates that take long, in order of their names.
const SECONDS: [(&str, f64); 23] = [
    ("cranelift_assembler_x64", 23.0),
    ("cranelift_codegen", 250.0),
    ("hostctl", 18.0),
    ("hostd", 40.0),
    ("hostd_backup", 10.0),
    ("hostd_codegen", 3.0),
    ("hostd_data", 12.0),
    ("hostd_gateway", 20.0),
    ("hostd_machine", 19.0),
    ("hostd_protocol", 9.0),
    ("hostd_replica", 33.0),
    ("hostd_schema", 9.0),
    ("hostd_store", 7.0),
    ("openraft", 25.0),
    ("pulley_interpreter", 11.0),
    ("quinn_proto", 15.0),
    ("redb", 34.0),
    ("rustls", 25.0),
    ("tokio", 16.0),
    ("wasmparser", 26.0),
    ("wasmtime", 88.0),
    ("wasmtime_environ", 47.0),
    ("wasmtime_internal_cranelift", 38.0),
];

/// Seconds for each of the others.
const OTHERS: f64 = 0.9;

/// Seconds for everything.
const ALL: f64 = 1280.0;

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
        assert!(seconds("cranelift_codegen") > 50.0);
        assert!(seconds("itoa") < 2.0);
    }
}
