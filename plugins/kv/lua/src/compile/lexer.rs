//! Splits a text into words.

use crate::numbers;
use crate::strings::Strings;
use crate::value::StringId;

macro_rules! keywords {
    ($($name:ident $text:literal)*) => {
        #[derive(Clone, Copy, Debug, PartialEq)]
        pub(super) enum Token {
            $($name,)*
            End,
            Name(StringId),
            Text(StringId),
            Number(f64),
            /// A sign of one character.
            Sign(u8),
            Equal, NotEqual, LessOrEqual, GreaterOrEqual, Concatenate, Dots,
        }

        fn keyword(word: &[u8]) -> Option<Token> {
            match word {
                $($text => Some(Token::$name),)*
                _ => None,
            }
        }

        impl Token {
            /// How messages show a token that was expected.
            pub(super) fn text(self) -> String {
                match self {
                    $(Token::$name => String::from_utf8_lossy($text).into_owned(),)*
                    Token::End => "<eof>".into(),
                    Token::Name(_) => "<name>".into(),
                    Token::Text(_) => "<string>".into(),
                    Token::Number(_) => "<number>".into(),
                    Token::Sign(sign) => char::from(sign).into(),
                    Token::Equal => "==".into(),
                    Token::NotEqual => "~=".into(),
                    Token::LessOrEqual => "<=".into(),
                    Token::GreaterOrEqual => ">=".into(),
                    Token::Concatenate => "..".into(),
                    Token::Dots => "...".into(),
                }
            }
        }
    };
}

keywords! {
    And b"and" Break b"break" Do b"do" Else b"else" ElseIf b"elseif" EndBlock b"end" False b"false" For b"for"
    Function b"function" If b"if" In b"in" Local b"local" Nil b"nil" Not b"not" Or b"or" Repeat b"repeat"
    Return b"return" Then b"then" True b"true" Until b"until" While b"while"
}

pub(super) struct Lexer<'a> {
    text: &'a [u8],
    place: usize,
    chunk: &'a str,
    pub(super) strings: &'a mut Strings,
    /// The line of the token after `token`, as far as it was read.
    pub(super) line: u32,
    /// The line of the token before `token`.
    pub(super) last_line: u32,
    pub(super) token: Token,
    /// Where `token` begins and ends.
    span: (usize, usize),
    ahead: Option<(Token, (usize, usize), u32)>,
}

type Result<T> = std::result::Result<T, String>;

impl<'a> Lexer<'a> {
    pub(super) fn new(text: &'a [u8], chunk: &'a str, strings: &'a mut Strings) -> Self {
        Self {
            text,
            place: 0,
            chunk,
            strings,
            line: 1,
            last_line: 1,
            token: Token::End,
            span: (0, 0),
            ahead: None,
        }
    }

    /// Goes to the next token.
    pub(super) fn advance(&mut self) -> Result<()> {
        self.last_line = self.line;
        if let Some((token, span, line)) = self.ahead.take() {
            (self.token, self.span, self.line) = (token, span, line);
            return Ok(());
        }
        self.token = self.read()?;
        Ok(())
    }

    /// The token after the present one.
    pub(super) fn look_ahead(&mut self) -> Result<Token> {
        let (span, line) = (self.span, self.line);
        let token = self.read()?;
        self.ahead = Some((token, self.span, self.line));
        (self.span, self.line) = (span, line);
        Ok(token)
    }

    /// An error at the present token.
    #[cold]
    pub(super) fn error(&self, message: &str) -> String {
        let near = match self.token {
            Token::End => "<eof>".into(),
            _ => String::from_utf8_lossy(&self.text[self.span.0..self.span.1]),
        };
        format!("{}:{}: {message} near '{near}'", self.chunk, self.line)
    }

    /// An error without a token.
    #[cold]
    pub(super) fn plain_error(&self, message: &str) -> String {
        format!("{}:{}: {message}", self.chunk, self.line)
    }

    /// An error in the token that is read, of which this much was read.
    #[cold]
    fn unfinished<T>(&self, message: &str, start: usize, end: usize) -> Result<T> {
        let near = if end >= self.text.len() && !message.starts_with("malformed") {
            "<eof>".into()
        } else {
            String::from_utf8_lossy(&self.text[start..end])
        };
        let (chunk, line) = (self.chunk, self.line);
        Err(format!("{chunk}:{line}: {message} near '{near}'"))
    }

    fn peek(&self, distance: usize) -> u8 {
        self.text.get(self.place + distance).copied().unwrap_or(0)
    }

    fn read(&mut self) -> Result<Token> {
        loop {
            let start = self.place;
            let Some(&byte) = self.text.get(start) else {
                self.span = (start, start);
                return Ok(Token::End);
            };
            self.place += 1;
            let token = match byte {
                b'\n' => {
                    self.line += 1;
                    continue;
                }
                b' ' | 9..=13 => {
                    // Lines are indented.
                    self.skip_while(|byte| byte == b' ');
                    continue;
                }
                b'-' if self.peek(0) == b'-' => {
                    self.place += 1;
                    self.comment()?;
                    continue;
                }
                b'a'..=b'z' | b'A'..=b'Z' | b'_' => {
                    self.skip_while(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
                    let word = &self.text[start..self.place];
                    keyword(word).unwrap_or_else(|| Token::Name(self.strings.pin(word)))
                }
                b'0'..=b'9' => self.number(start)?,
                b'.' if self.peek(0).is_ascii_digit() => self.number(start)?,
                b'"' | b'\'' => self.quoted(byte)?,
                b'[' if self.level().is_some() => Token::Text(self.long(start, "string")?),
                b'.' if self.peek(0) == b'.' => {
                    self.place += 1;
                    if self.peek(0) == b'.' {
                        self.place += 1;
                        Token::Dots
                    } else {
                        Token::Concatenate
                    }
                }
                b'=' | b'<' | b'>' | b'~' if self.peek(0) == b'=' => {
                    self.place += 1;
                    match byte {
                        b'=' => Token::Equal,
                        b'<' => Token::LessOrEqual,
                        b'>' => Token::GreaterOrEqual,
                        _ => Token::NotEqual,
                    }
                }
                sign => Token::Sign(sign),
            };
            self.span = (start, self.place);
            return Ok(token);
        }
    }

    fn comment(&mut self) -> Result<()> {
        if self.peek(0) == b'[' {
            let start = self.place;
            self.place += 1;
            if self.level().is_some() {
                self.long(start, "comment")?;
                return Ok(());
            }
        }
        self.skip_while(|byte| byte != b'\n');
        Ok(())
    }

    fn skip_while(&mut self, skips: impl Fn(u8) -> bool) {
        let rest = &self.text[self.place..];
        let length = rest.iter().position(|byte| !skips(*byte));
        self.place += length.unwrap_or(rest.len());
    }

    /// How many `=` stand between two brackets, the first of which was read.
    fn level(&self) -> Option<usize> {
        let rest = &self.text[self.place..];
        let level = rest.iter().take_while(|byte| **byte == b'=').count();
        (rest.get(level) == Some(&b'[')).then_some(level)
    }

    fn long(&mut self, start: usize, what: &str) -> Result<StringId> {
        let level = self.level().unwrap_or_default();
        self.place += level + 1;
        // The first line break does not count.
        if self.peek(0) == b'\r' && self.peek(1) == b'\n' {
            self.place += 1;
        }
        if self.peek(0) == b'\n' {
            self.place += 1;
            self.line += 1;
        }
        let begin = self.place;
        loop {
            self.skip_while(|byte| !matches!(byte, b'\n' | b']'));
            let Some(&byte) = self.text.get(self.place) else {
                let message = format!("unfinished long {what}");
                return self.unfinished(&message, start, self.place);
            };
            self.place += 1;
            if byte == b'\n' {
                self.line += 1;
            } else if byte == b']' {
                let rest = &self.text[self.place..];
                let equal = rest.iter().take_while(|byte| **byte == b'=').count();
                if equal == level && rest.get(level) == Some(&b']') {
                    let content = &self.text[begin..self.place - 1];
                    self.place += level + 1;
                    // A comment is no string of the script.
                    let content = if what == "string" { content } else { b"" };
                    return Ok(self.strings.pin(content));
                }
            }
        }
    }

    fn number(&mut self, start: usize) -> Result<Token> {
        loop {
            match self.peek(0) {
                b'e' | b'E'
                    if matches!(self.peek(1), b'+' | b'-')
                        && !self.text[start..self.place]
                            .iter()
                            .any(|byte| matches!(byte, b'x' | b'X')) =>
                {
                    self.place += 2;
                }
                b'0'..=b'9' | b'a'..=b'z' | b'A'..=b'Z' | b'_' | b'.' => self.place += 1,
                _ => break,
            }
        }
        match numbers::parse(&self.text[start..self.place]) {
            Some(number) => Ok(Token::Number(number)),
            None => self.unfinished("malformed number", start, self.place),
        }
    }

    fn quoted(&mut self, quote: u8) -> Result<Token> {
        let start = self.place - 1;
        // Most strings have no escapes, and need no copy.
        let rest = &self.text[self.place..];
        let plain = rest
            .iter()
            .position(|byte| *byte == quote || matches!(byte, b'\\' | b'\n'));
        if let Some(length) = plain
            && rest[length] == quote
        {
            self.place += length + 1;
            return Ok(Token::Text(self.strings.pin(&rest[..length])));
        }
        let mut content = Vec::new();
        loop {
            let Some(&byte) = self.text.get(self.place) else {
                return self.unfinished("unfinished string", start, self.place);
            };
            if byte == b'\n' {
                return self.unfinished("unfinished string", start, self.place);
            }
            self.place += 1;
            match byte {
                b'\\' => self.escape(&mut content, start)?,
                byte if byte == quote => return Ok(Token::Text(self.strings.pin(&content))),
                byte => content.push(byte),
            }
        }
    }

    fn escape(&mut self, content: &mut Vec<u8>, start: usize) -> Result<()> {
        let byte = self.peek(0);
        self.place += 1;
        content.push(match byte {
            b'a' => 7,
            b'b' => 8,
            b'f' => 12,
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            b'v' => 11,
            b'\n' => {
                self.line += 1;
                b'\n'
            }
            b'0'..=b'9' => {
                let mut code = u32::from(byte - b'0');
                for _ in 0..2 {
                    if self.peek(0).is_ascii_digit() {
                        code = code * 10 + u32::from(self.peek(0) - b'0');
                        self.place += 1;
                    }
                }
                match u8::try_from(code) {
                    Ok(byte) => byte,
                    Err(_) => {
                        return self.unfinished("escape sequence too large", start, start + 1);
                    }
                }
            }
            other => other,
        });
        Ok(())
    }
}
