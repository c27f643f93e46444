//! Reads the expressions and the condition of an index. It accepts only what an index of hostd means too.

use std::collections::BTreeSet;

use fallible_iterator::FallibleIterator as _;
use hostd_schema::Type;
use rusqlite::vtab::dequote;
use sqlite3_parser::Bump;
use sqlite3_parser::ast::{
    Cmd, ColumnConstraint, CreateTableBody, Expr, Literal, Operator, Stmt, UnaryOperator,
};
use sqlite3_parser::lexer::sql::Parser;

use super::catalog::{Collation, Column, Index, Table, Test};

/// Stands for a cast of PostgreSQL, followed by the name of the type.
const CAST: &str = "::";

/// The kinds of indexes that hostd lacks.
const EXPRESSIONS: &str = "indexes over other expressions than lower() and upper()";
pub(super) const CONDITIONS: &str = "indexes with conditions that hostd cannot express";

/// The index with its columns and conditions. The error is the kind of index that hostd lacks, as a plural.
pub(super) fn read(table: &Table, index: &Index) -> Result<Index, &'static str> {
    let mut index = index.clone();
    let Some(definition) = index.definition.take() else {
        return Ok(index);
    };
    let has_expression = index.columns.iter().any(String::is_empty);
    let (arena, definition) = (Bump::new(), with_casts_as_collations(&definition));
    let Some(Stmt::CreateIndex {
        columns,
        where_clause,
        ..
    }) = parse(&arena, &definition)
    else {
        return Err(if has_expression {
            EXPRESSIONS
        } else {
            CONDITIONS
        });
    };
    for ((name, collation), part) in index
        .columns
        .iter_mut()
        .zip(&mut index.collations)
        .zip(columns)
    {
        if name.is_empty() {
            name.clone_from(&without_case(table, &part.expr).ok_or(EXPRESSIONS)?.name);
            if *collation == Collation::Exact {
                *collation = Collation::IgnoresCase;
            }
        }
    }
    if let Some(condition) = where_clause {
        add_conditions(table, &condition, &mut index.conditions).ok_or(CONDITIONS)?;
    }
    let all = index.conditions.clone();
    let has_value = |name: &String| {
        table.column(name).is_some_and(|it| !it.is_optional)
            || all
                .iter()
                .any(|it| it.0 == *name && matches!(it.1, Test::Equals(_)))
    };
    index
        .conditions
        .retain(|(name, test)| *test != Test::IsNotNull || !has_value(name));
    index.conditions.sort();
    index.conditions.dedup();
    Ok(index)
}

/// The columns of a `CREATE TABLE` of SQLite that have a collation. `None` if that is not known.
pub(super) fn collated_columns(sql: &str) -> Option<BTreeSet<String>> {
    if !sql.to_ascii_lowercase().contains("collate") {
        return Some(BTreeSet::new());
    }
    let arena = Bump::new();
    let Stmt::CreateTable {
        body: CreateTableBody::ColumnsAndConstraints { columns, .. },
        ..
    } = parse(&arena, sql)?
    else {
        return None;
    };
    let is_collation = |it: &ColumnConstraint| matches!(it, ColumnConstraint::Collate { .. });
    let collated = columns.iter().filter(|column| {
        column
            .constraints
            .iter()
            .any(|it| is_collation(&it.constraint))
    });
    Some(collated.map(|it| dequote(it.col_name.0).into()).collect())
}

fn parse<'a>(arena: &'a Bump, sql: &'a str) -> Option<Stmt<'a>> {
    match Parser::new(arena, sql.as_bytes()).next() {
        Ok(Some(Cmd::Stmt(statement))) => Some(statement),
        _ => None,
    }
}

/// The parser knows only SQLite's syntax. `COLLATE` is the operator there that follows its operand and binds as tightly as `::`.
fn with_casts_as_collations(mut rest: &str) -> String {
    let (mut out, mut quote) = (String::new(), None);
    while let Some(next) = rest.chars().next() {
        if let (None, Some(after)) = (quote, rest.strip_prefix(CAST)) {
            // PostgreSQL prints the words of a type in lower case or in quotes, and keywords in capitals.
            let mut is_quoted = false;
            let ends = |it: char| {
                is_quoted ^= it == '"';
                !(is_quoted
                    || it.is_ascii_lowercase()
                    || it.is_ascii_digit()
                    || "\"_. ".contains(it))
            };
            let name;
            (name, rest) = after.split_at(after.find(ends).unwrap_or(after.len()));
            out.extend([
                " COLLATE '",
                CAST,
                &name.trim_end().replace('\'', "''"),
                "' ",
            ]);
            continue;
        }
        quote = match quote {
            None => "'\"`".contains(next).then_some(next),
            open => open.filter(|it| *it != next),
        };
        out.push(next);
        rest = &rest[next.len_utf8()..];
    }
    out
}

fn bare<'a>(expression: &'a Expr<'a>) -> &'a Expr<'a> {
    match expression {
        Expr::Parenthesized(items) if items.len() == 1 => bare(&items[0]),
        other => other,
    }
}

/// The operand and the type of a cast.
fn cast<'a>(expression: &'a Expr<'a>) -> Option<(&'a Expr<'a>, String)> {
    let Expr::Collate(operand, name) = bare(expression) else {
        return None;
    };
    Some((operand, dequote(name).strip_prefix(CAST)?.into()))
}

/// The column that an expression names. PostgreSQL casts `varchar` to `text`, and a domain to its type.
fn column<'a>(table: &'a Table, expression: &Expr) -> Option<&'a Column> {
    if let Some((operand, ty)) = cast(expression) {
        let is_text = |it: &Column| matches!(&*it.declared, "character varying" | "citext");
        return column(table, operand)
            .filter(|it| !it.is_array && (ty == it.declared || ty == "text" && is_text(it)));
    }
    let name = dequote(match bare(expression) {
        Expr::Id(name) => name.0,
        Expr::Name(name) | Expr::Qualified(_, name) => name.0,
        _ => return None,
    });
    // SQLite finds names in any case.
    table.column(&name).or_else(|| {
        table
            .columns
            .iter()
            .find(|it| it.name.eq_ignore_ascii_case(&name))
    })
}

/// The column in `lower(column)` or `upper(column)`.
fn without_case<'a>(table: &'a Table, expression: &Expr) -> Option<&'a Column> {
    let Expr::FunctionCall {
        name,
        args: Some(arguments),
        ..
    } = bare(expression)
    else {
        return None;
    };
    match (&*dequote(name.0).to_ascii_lowercase(), &arguments[..]) {
        // Ranges have these functions too.
        ("lower" | "upper", [only]) => {
            column(table, only).filter(|it| it.ty == Type::Text && !it.declared.ends_with("range"))
        }
        _ => None,
    }
}

/// A literal as [`defaults`](super::defaults) reads it.
fn constant(expression: &Expr) -> Option<String> {
    if let Some((operand, ty)) = cast(expression) {
        // A cast gives a quoted literal its type, but may round a number.
        let is_exact = matches!(&*ty, "numeric" | "double precision")
            || matches!(bare(operand), Expr::Literal(Literal::String(_)));
        return constant(operand).filter(|it| is_exact || it.parse::<i64>().is_ok());
    }
    let is_truth =
        |word: &str| word.eq_ignore_ascii_case("true") || word.eq_ignore_ascii_case("false");
    match bare(expression) {
        Expr::Literal(Literal::Numeric(text) | Literal::String(text)) => Some(text.to_string()),
        Expr::Unary(UnaryOperator::Negative, operand) => constant(operand)
            .filter(|it| it.parse::<f64>().is_ok())
            .map(|it| format!("-{it}")),
        Expr::Id(word) if is_truth(word.0) => Some(word.0.to_ascii_lowercase()),
        _ => None,
    }
}

fn add_conditions(
    table: &Table,
    expression: &Expr,
    conditions: &mut Vec<(String, Test)>,
) -> Option<()> {
    if let Expr::Binary(left, Operator::And, right) = bare(expression) {
        add_conditions(table, left, conditions)?;
        return add_conditions(table, right, conditions);
    }
    let (column, test) = condition(table, expression)?;
    conditions.push((column.name.clone(), test));
    Some(())
}

fn condition<'a>(table: &'a Table, expression: &Expr) -> Option<(&'a Column, Test)> {
    let is_null = |it: &Expr| matches!(bare(it), Expr::Literal(Literal::Null));
    let flag = |it: &Expr, value: bool| {
        Some((
            column(table, it).filter(|it| it.ty == Type::Bool)?,
            Test::Equals(value.to_string()),
        ))
    };
    match bare(expression) {
        Expr::IsNull(operand) => Some((column(table, operand)?, Test::IsNull)),
        Expr::NotNull(operand) => Some((column(table, operand)?, Test::IsNotNull)),
        Expr::Binary(operand, Operator::Is, null) if is_null(null) => {
            Some((column(table, operand)?, Test::IsNull))
        }
        Expr::Binary(operand, Operator::IsNot, null) if is_null(null) => {
            Some((column(table, operand)?, Test::IsNotNull))
        }
        Expr::Binary(left, Operator::Equals | Operator::Is, right) => {
            let equality = |one: &Expr, other: &Expr| column(table, one).zip(constant(other));
            let (column, value) = equality(left, right).or_else(|| equality(right, left))?;
            (column.collation == Collation::Exact).then_some((column, Test::Equals(value)))
        }
        // `NOT (a = 1)` has no equivalent.
        Expr::Unary(UnaryOperator::Not, operand) => {
            flag(operand, false).or_else(|| match condition(table, operand)? {
                (column, Test::IsNull) => Some((column, Test::IsNotNull)),
                (column, Test::IsNotNull) => Some((column, Test::IsNull)),
                (_, Test::Equals(_)) => None,
            })
        }
        other => flag(other, true),
    }
}
