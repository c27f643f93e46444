//! The invariants that a plugin declares. They are not part of [`Schema`](crate::Schema): no client can call them.

use std::collections::BTreeSet;

use hostd_protocol::text::shortened;
use serde::{Deserialize, Serialize};

use crate::SCHEMA_BYTES_MAX;

/// A named read that fails with a message if the state is wrong.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Invariant {
    /// Its name.
    pub name: String,
    /// What it states; may be empty.
    #[serde(default)]
    pub summary: String,
    /// The table of which it checks each row, if it has that form.
    pub table: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Document {
    invariants: Vec<Invariant>,
}

impl Invariant {
    /// Those in a plugin's export `schema`, which is empty if it has none.
    pub fn all_in(exported: &str) -> Result<Vec<Self>, String> {
        if exported.is_empty() || exported.len() > SCHEMA_BYTES_MAX {
            return Ok(Vec::new());
        }
        let Document { invariants } = serde_json::from_str(exported)
            .map_err(|error| format!("the invariants are malformed: {error}"))?;
        let mut names = BTreeSet::new();
        for Self { name, .. } in &invariants {
            let shown = shortened(name, 64);
            if name.is_empty() || name.contains(char::is_control) {
                return Err("an invariant needs a name without control characters".into());
            }
            // Commands take `_` for `-`.
            if !names.insert(name.replace('_', "-")) {
                return Err(format!("two invariants have the name {shown}; rename one"));
            }
        }
        Ok(invariants)
    }

    /// What the plugin gets in place of a command's name. No command can have this name.
    pub fn command(&self) -> String {
        format!("invariant:{}", self.name)
    }
}
