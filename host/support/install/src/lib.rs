//! What `hostd` and `hostctl` share as installed programs: finding files that come with them, and writing man pages and
//! shell completion for packages, and errors about the command line.

#![forbid(unsafe_code)]

mod escape;
mod pages;
mod shipped;

pub use escape::escaped;
pub use pages::{InstallFiles, install_files};
pub use shipped::{Location, UnknownPlugin, locate_plugin};
