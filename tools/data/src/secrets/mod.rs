//! Files and the plugin `secrets`: [`store`] makes objects of files, and [`pull`] mirrors objects to files.

mod beneath;
mod names;
pub mod pull;
mod seal;
pub mod store;

pub use names::parse_prefix;
pub use seal::Key;

/// The most reasons that are shown at a time.
const REASONS_MAX: usize = 10;

/// The first of many reasons, and a line with the number of the others.
pub fn first_reasons(all: &[String]) -> impl Iterator<Item = String> {
    let more = (all.len() > REASONS_MAX).then(|| format!("and {} more", all.len() - REASONS_MAX));
    all.iter().take(REASONS_MAX).cloned().chain(more)
}
