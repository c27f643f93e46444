//! Replaces single values in a stored row, so that ownership checks can tell where a call's output comes from.

use crate::value::{
    self, DEPTH_MAX, malformed, push_child, push_integer, tag, take_child, take_field,
};
use crate::{Field, Invalid, Schema, Table, Type};

/// Gets the resolved type and the encoding of a scalar, and may return another encoding.
type Visit<'v, 's> = &'v mut dyn FnMut(&'s Type, &[u8]) -> Option<Vec<u8>>;

impl Schema {
    /// Gives `visit` each scalar of a row at any depth, secret or not, with the row's field that has it. Returns the row with the
    /// replacements that `visit` has returned. A variant without a value counts as a scalar.
    pub fn map_scalars<'s>(
        &'s self,
        table: &'s Table,
        row: &[u8],
        mut visit: impl FnMut(&'s Field, &'s Type, &[u8]) -> Option<Vec<u8>>,
    ) -> Result<Vec<u8>, Invalid> {
        let mut out = Vec::with_capacity(row.len());
        self.map_fields(
            self.row_fields(table),
            row,
            &mut out,
            |field, ty, bytes, out| {
                self.map_value((ty, bytes), 1, out, &mut |ty, bytes| {
                    visit(field, ty, bytes)
                })
            },
        )?;
        Ok(out)
    }

    /// Leaves out the fields that the record does not declare.
    fn map_fields<'s>(
        &'s self,
        fields: &'s [Field],
        mut record: &[u8],
        out: &mut Vec<u8>,
        mut map: impl FnMut(&'s Field, &'s Type, &[u8], &mut Vec<u8>) -> Result<(), Invalid>,
    ) -> Result<(), Invalid> {
        while !record.is_empty() {
            let (stored, bytes) = take_field(&mut record)?;
            if let Some(field) = fields.iter().find(|it| tag(&it.name) == stored) {
                out.extend(stored);
                let (ty, _) = self.without_option(&field.ty);
                push_child(out, |out| map(field, ty, bytes, out))?;
            }
        }
        Ok(())
    }

    fn map_value<'s>(
        &'s self,
        (ty, mut bytes): (&'s Type, &[u8]),
        depth: usize,
        out: &mut Vec<u8>,
        visit: Visit<'_, 's>,
    ) -> Result<(), Invalid> {
        if depth > DEPTH_MAX {
            return Err(malformed());
        }
        let ty = self.resolve(ty);
        let (head_bytes, inner) = match ty {
            Type::Record(fields) => {
                return self.map_fields(fields, bytes, out, |_, ty, bytes, out| {
                    self.map_value((ty, bytes), depth + 1, out, visit)
                });
            }
            Type::List(_) | Type::Tuple(_) | Type::Map(..) => {
                for ty in ty.children().into_iter().cycle() {
                    if bytes.is_empty() {
                        break;
                    }
                    let child = take_child(&mut bytes)?;
                    push_child(out, |out| {
                        self.map_value((ty, child), depth + 1, out, visit)
                    })?;
                }
                return Ok(());
            }
            Type::Unit | Type::Option(_) if bytes.is_empty() => return Ok(()),
            Type::Option(inner) => (1, Some(&**inner)),
            Type::Enum(variants) => (3, value::variant(variants, bytes)?.0.ty.as_ref()),
            _ => (0, None),
        };
        if let Some(inner) = inner {
            out.extend(&bytes[..head_bytes]);
            return self.map_value((inner, &bytes[head_bytes..]), depth + 1, out, visit);
        }
        out.extend(visit(ty, bytes).as_deref().unwrap_or(bytes));
        Ok(())
    }
}

impl Type {
    /// Another scalar of this resolved type than the encoded one; `None` if there is none. A number differs by `step`, a time by so
    /// many seconds, and a date by so many days. Text becomes a word that data are unlikely to have.
    pub fn mark(&self, bytes: &[u8], step: u8) -> Option<Vec<u8>> {
        let unit = match self {
            Self::Bool => return Some(vec![u8::from(bytes == [0])]),
            Self::Text | Self::Bytes => {
                return Some([&b"hostdmark"[..], &[b'a' + step / 16, b'a' + step % 16]].concat());
            }
            // The first bytes of a UUID have its version.
            Self::Uuid | Self::FixedBytes(_) => {
                let mut mark = bytes.to_vec();
                *mark.last_mut()? ^= step;
                return Some(mark);
            }
            Self::F32 | Self::F64 => {
                let number = value::float(bytes).ok()? + f64::from(step);
                return Some(number.to_le_bytes().into());
            }
            Self::Enum(variants) => {
                let plain = variants.iter().filter(|it| it.ty.is_none());
                let other = plain.map(|it| tag(&it.name)).find(|it| it != bytes);
                return other.map(Vec::from);
            }
            Self::Time | Self::Timestamp | Self::Duration => 1_000_000_000,
            Self::Decimal(scale) => 10i128.checked_pow((*scale).into())?,
            _ => 1,
        };
        let (number, step) = (value::integer(self, bytes).ok()?, unit * i128::from(step));
        let (range, mut mark) = (self.stored_integers()?, Vec::new());
        let mut others = [number + step, number - step].into_iter();
        push_integer(others.find(|it| range.contains(it))?, &mut mark);
        Some(mark)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::{Dates, Schema};

    #[test]
    fn each_scalar_gets_a_mark_of_its_type() {
        let choice = json!({"enum": [{"name": "a"}, {"name": "b"}, {"name": "c", "type": "i8"}]});
        let record = json!({"record": [{"name": "x", "type": {"option": "bool"}}]});
        let cases = [
            (json!("u8"), json!(250), json!(213)),
            (json!("f64"), json!(0.5), json!(37.5)),
            (json!({"decimal": 2}), json!("-1.50"), json!("35.50")),
            (json!("date"), json!("2025-01-01"), json!("2025-02-07")),
            (json!({"option": "text"}), json!("a"), json!("hostdmarkcf")),
            (
                json!({"map": ["u8", "i8"]}),
                json!({"1": 2}),
                json!({"38": 39}),
            ),
            (
                json!({"list": {"option": "u8"}}),
                json!([null, 0]),
                json!([null, 37]),
            ),
            (
                json!({"list": choice}),
                json!(["a", {"c": 1}]),
                json!(["b", {"c": 38}]),
            ),
            (
                json!({"tuple": ["unit", record]}),
                json!([null, {"x": true}]),
                json!([null, {"x": false}]),
            ),
        ];
        for (ty, value, mark) in cases {
            let table = json!({"row": {"record": [{"name": "it", "type": ty}]}});
            let schema: Schema = serde_json::from_value(json!({"tables": [table]})).unwrap();
            let (table, dates) = (&schema.tables[0], Dates::default());
            let row = (schema.encode_json(&table.row, &json!({"it": value}), dates)).unwrap();
            assert_eq!(
                schema.map_scalars(table, &row, |_, _, _| None).unwrap(),
                row
            );
            let marked = schema.map_scalars(table, &row, |_, ty, bytes| ty.mark(bytes, 37));
            let marked = schema.value_json(&table.row, &marked.unwrap(), dates);
            assert_eq!(marked.unwrap()["it"], mark);
        }
    }
}
