//! Certificates on disk and in handshakes.

mod directory;
mod handshake;
