//! Lua's patterns: `find`, `match`, `gmatch` and `gsub`.

use super::internal::NEXT_MATCH;
use super::{expected, integer_or};
use crate::heap::Heap;
use crate::interpreter::{Arguments, Lua};
use crate::library::{Result, fail};
use crate::value::Value;

const CAPTURES_MAX: usize = 32;

/// How deep matches can nest: each repeated part of a pattern adds a level.
const DEPTH_MAX: usize = 200;

/// What a capture holds.
#[derive(Clone, Copy)]
enum Length {
    /// Its end was not found yet.
    Open,
    /// It is a place: `()`.
    Place,
    Bytes(usize),
}

struct Matcher<'a> {
    text: &'a [u8],
    pattern: &'a [u8],
    captures: Vec<(usize, Length)>,
    depth: usize,
}

/// Where a pattern was found, with its captures.
struct Found {
    start: usize,
    end: usize,
    captures: Vec<(usize, Length)>,
}

impl<'a> Matcher<'a> {
    fn new(text: &'a [u8], pattern: &'a [u8]) -> Self {
        Self {
            text,
            pattern,
            captures: Vec::new(),
            depth: 0,
        }
    }

    /// Looks for the pattern at a place and behind it.
    fn find(&mut self, mut start: usize) -> Result<Option<Found>> {
        let is_anchored = self.pattern.first() == Some(&b'^');
        loop {
            if let Some(found) = self.find_at(start, usize::from(is_anchored))? {
                return Ok(Some(found));
            }
            start += 1;
            if start > self.text.len() || is_anchored {
                return Ok(None);
            }
        }
    }

    fn find_at(&mut self, start: usize, pattern: usize) -> Result<Option<Found>> {
        self.captures.clear();
        let end = self.matches(start, pattern)?;
        Ok(end.map(|end| Found {
            start,
            end,
            captures: self.captures.clone(),
        }))
    }

    /// Matches the pattern from a place on. Returns the end of the match.
    fn matches(&mut self, mut at: usize, mut pattern: usize) -> Result<Option<usize>> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return fail("pattern too complex");
        }
        let outcome = loop {
            let Some(&item) = self.pattern.get(pattern) else {
                break Some(at);
            };
            let next = self.pattern.get(pattern + 1).copied();
            match (item, next) {
                (b'(', Some(b')')) => break self.capture(at, pattern + 2, Length::Place)?,
                (b'(', _) => break self.capture(at, pattern + 1, Length::Open)?,
                (b')', _) => break self.end_capture(at, pattern + 1)?,
                (b'$', None) => break (at == self.text.len()).then_some(at),
                (b'%', Some(b'b')) => match self.balanced(at, pattern + 2)? {
                    Some(end) => (at, pattern) = (end, pattern + 4),
                    None => break None,
                },
                (b'%', Some(b'f')) => match self.frontier(at, pattern + 2)? {
                    Some(end) => pattern = end,
                    None => break None,
                },
                (b'%', Some(digit @ b'0'..=b'9')) => match self.repeated(at, digit)? {
                    Some(end) => (at, pattern) = (end, pattern + 2),
                    None => break None,
                },
                _ => {
                    let end = self.class_end(pattern)?;
                    match self.pattern.get(end) {
                        Some(b'?') => {
                            if self.single(at, pattern, end)
                                && let Some(found) = self.matches(at + 1, end + 1)?
                            {
                                break Some(found);
                            }
                            pattern = end + 1;
                        }
                        Some(b'*') => break self.most(at, pattern, end)?,
                        Some(b'+') => {
                            break if self.single(at, pattern, end) {
                                self.most(at + 1, pattern, end)?
                            } else {
                                None
                            };
                        }
                        Some(b'-') => break self.fewest(at, pattern, end)?,
                        _ => {
                            if !self.single(at, pattern, end) {
                                break None;
                            }
                            (at, pattern) = (at + 1, end);
                        }
                    }
                }
            }
        };
        self.depth -= 1;
        Ok(outcome)
    }

    fn capture(&mut self, at: usize, pattern: usize, length: Length) -> Result<Option<usize>> {
        if self.captures.len() >= CAPTURES_MAX {
            return fail("too many captures");
        }
        self.captures.push((at, length));
        let count = self.captures.len();
        let end = self.matches(at, pattern)?;
        if end.is_none() {
            self.captures.truncate(count - 1);
        }
        Ok(end)
    }

    fn end_capture(&mut self, at: usize, pattern: usize) -> Result<Option<usize>> {
        let is_open = |(_, length): &(usize, Length)| matches!(length, Length::Open);
        let Some(place) = self.captures.iter().rposition(is_open) else {
            return fail("invalid pattern capture");
        };
        self.captures[place].1 = Length::Bytes(at - self.captures[place].0);
        let end = self.matches(at, pattern)?;
        if end.is_none() {
            self.captures[place].1 = Length::Open;
        }
        Ok(end)
    }

    /// As many repetitions as possible, then the rest of the pattern.
    fn most(&mut self, at: usize, pattern: usize, end: usize) -> Result<Option<usize>> {
        let mut count = 0;
        while self.single(at + count, pattern, end) {
            count += 1;
        }
        loop {
            if let Some(found) = self.matches(at + count, end + 1)? {
                return Ok(Some(found));
            }
            if count == 0 {
                return Ok(None);
            }
            count -= 1;
        }
    }

    /// As few repetitions as possible, then the rest of the pattern.
    fn fewest(&mut self, mut at: usize, pattern: usize, end: usize) -> Result<Option<usize>> {
        loop {
            if let Some(found) = self.matches(at, end + 1)? {
                return Ok(Some(found));
            }
            if !self.single(at, pattern, end) {
                return Ok(None);
            }
            at += 1;
        }
    }

    /// `%bxy`.
    fn balanced(&self, at: usize, pattern: usize) -> Result<Option<usize>> {
        let Some([open, close]) = self.pattern.get(pattern..pattern + 2) else {
            return fail("unbalanced pattern");
        };
        if self.text.get(at) != Some(open) {
            return Ok(None);
        }
        let mut depth = 1;
        for (offset, byte) in self.text[at + 1..].iter().enumerate() {
            if byte == close {
                depth -= 1;
                if depth == 0 {
                    return Ok(Some(at + offset + 2));
                }
            } else if byte == open {
                depth += 1;
            }
        }
        Ok(None)
    }

    /// `%f[set]`. Returns the end of the set in the pattern.
    fn frontier(&self, at: usize, pattern: usize) -> Result<Option<usize>> {
        if self.pattern.get(pattern) != Some(&b'[') {
            return fail("missing '[' after '%f' in pattern");
        }
        let end = self.class_end(pattern)?;
        let before = at.checked_sub(1).map_or(0, |before| self.text[before]);
        let after = self.text.get(at).copied().unwrap_or(0);
        let holds = !self.in_set(before, pattern, end - 1) && self.in_set(after, pattern, end - 1);
        Ok(holds.then_some(end))
    }

    /// `%1`: the text of a capture again.
    fn repeated(&self, at: usize, digit: u8) -> Result<Option<usize>> {
        let capture = self
            .captures
            .get(usize::from(digit).wrapping_sub(usize::from(b'1')));
        let Some((start, Length::Bytes(length))) = capture else {
            return fail("invalid capture index");
        };
        let text = &self.text[*start..start + length];
        Ok(self.text[at..].starts_with(text).then_some(at + length))
    }

    /// The end of a single character's class in the pattern.
    fn class_end(&self, pattern: usize) -> Result<usize> {
        let mut place = pattern + 1;
        match self.pattern[pattern] {
            b'%' => {
                if place >= self.pattern.len() {
                    return fail("malformed pattern (ends with '%')");
                }
                place += 1;
            }
            b'[' => {
                if self.pattern.get(place) == Some(&b'^') {
                    place += 1;
                }
                // A bracket at the beginning is one of the characters.
                loop {
                    let Some(byte) = self.pattern.get(place) else {
                        return fail("malformed pattern (missing ']')");
                    };
                    place += 1;
                    if *byte == b'%' && place < self.pattern.len() {
                        place += 1;
                    }
                    if self.pattern.get(place) == Some(&b']') {
                        return Ok(place + 1);
                    }
                }
            }
            _ => {}
        }
        Ok(place)
    }

    /// Whether the character at a place is in a class.
    fn single(&self, at: usize, pattern: usize, end: usize) -> bool {
        let Some(&byte) = self.text.get(at) else {
            return false;
        };
        match self.pattern[pattern] {
            b'.' => true,
            b'%' => in_class(byte, self.pattern[pattern + 1]),
            b'[' => self.in_set(byte, pattern, end - 1),
            other => other == byte,
        }
    }

    /// Whether a character is in a set, whose brackets are at `start` and `end`.
    fn in_set(&self, byte: u8, start: usize, end: usize) -> bool {
        let mut place = start + 1;
        let is_inverted = self.pattern[place] == b'^';
        place += usize::from(is_inverted);
        while place < end {
            let first = self.pattern[place];
            let is_in = if first == b'%' {
                place += 2;
                in_class(byte, self.pattern[place - 1])
            } else if self.pattern[place + 1] == b'-' && place + 2 < end {
                place += 3;
                (first..=self.pattern[place - 1]).contains(&byte)
            } else {
                place += 1;
                first == byte
            };
            if is_in {
                return !is_inverted;
            }
        }
        is_inverted
    }
}

fn in_class(byte: u8, class: u8) -> bool {
    let is_in = match class.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b' ' | 9..=13),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return class == byte,
    };
    is_in != class.is_ascii_uppercase()
}

impl Found {
    /// The captures of this match in `text`. A pattern without captures has the whole match as one.
    fn values(&self, heap: &mut Heap, text: &[u8], results: &mut Vec<Value>) -> Result<()> {
        if self.captures.is_empty() {
            results.push(heap.string(&text[self.start..self.end]));
        }
        for place in 0..self.captures.len() {
            let value = self.value(heap, text, place)?;
            results.push(value);
        }
        Ok(())
    }

    fn value(&self, heap: &mut Heap, text: &[u8], place: usize) -> Result<Value> {
        match self.captures.get(place) {
            Some((start, Length::Place)) => Ok(Value::Number(*start as f64 + 1.0)),
            Some((start, Length::Bytes(length))) => Ok(heap.string(&text[*start..start + length])),
            Some((_, Length::Open)) => fail("unfinished capture"),
            None if place == 0 => Ok(heap.string(&text[self.start..self.end])),
            None => fail("invalid capture index"),
        }
    }
}

/// Where a search begins: a place from 1 on, or from the end if it is negative.
fn start(place: i64, length: usize) -> usize {
    let place = if place < 0 {
        place + length as i64 + 1
    } else {
        place
    };
    (place.max(1) as usize - 1).min(length)
}

pub(super) fn find(heap: &mut Heap, arguments: &[Value], results: &mut Vec<Value>) -> Result<()> {
    let (text, pattern) = (
        super::text(heap, arguments, 0)?,
        super::text(heap, arguments, 1)?,
    );
    let start = start(integer_or(heap, arguments, 2, 1)?, text.len());
    let is_plain = arguments.get(3).is_some_and(|value| value.is_true());
    let is_special = |byte: &u8| b"^$*+?.([%-".contains(byte);
    if is_plain || !pattern.iter().any(is_special) {
        let found = find_text(&text[start..], &pattern);
        match found {
            Some(place) => {
                let first = start + place + 1;
                let last = first + pattern.len() - 1;
                results.extend([first, last].map(|place| Value::Number(place as f64)));
            }
            None => results.push(Value::Nil),
        }
        return Ok(());
    }
    let Some(found) = Matcher::new(&text, &pattern).find(start)? else {
        results.push(Value::Nil);
        return Ok(());
    };
    results.extend([found.start + 1, found.end].map(|place| Value::Number(place as f64)));
    if !found.captures.is_empty() {
        found.values(heap, &text, results)?;
    }
    Ok(())
}

fn find_text(text: &[u8], wanted: &[u8]) -> Option<usize> {
    let Some(first) = wanted.first() else {
        return Some(0);
    };
    let mut from = 0;
    loop {
        from += text.get(from..)?.iter().position(|byte| byte == first)?;
        if text[from..].starts_with(wanted) {
            return Some(from);
        }
        from += 1;
    }
}

pub(super) fn first_match(
    heap: &mut Heap,
    arguments: &[Value],
    results: &mut Vec<Value>,
) -> Result<()> {
    let (text, pattern) = (
        super::text(heap, arguments, 0)?,
        super::text(heap, arguments, 1)?,
    );
    let start = start(integer_or(heap, arguments, 2, 1)?, text.len());
    if let Some(found) = Matcher::new(&text, &pattern).find(start)? {
        found.values(heap, &text, results)
    } else {
        results.push(Value::Nil);
        Ok(())
    }
}

/// Returns a function that returns the next match: [`next_match`].
pub(super) fn all_matches(heap: &mut Heap, arguments: &[Value]) -> Result<Value> {
    let mut values = Vec::with_capacity(3);
    for place in 0..2 {
        let text = super::text(heap, arguments, place)?;
        values.push(match arguments[place] {
            given @ Value::String(_) => given,
            _ => heap.string(&*text),
        });
    }
    values.push(Value::Number(0.0));
    Ok(heap.bind(NEXT_MATCH, values))
}

pub(super) fn next_match(
    lua: &mut Lua<'_>,
    arguments: Arguments,
    results: &mut Vec<Value>,
) -> Result<()> {
    let callee = lua.callee(arguments);
    let heap = &mut lua.heap;
    let &mut [
        Value::String(text),
        Value::String(pattern),
        Value::Number(from),
    ] = heap.bound(callee).as_mut_slice()
    else {
        unreachable!("the function has a text, a pattern and a place");
    };
    let (text, pattern) = (heap.strings.share(text), heap.strings.share(pattern));
    let mut matcher = Matcher::new(&text, &pattern);
    for start in from as usize..=text.len() {
        if let Some(found) = matcher.find_at(start, 0)? {
            // After an empty match the search goes on one character later.
            let next = found.end + usize::from(found.end == found.start);
            heap.bound(callee)[2] = Value::Number(next as f64);
            return found.values(heap, &text, results);
        }
    }
    results.push(Value::Nil);
    Ok(())
}

/// `gsub`.
pub(super) fn replace(
    lua: &mut Lua<'_>,
    arguments: Arguments,
    results: &mut Vec<Value>,
) -> Result<()> {
    let given = lua.arguments(arguments);
    let (text, pattern) = (
        super::text(&lua.heap, given, 0)?,
        super::text(&lua.heap, given, 1)?,
    );
    let replacement = given.get(2).copied().unwrap_or_default();
    if let Value::Nil | Value::Boolean(_) | Value::Coroutine(_) | Value::Null = replacement {
        return expected("string/function/table", given, 2);
    }
    let limit = integer_or(&lua.heap, given, 3, text.len() as i64 + 1)?;
    let is_anchored = pattern.first() == Some(&b'^');
    let mut matcher = Matcher::new(&text, &pattern);
    let mut new = Vec::with_capacity(text.len());
    let (mut at, mut count) = (0, 0);
    while count < limit {
        let found = matcher.find_at(at, usize::from(is_anchored))?;
        if let Some(found) = &found {
            count += 1;
            add_replacement(lua, replacement, &text, found, &mut new)?;
        }
        match found {
            Some(found) if found.end > at => at = found.end,
            _ => match text.get(at) {
                Some(byte) => {
                    new.push(*byte);
                    at += 1;
                }
                None => break,
            },
        }
        if is_anchored {
            break;
        }
    }
    new.extend_from_slice(text.get(at..).unwrap_or_default());
    results.extend([lua.heap.string_owned(new), Value::Number(count as f64)]);
    Ok(())
}

fn add_replacement(
    lua: &mut Lua<'_>,
    replacement: Value,
    text: &[u8],
    found: &Found,
    new: &mut Vec<u8>,
) -> Result<()> {
    let value = match replacement {
        Value::Table(_) => {
            let key = found.value(&mut lua.heap, text, 0)?;
            lua.get(replacement, key)?
        }
        Value::Function(_) | Value::Native(_) => {
            let mut captures = Vec::new();
            found.values(&mut lua.heap, text, &mut captures)?;
            lua.call_for_one(replacement, &captures)?
        }
        _ => return add_text(lua, replacement, text, found, new),
    };
    if !value.is_true() {
        new.extend_from_slice(&text[found.start..found.end]);
    } else if !lua.heap.write(value, new) {
        return fail(format!(
            "invalid replacement value (a {})",
            value.type_name()
        ));
    }
    Ok(())
}

/// Adds a replacement in which `%1` is the first capture, and so on.
fn add_text(
    lua: &mut Lua<'_>,
    replacement: Value,
    text: &[u8],
    found: &Found,
    new: &mut Vec<u8>,
) -> Result<()> {
    let mut template = Vec::new();
    lua.heap.write(replacement, &mut template);
    let mut bytes = template.iter();
    while let Some(&byte) = bytes.next() {
        if byte != b'%' {
            new.push(byte);
            continue;
        }
        match bytes.next() {
            Some(b'0') => new.extend_from_slice(&text[found.start..found.end]),
            Some(digit @ b'1'..=b'9') => {
                let value = found.value(&mut lua.heap, text, usize::from(digit - b'1'))?;
                lua.heap.write(value, new);
            }
            Some(other) => new.push(*other),
            None => new.push(0),
        }
    }
    Ok(())
}
