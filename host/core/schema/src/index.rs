//! Partial indexes and indexes that ignore case: which are valid, what identifies them, and how they are shown.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use serde_json::Value;

use crate::compare::type_name;
use crate::value::{self, Codec};
use crate::{Condition, Dates, Index, Schema, Table, Test, Type};

/// The most conditions of an index, and the most bytes of a constant. Each write tests them.
const CONDITIONS_MAX: usize = 16;
const CONSTANT_BYTES_MAX: usize = 1024;

impl Index {
    /// Whether it has all rows under their exact values. Only such an index can answer any query about its fields.
    pub fn is_plain(&self) -> bool {
        self.conditions.is_empty() && self.ignore_case.is_empty()
    }

    /// Whether two indexes have the same rows in the same order, and the same rule on duplicates.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        (&self.fields, self.unique) == (&other.fields, other.unique)
            && self.refinements() == other.refinements()
    }

    /// What its id says about case and conditions, whatever their order is. It is empty for a plain index.
    pub(crate) fn refinements(&self) -> String {
        let mut text = String::new();
        for name in BTreeSet::from_iter(&self.ignore_case) {
            let _ = write!(text, " lower({name})");
        }
        for Condition { field, is } in BTreeSet::from_iter(&self.conditions) {
            let _ = match is {
                Test::Absent => write!(text, " absent({field})"),
                Test::Present => write!(text, " present({field})"),
                Test::Equal(constant) => write!(text, " equal({field},{constant})"),
            };
        }
        text
    }
}

impl Test {
    /// The value encoding of its constant.
    pub(crate) fn constant(&self) -> Option<Vec<u8>> {
        let Self::Equal(constant) = self else {
            return None;
        };
        value::from_hex(constant)
    }
}

impl Schema {
    /// The typed JSON of a condition's constant, unless its field is secret.
    pub fn constant_json(&self, table: &Table, condition: &Condition) -> Option<Value> {
        let field = self
            .field(table, &condition.field)
            .filter(|it| !it.secret)?;
        let (ty, _) = self.without_option(&field.ty);
        self.value_json(ty, &condition.is.constant()?, Dates::default())
            .ok()
    }

    /// The fields and conditions of an index for people: `(tenant, lower(mail)) where left is absent and role = "owner"`.
    pub fn index_text(&self, table: &Table, index: &Index) -> String {
        let fields = index.fields.iter().map(|name| {
            if index.ignore_case.contains(name) {
                format!("lower({name})")
            } else {
                name.clone()
            }
        });
        let mut text = format!("({})", fields.collect::<Vec<_>>().join(", "));
        for (number, condition) in index.conditions.iter().enumerate() {
            let test = match (&condition.is, self.constant_json(table, condition)) {
                (Test::Absent, _) => "is absent".into(),
                (Test::Present, _) => "is present".into(),
                (Test::Equal(_), Some(constant)) => format!("= {constant}"),
                (Test::Equal(_), None) => "= (secret)".into(),
            };
            let word = if number == 0 { "where" } else { "and" };
            let _ = write!(text, " {word} {} {test}", condition.field);
        }
        text
    }

    /// Checks `ignore_case` and `where` of an index whose fields are valid.
    pub(crate) fn validate_refinements(&self, table: &Table, index: &Index) -> Result<(), String> {
        for (number, name) in index.ignore_case.iter().enumerate() {
            if !index.fields.contains(name) || index.ignore_case[..number].contains(name) {
                return Err(format!(
                    "it cannot ignore the case of `{name}`: name only its own fields, and each once"
                ));
            }
            let (ty, _) = self.type_of(table, name)?;
            if *self.item_type(ty).unwrap_or(ty) != Type::Text {
                return Err(format!(
                    "it cannot ignore the case of `{name}`, which is {} and not text",
                    type_name(ty)
                ));
            }
        }
        if index.conditions.len() > CONDITIONS_MAX {
            return Err(format!("it has more than {CONDITIONS_MAX} conditions"));
        }
        for (number, condition) in index.conditions.iter().enumerate() {
            let name = &condition.field;
            if index.conditions[..number]
                .iter()
                .any(|it| it.field == *name)
            {
                return Err(format!(
                    "it has two conditions on `{name}`, and a row must meet all; remove one"
                ));
            }
            self.validate_condition(table, condition)
                .map_err(|problem| format!("condition on `{name}`: {problem}"))?;
        }
        Ok(())
    }

    fn validate_condition(&self, table: &Table, condition: &Condition) -> Result<(), String> {
        let (ty, is_optional) = self.type_of(table, &condition.field)?;
        if !matches!(condition.is, Test::Equal(_)) {
            let problem = "the field is never absent; make it optional, or remove the condition";
            return is_optional.then_some(()).ok_or_else(|| problem.into());
        }
        // Equal floats can have different bits, and the date of a time moves with the cluster's clock.
        if !ty.is_scalar() || matches!(ty, Type::F32 | Type::F64 | Type::Time) {
            return Err(format!(
                "a field of the type {} cannot be compared with a constant; add a `bool` field, and test that",
                type_name(ty)
            ));
        }
        let constant = condition.is.constant();
        let constant = constant.ok_or("its constant must be hexadecimal")?;
        if constant.len() > CONSTANT_BYTES_MAX {
            return Err("its constant is larger than 1 KiB".into());
        }
        let decoded = Codec::new(self, Dates::default()).decode(ty, &constant, 1);
        decoded
            .map(drop)
            .map_err(|invalid| invalid.within("constant").to_string())
    }
}
