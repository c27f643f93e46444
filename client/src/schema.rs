//! Schemas of plugins, the rows of their tables, and checks of upgrades.

use hostd_protocol::rows::sizes::TableSize;
use hostd_protocol::{
    CallError, Candidate, Consistency, Request, Response, TablePage, TableQuery, UpgradeCheck,
};
use hostd_schema::{Report, Schema};

use crate::client::check_component_size;
use crate::{Client, failure};

impl Client {
    /// The schema of a running plugin.
    pub async fn schema(
        &self,
        plugin: &str,
        consistency: Consistency,
    ) -> Result<Schema, CallError> {
        Ok(self.schema_with_correction(plugin, consistency).await?.0)
    }

    /// As [`Client::schema`], with the nanoseconds to add to a `time` in a reply to get its date.
    pub async fn schema_with_correction(
        &self,
        plugin: &str,
        consistency: Consistency,
    ) -> Result<(Schema, i64), CallError> {
        let answer = self.schema_answer(plugin, consistency).await?;
        let correction = answer["time_correction_ns"].as_i64();
        let correction = correction.ok_or_else(failure::unexpected)?;
        let schema = serde_json::from_value(answer).map_err(|_| failure::unexpected())?;
        Ok((schema, correction))
    }

    /// Whether a call of a running plugin sees what earlier ones have left in its memory. Otherwise each starts from the same
    /// memory.
    pub async fn keeps_memory(&self, plugin: &str) -> Result<bool, CallError> {
        let answer = self.schema_answer(plugin, Consistency::Stale).await?;
        Ok(answer["keeps_memory"] != false)
    }

    async fn schema_answer(
        &self,
        plugin: &str,
        consistency: Consistency,
    ) -> Result<serde_json::Value, CallError> {
        let request = Request::Schema {
            plugin: plugin.to_owned(),
            consistency,
        };
        match self.ask(request).await? {
            Response::Schema(json) => {
                serde_json::from_str(&json).map_err(|_| failure::unexpected())
            }
            _ => Err(failure::unexpected()),
        }
    }

    /// A page of a table's rows. For the next page, set [`TableQuery::after`] to [`TablePage::next`].
    pub async fn rows(&self, query: TableQuery) -> Result<TablePage, CallError> {
        match self.ask(Request::Rows(Box::new(query))).await? {
            Response::Rows(page) => Ok(page),
            _ => Err(failure::unexpected()),
        }
    }

    /// The rows and bytes of a plugin's tables, for admins. While the node counts them for the first time, it answers
    /// after a second without some figures.
    pub async fn table_sizes(&self, plugin: &str) -> Result<Vec<TableSize>, CallError> {
        let plugin = plugin.to_owned();
        match self.ask(Request::TableSizes { plugin }).await? {
            Response::TableSizes(sizes) => Ok(sizes),
            _ => Err(failure::unexpected()),
        }
    }

    /// What would change for callers and for stored data if a version were activated. Waits for the compilation as
    /// [`Client::activate`] does.
    pub async fn check_upgrade(
        &self,
        candidate: Candidate,
        progress: impl FnMut(&str),
    ) -> Result<UpgradeCheck<Report>, CallError> {
        if let Candidate::Component(component) = &candidate {
            check_component_size(component)?;
        }
        let request = Request::CheckUpgrade {
            candidate,
            timeout_ms: 0,
        };
        let Response::UpgradeCheck(check) = self.ask_compiling(request, progress).await? else {
            return Err(failure::unexpected());
        };
        Ok(UpgradeCheck {
            report: serde_json::from_str(&check.report).map_err(|_| failure::unexpected())?,
            plugin: check.plugin,
            version: check.version,
            tables: check.tables,
        })
    }
}
