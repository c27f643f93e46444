//! Follows the types of a schema into the JSON of a field.

use std::rc::Rc;
use std::sync::Arc;

use hostd_schema::Type;
use rusqlite::types::Value as Constant;

use crate::source::SourceTable;
use crate::sql::values::Kind;

/// A type of a table's schema. It is no option and no reference.
#[derive(Clone)]
pub(super) struct Shape {
    table: Arc<SourceTable>,
    pub(super) ty: Rc<Type>,
}

impl PartialEq for Shape {
    fn eq(&self, other: &Self) -> bool {
        self.ty == other.ty && (!self.is_json() || self.table.plugin == other.table.plugin)
    }
}

impl Shape {
    pub(super) fn new(table: &Arc<SourceTable>, ty: &Type) -> Self {
        let ty = match table.schema.resolve(ty) {
            Type::Option(inner) => table.schema.resolve(inner),
            ty => ty,
        };
        Self {
            table: Arc::clone(table),
            ty: Rc::new(ty.clone()),
        }
    }

    pub(super) fn is_json(&self) -> bool {
        Kind::of(&self.ty) == Kind::Json
    }

    /// The names of an enum's variants, one on each line.
    pub(super) fn variants(&self) -> String {
        let Type::Enum(variants) = &*self.ty else {
            return String::new();
        };
        variants
            .iter()
            .map(|it| &*it.name)
            .collect::<Vec<_>>()
            .join("\n")
    }

    /// The type of all values that `json_each` gives.
    pub(super) fn item(&self) -> Option<Self> {
        match &*self.ty {
            Type::List(item) => Some(Self::new(&self.table, item)),
            Type::Map(key, item) if **key == Type::Text => Some(Self::new(&self.table, item)),
            _ => None,
        }
    }

    /// The type at a literal path, which is a name, a position, or like `$.lines[0].price`.
    pub(super) fn at(&self, path: &Constant) -> Option<Self> {
        let text = match path {
            Constant::Integer(position) => return self.element(&position.to_string()),
            Constant::Text(text) => text.as_str(),
            _ => return None,
        };
        let is_name = |text: &str| {
            text.chars()
                .all(|it| it.is_ascii_alphanumeric() || it == '_')
        };
        let Some(steps) = text.strip_prefix('$') else {
            return self.member(Some(text).filter(|it| is_name(it))?);
        };
        if steps.contains('"') {
            return None;
        }
        steps
            .split(['.', '['])
            .skip(1)
            .try_fold(self.clone(), |shape, step| match step.strip_suffix(']') {
                Some(position) => shape.element(position),
                None => shape.member(step),
            })
    }

    fn element(&self, position: &str) -> Option<Self> {
        match &*self.ty {
            Type::List(_) => self.item(),
            Type::Tuple(items) => Some(Self::new(
                &self.table,
                items.get(position.parse::<usize>().ok()?)?,
            )),
            _ => None,
        }
    }

    fn member(&self, name: &str) -> Option<Self> {
        let ty = match &*self.ty {
            Type::Record(fields) => &fields.iter().find(|it| it.name == name)?.ty,
            Type::Enum(variants) => variants.iter().find(|it| it.name == name)?.ty.as_ref()?,
            Type::Map(_, item) => &**item,
            _ => return None,
        };
        Some(Self::new(&self.table, ty))
    }
}
