//! The macros of `hostd-planted`. Most crates of the host wait for this one, so it has no dependencies.

#![forbid(unsafe_code)]

#[cfg(feature = "planted")]
mod declarations;
#[cfg(feature = "planted")]
mod expand;

use proc_macro::TokenStream;

/// Marks a function that the named bugs of `host/support/planted/bugs.txt` patch: `#[hostd_planted::site("skip-sync")]`.
///
/// With the feature `planted`, the function gets a patched copy of its body for each bug, which runs instead while
/// that bug is on. A patch that does not fit is a compile error. Without the feature, the function stays as it is.
#[proc_macro_attribute]
#[cfg_attr(not(feature = "planted"), expect(unused_variables))]
pub fn site(names: TokenStream, function: TokenStream) -> TokenStream {
    #[cfg(feature = "planted")]
    match expand::site(names, function.clone()) {
        // Clippy sees the code as it is released, so it reports what only a bug uses.
        Ok(_) if cfg!(clippy) => {}
        Ok(patched) => return patched,
        Err(problem) => return [expand::error(&problem), function].into_iter().collect(),
    }
    function
}

/// All bugs, as a `&[hostd_planted::Bug]`; none without the feature `planted`.
///
/// It is a compile error if a patched function is gone or lacks its attribute. Cargo repeats this check after each
/// change only in a crate that depends on all patched crates, as the simulator does.
#[proc_macro]
pub fn bugs(_: TokenStream) -> TokenStream {
    #[cfg(feature = "planted")]
    return expand::bugs().unwrap_or_else(|problem| expand::error(&problem));
    #[cfg(not(feature = "planted"))]
    "&[]".parse().expect("this is Rust")
}
