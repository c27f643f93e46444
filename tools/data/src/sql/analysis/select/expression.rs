//! Visits each expression after its operands, and applies the rule for it.

use std::fmt::Write as _;

use sqlite3_parser::ast::{
    Distinctness, Expr, FrameBound, FrameMode, FunctionCallOrder, FunctionTail, LikeOperator,
    Literal, Operator, Over, Select, SortedColumn, UnaryOperator, Window,
};

use super::from::{Column, column_name, plain, read_as};
use super::{Checker, Rows, clause, direction, tokens};
use crate::sql::analysis::signatures::{self, Call};
use crate::sql::analysis::unify::{Use, unify, warning};
use crate::sql::analysis::value::{Ty, Unit, Value, list, with_exact};
use crate::sql::analysis::{cast, fields, operators};
use crate::sql::values::INSTANT;
use crate::sql::{Checked, casts};

/// Some rules repeat their operands, so deep nesting could make the SQL grow without bounds.
const SQL_BYTES_MAX: usize = 64 << 20;

/// One side of a comparison: a single value, `(a, b)`, or the columns of a subquery.
struct Row {
    values: Vec<Value>,
    /// The table that a subquery reads its values from.
    from: Option<String>,
}

impl Row {
    /// The columns that `SELECT *` gives.
    fn of(columns: Vec<Column>, from: String) -> Self {
        let shown = columns.into_iter().filter(|it| !it.is_hidden);
        Self {
            values: shown.map(|it| it.value).collect(),
            from: Some(from),
        }
    }

    fn sql(&self) -> String {
        match (&self.from, &self.values[..]) {
            (Some(from), values) => format!("(SELECT {} FROM {from})", list(values)),
            (None, [value]) => value.sql.clone(),
            (None, values) => format!("({})", list(values)),
        }
    }

    fn decimals(&self) -> Vec<bool> {
        self.values.iter().map(|it| it.ty.is_decimal()).collect()
    }
}

fn boolean(sql: String) -> Value {
    Value::new(sql, Ty::Boolean)
}

fn negation(is_negated: bool) -> &'static str {
    if is_negated { "NOT " } else { "" }
}

fn literal(literal: &Literal) -> Checked<Value> {
    let ty = match literal {
        Literal::Numeric(digits) => return Value::numeral(digits),
        Literal::String(text) => {
            return Ok(Value::constant(
                rusqlite::vtab::dequote(text).into_owned().into(),
                Ty::Quoted,
            ));
        }
        Literal::Null => Ty::Null,
        Literal::Blob(_) => Ty::Blob,
        Literal::CurrentDate => Ty::Date,
        Literal::CurrentTime => {
            return Ok(Value {
                unit: Unit::TimeOfDay,
                ..Value::new(tokens(literal), Ty::Formatted)
            });
        }
        Literal::CurrentTimestamp => Ty::DateTime,
        Literal::Keyword(word) => return Err(format!("{word} is no value")),
    };
    Ok(Value::new(tokens(literal), ty))
}

fn collate(value: Value, name: &str) -> Value {
    let value = match (value.ty, plain(name) == INSTANT) {
        // A collation is for text, so an ordered enum then counts by its name.
        (Ty::Ranked, false) => value.shown(),
        (Ty::Text, true) => Value {
            ty: Ty::Formatted,
            ..value
        },
        _ => value,
    };
    let sql = format!("{} COLLATE {name}", value.sql);
    let json_text = value
        .json_text
        .as_ref()
        .map(|it| format!("{it} COLLATE {name}"));
    // A literal stays one, because the collation in `x ->> 'at' COLLATE instant` belongs to the path.
    Value {
        sql,
        json_text,
        ..value
    }
}

/// How an operator compares its operands, if it does.
fn usage(operator: Operator) -> Option<Use> {
    use Operator as Op;
    match operator {
        Op::Equals | Op::NotEquals | Op::Is | Op::IsNot => Some(Use::Equality),
        Op::Less | Op::LessEquals | Op::Greater | Op::GreaterEquals => Some(Use::Order),
        _ => None,
    }
}

/// Whether SQLite would compare the truth of a comparison without parentheses. PostgreSQL refuses `1 < x = 5`, and reads
/// `a = b IN (1, 2)` as `a = (b IN (1, 2))`.
fn is_chain(expr: &Expr) -> bool {
    let compares = |it: &Expr| match it {
        Expr::Binary(_, Operator::Is | Operator::IsNot, _) => false,
        Expr::Binary(_, operator, _) => usage(*operator).is_some(),
        _ => false,
    };
    match expr {
        Expr::Binary(lhs, _, rhs) if compares(expr) => {
            (compares(lhs) && !is_truth(rhs)) || compares(rhs)
        }
        Expr::Between { lhs, end: rhs, .. } | Expr::Like { lhs, rhs, .. } => {
            compares(lhs) || compares(rhs)
        }
        Expr::InList { lhs, .. } | Expr::InSelect { lhs, .. } | Expr::InTable { lhs, .. } => {
            compares(lhs)
        }
        _ => false,
    }
}

fn is_truth(expr: &Expr) -> bool {
    ["true", "false"].contains(&&*column_name(expr))
}

impl<'q> Checker<'q> {
    pub(super) fn all(
        &mut self,
        all: impl IntoIterator<Item = &'q Expr<'q>>,
    ) -> Checked<Vec<Value>> {
        all.into_iter().map(|it| self.expr(it)).collect()
    }

    pub(super) fn expr(&mut self, expr: &'q Expr<'q>) -> Checked<Value> {
        if is_chain(expr) {
            return Err(format!(
                "{expr} is a chain of comparisons; write x BETWEEN a AND b, which includes both, join two comparisons with AND, \
                 or put one in parentheses"
            ));
        }
        let mark = self.level().grouping.mark();
        let value = self.by_kind(expr)?;
        if value.sql.len() > SQL_BYTES_MAX {
            return Err("an expression is too large; compute its parts with WITH".into());
        }
        self.level().grouping.expression(&value.sql, mark);
        Ok(Value {
            written: expr.to_string(),
            ..value
        })
    }

    fn by_kind(&mut self, expr: &'q Expr<'q>) -> Checked<Value> {
        match expr {
            Expr::Literal(value) => literal(value),
            Expr::Id(_) | Expr::Name(_) | Expr::Qualified(..) | Expr::DoublyQualified(..) => {
                self.name(expr)
            }
            Expr::Parenthesized(all) if all.len() == 1 => Ok(self.expr(&all[0])?.in_parentheses()),
            Expr::Unary(operator, inner) => self.unary(*operator, inner),
            Expr::Binary(left, operator, right) => self.binary(left, *operator, right),
            Expr::Collate(inner, name) => Ok(collate(self.expr(inner)?, name)),
            Expr::Cast { expr, type_name } => {
                Ok(cast::cast(self.expr(expr)?, type_name.as_ref())?.in_parentheses())
            }
            Expr::IsNull(inner) => Ok(boolean(format!("{} ISNULL", self.expr(inner)?.sql))),
            Expr::NotNull(inner) => Ok(boolean(format!("{} NOTNULL", self.expr(inner)?.sql))),
            Expr::Between {
                lhs,
                not,
                start,
                end,
            } => {
                let sides = self.compare([&**lhs, start, end], Use::Order)?;
                Ok(boolean(format!(
                    "{} {}BETWEEN {} AND {}",
                    sides[0],
                    negation(*not),
                    sides[1],
                    sides[2]
                )))
            }
            Expr::InList { lhs, not, rhs } => match rhs.as_deref().unwrap_or_default() {
                // SQLite takes all rows of `IN ((SELECT …))`.
                [Expr::Subquery(select)] => self.is_in_select(lhs, *not, select),
                items => {
                    let sides = self.compare([&**lhs].into_iter().chain(items), Use::Membership)?;
                    Ok(boolean(format!(
                        "{} {}IN ({})",
                        sides[0],
                        negation(*not),
                        sides[1..].join(", ")
                    )))
                }
            },
            Expr::InSelect { lhs, not, rhs } => self.is_in_select(lhs, *not, rhs),
            Expr::InTable {
                lhs,
                not,
                rhs,
                args,
            } => {
                let (left, arguments) = (self.row(lhs, &[])?, self.all(args.unwrap_or_default())?);
                let (from, columns) = self.table(rhs, arguments, None)?;
                self.is_in(left, *not, Row::of(columns, from), None)
            }
            Expr::Like {
                lhs,
                not,
                op,
                rhs,
                escape,
            } => {
                let operands = self.all([&**lhs, rhs].into_iter().chain(escape.as_deref()))?;
                let operands = match op {
                    LikeOperator::Match => vec![
                        operands[0].clone().textual()?,
                        operators::item(&operands[0], operands[1].clone())?,
                    ],
                    _ => operators::pattern(operands, *op == LikeOperator::Like)?,
                };
                let escape = operands
                    .get(2)
                    .map(|it| format!(" ESCAPE {}", it.sql))
                    .unwrap_or_default();
                Ok(boolean(format!(
                    "{} {}{} {}{escape}",
                    operands[0].sql,
                    negation(*not),
                    tokens(op),
                    operands[1].sql
                )))
            }
            Expr::Case {
                base,
                when_then_pairs,
                else_expr,
            } => self.case(base.as_deref(), when_then_pairs, else_expr.as_deref()),
            Expr::Exists(select) => Ok(boolean(format!(
                "EXISTS ({})",
                self.select(select, None, &[])?.sql
            ))),
            Expr::Subquery(_) | Expr::Parenthesized(_) => match self.row(expr, &[])? {
                Row { mut values, .. } if values.len() == 1 => Ok(values.remove(0)),
                _ => Err(format!("{expr} has several values, where one is needed")),
            },
            Expr::FunctionCall {
                name,
                distinctness,
                args,
                order_by,
                filter_over,
            } => {
                let order = order_by
                    .as_ref()
                    .map_or(&[][..], |FunctionCallOrder::SortList(it)| it);
                let is_distinct = *distinctness == Some(Distinctness::Distinct);
                self.call(
                    name.0,
                    is_distinct,
                    args.as_deref().unwrap_or_default(),
                    order,
                    filter_over.as_ref(),
                )
            }
            Expr::FunctionCallStar { name, filter_over } => {
                self.call(name.0, false, &[], &[], filter_over.as_ref())
            }
            Expr::Raise(..) | Expr::Variable(_) => {
                Err(format!("{expr} has no value; write a literal"))
            }
        }
    }

    fn unary(&mut self, operator: UnaryOperator, inner: &'q Expr<'q>) -> Checked<Value> {
        if let (UnaryOperator::Negative, Expr::Literal(Literal::Numeric(digits))) =
            (operator, inner)
        {
            return Value::numeral(&format!("-{digits}"));
        }
        let value = self.expr(inner)?;
        match operator {
            // This keeps an index from serving, for a column of any type.
            UnaryOperator::Positive => Ok(Value {
                sql: format!("+ {}", value.sql),
                ..value
            }),
            UnaryOperator::Not => Ok(boolean(format!("NOT {}", value.condition()?.sql))),
            UnaryOperator::BitwiseNot => {
                Ok(Value::new(format!("~ {}", value.whole()?.sql), Ty::Integer))
            }
            UnaryOperator::Negative => with_exact(vec![value], |mut all| {
                all.remove(0)
                    .number()
                    .map(|it| it.like(format!("hostd_multiply({}, -1)", it.sql)))
            }),
        }
    }

    fn binary(
        &mut self,
        left: &'q Expr<'q>,
        operator: Operator,
        right: &'q Expr<'q>,
    ) -> Checked<Value> {
        use Operator as Op;
        let join = |left: &str, right: &str| format!("{left} {} {right}", tokens(&operator));
        let tests_truth = matches!(operator, Op::Is | Op::IsNot) && is_truth(right);
        if let Some(usage) = usage(operator).filter(|_| !tests_truth) {
            return self
                .compare([left, right], usage)
                .map(|sides| boolean(join(&sides[0], &sides[1])));
        }
        let (left, right) = (self.expr(left)?, self.expr(right)?);
        match operator {
            Op::Add | Op::Subtract | Op::Multiply | Op::Divide | Op::Modulus => {
                with_exact(vec![left, right], |mut both| {
                    operators::arithmetic(both.remove(0), operator, both.remove(0))
                })
            }
            Op::BitwiseAnd | Op::BitwiseOr | Op::LeftShift | Op::RightShift => Ok(Value::new(
                join(&left.whole()?.sql, &right.whole()?.sql),
                Ty::Integer,
            )),
            Op::Concat => operators::concatenate(left, right),
            Op::ArrowRight | Op::ArrowRightShift => {
                let path = match right.ty {
                    Ty::Any => right,
                    ty if ty.is_number() => right.whole()?,
                    _ => right.textual()?,
                };
                let document = if left.ty == Ty::Blob {
                    left
                } else {
                    left.textual()?
                };
                let sql = join(&document.sql, &path.sql);
                if operator == Op::ArrowRightShift {
                    return fields::extracted(&document, &path, sql);
                }
                Ok(Value {
                    shape: document.shape_at(&path),
                    ..Value::new(sql, Ty::Json)
                })
            }
            _ => Ok(boolean(join(
                &left.condition()?.sql,
                &right.condition()?.sql,
            ))),
        }
    }

    /// `decimals` says which of its values are compared with decimals.
    fn row(&mut self, expr: &'q Expr<'q>, decimals: &[bool]) -> Checked<Row> {
        match expr {
            Expr::Parenthesized(all) if all.len() > 1 => Ok(Row {
                values: self.all(all)?,
                from: None,
            }),
            Expr::Parenthesized(all)
                if matches!(&all[..], [Expr::Parenthesized(_) | Expr::Subquery(_)]) =>
            {
                let mut row = self.row(&all[0], decimals)?;
                if row.values.len() == 1 {
                    row.values = row.values.into_iter().map(Value::in_parentheses).collect();
                }
                Ok(row)
            }
            Expr::Subquery(select) => self.single_row(select, expr, decimals),
            _ => Ok(Row {
                values: vec![self.expr(expr)?],
                from: None,
            }),
        }
    }

    fn row_of(&mut self, rows: &Rows) -> Row {
        let own = self.new_alias("subquery");
        let from = format!("({}) AS {own}", rows.sql);
        Row::of(read_as(rows.columns.clone(), &own), from)
    }

    /// A subquery that stands for one row. SQLite would take the first of several.
    fn single_row(
        &mut self,
        select: &'q Select<'q>,
        expr: &Expr,
        decimals: &[bool],
    ) -> Checked<Row> {
        let rows = self.select(select, None, decimals)?;
        let mut row = self.row_of(&rows);
        for value in &mut row.values {
            *value = value.read_by(format!("hostd_only_row({})", value.sql));
            value.written = expr.to_string();
        }
        if row.values.len() == 1 {
            row.values[0] = row.values[0].read_by(if rows.is_single {
                format!("({})", rows.sql)
            } else {
                row.sql()
            });
            row.from = None;
        }
        Ok(row)
    }

    /// Compares the first value or row with the others, and returns the SQL of each.
    fn compare(
        &mut self,
        sides: impl IntoIterator<Item = &'q Expr<'q>>,
        usage: Use,
    ) -> Checked<Vec<String>> {
        let mut rows: Vec<Row> = Vec::new();
        for side in sides {
            let decimals = rows.first().map(Row::decimals).unwrap_or_default();
            rows.push(self.row(side, &decimals)?);
        }
        self.compare_rows(&mut rows, usage)?;
        Ok(rows.iter().map(Row::sql).collect())
    }

    fn compare_rows(&self, rows: &mut [Row], usage: Use) -> Checked<()> {
        let width = rows[0].values.len();
        if rows.iter().any(|it| it.values.len() != width) {
            return Err("the sides of a comparison need the same number of values".into());
        }
        for at in 0..width {
            let mut values: Vec<_> = rows
                .iter_mut()
                .map(|it| std::mem::take(&mut it.values[at]))
                .collect();
            let warnings = values[1..].iter().flat_map(|it| {
                [
                    warning(&values[0], it, usage),
                    warning(it, &values[0], usage),
                ]
            });
            self.shared
                .report()
                .notes
                .extend(warnings.flatten().map(|it| format!("warning: {it}")));
            unify(&mut values, usage)?;
            for (row, value) in rows.iter_mut().zip(values) {
                row.values[at] = value;
            }
        }
        Ok(())
    }

    fn is_in_select(
        &mut self,
        left: &'q Expr<'q>,
        is_negated: bool,
        select: &'q Select<'q>,
    ) -> Checked<Value> {
        let left = self.row(left, &[])?;
        let rows = self.select(select, None, &left.decimals())?;
        let right = self.row_of(&rows);
        self.is_in(left, is_negated, right, Some(&rows.sql))
    }

    /// `select` is the subquery that `right` reads. It stays as it is unless a column needs a conversion, and so keeps its collations.
    fn is_in(
        &self,
        left: Row,
        is_negated: bool,
        right: Row,
        select: Option<&str>,
    ) -> Checked<Value> {
        let (columns, mut rows) = (list(&right.values), [left, right]);
        self.compare_rows(&mut rows, Use::Membership)?;
        let right = select
            .filter(|_| list(&rows[1].values) == columns)
            .map_or_else(|| rows[1].sql(), |it| format!("({it})"));
        Ok(boolean(format!(
            "{} {}IN {right}",
            rows[0].sql(),
            negation(is_negated)
        )))
    }

    fn case(
        &mut self,
        base: Option<&'q Expr<'q>>,
        branches: &'q [(Expr<'q>, Expr<'q>)],
        otherwise: Option<&'q Expr<'q>>,
    ) -> Checked<Value> {
        let conditions = branches.iter().map(|it| &it.0);
        let (head, conditions) = if let Some(base) = base {
            let mut sides = self.compare([base].into_iter().chain(conditions), Use::Membership)?;
            (format!("CASE {}", sides.remove(0)), sides)
        } else {
            (
                "CASE".into(),
                conditions
                    .map(|it| Ok(self.expr(it)?.condition()?.sql))
                    .collect::<Checked<_>>()?,
            )
        };
        with_exact(
            self.all(branches.iter().map(|it| &it.1).chain(otherwise))?,
            |mut results| {
                let (common, mut sql) = (unify(&mut results, Use::Choice)?, head.clone());
                for (at, result) in results.iter().enumerate() {
                    _ = match conditions.get(at) {
                        Some(condition) => write!(sql, " WHEN {condition} THEN {}", result.sql),
                        None => write!(sql, " ELSE {}", result.sql),
                    };
                }
                Ok(common.like(sql + " END"))
            },
        )
    }

    fn call(
        &mut self,
        name: &str,
        is_distinct: bool,
        arguments: &'q [Expr<'q>],
        order: &'q [SortedColumn<'q>],
        tail: Option<&'q FunctionTail<'q>>,
    ) -> Checked<Value> {
        let reads = |checker: &Self| {
            checker
                .levels
                .iter()
                .map(|it| it.grouping.mark())
                .sum::<usize>()
        };
        let (mark, all_reads) = (self.level().grouping.mark(), reads(self));
        let arguments = self.all(arguments)?;
        let mut call = Call {
            name: plain(name),
            is_distinct,
            order: self.sorted(order, Ok)?,
            tail: String::new(),
        };
        if let Some(filter) = tail.and_then(|it| it.filter_clause) {
            call.tail = format!(" FILTER (WHERE {})", self.expr(filter)?.condition()?.sql);
        }
        let over = tail.and_then(|it| it.over_clause);
        match over {
            Some(Over::Window(window)) => _ = write!(call.tail, " OVER {}", self.window(window)?),
            Some(Over::Name(name)) => _ = write!(call.tail, " OVER {name}"),
            None => {}
        }
        let is_aggregate = over.is_none() && signatures::is_aggregate(&call.name, arguments.len());
        let result = with_exact(arguments, |arguments| call.check(arguments))?;
        if is_aggregate {
            // SQL computes such an aggregate in the outer query.
            if self.level().grouping.mark() == mark && reads(self) > all_reads {
                return Err(format!(
                    "{name}() reads only columns of an outer query; compute it there"
                ));
            }
            self.level()
                .grouping
                .aggregate(&call.name, &result.sql, mark);
        }
        Ok(result)
    }

    /// The `ORDER BY` of an aggregate or a window.
    fn sorted(
        &mut self,
        terms: &'q [SortedColumn<'q>],
        convert: fn(Value) -> Checked<Value>,
    ) -> Checked<String> {
        let terms = terms
            .iter()
            .map(|it| Ok(convert(self.expr(&it.expr)?)?.sql + &direction(it)));
        Ok(clause(
            "ORDER BY",
            &terms.collect::<Checked<Vec<_>>>()?,
            ", ",
        ))
    }

    pub(super) fn window(&mut self, window: &'q Window<'q>) -> Checked<String> {
        let range = window
            .frame_clause
            .iter()
            .filter(|it| it.mode == FrameMode::Range);
        let mut bounds = range.flat_map(|it| it.end.iter().chain([&it.start]));
        let has_distance =
            bounds.any(|it| matches!(it, FrameBound::Preceding(_) | FrameBound::Following(_)));
        let order = window.order_by.unwrap_or_default();
        if has_distance && order.is_empty() {
            return Err("a window with a RANGE of some distance needs its own ORDER BY".into());
        }
        let partition: Vec<_> = self
            .all(window.partition_by.unwrap_or_default())?
            .into_iter()
            .map(|it| it.sql)
            .collect();
        Ok(format!(
            "({}{}{} {})",
            window.base.as_ref().map(tokens).unwrap_or_default(),
            clause("PARTITION BY", &partition, ", "),
            self.sorted(order, if has_distance { measurable } else { Ok })?,
            window.frame_clause.as_ref().map(tokens).unwrap_or_default()
        ))
    }
}

/// `RANGE 7 PRECEDING` subtracts from the values that it is ordered by, with SQLite's own arithmetic.
fn measurable(value: Value) -> Checked<Value> {
    let number = value.number()?;
    match number.ty {
        Ty::Decimal(_) => Err("RANGE with a distance needs integers or floats; use GROUPS, or order by CAST(x * 100 AS INTEGER)".into()),
        Ty::Integer => number.whole(),
        _ => number.convert(casts::FINITE, Ty::Real),
    }
}
