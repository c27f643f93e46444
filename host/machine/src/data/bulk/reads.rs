//! Lists the kept rows.

use hostd_protocol::TimeNs;
use hostd_protocol::rows::bulk::Kept;

use crate::view::View;

impl View {
    /// The rows that are kept beside tables, the oldest first.
    pub fn kept_rows(&self) -> Vec<Kept> {
        let all = self.kept.entries.values().filter_map(|entry| {
            let installed = self.catalogue.by_id(entry.plugin)?;
            // Only whole key spaces are counted.
            let sizes = entry.tables.iter().map(|table| {
                let is_shared = installed.databases[entry.database].has_space(table.space)
                    || self.kept.tables_in(table.space) > 1;
                (!is_shared).then(|| self.usage.get(&table.space).map_or(0, |it| it.bytes))
            });
            Some(Kept {
                id: entry.id,
                kind: entry.kind,
                plugin: installed.names[entry.database].to_string(),
                tables: entry.tables.iter().map(|it| it.name.clone()).collect(),
                import: entry.import,
                bytes: sizes.sum(),
                expires: entry.expires.saturating_add_signed(self.dates.correction()),
            })
        });
        all.collect()
    }

    /// Whether [`hostd_protocol::Command::Work`] would discard kept rows at this time.
    pub fn has_expired_rows(&self, now: TimeNs) -> bool {
        self.kept.entries.values().any(|it| it.expires <= now)
    }
}
