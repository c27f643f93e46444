//! Replies of plugins, printed as text or JSON.

use std::io::{self, Write};

use hostd_protocol::Reply;
use hostd_protocol::json;

use crate::args::Format;
use crate::output;

/// Prints a reply.
pub(crate) fn print(reply: &Reply, format: Format) -> io::Result<()> {
    match format {
        Format::Json => output::json(&json::of_reply(reply)),
        Format::Text => print_text(reply, false),
    }
}

/// Prints a reply as text. It has no line break at its end if it is `raw`, or if a program gets bytes that are not text.
pub(crate) fn print_text(reply: &Reply, raw: bool) -> io::Result<()> {
    let mut text = Vec::new();
    write_text(reply, &mut text)?;
    let is_binary = matches!(reply, Reply::Bytes(bytes) if !is_text(bytes));
    if raw || (is_binary && !output::values_are_seen()) {
        text.pop();
    }
    output::values(&text)
}

fn is_text(bytes: &[u8]) -> bool {
    // Escape sequences colour text.
    let is_odd =
        |letter: char| letter.is_ascii_control() && !letter.is_whitespace() && letter != '\x1b';
    str::from_utf8(bytes).is_ok_and(|text| !text.contains(is_odd))
}

/// Prints one of many replies as text. Each has at least one line, and an empty line ends an array or a map.
pub(crate) fn print_among_others(reply: &Reply) -> io::Result<()> {
    // For a person, an empty line would look like no reply at all.
    let mut text = match reply {
        _ if !output::values_are_seen() => Vec::new(),
        Reply::Nil => b"(nil)".to_vec(),
        Reply::Array(items) if items.is_empty() => b"(empty array)\n".to_vec(),
        _ => Vec::new(),
    };
    write_lines(reply, 0, &mut text)?;
    if matches!(reply, Reply::Array(_) | Reply::Map(_)) {
        text.push(b'\n');
    }
    output::values(&text)
}

/// Writes the bare value: an array as one item a line, nil as nothing.
fn write_text(reply: &Reply, out: &mut impl Write) -> io::Result<()> {
    match reply {
        Reply::Nil => Ok(()),
        other => write_lines(other, 0, out),
    }
}

fn write_lines(reply: &Reply, indent: usize, out: &mut impl Write) -> io::Result<()> {
    match reply {
        Reply::Array(items) => items
            .iter()
            .try_for_each(|item| write_lines(item, indent, out)),
        Reply::Map(pairs) => pairs.iter().try_for_each(|(key, value)| {
            write!(out, "{:indent$}", "")?;
            write_scalar(key, out)?;
            out.write_all(b":")?;
            if matches!(value, Reply::Array(_) | Reply::Map(_)) {
                out.write_all(b"\n")?;
                write_lines(value, indent + 2, out)
            } else {
                out.write_all(b" ")?;
                write_scalar(value, out)?;
                out.write_all(b"\n")
            }
        }),
        // A nil in an array has an empty line, so that line numbers are positions.
        scalar => {
            write!(out, "{:indent$}", "")?;
            write_scalar(scalar, out)?;
            out.write_all(b"\n")
        }
    }
}

fn write_scalar(reply: &Reply, out: &mut impl Write) -> io::Result<()> {
    match reply {
        Reply::Nil => Ok(()),
        Reply::Ok => out.write_all(b"OK"),
        Reply::Integer(value) => write!(out, "{value}"),
        Reply::Double(value) => write!(out, "{value}"),
        Reply::Text(text) => out.write_all(text.as_bytes()),
        Reply::Bytes(bytes) => out.write_all(bytes),
        // Arrays and maps cannot be keys in text, so they are written as JSON.
        nested @ (Reply::Array(_) | Reply::Map(_)) => write!(out, "{}", json::of_reply(nested)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(reply: &Reply) -> String {
        let mut out = Vec::new();
        write_text(reply, &mut out).unwrap();
        String::from_utf8_lossy(&out).into_owned()
    }

    #[test]
    fn scalars_are_printed_without_quotes() {
        assert_eq!(text(&Reply::Nil), "");
        assert_eq!(text(&Reply::Ok), "OK\n");
        assert_eq!(text(&Reply::Integer(-5)), "-5\n");
        assert_eq!(text(&Reply::Double(1.5)), "1.5\n");
        assert_eq!(text(&Reply::Text("two words".into())), "two words\n");
        assert_eq!(text(&Reply::Bytes(b"raw".to_vec())), "raw\n");
        assert_eq!(text(&Reply::Bytes(vec![])), "\n");
    }

    #[test]
    fn an_array_is_one_item_a_line_and_nil_an_empty_one() {
        let reply = Reply::Array(vec![
            Reply::Integer(1),
            Reply::Nil,
            Reply::Array(vec![Reply::Text("a".into()), Reply::Text("b".into())]),
        ]);
        assert_eq!(text(&reply), "1\n\na\nb\n");
        assert_eq!(text(&Reply::Array(vec![])), "");
    }

    #[test]
    fn maps_are_lines_of_keys_and_values() {
        let reply = Reply::Map(vec![
            (Reply::Text("length".into()), Reply::Integer(2)),
            (
                Reply::Bytes(b"items".to_vec()),
                Reply::Array(vec![Reply::Text("x".into()), Reply::Text("y".into())]),
            ),
        ]);
        assert_eq!(text(&reply), "length: 2\nitems:\n  x\n  y\n");
    }
}
