//! Problems of plugin files: a code for programs, and a message and advice for people.

use hostd_machine::{DescriptionProblem, PluginError};
use hostd_protocol::cause::RejectionCause;
use hostd_protocol::{Rejection, RejectionCode};
use hostd_query::QueryProblem;
use serde::Serialize;

/// One thing that is wrong.
#[derive(Debug, Serialize)]
pub(super) struct Problem {
    pub(super) code: &'static str,
    pub(super) message: String,
    /// What to do about it.
    pub(super) advice: String,
    /// Set if it is about a declared query.
    #[serde(skip)]
    pub(super) query: Option<Box<QueryProblem>>,
}

impl Problem {
    pub(super) fn too_large(what: &str, bytes: u64, bytes_max: u64) -> Self {
        Self {
            code: "too_large",
            message: format!("{what} has {bytes} bytes; a plugin may have {bytes_max}"),
            advice: "remove dependencies and tables that it does not need, and do not build it with --debug"
                .into(),
            query: None,
        }
    }

    /// Function types that differ from those of the plugin world.
    pub(super) fn wrong_type(message: String) -> Self {
        Self {
            code: "wrong_type",
            message,
            advice: "build it with the SDK of the hostd that is to run it: `hostctl plugin sdk`"
                .into(),
            query: None,
        }
    }
}

impl From<PluginError> for Problem {
    fn from(error: PluginError) -> Self {
        let message = error.to_string();
        let (code, advice) = match &error {
            PluginError::Empty => ("empty", BUILD_AGAIN),
            PluginError::NotWebAssembly => (
                "not_webassembly",
                "name the .wasm file that `hostctl plugin build` prints",
            ),
            PluginError::Invalid(_) => ("invalid", BUILD_AGAIN),
            PluginError::CoreModule(what)
                if what.contains("wasi_snapshot_preview1") || what.contains("gojs") =>
            {
                (
                    "core_module",
                    "for Go, begin with `hostctl plugin new DIR --lang go`, and build with `hostctl plugin build` instead of \
                 `go build`. For other languages, see docs/reference/plugins/other-languages.md",
                )
            }
            PluginError::CoreModule(_) => (
                "core_module",
                "put #[plugin] of hostd-sdk on an `impl` block and run `hostctl plugin build`; remove \
                 dependencies that need JavaScript or an operating system",
            ),
            PluginError::UnknownImport { name, .. } => ("unknown_import", instead_of(name)),
            PluginError::MissingExport(_) => (
                "missing_export",
                "put #[plugin] of hostd-sdk on an `impl` block: it makes all exports that hostd needs",
            ),
            PluginError::WrongTypes(_) => return Self::wrong_type(message),
            PluginError::Description(what) => ("description", describe_better(what)),
            PluginError::Schema(_) => (
                "schema",
                "change the declaration that the message names; docs/reference/schema.md says what a schema may contain",
            ),
            PluginError::Query(_) => (
                "query",
                "docs/reference/plugins/queries.md says what a query may contain",
            ),
            PluginError::CompileCost(_) => (
                "compile_cost",
                "build it optimised (`hostctl plugin build` without --debug); split a generated function \
                 that is very long into several",
            ),
            PluginError::Compiler(_) => (
                "compiler",
                "docs/reference/limits.md has the compiler's limits",
            ),
            PluginError::Feature { .. } => (
                "feature",
                "remove the compiler's option that turns it on, such as `-C target-feature` in RUSTFLAGS or .cargo/config.toml; \
                 docs/reference/plugins/other-languages.md lists the features that hostd has",
            ),
            PluginError::Resources(_) => (
                "resources",
                "build one crate with hostd-sdk, and do not compose it with other components: a plugin may have \
                 one memory and few parts",
            ),
        };
        Self {
            code,
            message,
            advice: advice.into(),
            query: if let PluginError::Query(problem) = error {
                Some(problem)
            } else {
                None
            },
        }
    }
}

const BUILD_AGAIN: &str = "build it again with `hostctl plugin build`, or copy it again";

/// What to use instead of an import that hostd does not provide.
fn instead_of(import: &str) -> &'static str {
    if import.starts_with("wasi:") {
        "build for WASI 0.2; docs/reference/plugins/other-languages.md lists what plugins can use of it. Build a crate in Rust with \
         `hostctl plugin build`, which needs no WASI"
    } else if import.starts_with("hostd:") {
        "build it with the SDK of the hostd that is to run it: `hostctl plugin sdk`"
    } else {
        "remove the code or the dependency that imports it; a plugin can use only the functions of hostd-sdk"
    }
}

fn describe_better(problem: &DescriptionProblem) -> &'static str {
    match problem {
        DescriptionProblem::Name(_) => "give it another with #[plugin(name = \"…\")]",
        DescriptionProblem::CommandName(_) | DescriptionProblem::RepeatedCommand(_) => {
            "give it another with #[write(name = \"…\")] or #[read(name = \"…\")]"
        }
        DescriptionProblem::TooManyCommands(_) | DescriptionProblem::TooLarge(_) => {
            "shorten its help texts, or divide it into several plugins"
        }
        DescriptionProblem::DoesNotRun(rejection) => after_failed_run(rejection),
    }
}

fn after_failed_run(rejection: &Rejection) -> &'static str {
    // A plugin that exits says why in the words of its language.
    let is_crash = |start: &str| {
        rejection.code == RejectionCode::Trapped && rejection.message.starts_with(start)
    };
    if rejection.message.contains("nanotime returning zero") {
        "Go's runtime starts only in a component that imports hostd:plugin/typed. Use the SDK for Go: `hostctl plugin new \
         DIR --lang go`, or build for the world full-plugin and call `require`"
    } else if rejection.code == RejectionCode::MemoryExceeded
        || ["panic", "goroutine", "blocked", "timer"]
            .into_iter()
            .any(is_crash)
        || matches!(
            RejectionCause::of(rejection),
            Some(RejectionCause::StoppedAtStart { .. })
        )
    {
        "the plugin fails while it starts; correct what the message names"
    } else {
        "`describe` must not use state, time or random numbers; the one that hostd-sdk makes does not"
    }
}
