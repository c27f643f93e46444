//! `string.format`, with the conversions of C's `printf`.

use super::{integer, number, text};
use crate::heap::Heap;
use crate::library::{Result, fail, wrong};
use crate::numbers;
use crate::value::Value;

/// What stands between `%` and the letter.
#[derive(Default)]
struct Layout {
    left: bool,
    plus: bool,
    space: bool,
    alternate: bool,
    zeros: bool,
    width: usize,
    precision: Option<usize>,
}

pub(super) fn format(heap: &mut Heap, arguments: &[Value]) -> Result<Value> {
    let template = text(heap, arguments, 0)?;
    let mut new = Vec::with_capacity(template.len() + 16);
    let mut rest = &*template;
    let mut place = 0;
    while let [byte, behind @ ..] = rest {
        rest = behind;
        if *byte != b'%' {
            new.push(*byte);
            continue;
        }
        if let [b'%', behind @ ..] = rest {
            new.push(b'%');
            rest = behind;
            continue;
        }
        let (layout, behind) = layout(rest)?;
        let letter = behind.first().copied().unwrap_or(0);
        rest = behind.get(1..).unwrap_or_default();
        place += 1;
        if place >= arguments.len() && letter.is_ascii_alphabetic() {
            return wrong(place, "no value");
        }
        convert(heap, arguments, place, letter, &layout, &mut new)?;
    }
    Ok(heap.string_owned(new))
}

fn layout(text: &[u8]) -> Result<(Layout, &[u8])> {
    let mut layout = Layout::default();
    let flags = text
        .iter()
        .take_while(|byte| b"-+ #0".contains(byte))
        .count();
    if flags > 5 {
        return fail("invalid format (repeated flags)");
    }
    for flag in &text[..flags] {
        match flag {
            b'-' => layout.left = true,
            b'+' => layout.plus = true,
            b' ' => layout.space = true,
            b'#' => layout.alternate = true,
            _ => layout.zeros = true,
        }
    }
    let (width, mut rest) = two_digits(&text[flags..]);
    layout.width = width;
    if let [b'.', behind @ ..] = rest {
        let (precision, behind) = two_digits(behind);
        layout.precision = Some(precision);
        rest = behind;
    }
    if rest.first().is_some_and(u8::is_ascii_digit) {
        return fail("invalid format (width or precision too long)");
    }
    Ok((layout, rest))
}

fn two_digits(text: &[u8]) -> (usize, &[u8]) {
    let digits = text
        .iter()
        .take(2)
        .take_while(|byte| byte.is_ascii_digit())
        .count();
    let value = |number, digit: &u8| number * 10 + usize::from(digit - b'0');
    (text[..digits].iter().fold(0, value), &text[digits..])
}

fn convert(
    heap: &mut Heap,
    arguments: &[Value],
    place: usize,
    letter: u8,
    layout: &Layout,
    new: &mut Vec<u8>,
) -> Result<()> {
    let mut body = Vec::new();
    match letter {
        b'c' => body.push(number(heap, arguments, place)? as i64 as u8),
        b'd' | b'i' => {
            let number = integer(heap, arguments, place)?;
            digits(&number.unsigned_abs().to_string(), layout, &mut body);
            return finish(
                sign(number < 0, layout),
                &body,
                layout.precision.is_none(),
                layout,
                new,
            );
        }
        b'o' | b'u' | b'x' | b'X' => {
            let number = unsigned(number(heap, arguments, place)?);
            let (prefix, text) = match letter {
                b'o' if layout.alternate => ("0", format!("{number:o}")),
                b'o' => ("", format!("{number:o}")),
                b'u' => ("", number.to_string()),
                b'x' => ("0x", format!("{number:x}")),
                _ => ("0X", format!("{number:X}")),
            };
            let is_shown = layout.alternate && number != 0;
            digits(&text, layout, &mut body);
            let prefix = if is_shown { prefix } else { "" };
            return finish(prefix, &body, layout.precision.is_none(), layout, new);
        }
        b'e' | b'E' | b'f' | b'g' | b'G' => {
            let number = number(heap, arguments, place)?;
            let precision = layout.precision.unwrap_or(6);
            let positive = number.abs();
            match letter {
                _ if !number.is_finite() => {
                    numbers::write_special(positive, &mut body);
                    body.retain(|byte| *byte != b'-');
                }
                b'f' => body.extend_from_slice(format!("{positive:.precision$}").as_bytes()),
                b'e' | b'E' => numbers::write_scientific(positive, precision, &mut body),
                _ => numbers::write_general(positive, precision, layout.alternate, &mut body),
            }
            if letter.is_ascii_uppercase() {
                body.make_ascii_uppercase();
            }
            let is_negative = number.is_sign_negative() || number.is_nan();
            return finish(
                sign(is_negative, layout),
                &body,
                number.is_finite(),
                layout,
                new,
            );
        }
        b'q' => {
            quote(&text(heap, arguments, place)?, new);
            return Ok(());
        }
        b's' => {
            body = text(heap, arguments, place)?.to_vec();
            if let Some(precision) = layout.precision {
                body.truncate(precision);
            }
        }
        0 => return fail("invalid option '%' to 'format'"),
        other => {
            let other = char::from(other);
            return fail(format!("invalid option '%{other}' to 'format'"));
        }
    }
    finish("", &body, false, layout, new)
}

/// As C converts a double to an unsigned number of 64 bits: negative ones count from the end.
fn unsigned(number: f64) -> u64 {
    if number < 0.0 {
        number as i64 as u64
    } else {
        number as u64
    }
}

fn digits(text: &str, layout: &Layout, body: &mut Vec<u8>) {
    let precision = layout.precision.unwrap_or(1);
    if precision == 0 && text == "0" {
        return;
    }
    body.resize(precision.saturating_sub(text.len()), b'0');
    body.extend_from_slice(text.as_bytes());
}

fn sign(is_negative: bool, layout: &Layout) -> &'static str {
    if is_negative {
        "-"
    } else if layout.plus {
        "+"
    } else if layout.space {
        " "
    } else {
        ""
    }
}

/// Adds a sign or prefix and a number or text, at the width of the layout.
fn finish(
    prefix: &str,
    body: &[u8],
    takes_zeros: bool,
    layout: &Layout,
    new: &mut Vec<u8>,
) -> Result<()> {
    let missing = layout.width.saturating_sub(prefix.len() + body.len());
    let zeros = layout.zeros && takes_zeros && !layout.left;
    if !layout.left && !zeros {
        new.resize(new.len() + missing, b' ');
    }
    new.extend_from_slice(prefix.as_bytes());
    if zeros {
        new.resize(new.len() + missing, b'0');
    }
    new.extend_from_slice(body);
    if layout.left {
        new.resize(new.len() + missing, b' ');
    }
    Ok(())
}

/// A text as a script would write it.
fn quote(text: &[u8], new: &mut Vec<u8>) {
    new.push(b'"');
    for byte in text {
        match byte {
            b'"' | b'\\' | b'\n' => new.extend_from_slice(&[b'\\', *byte]),
            b'\r' => new.extend_from_slice(b"\\r"),
            0 => new.extend_from_slice(b"\\000"),
            byte => new.push(*byte),
        }
    }
    new.push(b'"');
}
