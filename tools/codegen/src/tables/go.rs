//! Tables in Go: a struct and a variable for each, and their references in `init`.

use hostd_schema::{Condition, Field, Index, OnDelete, Table, Test, Type};

use super::{Names, is_decimal, is_plain, scalar};
use crate::go::quote;
use crate::gofmt::{Member, members};
use crate::names::{Case, Name};
use crate::text::emit;

pub(super) fn source(names: &mut Names<'_>) -> String {
    let mut out = String::from("package main\n\nimport (\n");
    if names.has(&Type::Duration) {
        emit!(out, "\t\"time\"\n");
    }
    if names.has(&Type::Uuid) {
        emit!(out, "\t\"github.com/google/uuid\"");
    }
    if names.fields().any(is_decimal) {
        emit!(out, "\t\"github.com/shopspring/decimal\"");
    }
    emit!(out, "\thostd \"hostd.local/sdk\"\n)");
    for (name, ty) in &names.enums {
        let variants = names.variants(name);
        let constants = names
            .scope
            .take_all(Case::GoPascal, variants.iter().map(|it| Name::join(ty, it)));
        let values: Vec<_> = variants.into_iter().map(quote).collect();
        let lines = constants
            .into_iter()
            .zip(&values)
            .map(|(name, value)| line([name, format!("{ty} = {value}")]));
        emit!(out, "\ntype {ty} string");
        block(&mut out, "const (", lines, ')');
        emit!(
            out,
            "\nfunc ({ty}) Variants() []string {{\n\treturn []string{{{}}}\n}}",
            values.join(", ")
        );
        emit!(out, "\nfunc ({ty}) Ordered() {{}}");
    }
    let mut references = String::new();
    for at in 0..names.tables.len() {
        table(&mut out, &mut references, names, at);
    }
    if !references.is_empty() {
        emit!(out, "\nfunc init() {{\n{references}}}");
    }
    out
}

fn table(out: &mut String, references: &mut String, names: &mut Names<'_>, at: usize) {
    let (table, row, variable) = (&names.schema.tables[at], &names.rows[at], &names.tables[at]);
    let (fields, identifiers) = (
        names.schema.row_fields(table),
        names.members(table, Case::GoPascal, ""),
    );
    let listed = |fields: &[String]| {
        fields
            .iter()
            .map(|it| quote(&identifiers[it]))
            .collect::<Vec<_>>()
            .join(", ")
    };
    let (mut lines, mut key) = (Vec::new(), Vec::new());
    for field in fields {
        let (identifier, is_key) = (&identifiers[&field.name], table.key.contains(&field.name));
        let cells = [identifier.clone(), ty(names, &field.ty)];
        key.extend(is_key.then(|| line(cells.clone())));
        lines.push((
            Member {
                help: field.summary.clone(),
                cells: cells.into(),
            },
            tag(names, field, identifier, is_key),
        ));
    }
    // gofmt aligns the tags of neighbours only.
    for run in lines
        .chunk_by_mut(|one, next| !one.1.is_empty() && !next.1.is_empty() && next.0.help.is_empty())
    {
        let width = run
            .iter()
            .map(|(it, _)| it.cells[1].len())
            .max()
            .unwrap_or_default();
        for (member, tag) in run {
            member.cells[1] = format!("{:width$} {tag}", member.cells[1]);
        }
    }
    block(
        out,
        &format!("type {row} struct {{"),
        lines.into_iter().map(|it| it.0),
        '}',
    );
    let key = if let [only] = &key[..] {
        only.cells[1].clone()
    } else {
        let name = names
            .scope
            .take_only(Case::GoPascal, &format!("{} key", table.name));
        block(out, &format!("type {name} struct {{"), key, '}');
        name
    };
    emit!(
        out,
        "\nvar {variable} = hostd.NewTable[{key}, {row}]({})",
        quote(&table.name)
    );
    for index in &table.indexes {
        let name = names
            .scope
            .take_only(Case::GoCamel, &format!("{} {}", table.name, index.name));
        let unique = if index.unique { "Unique" } else { "" };
        emit!(
            out,
            "var {name} = {variable}.{unique}Index({}, {}){}",
            quote(&index.name),
            listed(&index.fields),
            refinements(names, table, index)
        );
    }
    for reference in &table.references {
        let action = match reference.on_delete {
            OnDelete::Refuse => "Refuse",
            OnDelete::Cascade => "Cascade",
            OnDelete::Absent => "SetNil",
        };
        let other = &names.tables[names.position(&reference.table)];
        emit!(
            references,
            "\t{variable}.References({other}, hostd.{action}, {})",
            listed(&reference.fields)
        );
    }
}

/// The calls that make an index ignore case, or partial.
fn refinements(names: &Names<'_>, table: &Table, index: &Index) -> String {
    let identifiers = names.members(table, Case::GoPascal, "");
    let ignore_case = index.ignore_case.iter();
    let ignore_case = ignore_case.map(|it| format!(".IgnoreCase({})", quote(&identifiers[it])));
    let test = |condition: &Condition| {
        let name = quote(&identifiers[&condition.field]);
        match names.condition(table, condition) {
            (field, Some(text)) => format!(".Where({name}, {})", literal(scalar(&field.ty), text)),
            _ if condition.is == Test::Absent => format!(".Where({name}, nil)"),
            _ => format!(".WherePresent({name})"),
        }
    };
    ignore_case
        .chain(index.conditions.iter().map(test))
        .collect()
}

fn literal(ty: &Type, text: String) -> String {
    match ty {
        Type::Bool | Type::I16 | Type::I32 => text,
        Type::I64 => format!("int64({text})"),
        // `Where` reads text as a value of the field's type.
        _ => quote(&text),
    }
}

fn line(cells: [String; 2]) -> Member {
    Member {
        help: String::new(),
        cells: cells.into(),
    }
}

fn block(out: &mut String, open: &str, lines: impl IntoIterator<Item = Member>, close: char) {
    emit!(out, "\n{open}");
    members(out, &Vec::from_iter(lines));
    emit!(out, "{close}");
}

fn tag(names: &Names<'_>, field: &Field, identifier: &str, is_key: bool) -> String {
    let mut options = Vec::from_iter(is_key.then(|| "key".to_owned()));
    // The SDK takes an `s` after capitals for a plural, as in `IDs`.
    let has_plural = field
        .name
        .split('_')
        .skip(1)
        .any(|it| it.get(1..) == Some("s"));
    if has_plural || !is_plain(&field.name, identifier) {
        options.push(format!("name={}", field.name));
    }
    match scalar(&field.ty) {
        Type::Decimal(scale) => options.push(format!("scale={scale}")),
        Type::Uuid => options.push("uuid".into()),
        _ => {}
    }
    options.extend(names.default(field).map(|text| match field.ty {
        Type::List(_) => "default".into(),
        _ if text.is_empty() || text.contains([',', '\'', ' ']) => {
            format!("default='{}'", text.replace('\'', "''"))
        }
        _ => format!("default={text}"),
    }));
    if options.is_empty() {
        String::new()
    } else {
        format!("`hostd:{}`", quote(&options.join(",")))
    }
}

fn ty(names: &Names<'_>, of: &Type) -> String {
    match of {
        Type::Bool => "bool".into(),
        Type::I16 => "int16".into(),
        Type::I32 => "int32".into(),
        Type::I64 => "int64".into(),
        Type::F32 => "float32".into(),
        Type::F64 => "float64".into(),
        Type::Text => "string".into(),
        Type::Bytes => "[]byte".into(),
        Type::Decimal(_) => "decimal.Decimal".into(),
        Type::Uuid => "uuid.UUID".into(),
        Type::Duration => "time.Duration".into(),
        Type::Option(inner) => format!("*{}", ty(names, inner)),
        Type::List(item) => format!("[]{}", ty(names, item)),
        Type::Ref(name) => names.enums[name].clone(),
        // Dates and timestamps have the names of their variants.
        _ => format!("hostd.{of:?}"),
    }
}
