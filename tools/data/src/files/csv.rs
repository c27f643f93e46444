//! Writes CSV (RFC 4180) in which no text becomes a spreadsheet's formula, and empty text differs from an absent value.

use std::io::Write as _;

use hostd_schema::{Cell, Type};

/// Appends a line. With `apostrophes`, text that looks like a formula gets one.
pub(crate) fn push_row(out: &mut Vec<u8>, cells: &[Cell<'_>], apostrophes: bool) {
    for (number, cell) in cells.iter().enumerate() {
        push_cell(out, number, cell, apostrophes);
    }
    out.push(b'\n');
}

/// Appends the cell with this position in its line. A number is written as it is: `-5` is no formula.
pub(crate) fn push_cell(out: &mut Vec<u8>, position: usize, cell: &Cell<'_>, apostrophes: bool) {
    out.extend((position > 0).then_some(b','));
    match cell {
        Cell::Absent => {}
        Cell::Text(text) => push_text(out, text, apostrophes),
        Cell::Float(number) if !number.is_finite() => {
            push_text(out, &cell.to_string(), apostrophes);
        }
        Cell::Bytes(_) | Cell::Json(_) => push_text(out, &cell.to_string(), apostrophes),
        // These need no quotes, and writing to memory cannot fail.
        _ => drop(write!(out, "{cell}")),
    }
}

/// Appends a cell with text.
fn push_text(out: &mut Vec<u8>, text: &str, apostrophes: bool) {
    let is_guarded = apostrophes && needs_apostrophe(text);
    if !(is_guarded || needs_quotes(text)) {
        return out.extend(text.as_bytes());
    }
    out.push(b'"');
    out.extend(is_guarded.then_some(b'\''));
    for byte in text.bytes() {
        out.push(byte);
        out.extend((byte == b'"').then_some(byte));
    }
    out.push(b'"');
}

fn needs_quotes(text: &str) -> bool {
    let is_special = |byte| matches!(byte, b',' | b';' | b'"' | ..b' ');
    text.is_empty() || text.trim().len() < text.len() || text.bytes().any(is_special)
}

/// Whether [`push_cell`] can have written this cell, with apostrophes, for a field of this type.
pub(crate) fn is_as_exported(ty: &Type, text: &str, is_quoted: bool) -> bool {
    match ty {
        _ if text.is_empty() => true,
        Type::Bool => matches!(text, "true" | "false"),
        Type::Timestamp | Type::Time => text.ends_with('Z'),
        Type::Text if needs_apostrophe(text) => is_quoted && text.starts_with('\''),
        Type::Text => is_quoted == needs_quotes(text),
        _ => !is_quoted || needs_quotes(text) || needs_apostrophe(text),
    }
}

/// Removes the apostrophe that [`push_text`] has added.
pub(crate) fn without_apostrophe(text: &str) -> &str {
    let rest = text.strip_prefix('\'');
    rest.filter(|rest| needs_apostrophe(rest)).unwrap_or(text)
}

/// The characters are those of OWASP's "CSV Injection". Text that looks guarded already is guarded again, so that a reader
/// always removes one apostrophe.
fn needs_apostrophe(text: &str) -> bool {
    let text = text.trim_start_matches('\'');
    text.starts_with(['\t', '\r', '\n'])
        || text
            .trim_start_matches(|it: char| it.is_whitespace() || it.is_control())
            .starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠'])
}
