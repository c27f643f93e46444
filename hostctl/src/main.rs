//! The program `hostctl`. Its code is in the library, so that a new commit does not compile all of it again.

#![forbid(unsafe_code)]

fn main() -> std::process::ExitCode {
    hostctl::run(hostd_version::version!())
}
