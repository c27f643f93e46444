//! Numbers as texts, as C's `printf` and `strtod` treat them.

use std::io::Write as _;

/// Adds a number as `tostring` shows it: `%.14g`.
pub(crate) fn write(number: f64, text: &mut Vec<u8>) {
    write_short(number, 14, text);
}

/// Adds a number with at most so many significant digits: `%.*g`.
pub fn write_short(number: f64, precision: usize, text: &mut Vec<u8>) {
    let whole = number.abs() as u64;
    let limit = match precision {
        17.. => 100_000_000_000_000_000,
        14.. => 100_000_000_000_000,
        _ => 0,
    };
    if whole as f64 != number.abs() || whole >= limit {
        return write_general(number, precision, false, text);
    }
    // `write!` costs several times as much.
    let mut digits = [b'-'; 18];
    let (mut start, mut rest) = (digits.len(), whole);
    while rest > 0 || start == digits.len() {
        start -= 1;
        digits[start] = b'0' + (rest % 10) as u8;
        rest /= 10;
    }
    text.extend_from_slice(&digits[start - usize::from(number.is_sign_negative())..]);
}

/// Adds what `inf` and `nan` look like, if the number is one of them. 0/0 has the minus sign of x86.
pub(crate) fn write_special(number: f64, text: &mut Vec<u8>) -> bool {
    if number.is_finite() {
        return false;
    }
    text.extend_from_slice(if number.is_nan() {
        b"-nan"
    } else if number > 0.0 {
        b"inf"
    } else {
        b"-inf"
    });
    true
}

/// `%g`, with all zeros at the end if `alternate`.
pub(crate) fn write_general(number: f64, precision: usize, alternate: bool, text: &mut Vec<u8>) {
    if write_special(number, text) {
        return;
    }
    let precision = precision.max(1);
    let scientific = format!("{number:.*e}", precision - 1);
    let (digits, exponent) = scientific.split_once('e').expect("it has an exponent");
    let exponent: i32 = exponent.parse().expect("the exponent is a number");
    let digits = if let Some(rest) = digits.strip_prefix('-') {
        text.push(b'-');
        rest
    } else {
        digits
    };
    let mut digits: Vec<u8> = digits.bytes().filter(|byte| *byte != b'.').collect();
    if !alternate {
        while digits.len() > 1 && digits.ends_with(b"0") {
            digits.pop();
        }
    }
    if exponent < -4 || exponent >= precision as i32 {
        text.push(digits[0]);
        if digits.len() > 1 {
            text.push(b'.');
            text.extend_from_slice(&digits[1..]);
        }
        write_exponent(exponent, text);
    } else if exponent < 0 {
        text.extend_from_slice(b"0.");
        text.resize(text.len() + (-exponent - 1) as usize, b'0');
        text.extend_from_slice(&digits);
    } else {
        let whole = exponent as usize + 1;
        digits.resize(digits.len().max(whole), b'0');
        text.extend_from_slice(&digits[..whole]);
        if digits.len() > whole {
            text.push(b'.');
            text.extend_from_slice(&digits[whole..]);
        }
    }
}

/// `%e`.
pub(crate) fn write_scientific(number: f64, precision: usize, text: &mut Vec<u8>) {
    if write_special(number, text) {
        return;
    }
    let scientific = format!("{number:.precision$e}");
    let (digits, exponent) = scientific.split_once('e').expect("it has an exponent");
    text.extend_from_slice(digits.as_bytes());
    write_exponent(exponent.parse().expect("the exponent is a number"), text);
}

fn write_exponent(exponent: i32, text: &mut Vec<u8>) {
    let sign = if exponent < 0 { '-' } else { '+' };
    let _ = write!(text, "e{sign}{:02}", exponent.unsigned_abs());
}

/// Reads a number with spaces around it.
#[inline]
pub(crate) fn parse(text: &[u8]) -> Option<f64> {
    if (1..16).contains(&text.len())
        && let Some(whole) = text.iter().try_fold(0_u64, |whole, byte| {
            let digit = byte.wrapping_sub(b'0');
            (digit < 10).then(|| whole * 10 + u64::from(digit))
        })
    {
        // The processor converts signed numbers with one instruction.
        return Some(whole as i64 as f64);
    }
    parse_any(text)
}

#[inline(never)]
fn parse_any(text: &[u8]) -> Option<f64> {
    let text = trim(text);
    let (number, length) = parse_start(text)?;
    (length == text.len()).then_some(number)
}

/// Removes what C calls spaces.
pub(crate) fn trim(mut text: &[u8]) -> &[u8] {
    let is_space = |byte: &u8| matches!(byte, b' ' | 9..=13);
    while let [first, rest @ ..] = text
        && is_space(first)
    {
        text = rest;
    }
    while let [rest @ .., last] = text
        && is_space(last)
    {
        text = rest;
    }
    text
}

/// Reads the number at the beginning of a text. Returns it with its length.
pub(crate) fn parse_start(text: &[u8]) -> Option<(f64, usize)> {
    let unsigned = match text {
        [b'-' | b'+', rest @ ..] => rest,
        rest => rest,
    };
    let sign = text.len() - unsigned.len();
    let signed = |number: f64| if text[0] == b'-' { -number } else { number };
    if let [b'0', b'x' | b'X', rest @ ..] = unsigned {
        let digits = rest.iter().take_while(|byte| byte.is_ascii_hexdigit());
        let digits = digits.count();
        if digits > 0 {
            let mut number = 0.0;
            for digit in &rest[..digits] {
                let digit = char::from(*digit).to_digit(16).unwrap_or_default();
                number = number * 16.0 + f64::from(digit);
            }
            return Some((signed(number), sign + 2 + digits));
        }
    }
    for name in ["infinity", "inf", "nan"] {
        let start = unsigned.get(..name.len());
        if start.is_some_and(|start| start.eq_ignore_ascii_case(name.as_bytes())) {
            let number = if name == "nan" {
                f64::NAN
            } else {
                f64::INFINITY
            };
            return Some((signed(number), sign + name.len()));
        }
    }
    let count = |from: usize| {
        let rest = unsigned.get(from..).unwrap_or_default();
        rest.iter().take_while(|byte| byte.is_ascii_digit()).count()
    };
    let whole = count(0);
    let mut length = whole;
    let mut digits = whole;
    if unsigned.get(length) == Some(&b'.') {
        let fraction = count(length + 1);
        digits += fraction;
        length += 1 + fraction;
    }
    if digits == 0 {
        return None;
    }
    if whole == length && whole < 16 && !matches!(unsigned.get(length), Some(b'e' | b'E')) {
        let number = unsigned[..whole]
            .iter()
            .fold(0_u64, |number, digit| number * 10 + u64::from(digit - b'0'));
        return Some((signed(number as f64), sign + length));
    }
    if let Some(b'e' | b'E') = unsigned.get(length) {
        let sign = usize::from(matches!(unsigned.get(length + 1), Some(b'-' | b'+')));
        let exponent = count(length + 1 + sign);
        if exponent > 0 {
            length += 1 + sign + exponent;
        }
    }
    let number = str::from_utf8(&unsigned[..length]).ok()?.parse().ok()?;
    Some((signed(number), sign + length))
}
