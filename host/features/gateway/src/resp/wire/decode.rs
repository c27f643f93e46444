//! Decodes commands: arrays of bulk strings, and inline commands as people type them.
//!
//! Takes bytes as they arrive and looks at each at most twice. Its memory grows with the bytes that have arrived, not with
//! the lengths that a client announces. It must not know what a command means, nor where the bytes come from.

use std::fmt::{self, Display, Formatter};

/// Bytes of a line that holds a length.
const LENGTH_LINE_MAX: usize = 32;

/// Memory of an argument besides its bytes.
const ARGUMENT_BYTES: usize = 32;

/// The name of a dropped command is kept up to this length. Built-in commands have shorter ones.
const NAME_BYTES_MAX: usize = 32;

/// A buffer that has grown beyond this is freed when it is empty.
const KEEP_BYTES: usize = 4 << 10;

/// Limits on what a client may send.
#[derive(Clone, Copy, Debug)]
#[allow(clippy::struct_field_names, reason = "units come last in names")]
pub(crate) struct Bounds {
    /// Words of one command, its name among them.
    pub(crate) words_max: usize,
    /// Bytes of one command. A longer one is read to its end and dropped.
    pub(crate) command_bytes_max: usize,
    /// A command that announces more bytes than this ends the connection.
    pub(crate) skip_bytes_max: usize,
    /// Bytes of an inline command.
    pub(crate) line_bytes_max: usize,
}

/// Result of [`Decoder::next`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// A command of at least one word.
    Command(Vec<Vec<u8>>),
    /// A command that was dropped because it was too large, with its size in bytes. [`Decoder::dropped`] has its name.
    TooLarge(usize),
    /// The next command has not arrived in full.
    Partial,
}

/// A protocol error. The connection must end, because nobody knows where the next command begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Malformed {
    /// A line is too long: an inline command, or a length. The number is the limit in bytes.
    Line(&'static str, usize),
    /// A length is not a number, or negative.
    Length(&'static str),
    /// A command announces more words than this limit.
    Words(usize),
    /// A command announces more bytes than this limit.
    Bytes(usize),
    /// A bulk string must begin or end with the first character, and has the second.
    Expected(char, u8),
    /// A quoted word of an inline command does not end.
    Quotes,
}

impl Display for Malformed {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Line(what, max) => {
                write!(formatter, "too big {what}; the limit is {max} bytes")
            }
            Self::Length(what) => write!(formatter, "invalid {what} length"),
            Self::Words(max) => {
                write!(
                    formatter,
                    "invalid multibulk length; the limit is {max} words"
                )
            }
            Self::Bytes(max) => {
                write!(formatter, "invalid bulk length; the limit is {max} bytes")
            }
            Self::Expected(expected, found) => {
                let found = char::from(*found).escape_default();
                let expected = expected.escape_default();
                write!(formatter, "expected '{expected}', got '{found}'")
            }
            Self::Quotes => formatter.write_str("unbalanced quotes in request"),
        }
    }
}

impl Malformed {
    /// Whether the client has sent too much.
    pub(crate) fn is_limit(&self) -> bool {
        matches!(self, Self::Line(..) | Self::Words(_) | Self::Bytes(_))
    }
}

/// Finds commands in a stream of bytes.
#[derive(Debug, Default)]
pub(crate) struct Decoder {
    input: Vec<u8>,
    /// Bytes of `input` that are decoded.
    passed: usize,
    /// Bytes after them that contain no end of a line.
    searched: usize,
    /// The command that is arriving.
    coming: Option<Coming>,
    dropped: Vec<u8>,
}

#[derive(Debug)]
struct Coming {
    /// Words that have not begun to arrive.
    left: usize,
    /// The words that have arrived. Of a command that is too large, only a short name.
    words: Vec<Vec<u8>>,
    /// The next word is the command's name.
    is_new: bool,
    /// Bytes that it announced.
    bytes: usize,
    /// Bytes of it in memory.
    kept: usize,
    too_large: bool,
    word: Option<Word>,
}

/// A bulk string that is arriving.
#[derive(Debug)]
struct Word {
    left: usize,
    bytes: Vec<u8>,
    /// It is the command's name, and short enough to be kept in any case.
    is_name: bool,
}

impl Decoder {
    /// Takes bytes that have arrived.
    pub(crate) fn push(&mut self, bytes: &[u8]) {
        if self.passed > 0 {
            self.input.drain(..self.passed);
            self.passed = 0;
        }
        self.input.extend_from_slice(bytes);
    }

    /// The name of the last command that was too large; empty if the name is long.
    pub(crate) fn dropped(&self) -> &[u8] {
        &self.dropped
    }

    /// Bytes in memory.
    pub(crate) fn held(&self) -> usize {
        let coming = self.coming.as_ref();
        self.input.len() - self.passed + coming.map_or(0, |coming| coming.kept)
    }

    /// Drops the command that is arriving, as if it were too large.
    pub(crate) fn give_up(&mut self) {
        if let Some(coming) = &mut self.coming {
            coming.give_up();
        }
    }

    /// Returns the next command. Call it until it returns [`Next::Partial`] before you push more bytes.
    pub(crate) fn next(&mut self, bounds: &Bounds) -> Result<Next, Malformed> {
        if self.coming.is_none()
            && let Some((words, rest)) = whole_command(&self.input[self.passed..], bounds)
        {
            self.passed = self.input.len() - rest.len();
            self.searched = 0;
            return Ok(Next::Command(words));
        }
        loop {
            let found = match self.coming.take() {
                None => self.begin(bounds)?,
                Some(mut coming) => {
                    let found = loop {
                        if let Some(found) = self.go_on(&mut coming, bounds)? {
                            break found;
                        }
                    };
                    if found == Next::Partial {
                        self.coming = Some(coming);
                    }
                    Some(found)
                }
            };
            if let Some(found) = found {
                if found == Next::Partial && self.passed == self.input.len() {
                    self.passed = 0;
                    self.input.clear();
                    self.input.shrink_to(KEEP_BYTES);
                }
                return Ok(found);
            }
        }
    }

    /// Decodes the beginning of a command: `*` and the number of words, or a whole inline command.
    fn begin(&mut self, bounds: &Bounds) -> Result<Option<Next>, Malformed> {
        let Some(first) = self.input.get(self.passed).copied() else {
            return Ok(Some(Next::Partial));
        };
        let (what, bytes_max) = match first {
            b'*' => ("mbulk count string", LENGTH_LINE_MAX),
            _ => ("inline request", bounds.line_bytes_max),
        };
        let Some(line) = self.line(what, bytes_max)? else {
            return Ok(Some(Next::Partial));
        };
        if first != b'*' {
            let words = split(line)?;
            return Ok((!words.is_empty()).then_some(Next::Command(words)));
        }
        let count = number(&line[1..]).ok_or(Malformed::Length("multibulk"))?;
        // As in Redis, an empty command has no answer.
        if count <= 0 {
            return Ok(None);
        }
        let left = usize::try_from(count).unwrap_or(usize::MAX);
        if left > bounds.words_max {
            return Err(Malformed::Words(bounds.words_max));
        }
        self.coming = Some(Coming {
            left,
            words: Vec::with_capacity(left.min(8)),
            is_new: true,
            bytes: 0,
            kept: 0,
            too_large: false,
            word: None,
        });
        Ok(None)
    }

    /// Decodes the next part of a command.
    fn go_on(&mut self, coming: &mut Coming, bounds: &Bounds) -> Result<Option<Next>, Malformed> {
        let Some(word) = &mut coming.word else {
            if coming.left == 0 {
                return Ok(Some(if coming.too_large {
                    self.dropped = coming.words.pop().unwrap_or_default();
                    Next::TooLarge(coming.bytes)
                } else {
                    Next::Command(std::mem::take(&mut coming.words))
                }));
            }
            let length = self.bulk_length(bounds)?;
            if let Some(length) = length {
                coming.expect(length, bounds)?;
            }
            return Ok(length.is_none().then_some(Next::Partial));
        };
        let come = &self.input[self.passed..];
        let count = come.len().min(word.left);
        let is_kept = !coming.too_large || word.is_name;
        if is_kept {
            word.bytes.extend_from_slice(&come[..count]);
            coming.kept += count;
        }
        word.left -= count;
        self.passed += count;
        let ended = match come.get(count..count + 2) {
            Some(b"\r\n") if word.left == 0 => true,
            Some(&[found, _]) if word.left == 0 => return Err(Malformed::Expected('\n', found)),
            _ => false,
        };
        if ended {
            self.passed += 2;
            let bytes = std::mem::take(&mut word.bytes);
            coming.word = None;
            if is_kept {
                coming.words.push(bytes);
            }
        }
        Ok((!ended).then_some(Next::Partial))
    }

    /// The length of the bulk string that begins here.
    fn bulk_length(&mut self, bounds: &Bounds) -> Result<Option<usize>, Malformed> {
        match self.input.get(self.passed) {
            None => return Ok(None),
            Some(b'$') => {}
            Some(other) => return Err(Malformed::Expected('$', *other)),
        }
        let Some(line) = self.line("bulk count string", LENGTH_LINE_MAX)? else {
            return Ok(None);
        };
        let length = number(&line[1..]).and_then(|length| usize::try_from(length).ok());
        match length {
            None => Err(Malformed::Length("bulk")),
            Some(length) if length > bounds.skip_bytes_max => {
                Err(Malformed::Bytes(bounds.skip_bytes_max))
            }
            length => Ok(length),
        }
    }

    /// A whole line, without its end.
    fn line(&mut self, what: &'static str, bytes_max: usize) -> Result<Option<&[u8]>, Malformed> {
        let rest = &self.input[self.passed..];
        let end = rest[self.searched..].iter().position(|byte| *byte == b'\n');
        let Some(end) = end.map(|end| end + self.searched) else {
            self.searched = rest.len();
            return if rest.len() > bytes_max {
                Err(Malformed::Line(what, bytes_max))
            } else {
                Ok(None)
            };
        };
        if end > bytes_max {
            return Err(Malformed::Line(what, bytes_max));
        }
        self.searched = 0;
        self.passed += end + 1;
        let line = &rest[..end];
        Ok(Some(line.strip_suffix(b"\r").unwrap_or(line)))
    }
}

impl Coming {
    fn give_up(&mut self) {
        if self.too_large {
            return;
        }
        self.too_large = true;
        let name = self.words.drain(..).next();
        let name = name.filter(|name| name.len() <= NAME_BYTES_MAX);
        self.words = name.into_iter().collect();
        self.kept = 0;
        if let Some(word) = self.word.as_mut().filter(|word| !word.is_name) {
            word.bytes = Vec::new();
        }
    }

    /// A bulk string of this length comes next.
    fn expect(&mut self, length: usize, bounds: &Bounds) -> Result<(), Malformed> {
        self.left -= 1;
        self.bytes += length + ARGUMENT_BYTES;
        self.kept += ARGUMENT_BYTES;
        if self.bytes > bounds.skip_bytes_max {
            return Err(Malformed::Bytes(bounds.skip_bytes_max));
        }
        if self.bytes > bounds.command_bytes_max {
            self.give_up();
        }
        let is_name = std::mem::take(&mut self.is_new) && length <= NAME_BYTES_MAX;
        self.word = Some(Word {
            is_name,
            left: length,
            bytes: Vec::with_capacity(if self.too_large {
                0
            } else {
                length.min(1 << 10)
            }),
        });
        Ok(())
    }
}

/// The fast path: an array that has arrived in full, is well-formed and is within all bounds. Returns its words and the bytes
/// after it.
fn whole_command<'a>(input: &'a [u8], bounds: &Bounds) -> Option<(Vec<Vec<u8>>, &'a [u8])> {
    const SHORTEST_WORD: &[u8] = b"$0\r\n\r\n";
    let (count, mut rest) = short_length(input.strip_prefix(b"*")?)?;
    if count == 0 || count > bounds.words_max || count * SHORTEST_WORD.len() > rest.len() {
        return None;
    }
    let mut bytes_left = bounds.command_bytes_max.min(bounds.skip_bytes_max);
    let mut words = Vec::with_capacity(count);
    for _ in 0..count {
        let (length, after) = short_length(rest.strip_prefix(b"$")?)?;
        bytes_left = bytes_left.checked_sub(length + ARGUMENT_BYTES)?;
        let (word, after) = after.split_at_checked(length)?;
        rest = after.strip_prefix(b"\r\n")?;
        words.push(word.to_vec());
    }
    Some((words, rest))
}

/// A length of up to five digits, and the bytes after its line.
#[inline]
fn short_length(input: &[u8]) -> Option<(usize, &[u8])> {
    let mut length = 0;
    for (position, byte) in input.iter().enumerate() {
        match byte {
            b'0'..=b'9' if position < 5 => length = length * 10 + usize::from(byte - b'0'),
            _ if position == 0 => break,
            _ => return Some((length, input[position..].strip_prefix(b"\r\n")?)),
        }
    }
    None
}

/// A decimal number, as lengths are written.
fn number(text: &[u8]) -> Option<i64> {
    let (sign, digits) = text
        .strip_prefix(b"-")
        .map_or((1, text), |digits| (-1, digits));
    digits.first()?;
    digits.iter().try_fold(0_i64, |number, digit| {
        let digit = digit.is_ascii_digit().then(|| i64::from(digit - b'0'))?;
        number.checked_mul(10)?.checked_add(sign * digit)
    })
}

/// Splits an inline command into words. Quotes work as in Redis: `"\x00\n"` has escapes, `'…'` has only `\'`.
fn split(line: &[u8]) -> Result<Vec<Vec<u8>>, Malformed> {
    let mut words = Vec::new();
    let mut rest = line;
    loop {
        rest = rest.trim_ascii_start();
        if rest.is_empty() {
            return Ok(words);
        }
        let mut word = Vec::new();
        while let Some((&byte, after)) = rest.split_first() {
            if byte.is_ascii_whitespace() {
                break;
            }
            rest = match byte {
                b'"' | b'\'' => quoted(byte, after, &mut word)?,
                _ => {
                    word.push(byte);
                    after
                }
            };
        }
        words.push(word);
    }
}

/// Reads up to the closing quote, where the word must end. Returns the rest of the line.
fn quoted<'a>(quote: u8, mut rest: &'a [u8], word: &mut Vec<u8>) -> Result<&'a [u8], Malformed> {
    loop {
        let (byte, length) = match (rest, quote) {
            ([], _) => return Err(Malformed::Quotes),
            ([end, after @ ..], _) if *end == quote => {
                let ends = after.first().is_none_or(u8::is_ascii_whitespace);
                return if ends {
                    Ok(after)
                } else {
                    Err(Malformed::Quotes)
                };
            }
            ([b'\\', b'\'', ..], b'\'') => (b'\'', 2),
            ([b'\\', b'x', high, low, ..], b'"')
                if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() =>
            {
                (hex(*high) << 4 | hex(*low), 4)
            }
            ([b'\\', escaped, ..], b'"') => (unescaped(*escaped), 2),
            ([byte, ..], _) => (*byte, 1),
        };
        word.push(byte);
        rest = &rest[length..];
    }
}

fn unescaped(byte: u8) -> u8 {
    match byte {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'b' => 8,
        b'a' => 7,
        other => other,
    }
}

fn hex(digit: u8) -> u8 {
    match digit {
        b'0'..=b'9' => digit - b'0',
        _ => digit.to_ascii_lowercase() - b'a' + 10,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOUNDS: Bounds = Bounds {
        words_max: 10,
        command_bytes_max: 200,
        skip_bytes_max: 1_000,
        line_bytes_max: 64,
    };

    /// Decodes these bytes, `step` at a time.
    fn decoded(bytes: &[u8], step: usize) -> Result<Vec<Next>, Malformed> {
        let mut decoder = Decoder::default();
        let mut found = Vec::new();
        for piece in bytes.chunks(step) {
            decoder.push(piece);
            loop {
                match decoder.next(&BOUNDS)? {
                    Next::Partial => break,
                    next => found.push(next),
                }
            }
        }
        Ok(found)
    }

    /// Decodes these bytes, and checks that every `step` gives the same result.
    fn all(bytes: &[u8]) -> Result<Vec<Next>, Malformed> {
        let whole = decoded(bytes, bytes.len());
        for step in 1..bytes.len() {
            let cut = decoded(bytes, step);
            assert_eq!(cut, whole, "{step} at a time");
        }
        whole
    }

    fn command(words: &[&str]) -> Next {
        Next::Command(words.iter().map(|word| word.as_bytes().to_vec()).collect())
    }

    #[test]
    fn commands_are_decoded_however_their_bytes_arrive() {
        let bytes = b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\nPING\r\n*0\r\n\r\n*-1\r\n*1\r\n$0\r\n\r\nset k \"a\\x41\\n\"\n";
        let expected = vec![
            command(&["GET", "k"]),
            command(&["PING"]),
            command(&[""]),
            command(&["set", "k", "aA\n"]),
        ];
        assert_eq!(all(bytes), Ok(expected));
    }

    #[test]
    fn a_command_that_is_too_large_is_skipped() {
        let mut bytes = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$300\r\n".to_vec();
        bytes.extend([b'x'; 300]);
        bytes.extend(b"\r\nPING\r\n");
        assert_eq!(
            all(&bytes),
            Ok(vec![Next::TooLarge(400), command(&["PING"])])
        );
    }

    #[test]
    fn a_command_that_is_dropped_while_it_arrives_is_skipped_too() {
        let mut decoder = Decoder::default();
        decoder.push(b"*2\r\n$4\r\nECHO\r\n$6\r\nabc");
        assert_eq!(decoder.next(&BOUNDS), Ok(Next::Partial));
        decoder.give_up();
        assert_eq!(decoder.held(), 0);
        decoder.push(b"def\r\nPING\r\n");
        assert_eq!(decoder.next(&BOUNDS), Ok(Next::TooLarge(74)));
        assert_eq!(decoder.dropped(), b"ECHO");
        assert_eq!(decoder.next(&BOUNDS), Ok(command(&["PING"])));
    }

    #[test]
    fn protocol_errors_are_found_at_once() {
        let refused = |bytes: &[u8]| all(bytes).unwrap_err().to_string();
        assert_eq!(
            refused(b"*1\r\n$1073741824\r\n"),
            "invalid bulk length; the limit is 1000 bytes"
        );
        assert_eq!(refused(b"*1\r\n$-1\r\n"), "invalid bulk length");
        assert_eq!(refused(b"*1\r\n*1\r\n"), "expected '$', got '*'");
        assert_eq!(
            refused(b"*11\r\n"),
            "invalid multibulk length; the limit is 10 words"
        );
        assert_eq!(refused(b"*+1\r\n"), "invalid multibulk length");
        assert_eq!(refused(b"*1\r\n$1\r\nabc\r\n"), "expected '\\n', got 'b'");
        assert_eq!(refused(b"set \"a\r\n"), "unbalanced quotes in request");
        assert_eq!(refused(b"set 'a'b\r\n"), "unbalanced quotes in request");
        assert_eq!(
            refused(&[b'x'; 100]),
            "too big inline request; the limit is 64 bytes"
        );
        assert_eq!(
            refused(&[b'*'; 100]),
            "too big mbulk count string; the limit is 32 bytes"
        );
    }

    #[test]
    fn memory_grows_only_with_the_bytes_that_arrived() {
        let mut decoder = Decoder::default();
        decoder.push(b"*2\r\n$150\r\n");
        assert_eq!(decoder.next(&BOUNDS), Ok(Next::Partial));
        assert!(decoder.held() < 64);
        decoder.push(&[b'x'; 100]);
        assert_eq!(decoder.next(&BOUNDS), Ok(Next::Partial));
        assert!((100..200).contains(&decoder.held()));
    }

    #[test]
    fn a_whole_command_has_the_same_bounds_as_one_in_pieces() {
        let with = |word: &str| all(format!("*1\r\n${}\r\n{word}\r\n", word.len()).as_bytes());
        let longest = "x".repeat(BOUNDS.command_bytes_max - ARGUMENT_BYTES);
        assert_eq!(with(&longest), Ok(vec![command(&[&longest])]));
        assert_eq!(with(&format!("{longest}x")), Ok(vec![Next::TooLarge(201)]));
        assert_eq!(all(b"*1\r\n$\r\n\r\n\r\n"), Err(Malformed::Length("bulk")));
        assert_eq!(all(b"*1\r\n$000001\r\nk\r\n"), Ok(vec![command(&["k"])]));
        let one_word = Bounds {
            words_max: 1,
            ..BOUNDS
        };
        let two_words = b"*2\r\n$1\r\na\r\n$1\r\nb\r\n";
        assert!(whole_command(two_words, &BOUNDS).is_some());
        assert!(whole_command(two_words, &one_word).is_none());
    }
}
