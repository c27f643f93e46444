//! Splits the text of a query into tokens.

use crate::problem::{Place, Problem};

/// These also bound the depth of a tree, which is dropped by recursion.
const SQL_BYTES_MAX: usize = 32 << 10;
const TOKENS_MAX: usize = 4096;

/// The longer ones come first.
const SYMBOLS: [&str; 18] = [
    "<=", ">=", "<>", "!=", "||", "(", ")", ",", ".", "*", "+", "-", "/", "%", "=", "<", ">", ";",
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Token {
    /// A keyword or a name.
    Word(String),
    /// A name in double quotes.
    Quoted(String),
    Text(String),
    Number(String),
    Argument(String),
    Symbol(&'static str),
    End,
}

/// All tokens, with [`Token::End`] as the last.
pub(super) fn tokens(sql: &str) -> Result<Vec<(Token, Place)>, Problem> {
    if sql.len() > SQL_BYTES_MAX {
        return Place::default().fail(format!(
            "it has more than {SQL_BYTES_MAX} bytes; split it into several queries"
        ));
    }
    let (mut all, mut start) = (Vec::new(), 0);
    while start < sql.len() {
        let rest = &sql[start..];
        let first = rest.chars().next().map_or(0, char::len_utf8);
        let (token, bytes) = match token(rest) {
            Ok(found) => found,
            Err(message) => {
                return Place {
                    start,
                    end: start + first,
                }
                .fail(message);
            }
        };
        let at = Place {
            start,
            end: start + bytes,
        };
        all.extend(token.map(|token| (token, at)));
        if all.len() > TOKENS_MAX {
            return at.fail(format!(
                "it has more than {TOKENS_MAX} words and signs; split it into several queries"
            ));
        }
        start = at.end;
    }
    let last = all.last().map_or_else(Place::default, |(_, at)| *at);
    all.push((Token::End, last));
    Ok(all)
}

/// The first token and its size. Space and comments are no token.
fn token(text: &str) -> Result<(Option<Token>, usize), String> {
    // Not `is_alphabetic`, whose answers change with Rust's version of Unicode.
    let word_bytes = |text: &str| {
        let is_letter = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_' || *byte >= 0x80;
        text.bytes().take_while(is_letter).count()
    };
    let (token, bytes) = match text.as_bytes() {
        [space, ..] if space.is_ascii_whitespace() => return Ok((None, 1)),
        [b'-', b'-', ..] => return Ok((None, text.find('\n').unwrap_or(text.len()))),
        [b'/', b'*', ..] => {
            return Ok((
                None,
                4 + text[2..].find("*/").ok_or("this comment has no end")?,
            ));
        }
        [b'\'', ..] => quoted(text, '\'').map(|(it, bytes)| (Token::Text(it), bytes))?,
        [b'"', ..] => quoted(text, '"').map(|(it, bytes)| (Token::Quoted(it), bytes))?,
        [b':', b':', ..] => {
            return Err(
                "casts with `::` are not supported; a literal takes the type of the other side, and `date(…)` gives a timestamp's day"
                    .into(),
            );
        }
        [b':', ..] if word_bytes(&text[1..]) > 0 => {
            let bytes = 1 + word_bytes(&text[1..]);
            (Token::Argument(text[1..bytes].into()), bytes)
        }
        [b'$' | b'?', ..] | [b'@', b'a'..=b'z' | b'A'..=b'Z', ..] => {
            return Err("arguments have names; write `:name`".into());
        }
        [b'-', b'>', ..] => {
            return Err("`->` and `->>` are not supported; select the whole field".into());
        }
        [b'@' | b'&', ..] | [b'<', b'@', ..] => {
            return Err("operators of arrays are not supported; write `value = ANY(list)`".into());
        }
        [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => {
            let digits = |text: &str| text.bytes().take_while(u8::is_ascii_digit).count();
            let whole = digits(text);
            let bytes = whole
                + text[whole..]
                    .strip_prefix('.')
                    .map_or(0, |rest| 1 + digits(rest));
            if word_bytes(&text[bytes..]) > 0 {
                return Err("a number has only digits and a point".into());
            }
            (Token::Number(text[..bytes].into()), bytes)
        }
        _ if word_bytes(text) > 0 => (
            Token::Word(text[..word_bytes(text)].into()),
            word_bytes(text),
        ),
        [b'~', ..] | [b'!', b'~', ..] => {
            return Err("regular expressions are not supported; use LIKE".into());
        }
        _ => {
            let symbol = SYMBOLS.into_iter().find(|symbol| text.starts_with(symbol));
            let symbol = symbol.ok_or("this sign is not supported; text has 'single' quotes, and names have \"double\" ones")?;
            (Token::Symbol(symbol), symbol.len())
        }
    };
    Ok((Some(token), bytes))
}

/// What stands between two quotes, and the size with them. A doubled quote is one.
fn quoted(text: &str, quote: char) -> Result<(String, usize), &'static str> {
    let (mut content, mut rest) = (String::new(), &text[1..]);
    loop {
        let (part, after) = rest.split_once(quote).ok_or("this quote is never closed")?;
        content.push_str(part);
        let Some(after) = after.strip_prefix(quote) else {
            return Ok((content, text.len() - after.len()));
        };
        content.push(quote);
        rest = after;
    }
}
