//! Splits a call into words, as a shell does.

/// Splits a line at spaces. A word in double quotes may hold spaces and the escapes `\n`, `\r`,
/// `\t`, `\"`, `\\` and `\xHH`; one in single quotes is used unchanged.
pub(crate) fn split(line: &str) -> Result<Vec<Vec<u8>>, String> {
    let mut words = Vec::new();
    let mut rest = line.trim_start();
    while !rest.is_empty() {
        words.push(take(&mut rest)?);
    }
    Ok(words)
}

/// A word as [`split`] reads it. goldenscript reads it too, if it is ASCII or needs no escapes.
pub(crate) fn quote(word: &[u8]) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-./@".contains(c);
    let needs_escape = |c: char| c.is_control() || "'\\".contains(c);
    match str::from_utf8(word) {
        Ok(text) if text.starts_with(char::is_alphanumeric) && text.chars().all(is_plain) => {
            text.to_owned()
        }
        Ok(text) if !text.contains(needs_escape) => format!("'{text}'"),
        _ => format!("\"{}\"", word.escape_ascii()).replace("\\'", "'"),
    }
}

/// Takes a word and the spaces after it off the front. The word is empty if there is none.
pub(super) fn take(line: &mut &str) -> Result<Vec<u8>, String> {
    let rest = *line;
    let (word, after) = match rest.bytes().next() {
        Some(b'"') => double_quoted(&rest[1..])?,
        Some(b'\'') => {
            let (word, after) = rest[1..].split_once('\'').ok_or("a quote is not closed")?;
            (word.as_bytes().to_vec(), after)
        }
        _ => {
            let end = rest.find(char::is_whitespace).unwrap_or(rest.len());
            (rest.as_bytes()[..end].to_vec(), &rest[end..])
        }
    };
    if !after.is_empty() && !after.starts_with(char::is_whitespace) {
        return Err("a space must follow a closing quote".into());
    }
    *line = after.trim_start();
    Ok(word)
}

/// Reads a word after its opening quote. Returns it with the text after the closing one.
fn double_quoted(text: &str) -> Result<(Vec<u8>, &str), String> {
    let mut word = Vec::new();
    let mut bytes = text.bytes().enumerate();
    while let Some((index, byte)) = bytes.next() {
        match byte {
            b'"' => return Ok((word, &text[index + 1..])),
            b'\\' => {
                let escaped = bytes.next().map(|(_, byte)| byte);
                word.push(match escaped {
                    Some(b'n') => b'\n',
                    Some(b'r') => b'\r',
                    Some(b't') => b'\t',
                    Some(byte @ (b'"' | b'\\')) => byte,
                    Some(b'x') => {
                        let digits = text.get(index + 2..index + 4).unwrap_or("");
                        bytes.nth(1);
                        u8::from_str_radix(digits, 16)
                            .map_err(|_| format!("\\x{digits} is no byte"))?
                    }
                    _ => return Err("unknown escape".into()),
                });
            }
            byte => word.push(byte),
        }
    }
    Err("a quote is not closed".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_and_quotes() {
        let words = split(r#" set  "a b\x00\n\"" 'c "d' "" x:* "#).unwrap();
        let expected: [&[u8]; 5] = [b"set", b"a b\0\n\"", b"c \"d", b"", b"x:*"];
        assert_eq!(words, expected);
        for word in expected
            .into_iter()
            .chain([&b"it's \\' \xff"[..], "ü".as_bytes()])
        {
            assert_eq!(split(&quote(word)).unwrap(), [word]);
        }
        assert!(split("").unwrap().is_empty());
        for line in ["\"a", "'a", "\"a\"b", "\"\\q\"", "\"\\xg0\"", "\"\\x"] {
            assert!(split(line).is_err(), "{line}");
        }
    }
}
