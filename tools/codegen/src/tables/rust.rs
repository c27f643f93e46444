//! Tables in Rust: a struct with attributes for each.

use hostd_schema::{Condition, Field, ForeignKey, Index, OnDelete, Table, Test, Type};

use super::{Names, is_decimal, is_plain, scalar};
use crate::names::{Case, Scope};
use crate::rust::{KEYWORDS, comment, quote};
use crate::text::emit;

pub(super) const RESERVED: &str =
    "Date Decimal Duration Option Record Self String Timestamp Uuid Vec";

pub(super) fn source(names: &mut Names<'_>) -> String {
    let imports = [
        ("Date", names.has(&Type::Date)),
        ("Decimal", names.fields().any(is_decimal)),
        ("Record", true),
        ("Timestamp", names.has(&Type::Timestamp)),
        ("Uuid", names.has(&Type::Uuid)),
        (
            "decimal",
            names
                .literal_types()
                .iter()
                .any(|it| matches!(it, Type::Decimal(_))),
        ),
    ];
    let imports: Vec<_> = imports.iter().filter(|it| it.1).map(|it| it.0).collect();
    let std = if names.has(&Type::Duration) {
        "use std::time::Duration;\n\n"
    } else {
        ""
    };
    let mut out = format!(
        "//! The plugin's tables.\n\n{std}use hostd_sdk::{};\n",
        group(&imports, '{', '}')
    );
    for (name, identifier) in &names.enums {
        emit!(
            out,
            "\n#[derive(Record, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]\n#[ordered]\npub enum {identifier} {{"
        );
        for (name, identifier) in variants(names, name) {
            if !is_plain(name, &identifier) {
                emit!(out, "    #[rename({})]", quote(name));
            }
            emit!(out, "    {identifier},");
        }
        emit!(out, "}}");
    }
    for (table, row) in names.schema.tables.iter().zip(&names.rows) {
        structure(&mut out, names, table, row);
    }
    out
}

fn structure(out: &mut String, names: &Names<'_>, table: &Table, row: &str) {
    let members = names.members(table, Case::Snake, KEYWORDS);
    let tuple = |fields: &[String]| {
        group(
            &fields.iter().map(|it| &*members[it]).collect::<Vec<_>>(),
            '(',
            ')',
        )
    };
    let attribute = |reference: &ForeignKey, fields: &str| {
        let action = match reference.on_delete {
            OnDelete::Refuse => "",
            OnDelete::Cascade => ", on_delete = cascade",
            OnDelete::Absent => ", on_delete = absent",
        };
        format!(
            "#[references({}{fields}{action})]",
            names.rows[names.position(&reference.table)]
        )
    };
    emit!(
        out,
        "\n#[derive(Record)]\n#[table(name = {})]",
        quote(&table.name)
    );
    for index in &table.indexes {
        let (open, close) = if index.unique {
            ("unique(", ")")
        } else {
            ("", "")
        };
        emit!(
            out,
            "#[index({open}{} = {}{close})]",
            index.name,
            definition(names, table, index)
        );
    }
    for reference in table.references.iter().filter(|it| it.fields.len() > 1) {
        emit!(
            out,
            "{}",
            attribute(
                reference,
                &format!(", fields = {}", tuple(&reference.fields))
            )
        );
    }
    emit!(out, "pub struct {row} {{");
    for field in names.schema.row_fields(table) {
        let identifier = &members[&field.name];
        comment(out, "    ///", &field.summary);
        if table.key.contains(&field.name) {
            emit!(out, "    #[key]");
        }
        if *identifier != field.name {
            emit!(out, "    #[rename({})]", quote(&field.name));
        }
        for reference in table
            .references
            .iter()
            .filter(|it| it.fields == [&*field.name])
        {
            emit!(out, "    {}", attribute(reference, ""));
        }
        if let Some(value) = default(names, field) {
            emit!(out, "    #[default_value({value})]");
        }
        emit!(out, "    pub {identifier}: {},", ty(names, &field.ty));
    }
    emit!(out, "}}");
}

/// The fields of an index, and its conditions.
fn definition(names: &Names<'_>, table: &Table, index: &Index) -> String {
    let members = names.members(table, Case::Snake, KEYWORDS);
    let part = |name: &String| {
        if index.ignore_case.contains(name) {
            format!("lower({})", members[name])
        } else {
            members[name].clone()
        }
    };
    let test = |condition: &Condition| {
        let (member, (field, constant)) = (
            &members[&condition.field],
            names.condition(table, condition),
        );
        let constant = constant.and_then(|text| literal(names, scalar(&field.ty), text));
        match (constant, &field.ty) {
            (None, _) if condition.is == Test::Absent => format!("{member}.is_none()"),
            (None, _) => format!("{member}.is_some()"),
            (Some(value), Type::Option(_)) => format!("{member} == Some({value})"),
            (Some(value), _) => format!("{member} == {value}"),
        }
    };
    let parts: Vec<_> = index.fields.iter().map(part).collect();
    let fields = group(
        &parts.iter().map(String::as_str).collect::<Vec<_>>(),
        '(',
        ')',
    );
    let tests: Vec<_> = index.conditions.iter().map(test).collect();
    if tests.is_empty() {
        fields
    } else {
        format!("{fields} where {}", tests.join(" && "))
    }
}

/// One item alone, or several in brackets.
fn group(items: &[&str], open: char, close: char) -> String {
    match items {
        [one] => (*one).into(),
        _ => format!("{open}{}{close}", items.join(", ")),
    }
}

/// The name and the identifier of each.
fn variants<'a>(names: &Names<'a>, name: &str) -> impl Iterator<Item = (&'a str, String)> {
    let variants = names.variants(name);
    let identifiers = Scope::new(&[KEYWORDS]).take_all(Case::Pascal, &variants);
    variants.into_iter().zip(identifiers)
}

fn default(names: &Names<'_>, field: &Field) -> Option<String> {
    literal(names, &field.ty, names.default(field)?)
}

fn literal(names: &Names<'_>, ty: &Type, text: String) -> Option<String> {
    Some(match ty {
        Type::Text => quote(&text),
        Type::Decimal(_) => format!("decimal!({text})"),
        Type::F32 | Type::F64 => format!("{:?}", text.parse::<f64>().ok()?),
        Type::Uuid => format!("hostd_sdk::uuid!({})", quote(&text)),
        Type::Date | Type::Timestamp => format!("{}.parse().unwrap()", quote(&text)),
        Type::List(_) => "Vec::new()".into(),
        Type::Ref(name) => format!(
            "{}::{}",
            names.enums[name],
            variants(names, name).find(|it| it.0 == text)?.1
        ),
        _ => text,
    })
}

fn ty(names: &Names<'_>, of: &Type) -> String {
    match of {
        Type::Text => "String".into(),
        Type::Bytes => "Vec<u8>".into(),
        Type::Decimal(scale) => format!("Decimal<{scale}>"),
        Type::Option(inner) => format!("Option<{}>", ty(names, inner)),
        Type::List(item) => format!("Vec<{}>", ty(names, item)),
        Type::Ref(name) => names.enums[name].clone(),
        // The other types have the names of their variants.
        Type::Date | Type::Duration | Type::Timestamp | Type::Uuid => format!("{of:?}"),
        _ => format!("{of:?}").to_lowercase(),
    }
}
