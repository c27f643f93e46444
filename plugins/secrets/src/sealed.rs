//! Keeps clear text out of directories whose objects are sealed (encrypted by `hostctl store --seal`).
//!
//! The map `sealed` has the prefixes of such directories. A row counts only while there is a sealed object below it.

use std::collections::BTreeSet;

use hostd_sdk::prelude::*;

use crate::tree::OBJECTS;

const SEALED: &str = "sealed";

/// The beginning of a sealed object's tag, and of its bytes.
const TAG: &str = "sealed:";
const HEADER: &[u8] = b"age-encryption.org/";

/// Marks the directory with this prefix.
pub(crate) fn mark(ctx: &Context, prefix: &str) {
    ctx.map::<String, ()>(SEALED).insert(prefix, &());
}

/// Checks the objects that one command stores.
#[derive(Default)]
pub(crate) struct Guard<'a> {
    /// Prefixes of the directories that were found to take clear text. A command can store a thousand objects in one.
    open: BTreeSet<&'a str>,
}

impl<'a> Guard<'a> {
    /// Refuses an object in clear text that would replace a sealed one, or be in a sealed directory.
    pub(crate) fn admit(
        &mut self,
        ctx: &Context,
        path: &'a str,
        bytes: &[u8],
        tag: &str,
    ) -> Result<()> {
        let mut prefixes = path.match_indices('/').map(|(at, _)| &path[..=at]);
        if tag.starts_with(TAG) && bytes.starts_with(HEADER) {
            prefixes.next_back().inspect(|prefix| mark(ctx, prefix));
            self.open.clear();
            return Ok(());
        }
        let refuse = |sealed: &str| {
            let message = format!(
                "{sealed} is sealed, so {path} cannot be stored in clear text; use `hostctl store --seal`, or remove the \
                 sealed objects first"
            );
            Err(Rejection::new("sealed", message))
        };
        for prefix in prefixes {
            if self.open.insert(prefix) && is_sealed_directory(ctx, prefix) {
                return refuse(prefix);
            }
        }
        let old = ctx.map::<String, String>(OBJECTS).get(path);
        if old.is_some_and(|old| is_sealed(&old)) {
            return refuse(path);
        }
        if tag.starts_with(TAG) {
            let message = format!("{path} has the tag of a sealed object, but is not encrypted");
            return Err(Rejection::invalid_argument(message));
        }
        Ok(())
    }
}

fn is_sealed_directory(ctx: &Context, prefix: &str) -> bool {
    let mut below = ctx.map::<String, String>(OBJECTS).starting_with(prefix);
    let marks = ctx.map::<String, ()>(SEALED);
    if !marks.contains(prefix) {
        // The plugin of hostd 0.6.0 made no marks. There, the first object stands for its directory.
        let first = below.limit(1).next();
        return first
            .is_some_and(|(path, it)| is_sealed(&it) && !path[prefix.len()..].contains('/'));
    }
    let has_sealed = below.any(|(_, shown)| is_sealed(&shown));
    if !has_sealed {
        marks.remove(prefix);
    }
    has_sealed
}

/// `shown` is an object's row in [`OBJECTS`].
fn is_sealed(shown: &str) -> bool {
    shown
        .split(' ')
        .nth(3)
        .is_some_and(|tag| tag.starts_with(TAG))
}
