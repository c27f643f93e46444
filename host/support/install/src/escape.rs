//! Errors about the command line that are safe to show. It must not know which options there are.

use clap::Error;
use clap::error::{ContextKind, ContextValue};
use hostd_protocol::text::one_line;

/// Escapes what the user typed, because an error repeats it: a terminal would obey control characters, and a line break
/// would begin a line that looks like one of the program.
pub fn escaped(mut error: Error) -> Error {
    let context: Vec<_> = error
        .context()
        .map(|(kind, of)| (kind, of.clone()))
        .collect();
    for (kind, typed) in context {
        let escape = |text: &String| one_line(&without_password(text)).into_owned();
        let shown = match &typed {
            ContextValue::String(text) => ContextValue::String(escape(text)),
            ContextValue::Strings(texts) => {
                ContextValue::Strings(texts.iter().map(escape).collect())
            }
            _ => continue,
        };
        if shown != typed {
            error.insert(kind, shown);
            // It repeats the argument in formatted text, which cannot be changed.
            error.remove(ContextKind::Suggested);
        }
    }
    error
}

/// Of a URL that may have a password, only the scheme.
fn without_password(text: &str) -> String {
    match text.split_once("://") {
        Some((scheme, rest)) if rest.contains('@') || rest.contains("password=") => {
            format!("{scheme}://…")
        }
        _ => text.into(),
    }
}
