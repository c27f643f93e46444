//! Watches of the changes that this node applies.
//!
//! The apply thread passes every change to the `hub` once queries can see it. The hub has one list of limited size,
//! which all watchers read with their own cursors. So a watcher has no queue, and a slow one costs the others nothing.
//! An `index` of prefixes finds the watchers that a change is for, and only these are woken. [`Watching`] is one
//! complete watch: the initial snapshot if that was requested, then changes and progress.
//!
//! This module must not know who the watchers are, or what a key means to its plugin.

mod hub;
mod index;
mod watching;

pub(crate) use hub::Hub;
pub use watching::Watching;
