//! Reads JSON.

use crate::heap::Heap;
use crate::library::{Result, fail, wrong};
use crate::numbers;
use crate::value::{TableId, Value};

enum Token {
    Value(Value),
    ObjectBegin,
    ObjectEnd,
    ArrayBegin,
    ArrayEnd,
    Colon,
    Comma,
    End,
    /// What is wrong with it.
    Error(&'static str),
}

impl Token {
    /// How messages name it.
    fn name(&self) -> &'static str {
        match self {
            Token::Value(Value::String(_)) => "T_STRING",
            Token::Value(Value::Number(_)) => "T_NUMBER",
            Token::Value(Value::Boolean(_)) => "T_BOOLEAN",
            Token::Value(_) => "T_NULL",
            Token::ObjectBegin => "T_OBJ_BEGIN",
            Token::ObjectEnd => "T_OBJ_END",
            Token::ArrayBegin => "T_ARR_BEGIN",
            Token::ArrayEnd => "T_ARR_END",
            Token::Colon => "T_COLON",
            Token::Comma => "T_COMMA",
            Token::End => "T_END",
            Token::Error(reason) => reason,
        }
    }
}

/// An array or an object whose end was not read yet. They are no nested calls, so that any depth is safe.
enum Open {
    Array(Vec<Value>),
    /// With the key of the value that is read.
    Object(TableId, Value),
}

struct Reader<'a> {
    heap: &'a mut Heap,
    json: &'a [u8],
    place: usize,
    /// Where the last token begins.
    start: usize,
}

pub(super) fn decode(heap: &mut Heap, arguments: &[Value]) -> Result<Value> {
    if arguments.len() != 1 {
        return wrong(0, "expected 1 argument");
    }
    let json = super::text(heap, arguments, 0)?;
    if json.len() >= 2 && (json[0] == 0 || json[1] == 0) {
        return fail("JSON parser does not support UTF-16 or UTF-32");
    }
    let json = &*json;
    Reader {
        heap,
        json,
        place: 0,
        start: 0,
    }
    .document()
}

impl Reader<'_> {
    fn document(&mut self) -> Result<Value> {
        let mut open = Vec::new();
        let mut token = self.next();
        loop {
            let mut value = match token {
                Token::Value(value) => value,
                Token::ObjectBegin => {
                    self.check_depth(open.len() + 1)?;
                    let table = self.heap.table();
                    token = self.next();
                    if !matches!(token, Token::ObjectEnd) {
                        let key = self.key(&token)?;
                        open.push(Open::Object(table, key));
                        token = self.next();
                        continue;
                    }
                    Value::Table(table)
                }
                Token::ArrayBegin => {
                    self.check_depth(open.len() + 1)?;
                    token = self.next();
                    if !matches!(token, Token::ArrayEnd) {
                        open.push(Open::Array(Vec::new()));
                        continue;
                    }
                    Value::Table(self.heap.table())
                }
                other => return self.expected("value", &other),
            };
            // The value may be the last one of an array or an object, and that the last one of another.
            loop {
                let behind = self.next();
                match (open.pop(), behind) {
                    (None, Token::End) => return Ok(value),
                    (None, other) => return self.expected("the end", &other),
                    (Some(Open::Array(mut items)), behind) => {
                        items.push(value);
                        match behind {
                            Token::ArrayEnd => value = Value::Table(self.heap.array(items)),
                            Token::Comma => {
                                open.push(Open::Array(items));
                                break;
                            }
                            other => return self.expected("comma or array end", &other),
                        }
                    }
                    (Some(Open::Object(table, key)), behind) => {
                        self.heap.set(table, key, value)?;
                        match behind {
                            Token::ObjectEnd => value = Value::Table(table),
                            Token::Comma => {
                                let next = self.next();
                                let key = self.key(&next)?;
                                open.push(Open::Object(table, key));
                                break;
                            }
                            other => return self.expected("comma or object end", &other),
                        }
                    }
                }
            }
            token = self.next();
        }
    }

    /// The key of an object, with the colon behind it.
    fn key(&mut self, token: &Token) -> Result<Value> {
        let Token::Value(key @ Value::String(_)) = token else {
            return self.expected("object key string", token);
        };
        match self.next() {
            Token::Colon => Ok(*key),
            other => self.expected("colon", &other),
        }
    }

    fn check_depth(&self, depth: usize) -> Result<()> {
        if depth <= self.heap.json.decode_depth {
            return Ok(());
        }
        let place = self.place;
        fail(format!(
            "Found too many nested data structures ({depth}) at character {place}"
        ))
    }

    #[cold]
    fn expected<T>(&self, what: &str, found: &Token) -> Result<T> {
        let (found, place) = (found.name(), self.start + 1);
        fail(format!(
            "Expected {what} but found {found} at character {place}"
        ))
    }

    fn next(&mut self) -> Token {
        while let Some(b' ' | b'\t' | b'\n' | b'\r') = self.json.get(self.place) {
            self.place += 1;
        }
        self.start = self.place;
        let Some(&byte) = self.json.get(self.place) else {
            return Token::End;
        };
        let sign = match byte {
            b'{' => Token::ObjectBegin,
            b'}' => Token::ObjectEnd,
            b'[' => Token::ArrayBegin,
            b']' => Token::ArrayEnd,
            b':' => Token::Colon,
            b',' => Token::Comma,
            b'"' => {
                self.place += 1;
                return match self.text() {
                    Ok(text) => Token::Value(self.heap.string_owned(text)),
                    Err(reason) => {
                        self.start = self.place;
                        Token::Error(reason)
                    }
                };
            }
            _ => return self.word(),
        };
        self.place += 1;
        sign
    }

    fn word(&mut self) -> Token {
        let rest = &self.json[self.place..];
        let words = [
            ("true", Value::Boolean(true)),
            ("false", Value::Boolean(false)),
            ("null", Value::Null),
        ];
        for (word, value) in words {
            if rest.starts_with(word.as_bytes()) {
                self.place += word.len();
                return Token::Value(value);
            }
        }
        let is_invalid = is_invalid_number(rest);
        if !matches!(rest[0], b'-' | b'0'..=b'9') && !is_invalid {
            return Token::Error("invalid token");
        }
        if is_invalid && !self.heap.json.decode_invalid {
            return Token::Error(match rest[0] {
                b'-' | b'0'..=b'9' => "invalid number",
                _ => "invalid token",
            });
        }
        match numbers::parse_start(rest) {
            Some((number, length)) => {
                self.place += length;
                Token::Value(Value::Number(number))
            }
            None => Token::Error("invalid number"),
        }
    }

    /// The text up to the next quote.
    fn text(&mut self) -> Result<Vec<u8>, &'static str> {
        let mut text = Vec::new();
        loop {
            let rest = &self.json[self.place..];
            let plain = rest
                .iter()
                .position(|byte| matches!(byte, b'"' | b'\\' | 0));
            let Some(length) = plain else {
                self.place = self.json.len();
                return Err("unexpected end of string");
            };
            text.extend_from_slice(&rest[..length]);
            self.place += length;
            match rest[length] {
                b'"' => {
                    self.place += 1;
                    return Ok(text);
                }
                b'\\' => self.escape(&mut text)?,
                _ => return Err("unexpected end of string"),
            }
        }
    }

    fn escape(&mut self, text: &mut Vec<u8>) -> Result<(), &'static str> {
        let byte = match self.json.get(self.place + 1) {
            Some(byte @ (b'"' | b'\\' | b'/')) => *byte,
            Some(b'b') => 8,
            Some(b'f') => 12,
            Some(b'n') => b'\n',
            Some(b'r') => b'\r',
            Some(b't') => b'\t',
            Some(b'u') => {
                let (character, length) = self.unicode().ok_or("invalid unicode escape code")?;
                self.place += length;
                let mut bytes = [0; 4];
                text.extend_from_slice(character.encode_utf8(&mut bytes).as_bytes());
                return Ok(());
            }
            _ => return Err("invalid escape code"),
        };
        text.push(byte);
        self.place += 2;
        Ok(())
    }

    /// The character of `\uXXXX`, or of two of them, and their length.
    fn unicode(&self) -> Option<(char, usize)> {
        let code = |place: usize| {
            let escape = self.json.get(place..place + 6)?;
            let digits = str::from_utf8(escape.strip_prefix(b"\\u")?).ok()?;
            let is_hex = digits.bytes().all(|digit| digit.is_ascii_hexdigit());
            u32::from_str_radix(digits, 16).ok().filter(|_| is_hex)
        };
        let first = code(self.place)?;
        if !(0xd800..0xdc00).contains(&first) {
            return Some((char::from_u32(first)?, 6));
        }
        let second = code(self.place + 6).filter(|code| (0xdc00..0xe000).contains(code))?;
        let character = 0x1_0000 + ((first - 0xd800) << 10) + (second - 0xdc00);
        Some((char::from_u32(character)?, 12))
    }
}

/// Whether C reads a number here that JSON does not have: in hexadecimal, with zeros in front, infinite.
fn is_invalid_number(text: &[u8]) -> bool {
    let digits = match text {
        [b'+', ..] => return true,
        [b'-', digits @ ..] => digits,
        digits => digits,
    };
    match digits {
        [b'0', b'x' | b'X' | b'0'..=b'9', ..] => true,
        [b'0'..=b'9', ..] => false,
        _ => {
            let start = digits.get(..3).unwrap_or_default();
            start.eq_ignore_ascii_case(b"inf") || start.eq_ignore_ascii_case(b"nan")
        }
    }
}
