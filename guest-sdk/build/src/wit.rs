//! The plugin world: the files of `wit/`, which are part of this program.

use anyhow::Result;
use wasmparser::{Parser, Payload};
use wit_parser::{Resolve, SourceMap, WorldId, WorldKey};

/// Each file's name and its text.
pub const FILES: &[(&str, &str)] = &[
    ("caller.wit", include_str!("../../../wit/caller.wit")),
    ("calls.wit", include_str!("../../../wit/calls.wit")),
    ("claims.wit", include_str!("../../../wit/claims.wit")),
    ("clock.wit", include_str!("../../../wit/clock.wit")),
    ("databases.wit", include_str!("../../../wit/databases.wit")),
    ("deadlines.wit", include_str!("../../../wit/deadlines.wit")),
    ("events.wit", include_str!("../../../wit/events.wit")),
    ("hashes.wit", include_str!("../../../wit/hashes.wit")),
    ("indexes.wit", include_str!("../../../wit/indexes.wit")),
    ("log.wit", include_str!("../../../wit/log.wit")),
    ("logins.wit", include_str!("../../../wit/logins.wit")),
    (
        "migrations.wit",
        include_str!("../../../wit/migrations.wit"),
    ),
    ("outbox.wit", include_str!("../../../wit/outbox.wit")),
    ("pending.wit", include_str!("../../../wit/pending.wit")),
    ("queries.wit", include_str!("../../../wit/queries.wit")),
    ("random.wit", include_str!("../../../wit/random.wit")),
    ("relations.wit", include_str!("../../../wit/relations.wit")),
    ("settings.wit", include_str!("../../../wit/settings.wit")),
    ("state.wit", include_str!("../../../wit/state.wit")),
    ("tables.wit", include_str!("../../../wit/tables.wit")),
    ("timer.wit", include_str!("../../../wit/timer.wit")),
    ("triggers.wit", include_str!("../../../wit/triggers.wit")),
    ("typed.wit", include_str!("../../../wit/typed.wit")),
    ("types.wit", include_str!("../../../wit/types.wit")),
    ("world.wit", include_str!("../../../wit/world.wit")),
    ("zones.wit", include_str!("../../../wit/zones.wit")),
];

/// The world with only what every plugin needs.
pub const MINIMAL: &str = "plugin";

/// The world with all imports and exports.
pub const FULL: &str = "full-plugin";

/// The files, read, and one of their worlds: [`MINIMAL`] or [`FULL`].
pub fn parsed(world: &str) -> (Resolve, WorldId) {
    let mut sources = SourceMap::new();
    for &(path, text) in FILES {
        sources.push_str(path, text);
    }
    let mut resolve = Resolve::default();
    let group = sources
        .parse()
        .unwrap_or_else(|(_, error)| panic!("the files of wit/ are valid: {error:?}"));
    let package = resolve.push_group(group).expect("wit/ refers to nothing");
    let world = resolve
        .select_world(&[package], Some(world))
        .expect("wit/world.wit has the world");
    (resolve, world)
}

/// The world [`FULL`] with only the exports that a core module has.
pub fn for_exports(module: &[u8]) -> Result<(Resolve, WorldId)> {
    let mut present = Vec::new();
    for payload in Parser::new(0).parse_all(module) {
        if let Payload::ExportSection(section) = payload? {
            for export in section {
                present.push(WorldKey::Name(export?.name.into()));
            }
        }
    }
    let (mut resolve, world) = parsed(FULL);
    let exports = &mut resolve.worlds[world].exports;
    exports.retain(|name, _| present.contains(name));
    Ok((resolve, world))
}
