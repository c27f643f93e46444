//! Makes instructions of a script's text, in one pass.
//!
//! `lexer` finds the words, `parser` the statements and `expressions` what stands in them. `emit` chooses registers and
//! instructions, which are defined in `code`. Then `link` does some of their look-ups in advance.

mod code;
mod emit;
mod expressions;
mod lexer;
mod link;
mod parser;

pub(crate) use code::{ALL, Op, Operand, Prototype};
pub(crate) use emit::modulo;

use crate::strings::Strings;

/// The name of a chunk as error messages show it: a name behind `=` or `@`, or the first line of the text.
pub(crate) fn chunk_name(name: &[u8]) -> String {
    const BYTES_MAX: usize = 63;
    if let [b'=' | b'@', name @ ..] = name {
        return String::from_utf8_lossy(name).into_owned();
    }
    let line = name.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let shown = &line[..line.len().min(BYTES_MAX)];
    let dots = if shown.len() < name.len() { "..." } else { "" };
    format!("[string \"{}{dots}\"]", String::from_utf8_lossy(shown))
}

/// Compiles a text, or says what is wrong with it. `name` is its [`chunk_name`].
pub(crate) fn compile(
    text: &[u8],
    name: &str,
    strings: &mut Strings,
    levels: u32,
) -> Result<Prototype, String> {
    parser::Parser::new(text, name, strings, levels).chunk()
}
