//! From an encoded reply straight to its JSON. Building and freeing the reply's tree would take as long as reading its rows.

use std::collections::BTreeMap;
use std::rc::Rc;

use hostd_protocol::{REPLY_DEPTH_MAX, Reply};

use super::{Decoder, ReplyLimits, Undecoded, integer};
use crate::reply::{Absent, JsonWriter, restyle};
use crate::value::{self, take_child};
use crate::{Command, Dates, Field, Schema, Type};

/// The JSON text that a client wants of a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JsonForm {
    /// As [`Schema::reply_json_text`] writes it.
    Typed,
    /// The body of [`Schema::route_answer`].
    Route,
}

impl Schema {
    /// The JSON of what [`Schema::decode_reply`] gives for these bytes, within the same limits. `None` if the reply is small by its type,
    /// or has the status and the headers of a route's answer.
    pub fn encoded_reply_json(
        &self,
        command: &Command,
        bytes: &[u8],
        (form, dates): (JsonForm, Dates),
        left: &mut ReplyLimits,
    ) -> Option<Result<Vec<u8>, Undecoded>> {
        let route = command.route.as_ref();
        let (ty, is_optional) = self.without_option(&command.reply);
        let is_nil = is_optional && bytes.is_empty();
        let has_head =
            route.is_some_and(|route| route.envelope) || self.replies_with_response(command);
        let is_body = matches!(ty, Type::List(_) | Type::Record(_)) && !is_nil && !has_head;
        is_body.then(|| {
            let styled = route.filter(|_| form == JsonForm::Route);
            let writer = JsonWriter {
                schema: self,
                dates,
                absent: Absent::Null,
                styles: styled.map_or(&[], |route| &route.style),
            };
            writer.encoded(&command.reply, bytes, left)
        })
    }
}

impl JsonWriter<'_> {
    pub(crate) fn encoded(
        &self,
        ty: &Type,
        bytes: &[u8],
        left: &mut ReplyLimits,
    ) -> Result<Vec<u8>, Undecoded> {
        let schema = self.schema;
        let mut transcoder = Transcoder {
            decoder: Decoder { schema, left },
            writer: self,
            orders: BTreeMap::new(),
            out: Vec::with_capacity(2 * bytes.len()),
        };
        transcoder.value(ty, bytes, 0)?;
        Ok(transcoder.out)
    }
}

/// Whether the keys of a map are as its JSON has them: sorted, and each once.
fn has_sorted_keys(mut map: &[u8]) -> bool {
    let children = std::iter::from_fn(|| take_child(&mut map).ok());
    children.step_by(2).is_sorted_by(|key, next| key < next)
}

/// Writes the most common types itself, and leaves all others to the decoder and the writer.
struct Transcoder<'a> {
    decoder: Decoder<'a>,
    writer: &'a JsonWriter<'a>,
    /// By the address of a record's fields: their places, sorted by name.
    orders: BTreeMap<usize, Rc<[usize]>>,
    out: Vec<u8>,
}

impl Transcoder<'_> {
    fn value(&mut self, ty: &Type, bytes: &[u8], depth: usize) -> Result<(), Undecoded> {
        if depth > REPLY_DEPTH_MAX {
            return Err(Undecoded::Malformed);
        }
        match self.decoder.without_options(ty, bytes) {
            (Type::Text, bytes) => self.text(str::from_utf8(bytes).or(Err(Undecoded::Malformed))?),
            (Type::List(item), mut bytes) => {
                self.out.push(b'[');
                while !bytes.is_empty() {
                    self.value(item, take_child(&mut bytes)?, depth + 1)?;
                    self.out.push(b',');
                }
                self.close(b']')
            }
            (Type::Record(fields), bytes) => self.record(fields, bytes, depth),
            (ty @ (Type::U8 | Type::U16 | Type::U32 | Type::I32), bytes) => {
                let number = value::integer(ty, bytes)? as i64;
                serde_json::to_writer(&mut self.out, &number).expect("a vector takes all bytes");
                self.decoder.count(0)
            }
            (Type::Bool, bytes) => {
                self.out.extend_from_slice(if value::boolean(bytes)? {
                    b"true"
                } else {
                    b"false"
                });
                self.decoder.count(0)
            }
            (ty @ (Type::Timestamp | Type::Date | Type::Decimal(_)), bytes)
                if let Reply::Text(text) = integer(ty, value::integer(ty, bytes)?) =>
            {
                self.decoder.count(text.len())?;
                let mut json = text.into();
                restyle(self.writer.styles, ty, &mut json);
                serde_json::to_writer(&mut self.out, &json).expect("a vector takes all bytes");
                Ok(())
            }
            (Type::Map(key, item), mut bytes) if **key == Type::Text && has_sorted_keys(bytes) => {
                self.out.push(b'{');
                while !bytes.is_empty() {
                    self.value(key, take_child(&mut bytes)?, depth + 1)?;
                    self.out.push(b':');
                    self.value(item, take_child(&mut bytes)?, depth + 1)?;
                    self.out.push(b',');
                }
                self.close(b'}')
            }
            (ty, bytes) => {
                let reply = self.decoder.value(ty, bytes, depth)?;
                self.writer.write(ty, &reply, &mut self.out);
                Ok(())
            }
        }
    }

    fn record(&mut self, fields: &[Field], bytes: &[u8], depth: usize) -> Result<(), Undecoded> {
        let slots = self.decoder.slots(fields, bytes)?;
        let order = self
            .orders
            .entry(fields.as_ptr().addr())
            .or_insert_with(|| {
                let mut order: Vec<_> = (0..fields.len()).collect();
                order.sort_by_key(|place| &fields[*place].name);
                order.into()
            });
        let order = Rc::clone(order);
        self.out.push(b'{');
        for &place in order.iter() {
            if let Some((ty, bytes)) = self.decoder.field(&fields[place], slots[place])? {
                self.text(&fields[place].name)?;
                self.out.push(b':');
                self.value(ty, &bytes, depth + 1)?;
                self.out.push(b',');
            }
        }
        self.close(b'}')
    }

    /// Ends an array or an object. The bracket replaces the comma after the last item.
    fn close(&mut self, bracket: u8) -> Result<(), Undecoded> {
        self.out.pop_if(|last| *last == b',');
        self.out.push(bracket);
        self.decoder.count(0)
    }

    fn text(&mut self, text: &str) -> Result<(), Undecoded> {
        self.decoder.count(text.len())?;
        // Without an early exit, the compiler checks many bytes at once.
        let is_escaped =
            |byte| u8::from(byte < b' ') | u8::from(byte == b'"') | u8::from(byte == b'\\');
        if text.bytes().fold(0, |any, byte| any | is_escaped(byte)) != 0 {
            serde_json::to_writer(&mut self.out, text).expect("a vector takes all bytes");
        } else {
            self.out.push(b'"');
            self.out.extend_from_slice(text.as_bytes());
            self.out.push(b'"');
        }
        Ok(())
    }
}
