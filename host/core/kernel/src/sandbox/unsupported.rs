//! What Rust's standard library lacks in a plugin, and what to use instead.
//!
//! Rust compiles calls of `std::time` and the like for plugins, too. They panic when they run, and the text of the panic
//! names neither hostd nor a way out.

const CLOCK: &str = "std::time has no clock in a plugin; use ctx.now(), or ctx.system_time(ctx.now()) for chrono, time and uuid";
const SYSTEM: &str = "std has no files, threads, processes or environment variables in a plugin; pass what it needs as \
                      arguments, or keep it in the state";

/// Texts of std's panics and errors (`library/std/src/sys/*/unsupported.rs`), with what to do instead.
const INSTEAD: [(&str, &str); 4] = [
    ("time not implemented on this platform", CLOCK),
    ("no filesystem on this platform", SYSTEM),
    ("no pids on this platform", SYSTEM),
    ("not supported on this platform", SYSTEM),
];

/// What to do instead, if a plugin's error message is due to one of these.
pub(super) fn instead(message: &str) -> Option<&'static str> {
    let known = INSTEAD.iter().find(|(text, _)| message.contains(text));
    known.map(|(_, instead)| *instead)
}

/// What to do instead for each text that a component has. It has the text of a panic only if some of its code can reach
/// it.
pub(super) fn warnings(component: &[u8]) -> Vec<&'static str> {
    let has = |text: &str| {
        let mut places = component.windows(text.len());
        places.any(|place| place == text.as_bytes())
    };
    let mut warnings: Vec<&str> = INSTEAD
        .iter()
        .filter(|(text, _)| has(text))
        .map(|(_, instead)| *instead)
        .collect();
    warnings.dedup();
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_of_std_is_explained() {
        let panic = "panicked at library/std/src/sys/time/unsupported.rs:13:9: time not implemented on this platform";
        assert_eq!(instead(panic), Some(CLOCK));
        let error =
            "called `Result::unwrap()` on an `Err` value: operation not supported on this platform";
        assert_eq!(instead(error), Some(SYSTEM));
        assert_eq!(instead("panicked at src/lib.rs:1:1: as asked"), None);
    }

    #[test]
    fn each_warning_is_given_once() {
        let component = b"\0asm\x0dno pids on this platformno filesystem on this platform\xff";
        assert_eq!(warnings(component), [SYSTEM]);
        assert!(warnings(b"\0asm\x0d").is_empty());
    }
}
