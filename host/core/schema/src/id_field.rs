//! A field whose values may come from its table's sequence. It must not know where that is stored.

use crate::{Fields, Schema, Table, Type, value};

/// An integer field that is not secret: a sequence is shown, and gives its values away.
#[derive(Clone, Copy, Debug)]
pub struct IdField<'a> {
    number: usize,
    ty: &'a Type,
    /// The greatest id that fits both the field and a sequence.
    pub id_max: i64,
}

impl<'a> IdField<'a> {
    /// `None` if the table has no such field with this name.
    pub fn named(schema: &'a Schema, table: &'a Table, name: &str) -> Option<Self> {
        let fields = schema.row_fields(table);
        let number = fields.iter().position(|it| it.name == name && !it.secret)?;
        let ty = schema.resolve(schema.without_option(&fields[number].ty).0);
        let id_max = i64::try_from(*ty.integers()?.end()).unwrap_or(i64::MAX);
        Some(Self { number, ty, id_max })
    }

    /// Its value in a row, if a sequence can go on after that. Fixed by the cluster version.
    pub fn id(&self, row: &[u8], fields: &Fields) -> Option<i64> {
        let id = value::integer(self.ty, fields.get(row, self.number)?).ok()?;
        i64::try_from(id).ok().filter(|id| *id < self.id_max)
    }
}
