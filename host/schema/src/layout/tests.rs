//! Layouts against the decoder.
