//! Outcomes, bytes, digests and differences of clocks as text for people. Outcomes look as in `redis-cli`.

use crate::text::{acts_on_text, one_line};
use crate::{Outcome, RejectionCode, Reply};

/// An outcome for people. It has everything that programs distinguish: text is in single quotes, bytes are in double
/// quotes.
pub fn show(outcome: &Outcome) -> String {
    match outcome {
        Ok(reply) => show_reply(reply, ""),
        Err(rejection) => {
            let code = match &rejection.code {
                RejectionCode::Rejected(code) => code,
                code => code.as_str(),
            };
            // The plugin chose both.
            let (code, message) = (one_line(code), one_line(&rejection.message));
            format!("(error) {code} {message}")
        }
    }
}

/// Lines after the first are indented by `margin`.
fn show_reply(reply: &Reply, margin: &str) -> String {
    match reply {
        Reply::Nil => "(nil)".into(),
        Reply::Ok => "OK".into(),
        Reply::Integer(number) => format!("(integer) {number}"),
        Reply::Double(number) => format!("(double) {number:?}"),
        Reply::Text(text) => format!("'{}'", text.escape_debug()),
        Reply::Bytes(bytes) => format!("\"{}\"", bytes.escape_ascii()),
        Reply::Array(items) if items.is_empty() => "(empty array)".into(),
        Reply::Array(items) => {
            let items = items.iter().enumerate().map(|(index, item)| {
                let label = format!("{}) ", index + 1);
                let inner = format!("{margin}{:width$}", "", width = label.len());
                format!("{label}{}", show_reply(item, &inner))
            });
            items.collect::<Vec<_>>().join(&format!("\n{margin}"))
        }
        Reply::Map(pairs) if pairs.is_empty() => "(empty map)".into(),
        Reply::Map(pairs) => {
            let pairs = pairs.iter().map(|(key, value)| {
                let inner = format!("{margin}   ");
                format!(
                    "{} => {}",
                    show_reply(key, margin),
                    show_reply(value, &inner)
                )
            });
            pairs.collect::<Vec<_>>().join(&format!("\n{margin}"))
        }
    }
}

/// Bytes on one line, as one would type them: bare if they are a word, in quotes if they are other text, and escaped
/// if they are no text or have control characters.
pub fn show_bytes(bytes: &[u8]) -> String {
    let control = |c: char| acts_on_text(c) && !c.is_whitespace();
    match std::str::from_utf8(bytes) {
        Ok(text) if text.is_empty() || text.contains(|c: char| c.is_whitespace() || c == '"') => {
            if text.contains(control) {
                bytes.escape_ascii().to_string()
            } else {
                format!("{text:?}")
            }
        }
        Ok(text) if !text.contains(control) => text.to_owned(),
        _ => bytes.escape_ascii().to_string(),
    }
}

/// Shows by how many nanoseconds a clock is ahead or behind, for example as `1.5 hours ahead`.
pub fn show_apart(ahead_ns: i64) -> String {
    const UNITS: [(&str, f64); 4] = [
        ("days", 86_400.0),
        ("hours", 3_600.0),
        ("minutes", 60.0),
        ("s", 1.0),
    ];
    let seconds = ahead_ns.unsigned_abs() as f64 / 1e9;
    // The largest unit of which there is at least one, after rounding.
    let fitting = UNITS.iter().find(|(_, length)| seconds / length >= 0.95);
    let (unit, length) = fitting.unwrap_or(&("s", 1.0));
    let side = if ahead_ns < 0 { "behind" } else { "ahead" };
    format!("{:.1} {unit} {side}", seconds / length)
}

/// Bytes in hexadecimal.
pub fn hex(bytes: &[u8]) -> String {
    // Each HTTP response has a trace id, and `format!` would take a hundredth of a small request's time.
    let mut text = String::with_capacity(2 * bytes.len());
    for digit in bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]) {
        text.push(b"0123456789abcdef"[usize::from(digit)].into());
    }
    text
}

#[cfg(test)]
mod tests {
    use crate::Rejection;

    use super::*;

    #[test]
    fn every_kind_of_reply_looks_different() {
        let reply = Reply::Array(vec![
            Reply::Nil,
            Reply::Ok,
            Reply::Integer(-1),
            Reply::Double(0.5),
            Reply::Text("it's".into()),
            Reply::Bytes(b"a\"\0".to_vec()),
            Reply::Array(vec![
                Reply::Array(vec![]),
                Reply::Array(vec![Reply::Ok, Reply::Ok]),
            ]),
            Reply::Map(vec![(Reply::Text("k".into()), Reply::Integer(1))]),
        ]);
        let expected = r#"1) (nil)
2) OK
3) (integer) -1
4) (double) 0.5
5) 'it\'s'
6) "a\"\x00"
7) 1) (empty array)
   2) 1) OK
      2) OK
8) 'k' => (integer) 1"#;
        assert_eq!(show(&Ok(reply)), expected);
    }

    #[test]
    fn errors_begin_with_the_plugins_code() {
        let own = Rejection::new(RejectionCode::Rejected("ERR".into()), "syntax error");
        assert_eq!(show(&Err(own)), "(error) ERR syntax error");
        let two_lines = Rejection::new(RejectionCode::Rejected("held".into()), "a\n1) OK");
        assert_eq!(show(&Err(two_lines)), r"(error) held a\n1) OK");
        let hosts = Rejection::new(RejectionCode::WrongArity, "too few");
        assert_eq!(show(&Err(hosts)), "(error) wrong_arity too few");
    }

    #[test]
    fn clocks_are_apart_in_units_for_people() {
        let seconds = |seconds: i64| show_apart(seconds * 1_000_000_000);
        assert_eq!(show_apart(1_240_000_000), "1.2 s ahead");
        assert_eq!(seconds(-90), "1.5 minutes behind");
        assert_eq!(show_apart(3_599_999_000_000), "1.0 hours ahead");
        assert_eq!(seconds(-30 * 86_400), "30.0 days behind");
        assert_eq!(show_apart(0), "0.0 s ahead");
    }

    #[test]
    fn different_bytes_are_shown_differently() {
        for (word, text) in [
            ("home", "home"),
            ("", r#""""#),
            ("two words", r#""two words""#),
            ("say \"x\"", r#""say \"x\"""#),
            ("gr\u{fc}n", "gr\u{fc}n"),
        ] {
            assert_eq!(show_bytes(word.as_bytes()), text);
        }
        assert_eq!(show_bytes(b"\x00\xff"), r"\x00\xff");
        assert_eq!(show_bytes("a\n\u{2028}".as_bytes()), r#""a\n\u{2028}""#);
        assert_eq!(
            show_bytes("a\u{1b}[31m\u{202e}".as_bytes()),
            r"a\x1b[31m\xe2\x80\xae"
        );
        assert_eq!(hex(&[0, 0xab, 0x10]), "00ab10");
    }
}
