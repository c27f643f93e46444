//! A table as queries see it: its fields with their kinds, and what each of its orders can answer.

use hostd_schema::encoding::tag;
use hostd_schema::{Index, Schema, Test, from_hex};

use crate::value::{Kind, Value};

#[derive(Debug)]
pub(crate) struct Table {
    pub(crate) name: String,
    pub(crate) fields: Vec<Field>,
    /// The primary key, and then the indexes.
    pub(crate) orders: Vec<Order>,
    /// The fields of each reference, and its table.
    pub(crate) references: Vec<(Vec<usize>, String)>,
}

/// A field of a row, or an argument.
#[derive(Debug)]
pub(crate) struct Field {
    pub(crate) name: String,
    pub(crate) tag: [u8; 3],
    pub(crate) kind: Kind,
    pub(crate) is_optional: bool,
    pub(crate) is_secret: bool,
    pub(crate) default: Option<Vec<u8>>,
}

#[derive(Debug, Default)]
pub(crate) struct Order {
    /// `None` for the primary key.
    pub(crate) index: Option<String>,
    /// What its keys begin with, after the key space.
    pub(crate) prefix: Vec<u8>,
    pub(crate) parts: Vec<Part>,
    pub(crate) is_unique: bool,
    /// The fields that a partial index tests, each with what it must be.
    pub(crate) conditions: Vec<(usize, Wanted)>,
    /// For how many leading parts it keeps totals, if it keeps any.
    pub(crate) depth: Option<usize>,
    pub(crate) sums: Vec<usize>,
    /// For each field of the table, where an entry has its exact value.
    pub(crate) covers: Vec<Option<Cover>>,
}

#[derive(Debug)]
pub(crate) struct Part {
    pub(crate) field: usize,
    /// For a list, that of its items.
    pub(crate) kind: Kind,
    pub(crate) is_list: bool,
    pub(crate) ignores_case: bool,
}

#[derive(Debug)]
pub(crate) enum Wanted {
    Absent,
    Present,
    Equal(Value<'static>),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Cover {
    /// This part of the entry's key.
    Part(usize),
    /// This part of the primary key, which is the entry's value.
    PrimaryKey(usize),
}

impl Field {
    pub(crate) fn new(schema: &Schema, field: &hostd_schema::Field) -> Self {
        let (kind, is_optional) = match schema.resolve(&field.ty) {
            hostd_schema::Type::Option(inner) => (Kind::of(schema, inner), true),
            _ => (Kind::of(schema, &field.ty), false),
        };
        Self {
            name: field.name.clone(),
            tag: tag(&field.name),
            kind,
            is_optional,
            is_secret: field.secret,
            default: field.default_value(),
        }
    }

    /// The value of the stored bytes, or of their lack. `None` if they are not of its type.
    #[inline]
    pub(crate) fn decode<'a>(&'a self, stored: Option<&'a [u8]>) -> Option<Value<'a>> {
        match stored.or(self.default.as_deref()) {
            Some(bytes) => self.kind.decode(bytes),
            None => self.is_optional.then_some(Value::Null),
        }
    }
}

impl Table {
    /// The schema must be a valid one.
    pub(crate) fn new(schema: &Schema, declared: &hostd_schema::Table) -> Self {
        let mut table = Self {
            name: declared.name.clone(),
            fields: schema
                .row_fields(declared)
                .iter()
                .map(|it| Field::new(schema, it))
                .collect(),
            orders: Vec::new(),
            references: Vec::new(),
        };
        let key = Index {
            fields: declared.key.clone(),
            unique: true,
            ..Index::default()
        };
        let primary = Order {
            index: None,
            prefix: declared.prefix(),
            ..table.order(schema, declared, &key)
        };
        let indexes = declared
            .indexes
            .iter()
            .map(|index| table.order(schema, declared, index));
        table.orders = std::iter::once(primary).chain(indexes).collect();
        let references = declared.references.iter();
        table.references = references
            .map(|it| (table.positions(&it.fields), it.table.clone()))
            .collect();
        table
    }

    /// The fields of its primary key.
    pub(crate) fn key(&self) -> impl Iterator<Item = usize> {
        self.orders[0].parts.iter().map(|part| part.field)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> + Clone {
        self.fields.iter().map(|field| &*field.name)
    }

    fn position(&self, name: &str) -> usize {
        self.names()
            .position(|it| it == name)
            .expect("a valid schema names only fields that exist")
    }

    fn positions(&self, names: &[String]) -> Vec<usize> {
        names.iter().map(|name| self.position(name)).collect()
    }

    fn order(&self, schema: &Schema, declared: &hostd_schema::Table, index: &Index) -> Order {
        let part = |name: &String| {
            let field = self.position(name);
            let (kind, item) = (
                &self.fields[field].kind,
                self.fields[field].kind.item(schema),
            );
            Part {
                field,
                is_list: item.is_some(),
                kind: item.unwrap_or_else(|| kind.clone()),
                ignores_case: index.ignore_case.contains(name),
            }
        };
        let parts: Vec<_> = index.fields.iter().map(part).collect();
        let mut covers = vec![None; self.fields.len()];
        for (number, field) in self.positions(&declared.key).into_iter().enumerate() {
            covers[field] = Some(Cover::PrimaryKey(number));
        }
        for (number, part) in parts.iter().enumerate().rev() {
            if !part.is_list && !part.ignores_case && part.kind != Kind::Float {
                covers[part.field] = Some(Cover::Part(number));
            }
        }
        let conditions = index.conditions.iter().map(|condition| {
            let field = self.position(&condition.field);
            let wanted = match &condition.is {
                Test::Absent => Wanted::Absent,
                Test::Present => Wanted::Present,
                Test::Equal(constant) => {
                    let bytes = from_hex(constant).unwrap_or_default();
                    Wanted::Equal(
                        self.fields[field]
                            .kind
                            .decode(&bytes)
                            .map_or(Value::Null, Value::into_owned),
                    )
                }
            };
            (field, wanted)
        });
        Order {
            index: Some(index.name.clone()),
            prefix: declared.index_prefix(index).into(),
            parts,
            is_unique: index.unique,
            conditions: conditions.collect(),
            depth: index.totals.as_ref().map(|totals| totals.depth_in(index)),
            sums: index
                .totals
                .as_ref()
                .map(|totals| self.positions(&totals.sums))
                .unwrap_or_default(),
            covers,
        }
    }
}
