//! A command or a handler as one version of a plugin ran it.

use std::sync::Arc;

use hostd_machine::{CallRecord, Catalogue};
use hostd_protocol::{LogLine, Outcome, Revision};
use hostd_schema::Schema;

use super::inner;
use super::words::shown_outcome;

/// A call as one version ran it.
pub(crate) struct Run {
    pub(crate) record: CallRecord,
    pub(crate) term: u64,
    /// The plugins at that time. They say how its rows are decoded, and what is secret.
    pub(crate) plugins: Arc<Catalogue>,
    pub(crate) keys: Keys,
}

/// The form of a plugin's keys in the effects of a run.
pub(crate) enum Keys {
    AsWritten,
    /// As the migration of the plugin's next version, which has this schema, has converted them.
    Converted(String, Arc<Schema>),
    /// As written, but this plugin's next version stores them differently. With the reason why they are not converted.
    Unconverted(String, String),
}

impl Run {
    pub(crate) fn revision(&self) -> Revision {
        Revision {
            index: self.record.index,
            position: self.record.offset,
        }
    }

    /// The fuel of a plugin's part in the run.
    pub(crate) fn fuel_of(&self, plugin: &str) -> u64 {
        if self.record.plugin.as_deref() == Some(plugin) {
            return self.record.fuel;
        }
        let nested = self.record.nested.iter();
        let own = nested.filter(|call| inner::callee(call) == plugin);
        own.map(|call| call.fuel).sum()
    }

    pub(crate) fn line(&self, outcome: Option<Outcome>) -> LogLine {
        let record = &self.record;
        LogLine {
            index: record.index,
            offset: record.offset,
            term: self.term,
            time: Some(record.time),
            logged: inner::logged(&self.plugins, record),
            fuel: outcome.is_some().then_some(record.fuel),
            outcome,
        }
    }

    /// Its line with its outcome, without secrets.
    pub(crate) fn shown(&self) -> LogLine {
        self.line(Some(shown_outcome(self.outcome(), self.has_secret())))
    }

    /// Whether its outcome and its writes can contain a secret argument, reply or context.
    pub(crate) fn has_secret(&self) -> bool {
        inner::has_secret(&self.plugins, &self.record)
    }

    /// The outcome without secret fields.
    pub(crate) fn outcome(&self) -> Outcome {
        inner::outcome(&self.plugins, &self.record)
    }

    /// The schema that decodes the keys of a plugin in its effects.
    pub(crate) fn schema_of(&self, plugin: &str) -> Option<&Schema> {
        match &self.keys {
            Keys::Converted(name, schema) if name == plugin => Some(schema),
            _ => self.plugins.schema(plugin).map(Arc::as_ref),
        }
    }
}
