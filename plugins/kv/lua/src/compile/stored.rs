//! Compiled functions as bytes, so that a program can keep them: reading these takes a fraction of the time that
//! compiling does.
//!
//! First comes the format, then all strings, then the function with those inside of it. Most numbers have as many bytes
//! as they need, with seven bits in each.

use std::rc::Rc;

use super::code::{Capture, FORMAT, LocalName, Op, Operand, Prototype};
use crate::strings::Strings;
use crate::value::{StringId, Value};

/// A part of an instruction.
pub(super) trait Field: Sized {
    fn write(self, bytes: &mut Vec<u8>);
    fn read(reader: &mut Reader<'_>) -> Option<Self>;
}

impl Field for u8 {
    fn write(self, bytes: &mut Vec<u8>) {
        bytes.push(self);
    }

    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let (first, rest) = reader.rest.split_first()?;
        reader.rest = rest;
        Some(*first)
    }
}

impl Field for bool {
    fn write(self, bytes: &mut Vec<u8>) {
        bytes.push(self.into());
    }

    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        Some(u8::read(reader)? != 0)
    }
}

impl Field for u16 {
    fn write(self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&self.to_le_bytes());
    }

    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let (first, rest) = reader.rest.split_first_chunk()?;
        reader.rest = rest;
        Some(Self::from_le_bytes(*first))
    }
}

impl Field for Operand {
    fn write(self, bytes: &mut Vec<u8>) {
        self.0.write(bytes);
    }

    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        u16::read(reader).map(Self)
    }
}

impl Field for u32 {
    fn write(mut self, bytes: &mut Vec<u8>) {
        while self >= 0x80 {
            bytes.push(self as u8 | 0x80);
            self >>= 7;
        }
        bytes.push(self as u8);
    }

    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let mut number = 0;
        for shift in (0..32).step_by(7) {
            let byte = u8::read(reader)?;
            number |= u32::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        None
    }
}

/// The function as bytes.
pub(crate) fn write(prototype: &Prototype, strings: &Strings) -> Vec<u8> {
    let mut writer = Writer {
        bytes: Vec::new(),
        texts: Vec::new(),
        places: vec![0; strings.len()],
    };
    writer.function(prototype);
    let mut bytes = FORMAT.to_le_bytes().to_vec();
    (writer.texts.len() as u32).write(&mut bytes);
    for id in writer.texts {
        let text = strings.get(id);
        (text.len() as u32).write(&mut bytes);
        bytes.extend_from_slice(text);
    }
    bytes.extend(writer.bytes);
    bytes
}

struct Writer {
    bytes: Vec<u8>,
    texts: Vec<StringId>,
    /// The places of strings in `texts`, plus one.
    places: Vec<u32>,
}

impl Writer {
    fn number(&mut self, number: usize) {
        (number as u32).write(&mut self.bytes);
    }

    fn text(&mut self, id: StringId) {
        let place = &mut self.places[id.0 as usize];
        if *place == 0 {
            self.texts.push(id);
            *place = self.texts.len() as u32;
        }
        (*place - 1).write(&mut self.bytes);
    }

    fn function(&mut self, prototype: &Prototype) {
        self.bytes.push(prototype.parameters);
        self.bytes.push(prototype.takes_varargs.into());
        self.bytes.push(prototype.registers);
        self.number(prototype.code.len());
        for op in &prototype.code {
            op.write(&mut self.bytes);
        }
        let mut before = 0;
        for line in &prototype.lines {
            // Lines go back a little at the ends of loops.
            let step = line.wrapping_sub(before) as i32;
            self.number(((step << 1) ^ (step >> 31)) as u32 as usize);
            before = *line;
        }
        self.number(prototype.constants.len());
        for constant in &prototype.constants {
            match constant {
                Value::Boolean(value) => self.bytes.push(1 + u8::from(*value)),
                Value::Number(number) => {
                    self.bytes.push(3);
                    self.bytes.extend_from_slice(&number.to_le_bytes());
                }
                Value::String(id) => {
                    self.bytes.push(4);
                    self.text(*id);
                }
                _ => self.bytes.push(0),
            }
        }
        self.number(prototype.captures.len());
        for capture in &prototype.captures {
            self.text(capture.name);
            self.bytes.extend([capture.is_local.into(), capture.place]);
        }
        self.number(prototype.locals.len());
        for local in &prototype.locals {
            self.text(local.name);
            self.bytes.push(local.register);
            self.number(local.start as usize);
            self.number(local.end as usize);
        }
        self.number(prototype.functions.len());
        for function in &prototype.functions {
            self.function(function);
        }
    }
}

/// The function that [`write()`] has made these bytes of; `None` if their format is another one.
pub(crate) fn read(bytes: &[u8], chunk: &str, strings: &mut Strings) -> Option<Prototype> {
    let (format, rest) = bytes.split_first_chunk()?;
    if u32::from_le_bytes(*format) != FORMAT {
        return None;
    }
    let mut reader = Reader {
        rest,
        texts: Vec::new(),
    };
    let count = u32::read(&mut reader)?;
    for _ in 0..count {
        let length = u32::read(&mut reader)?;
        let (text, rest) = reader.rest.split_at_checked(length as usize)?;
        reader.rest = rest;
        reader.texts.push(strings.pin(text));
    }
    reader.function(&chunk.into())
}

pub(super) struct Reader<'a> {
    rest: &'a [u8],
    texts: Vec<StringId>,
}

impl Reader<'_> {
    fn text(&mut self) -> Option<StringId> {
        let place = u32::read(self)?;
        self.texts.get(place as usize).copied()
    }

    fn several<T>(&mut self, read: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let count = u32::read(self)? as usize;
        // Each has at least one byte.
        let mut items = Vec::with_capacity(count.min(self.rest.len()));
        for _ in 0..count {
            items.push(read(self)?);
        }
        Some(items)
    }

    fn constant(&mut self) -> Option<Value> {
        Some(match u8::read(self)? {
            0 => Value::Nil,
            3 => {
                let (number, rest) = self.rest.split_first_chunk()?;
                self.rest = rest;
                Value::Number(f64::from_le_bytes(*number))
            }
            4 => Value::String(self.text()?),
            boolean => Value::Boolean(boolean == 2),
        })
    }

    fn function(&mut self, chunk: &Rc<str>) -> Option<Prototype> {
        let (parameters, takes_varargs) = (u8::read(self)?, bool::read(self)?);
        let registers = u8::read(self)?;
        let code = self.several(Op::read)?;
        let mut lines = Vec::with_capacity(code.len());
        let mut line = 0_u32;
        for _ in &code {
            let step = u32::read(self)?;
            line = line.wrapping_add((step >> 1) ^ (step & 1).wrapping_neg());
            lines.push(line);
        }
        Some(Prototype {
            parameters,
            takes_varargs,
            registers,
            code,
            lines,
            constants: self.several(Self::constant)?,
            captures: self.several(|reader| {
                Some(Capture {
                    name: reader.text()?,
                    is_local: bool::read(reader)?,
                    place: u8::read(reader)?,
                })
            })?,
            locals: self.several(|reader| {
                Some(LocalName {
                    name: reader.text()?,
                    register: u8::read(reader)?,
                    start: u32::read(reader)?,
                    end: u32::read(reader)?,
                })
            })?,
            functions: self.several(|reader| reader.function(chunk).map(Rc::new))?,
            chunk: Rc::clone(chunk),
        })
    }
}
