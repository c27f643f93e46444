//! Writes CSV (RFC 4180) in which no text becomes a spreadsheet's formula, and empty text differs from an absent value.

use std::io::Write as _;

use hostd_schema::Cell;

/// Appends a line.
pub(crate) fn push_row(out: &mut Vec<u8>, cells: &[Cell<'_>]) {
    for (number, cell) in cells.iter().enumerate() {
        push_cell(out, number, cell);
    }
    out.push(b'\n');
}

/// Appends the cell with this position in its line. A number is written as it is: `-5` is no formula.
pub(crate) fn push_cell(out: &mut Vec<u8>, position: usize, cell: &Cell<'_>) {
    out.extend((position > 0).then_some(b','));
    match cell {
        Cell::Absent => {}
        Cell::Text(text) => push_text(out, text),
        Cell::Float(number) if !number.is_finite() => push_text(out, &cell.to_string()),
        Cell::Bytes(_) | Cell::Json(_) => push_text(out, &cell.to_string()),
        // These need no quotes, and writing to memory cannot fail.
        _ => drop(write!(out, "{cell}")),
    }
}

/// Appends a cell with text.
fn push_text(out: &mut Vec<u8>, text: &str) {
    let is_guarded = needs_apostrophe(text);
    let is_special = |byte| matches!(byte, b',' | b';' | b'"' | ..b' ');
    let is_padded = text.trim().len() < text.len();
    if !(is_guarded || is_padded || text.is_empty() || text.bytes().any(is_special)) {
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
