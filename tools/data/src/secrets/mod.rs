//! Commands for the plugin `secrets`: `store` makes objects of files, and `pull` mirrors objects to files.

mod beneath;
mod names;
pub(crate) mod pull;
mod seal;
pub(crate) mod store;
