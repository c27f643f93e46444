//! Declares tables in the language of a plugin, for `hostctl plugin new --from`. Its author goes on editing this source.
//!
//! It takes what a relational database has: rows of scalars, ordered enums, options and lists. The constants of partial indexes
//! can be booleans, integers, decimals, text, enums, UUIDs, dates and timestamps.

mod go;
mod rust;
mod typescript;

use std::collections::BTreeMap;

use hostd_schema::{Condition, Field, Schema, Table, Test, Type};

use crate::names::{Case, Name, Scope};

/// The source of a plugin's tables.
#[derive(Debug)]
pub struct Declarations {
    /// The content of their file.
    pub source: String,
    /// For each table, the identifier by which commands use it.
    pub tables: Vec<String>,
    /// For each table, the identifier of its rows' type.
    pub rows: Vec<String>,
    /// Whether it needs the language's library for decimals.
    pub has_decimals: bool,
    /// Whether it needs the language's library for UUIDs.
    pub has_uuids: bool,
}

impl Declarations {
    /// A module of Rust.
    pub fn rust(schema: &Schema) -> Self {
        let mut names = Names::new(schema, rust::RESERVED, Case::Pascal, Case::Camel);
        names.tables.clone_from(&names.rows);
        names.declare(rust::source)
    }

    /// A file of the package `main`.
    pub fn go(schema: &Schema) -> Self {
        Names::new(schema, "", Case::GoPascal, Case::GoCamel).declare(go::source)
    }

    /// A module of TypeScript.
    pub fn typescript(schema: &Schema) -> Self {
        Names::new(schema, typescript::RESERVED, Case::Pascal, Case::Camel)
            .declare(typescript::source)
    }
}

/// A schema with the identifiers of its tables and types.
struct Names<'a> {
    schema: &'a Schema,
    scope: Scope,
    tables: Vec<String>,
    rows: Vec<String>,
    enums: BTreeMap<&'a String, String>,
}

impl<'a> Names<'a> {
    /// The suffixes keep tables such as `option` or `type` apart from the words of the language.
    fn new(schema: &'a Schema, reserved: &'static str, types: Case, variables: Case) -> Self {
        let mut scope = Scope::new(&[reserved]);
        let each = |suffix| {
            schema
                .tables
                .iter()
                .map(move |it| Name::join(&it.name, suffix))
        };
        let (tables, rows) = (
            scope.take_all(variables, each("table")),
            scope.take_all(types, each("row")),
        );
        let enums = schema
            .types
            .keys()
            .zip(scope.take_all(types, schema.types.keys()))
            .collect();
        Self {
            schema,
            scope,
            tables,
            rows,
            enums,
        }
    }

    fn declare(mut self, source: fn(&mut Self) -> String) -> Declarations {
        Declarations {
            source: source(&mut self),
            has_decimals: self.fields().any(is_decimal),
            has_uuids: self.has(&Type::Uuid),
            tables: self.tables.clone(),
            rows: self.rows.clone(),
        }
    }

    fn fields(&self) -> impl Iterator<Item = &Field> {
        self.schema
            .tables
            .iter()
            .flat_map(|it| self.schema.row_fields(it))
    }

    fn has(&self, ty: &Type) -> bool {
        self.fields().any(|it| scalar(&it.ty) == ty)
    }

    /// The identifier of each field, by its name.
    fn members(
        &self,
        table: &'a Table,
        case: Case,
        reserved: &'static str,
    ) -> BTreeMap<&'a String, String> {
        let names = self.schema.row_fields(table).iter().map(|it| &it.name);
        names
            .clone()
            .zip(Scope::new(&[reserved]).take_all(case, names))
            .collect()
    }

    fn position(&self, table: &str) -> usize {
        self.schema
            .tables
            .iter()
            .position(|it| it.name == table)
            .expect("a reference names a table of its schema")
    }

    fn variants(&self, name: &str) -> Vec<&'a str> {
        match self.schema.types.get(name) {
            Some(Type::Enum(variants)) => variants.iter().map(|it| &*it.name).collect(),
            _ => Vec::new(),
        }
    }

    /// The typed JSON of a field's default, without the quotes of a string. That of a list is always empty.
    fn default(&self, field: &Field) -> Option<String> {
        let json = self.schema.default_json(field)?;
        Some(json.as_str().map_or_else(|| json.to_string(), String::from))
    }

    /// The field of a condition, and its constant in the form of [`Self::default`] if it has one.
    fn condition(&self, table: &'a Table, condition: &Condition) -> (&'a Field, Option<String>) {
        let mut fields = self.schema.row_fields(table).iter();
        let field = fields.find(|it| it.name == condition.field);
        let constant = matches!(condition.is, Test::Equal(_)).then(|| {
            let json = self.schema.constant_json(table, condition);
            let json = json.expect("a constant has the type of its field, which is not secret");
            json.as_str().map_or_else(|| json.to_string(), String::from)
        });
        (
            field.expect("a condition names a field of its table"),
            constant,
        )
    }

    /// The types of all defaults and constants, without their options.
    fn literal_types(&self) -> Vec<&Type> {
        let defaults = self.fields().filter(|it| it.default.is_some());
        let mut types: Vec<_> = defaults.map(|it| &it.ty).collect();
        for table in &self.schema.tables {
            for condition in table.indexes.iter().flat_map(|it| &it.conditions) {
                let (field, constant) = self.condition(table, condition);
                types.extend(constant.map(|_| scalar(&field.ty)));
            }
        }
        types
    }
}

/// The type inside all options and lists.
fn scalar(ty: &Type) -> &Type {
    match ty {
        Type::Option(inner) | Type::List(inner) => scalar(inner),
        _ => ty,
    }
}

fn is_decimal(field: &Field) -> bool {
    matches!(scalar(&field.ty), Type::Decimal(_))
}

/// Whether an SDK gets the name back from its identifier with capitals.
fn is_plain(name: &str, identifier: &str) -> bool {
    let is_word = |word: &str| word.len() > 1 && word.bytes().all(|it| it.is_ascii_lowercase());
    name.split('_').all(is_word)
        && !identifier.contains('_')
        && Case::Snake.apply(identifier) == name
}

#[cfg(test)]
mod tests {
    use hostd_schema::{Dates, Schema};
    use serde_json::{Value, json};

    use super::Declarations;

    /// The index `i` has a constant of each type, and `j` the other rules.
    fn schema() -> Schema {
        let constants = json!([
            ["done", "bool", false],
            ["count", {"option": "i64"}, "-5000000000"],
            ["note", {"option": "text"}, "a\"b"],
            ["role", {"ref": "role"}, "owner"],
            ["price", {"decimal": 2}, "1.50"],
            ["day", "date", "2031-05-01"],
            ["at", "timestamp", "2031-05-01T00:00:00Z"],
            ["token", "uuid", "123e4567-e89b-12d3-a456-426614174000"]
        ]);
        let types = json!({"role": {"enum": [{"name": "owner", "rank": 0}]}});
        let named: Schema = serde_json::from_value(json!({"types": types})).unwrap();
        let (mut fields, mut conditions) = (vec![json!({"name": "id", "type": "i32"})], Vec::new());
        for [name, ty, value] in serde_json::from_value::<Vec<[Value; 3]>>(constants).unwrap() {
            let plain = serde_json::from_value(ty.get("option").unwrap_or(&ty).clone()).unwrap();
            let bytes = named.encode_json(&plain, &value, Dates::default()).unwrap();
            let hex: Vec<_> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
            fields.push(json!({"name": name, "type": ty}));
            conditions.push(json!({"field": name, "is": {"equal": hex.concat()}}));
        }
        let presence =
            json!([{"field": "count", "is": "absent"}, {"field": "note", "is": "present"}]);
        let indexes = json!([
            {"name": "i", "fields": ["id"], "where": conditions},
            {"name": "j", "fields": ["role", "note"], "unique": true, "ignore_case": ["note"], "where": presence}
        ]);
        let table =
            json!({"name": "t", "row": {"record": fields}, "key": ["id"], "indexes": indexes});
        serde_json::from_value(json!({"tables": [table], "types": types})).unwrap()
    }

    #[test]
    fn conditions_and_case_rules_are_declared_in_each_language() {
        let rust = [
            r#"i = id where done == false && count == Some(-5000000000) && note == Some("a\"b") && role == Role::Owner"#,
            "Uuid, decimal}",
            "unique(j = (role, lower(note)) where count.is_none() && note.is_some())",
        ];
        let go = [
            r#".Where("Done", false).Where("Count", int64(-5000000000)).Where("Note", "a\"b").Where("Role", "owner")"#,
            r#".Where("Price", "1.50").Where("Day", "2031-05-01")"#,
            r#""Role", "Note").IgnoreCase("Note").Where("Count", nil).WherePresent("Note")"#,
        ];
        let typescript = [
            r#"where: { done: { eq: false }, count: { eq: -5000000000n }, note: { eq: "a\"b" }, role: { eq: "owner" }"#,
            "import { CalendarDate, Timestamp, ",
            r#"j: { fields: ["role", "note"], ignoreCase: ["note"], where: { count: "absent", note: "present" } }"#,
        ];
        let declared = [
            Declarations::rust,
            Declarations::go,
            Declarations::typescript,
        ]
        .map(|it| it(&schema()).source);
        for (source, parts) in declared.iter().zip([rust, go, typescript]) {
            for part in parts {
                assert!(source.contains(part), "{part} is not in:\n{source}");
            }
        }
    }
}
