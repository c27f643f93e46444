//! What the program logs, and how. A node itself only uses `tracing`.

use clap::ValueEnum;

use super::flags::flags;
use crate::values;

/// The least important messages that are logged. The aliases are those of the systems that hostd replaces.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum LogLevel {
    /// Nothing but the reason why the process ends.
    #[value(aliases = ["silent", "quiet"])]
    Off,
    /// Errors that need an operator.
    Error,
    /// Problems that need an operator soon.
    #[value(aliases = ["warning"])]
    Warn,
    /// Important events.
    #[default]
    #[value(aliases = ["notice"])]
    Info,
    /// Details of what the node does.
    #[value(aliases = ["verb", "verbose"])]
    Debug,
    /// All details, for developers.
    Trace,
}

/// How to log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// Lines for people.
    #[default]
    Text,
    /// One JSON object a line.
    Json,
}

flags! {
    LogFlags, "Logging" {
        /// Log level: off, error, warn, info, debug or trace [default: info]
        #[arg(
            short,
            long,
            value_name = "LEVEL",
            env = "HOSTD_LOG_LEVEL",
            ignore_case = true
        )]
        #[serde(deserialize_with = "values::de::choice")]
        pub(crate) log_level: Option<LogLevel>,

        /// Log format: text or json [default: text]
        #[arg(
            long,
            value_name = "FORMAT",
            env = "HOSTD_LOG_FORMAT",
            ignore_case = true
        )]
        #[serde(deserialize_with = "values::de::choice")]
        pub(crate) log_format: Option<LogFormat>,
    }
}
