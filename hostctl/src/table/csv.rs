//! Writes CSV (RFC 4180) in which no text becomes a spreadsheet's formula, and empty text differs from an absent value.

/// The content of one cell.
#[derive(Clone, Copy)]
pub(crate) enum Value<'a> {
    Absent,
    /// Written as it is: `-5` is no formula.
    Number(&'a str),
    Text(&'a str),
}

/// Appends a line.
pub(crate) fn push_row<'a>(out: &mut Vec<u8>, cells: impl IntoIterator<Item = Value<'a>>) {
    for (number, cell) in cells.into_iter().enumerate() {
        if number > 0 {
            out.push(b',');
        }
        match cell {
            Value::Absent => {}
            Value::Number(digits) => out.extend(digits.as_bytes()),
            Value::Text(text) => push_text(out, text),
        }
    }
    out.push(b'\n');
}

/// Appends a cell with text.
pub(crate) fn push_text(out: &mut Vec<u8>, text: &str) {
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
