//! Writes a query's result in the value encoding, which is also that of a reply.

use hostd_protocol::{Rejection, RejectionCode};
use hostd_schema::encoding::{begin_child, cursor, end_child, hash, tag};

use super::join::{Position, Window};
use super::row::Env;
use super::{Flow, Ran, Run, Stop, VALUE_FUEL};
use crate::declaration::{CURSOR_ARGUMENT, Returns};
use crate::program::{Encoding, Output, Term};
use crate::value::{Kind, Value, canonical};

impl<'q> Run<'q> {
    pub(super) fn result(&self) -> Ran<Vec<u8>> {
        let (whole, mut out) = (self.program.selects.len() - 1, Vec::with_capacity(1 << 10));
        match self.query.returns {
            Returns::Rows => drop(self.write(&Output::List(whole), &Env::EMPTY, &mut out)?),
            Returns::One => drop(self.write(
                &Output::Option(Output::One(whole).into()),
                &Env::EMPTY,
                &mut out,
            )?),
            Returns::Page => self.page(whole, &mut out)?,
        }
        Ok(out)
    }

    /// Appends a value, or returns false if it is absent.
    fn write(&self, output: &Output, env: &Env<'_, 'q>, out: &mut Vec<u8>) -> Ran<bool> {
        self.spend(VALUE_FUEL)?;
        match output {
            Output::Nothing | Output::Operand(_) => {}
            Output::Copy(column) => {
                return self.write_value(
                    &self.column(*column, env)?,
                    (&Encoding::Bytes(None), ""),
                    out,
                );
            }
            Output::Value(expr, encoding, field) => {
                return self.write_value(&self.eval(expr, env)?, (encoding, field), out);
            }
            Output::Record(fields) => {
                for (tag, field) in fields {
                    out.extend_from_slice(tag);
                    let start = begin_child(out);
                    if self.write(field, env, out)? {
                        end_child(out, start);
                    } else {
                        out.truncate(start - 1 - tag.len());
                    }
                }
            }
            Output::IfJoined(slots, record) => {
                return Ok(env.has_any_row(*slots) && self.write(record, env, out)?);
            }
            Output::Option(inner) => {
                out.push(1);
                if !self.write(inner, env, out)? {
                    out.pop();
                }
            }
            Output::List(select) => self.rows(*select, env, u64::MAX, &mut |env| {
                self.write_item(*select, env, out).map(|()| Flow::Next)
            })?,
            Output::One(select) => {
                let mut is_present = None;
                self.rows(*select, env, 2, &mut |env| {
                    if is_present.is_some() {
                        return Err(self.fail(
                            "has found several rows where it needs one; add ORDER BY and LIMIT 1",
                        ));
                    }
                    is_present =
                        Some(self.write(&self.program.selects[*select].output, env, out)?);
                    Ok(Flow::Next)
                })?;
                return Ok(is_present == Some(true));
            }
        }
        Ok(true)
    }

    fn write_item(&self, select: usize, env: &Env<'_, 'q>, out: &mut Vec<u8>) -> Ran<()> {
        let start = begin_child(out);
        self.write(&self.program.selects[select].output, env, out)?;
        end_child(out, start);
        self.fits(out.len())
    }

    #[inline]
    fn write_value(
        &self,
        value: &Value<'_>,
        (encoding, field): (&Encoding, &str),
        out: &mut Vec<u8>,
    ) -> Ran<bool> {
        match (value, encoding) {
            (Value::Null, _) => return Ok(false),
            (Value::Bytes(bytes), Encoding::Bytes(length))
                if length.is_none_or(|it| it == bytes.len()) =>
            {
                self.spend(bytes.len())?;
                self.fits(out.len() + bytes.len())?;
                out.extend_from_slice(bytes);
            }
            (Value::Int(number), Encoding::Integer(range)) if range.contains(number) => {
                hostd_schema::push_integer(*number, out);
            }
            (Value::Int(truth), Encoding::Bool) => out.push((*truth != 0).into()),
            (Value::Int(position), Encoding::Variants(variants)) => {
                out.extend_from_slice(&variants[*position as usize]);
            }
            (Value::Float(number), Encoding::F64) => out.extend(canonical(*number).to_le_bytes()),
            (Value::Float(number), Encoding::F32)
                if Value::Float((*number as f32).into()) == *value =>
            {
                out.extend(canonical(*number).to_le_bytes());
            }
            _ => {
                return Err(self.fail(format_args!(
                    "has a value that does not fit {field}; declare a wider or signed type"
                )));
            }
        }
        Ok(true)
    }

    /// Cursors mean the same as for `page` of `wit/tables.wit`, so that clients keep live pages in the same way.
    fn page(&self, number: usize, out: &mut Vec<u8>) -> Ran<()> {
        let select = &self.program.selects[number];
        let Some(size @ 1..) = self.count(select.limit.as_ref())? else {
            return Err(self.refuse(
                RejectionCode::InvalidArgument,
                "needs a size of at least 1 for its page",
            ));
        };
        let argument = self
            .program
            .arguments
            .iter()
            .position(|it| it.name == CURSOR_ARGUMENT);
        let [from, to] = cursor::ends(argument.map_or(&[], |it| self.arguments[it].bytes()));
        self.spend(
            8 * [from, to]
                .iter()
                .flatten()
                .map(|it| it.len())
                .sum::<usize>()
                + 20 * VALUE_FUEL * select.order.len(),
        )?;
        let origin = origin(&select.order);
        let position = |text: Option<&[u8]>| {
            text.map(|text| position(text, origin, &select.order))
                .transpose()
        };
        let (mut early, late) = self.joins(number);
        early.window = Window {
            after: position(from)?,
            through: position(to)?,
        };
        let sorter = self.sorted(&early, &Env::EMPTY, size.saturating_add(1))?;
        // A live page that has outgrown its size is split in the middle, so that both halves have room for more.
        let count = sorter.len();
        let shown = if count > size && to.is_some() {
            size.div_ceil(2)
        } else {
            size
        };
        out.extend(tag("rows"));
        let (start, mut written, mut next) = (begin_child(out), 0, to.map(<[u8]>::to_vec));
        sorter.visit(0, &Env::EMPTY, &mut |env, position| {
            late.run(env, &mut |env| {
                self.write_item(number, env, out).map(|()| Flow::Next)
            })?;
            written += 1;
            // Large rows end a page early, or no client could get past them.
            if written == count || written < shown && out.len() < self.state.page_bytes_max {
                return Ok(Flow::Next);
            }
            let mut bytes = Vec::new();
            for value in position {
                value.push_tagged(&mut bytes);
            }
            self.spend(8 * bytes.len())?;
            let text = cursor::of_query(&bytes, origin);
            if let Some(tell) = self.state.on_cursor {
                tell(self.made_cursor(&text, number, env)?);
            }
            next = Some(text.into());
            Ok(Flow::Stop)
        })?;
        end_child(out, start);
        if let Some(next) = next {
            out.extend(tag("next"));
            let start = begin_child(out);
            out.extend(next);
            end_child(out, start);
        }
        Ok(())
    }
}

/// Stands for an order in its cursors, which so outlast an upgrade that keeps it.
fn origin(terms: &[Term]) -> u32 {
    let mut text = String::new();
    for Term {
        text: own,
        kind,
        is_descending,
        has_greatest_nulls,
        ..
    } in terms
    {
        let variants = if let Kind::Enum(variants) = kind {
            variants.names.join(",")
        } else {
            kind.to_string()
        };
        text.extend([
            own.as_str(),
            ";",
            &variants,
            if *is_descending { ">" } else { "<" },
            if *has_greatest_nulls { "+" } else { "-" },
        ]);
    }
    hash(&text)
}

/// A cursor comes from a client, so it may have any bytes.
fn position(text: &[u8], origin: u32, terms: &[Term]) -> Ran<Position> {
    let refused = |message| {
        Box::new(Stop::Refused(Rejection::new(
            RejectionCode::InvalidArgument,
            message,
        )))
    };
    let bytes = cursor::position_in_query(text, origin).map_err(refused)?;
    let mut rest = &bytes[..];
    let values = terms
        .iter()
        .map(|term| Value::take_tagged(&mut rest).filter(|it| term.kind.has(it)));
    values
        .collect::<Option<_>>()
        .filter(|_| rest.is_empty())
        .ok_or_else(|| refused(cursor::MALFORMED))
}
