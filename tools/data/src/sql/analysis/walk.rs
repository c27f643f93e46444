//! Visits each expression of a query, after its operands and with its names in scope.

use sqlite3_parser::ast::{
    As, Expr, FrameBound, FrameMode, FromClause, FunctionCallOrder, FunctionTail, JoinConstraint,
    LikeOperator, Name, OneSelect, Operator, Over, QualifiedName, ResultColumn, Select, SelectBody,
    SelectTable, UnaryOperator, Window,
};

use super::meaning::{Checked, Meaning, integer, plain};
use super::rewrite::{self, Rewriter, Slot, Use, show};
use super::scope::{self, Column, alias, column_name, unite};
use super::times::{self, Operand, operand};
use crate::quoted;
use crate::sql::exact::Exact;
use crate::sql::values::INSTANT;

/// The name of a common table, and the names that it gives its columns.
type Definition<'a> = (&'a str, &'a [String]);

pub(super) struct Walk<'a> {
    rewriter: &'a Rewriter<'a>,
    /// The columns that an expression can name. Later ones hide earlier ones.
    scope: Vec<Column>,
    /// Common table expressions by name, the innermost last. Those that are not walked yet have no columns.
    common: Vec<(String, Option<Vec<Column>>)>,
    /// The first place where the meanings of values are not known, with advice.
    pub(super) lost: Option<String>,
}

fn operands<'a>(slots: &'a [Slot<'_>]) -> Vec<Operand<'a>> {
    slots.iter().map(|it| operand(it.0, it.1)).collect()
}

fn meanings(columns: &[Column]) -> Vec<Meaning> {
    columns.iter().map(|it| it.meaning).collect()
}

/// The expression for one value of a row. A subquery with several columns has none.
fn member(row: &mut Expr, position: usize, width: usize) -> Option<&mut Expr> {
    match row {
        Expr::Parenthesized(all) => {
            if all.len() == 1 {
                member(&mut all[0], position, width)
            } else {
                all.get_mut(position)
            }
        }
        _ => (width == 1).then_some(row),
    }
}

impl<'a> Walk<'a> {
    pub(super) fn new(rewriter: &'a Rewriter<'a>) -> Self {
        Self {
            rewriter,
            scope: Vec::new(),
            common: Vec::new(),
            lost: None,
        }
    }

    pub(super) fn lose(&mut self, place: String) {
        self.lost.get_or_insert(place);
    }

    /// The columns of the result, converted to the `wanted` types. If it `defines` a common table, its later parts can read that.
    pub(super) fn select(
        &mut self,
        select: &mut Select,
        defines: Option<Definition<'_>>,
        mut wanted: Vec<Option<Exact>>,
    ) -> Checked<Vec<Column>> {
        let (scope, common) = (self.scope.len(), self.common.len());
        let tables = select.with.iter().flat_map(|it| &it.ctes);
        self.common
            .extend(tables.map(|it| (plain(&it.tbl_name.0), None)));
        for table in select.with.iter_mut().flat_map(|it| &mut it.ctes) {
            let name = plain(&table.tbl_name.0);
            let names: Vec<_> = table
                .columns
                .iter()
                .flatten()
                .map(|it| plain(&it.col_name.0))
                .collect();
            let columns = self.select(&mut table.select, Some((&name, &names)), Vec::new())?;
            self.common.push((name, Some(columns)));
        }
        // A later part can show that an earlier one needs a conversion. Each round wants a further column, so this ends.
        let columns = loop {
            let mut body = select.body.clone();
            let (columns, are_alike) = self.body(&mut body, defines, &wanted)?;
            let found: Vec<_> = columns.iter().map(|it| it.meaning.exact()).collect();
            if are_alike {
                select.body = body;
                break columns;
            }
            if found.iter().flatten().count() <= wanted.iter().flatten().count() {
                return Err(
                    "`*` gives a column another type than the other SELECT does; name the columns"
                        .into(),
                );
            }
            wanted = found;
            self.scope.truncate(scope);
        };
        // The name of a result's column may come from any part.
        let order = select.order_by.iter_mut().flatten().map(|it| &mut it.expr);
        self.all(
            order.filter(|it| !matches!(it, Expr::Id(_) | Expr::Name(_) | Expr::Qualified(..))),
        )?;
        self.shown(
            select
                .limit
                .iter_mut()
                .flat_map(|it| it.offset.iter_mut().chain([&mut it.expr])),
        )?;
        self.scope.truncate(scope);
        self.common.truncate(common);
        Ok(columns)
    }

    /// Also returns whether all parts give each column the same form.
    fn body(
        &mut self,
        body: &mut SelectBody,
        defines: Option<Definition<'_>>,
        wanted: &[Option<Exact>],
    ) -> Checked<(Vec<Column>, bool)> {
        let (scope, mut columns, mut are_alike) = (self.scope.len(), Vec::<Column>::new(), true);
        let further = body.compounds.iter_mut().flatten().map(|it| &mut it.select);
        for part in [&mut body.select].into_iter().chain(further) {
            self.scope.truncate(scope);
            for row in self.part(part, wanted)? {
                are_alike &= columns
                    .iter()
                    .zip(&row)
                    .all(|(one, other)| one.meaning.is_like(other.meaning));
                unite(&mut columns, row);
            }
            scope::name_apart(&mut columns);
            if let Some((table, names)) = defines {
                for (column, given) in columns.iter_mut().zip(names) {
                    column.name.clone_from(given);
                }
                self.common.push((table.into(), Some(columns.clone())));
            }
        }
        Ok((columns, are_alike))
    }

    /// The columns of a `SELECT`, or of each row of `VALUES`. Leaves its names in scope, for `ORDER BY`.
    fn part(
        &mut self,
        part: &mut OneSelect,
        wanted: &[Option<Exact>],
    ) -> Checked<Vec<Vec<Column>>> {
        let wanted = |position: usize| wanted.get(position).copied().flatten();
        match part {
            OneSelect::Values(rows) => {
                let mut cell = |(at, expr): (usize, &mut Expr)| {
                    Ok(Column::new(
                        format!("column{}", at + 1),
                        self.result(expr, wanted(at))?,
                    ))
                };
                rows.iter_mut()
                    .map(|row| row.iter_mut().enumerate().map(&mut cell).collect())
                    .collect()
            }
            OneSelect::Select {
                columns,
                from,
                where_clause,
                group_by,
                having,
                window_clause,
                ..
            } => {
                let (start, mut result, mut aliases, mut conditions) =
                    (self.scope.len(), Vec::new(), Vec::new(), Vec::new());
                if let Some(from) = from {
                    let tables = self.join(from, &mut conditions)?;
                    self.scope.extend(tables);
                }
                for column in columns {
                    let (all, copy) = (self.scope[start..].iter(), |it: &Column| {
                        Column::new(it.name.clone(), it.meaning)
                    });
                    match column {
                        ResultColumn::Star => {
                            result.extend(all.filter(|it| !it.is_merged).map(copy));
                        }
                        ResultColumn::TableStar(table) => {
                            result.extend(all.filter(|it| it.table == plain(&table.0)).map(copy));
                        }
                        ResultColumn::Expr(expr, given) => {
                            let name = given.as_ref().map_or_else(|| column_name(expr), alias);
                            let column =
                                Column::new(name, self.result(expr, wanted(result.len()))?);
                            // A conversion must not change the column's name.
                            if given.is_none()
                                && !column.name.is_empty()
                                && column_name(expr).is_empty()
                            {
                                *given = Some(As::As(Name(quoted(&column.name).into())));
                            }
                            aliases.extend(given.is_some().then(|| column.clone()));
                            result.push(column);
                        }
                    }
                }
                // A table's column hides an alias, and so does an earlier alias.
                self.scope.splice(start..start, aliases.into_iter().rev());
                conditions.extend(
                    where_clause
                        .as_deref_mut()
                        .into_iter()
                        .chain(having.as_deref_mut()),
                );
                self.shown(conditions)?;
                self.all(group_by.iter_mut().flatten())?;
                for definition in window_clause.iter_mut().flatten() {
                    self.window(&mut definition.window)?;
                }
                Ok(vec![result])
            }
        }
    }

    fn result(&mut self, expr: &mut Expr, wanted: Option<Exact>) -> Checked {
        let meaning = self.expr(expr)?;
        wanted.map_or(Ok(meaning), |to| {
            self.rewriter
                .convert((expr, meaning), to, Use::Choice)
                .map(Meaning::Exact)
        })
    }

    /// The columns of all its tables. `later` gets the expressions that need them in scope.
    fn join<'e>(
        &mut self,
        from: &'e mut FromClause,
        later: &mut Vec<&'e mut Expr>,
    ) -> Checked<Vec<Column>> {
        let mut all = from
            .select
            .as_deref_mut()
            .map_or(Ok(Vec::new()), |it| self.source(it, later))?;
        for join in from.joins.iter_mut().flatten() {
            let mut columns = self.source(&mut join.table, later)?;
            scope::merge(&all, &mut columns, join.operator, join.constraint.as_ref())?;
            all.extend(columns);
            if let Some(JoinConstraint::On(condition)) = &mut join.constraint {
                later.push(condition);
            }
        }
        Ok(all)
    }

    fn source<'e>(
        &mut self,
        table: &'e mut SelectTable,
        later: &mut Vec<&'e mut Expr>,
    ) -> Checked<Vec<Column>> {
        let (columns, given, own) = match table {
            SelectTable::Table(table, name, _) => {
                (self.table(table), name, Some(plain(&table.name.0)))
            }
            SelectTable::TableCall(table, arguments, name) => {
                later.extend(arguments.iter_mut().flatten());
                (self.table(table), name, Some(plain(&table.name.0)))
            }
            SelectTable::Select(select, name) => {
                (self.select(select, None, Vec::new())?, name, None)
            }
            SelectTable::Sub(from, name) => {
                let columns = self.join(from, later)?;
                // SQLite may give these columns another order, or other names.
                if name.is_some()
                    || (self.rewriter.shared.query.has_star()
                        && columns.iter().any(|it| it.is_merged))
                {
                    self.lose("this join in parentheses; write it as a subquery".into());
                }
                (columns, name, None)
            }
        };
        let name = given.as_ref().map(alias).or(own);
        Ok(columns
            .into_iter()
            .map(|it| Column {
                table: name.clone().unwrap_or(it.table),
                ..it
            })
            .collect())
    }

    fn table(&mut self, table: &QualifiedName) -> Vec<Column> {
        let columns = match self
            .common
            .iter()
            .rfind(|it| table.db_name.is_none() && it.0 == plain(&table.name.0))
        {
            Some((_, columns)) => columns.clone(),
            None => scope::table(self.rewriter.shared, &self.rewriter.enums, table),
        };
        if columns.is_none() {
            self.lose(format!("the table {table}; define it before it is used"));
        }
        columns.unwrap_or_default()
    }

    fn all<'e>(&mut self, all: impl IntoIterator<Item = &'e mut Expr>) -> Checked<Vec<Slot<'e>>> {
        all.into_iter()
            .map(|it| self.expr(it).map(|meaning| (it, meaning)))
            .collect()
    }

    /// For values that are used as text or as conditions.
    fn shown<'e>(&mut self, all: impl IntoIterator<Item = &'e mut Expr>) -> Checked {
        for (expr, meaning) in self.all(all)? {
            show(expr, meaning);
        }
        Ok(Meaning::Other)
    }

    /// The values of `(a, b)` or of a subquery, or a single one.
    fn row(&mut self, expr: &mut Expr) -> Checked<Vec<Meaning>> {
        match expr {
            Expr::Parenthesized(all) if all.len() == 1 => self.row(&mut all[0]),
            Expr::Parenthesized(all) => all.iter_mut().map(|it| self.expr(it)).collect(),
            Expr::Subquery(select) => Ok(meanings(&self.select(select, None, Vec::new())?)),
            _ => Ok(vec![self.expr(expr)?]),
        }
    }

    /// Compares the first value or row with the others.
    fn compare<'e>(&mut self, all: impl IntoIterator<Item = &'e mut Expr>, usage: Use) -> Checked {
        let rows = all.into_iter().map(|it| self.row(it).map(|row| (it, row)));
        let mut rows = rows.collect::<Checked<Vec<_>>>()?;
        for position in 0..rows.iter().map(|it| it.1.len()).min().unwrap_or(0) {
            let mut values = rows.iter().map(|(expr, row)| match &**expr {
                Expr::Parenthesized(all) if all.len() == row.len() => {
                    operand(&all[position], row[position])
                }
                whole => operand(whole, row[position]),
            });
            if let Some(left) = values.next() {
                values.try_for_each(|right| self.compare_times(left, right))?;
            }
            if rows
                .iter()
                .any(|it| !it.1[position].is_like(rows[0].1[position]))
            {
                let slots = rows
                    .iter_mut()
                    .map(|(expr, row)| Some((member(expr, position, row.len())?, row[position])));
                let slots = slots.collect::<Option<_>>().ok_or(
                    "the values of these rows have different types; compare them one by one",
                )?;
                self.rewriter.unify(slots, usage)?;
            }
        }
        Ok(Meaning::Other)
    }

    fn compare_times(&self, left: Operand<'_>, right: Operand<'_>) -> Checked<()> {
        for ((expr, meaning), (bound, _)) in [(left, right), (right, left)] {
            if meaning == Meaning::Duration
                && times::literal(bound) == Meaning::Number
                && integer(bound) != Some(0)
            {
                self.rewriter.warn(&format!("{expr} is compared with {bound} nanoseconds; for seconds, write duration('{bound}s')"));
            }
        }
        times::compare(left, right)
    }

    fn is_in_select(&mut self, left: &mut Expr, select: &mut Select) -> Checked {
        let (row, written) = (self.row(left)?, Expr::Subquery(select.clone().into()));
        let columns = self.select(select, None, row.iter().map(|it| it.exact()).collect())?;
        self.is_in(left, &row, &written, &columns)
    }

    /// `left IN right`, where `right` is a subquery or a table with these columns.
    fn is_in(&self, left: &mut Expr, row: &[Meaning], right: &Expr, columns: &[Column]) -> Checked {
        for (position, (&own, other)) in row.iter().zip(meanings(columns)).enumerate() {
            let value = member(left, position, row.len());
            self.compare_times(
                operand(value.as_deref().unwrap_or(right), own),
                operand(right, other),
            )?;
            if !own.is_like(other) {
                let (value, to) = value.zip(other.exact()).ok_or(
                    "the two sides of IN have different types; write x IN (SELECT column FROM …)",
                )?;
                self.rewriter.convert((value, own), to, Use::Equality)?;
            }
        }
        Ok(Meaning::Other)
    }

    fn expr(&mut self, expr: &mut Expr) -> Checked {
        match expr {
            Expr::Id(_) | Expr::Name(_) | Expr::Qualified(..) | Expr::DoublyQualified(..) => {
                let found = scope::find(&self.scope, expr);
                if found.is_none() {
                    self.lose(format!("the name {expr}; give its column an alias with AS"));
                }
                Ok(found.unwrap_or_default())
            }
            Expr::Binary(..) | Expr::Unary(..) => self.operator(expr),
            Expr::Between {
                lhs, start, end, ..
            } => self.compare([&mut **lhs, start, end], Use::Order),
            Expr::InList { lhs, rhs, .. } => match rhs.as_deref_mut().unwrap_or_default() {
                // SQLite takes all rows of `IN ((SELECT …))`.
                [Expr::Subquery(select)] => self.is_in_select(lhs, select),
                list => self.compare([&mut **lhs].into_iter().chain(list), Use::Equality),
            },
            Expr::InSelect { lhs, rhs, .. } => self.is_in_select(lhs, rhs),
            Expr::InTable { lhs, rhs, .. } => {
                let (row, columns) = (self.row(lhs)?, self.table(rhs));
                self.is_in(lhs, &row, &Expr::Name(rhs.name.clone()), &columns)
            }
            Expr::Collate(inner, collation) => match self.expr(inner)? {
                ranked @ Meaning::Exact(Exact::Ranked(_)) if plain(collation) != INSTANT => {
                    show(inner, ranked);
                    Ok(Meaning::Other)
                }
                meaning => Ok(meaning),
            },
            Expr::IsNull(inner) | Expr::NotNull(inner) => self.expr(inner).map(|_| Meaning::Other),
            Expr::Like {
                lhs,
                op: LikeOperator::Match,
                rhs,
                ..
            } => {
                let (list, mut item) = (self.expr(lhs)?, self.expr(rhs)?);
                if let Meaning::Items(ty) = list {
                    self.rewriter.convert((rhs, item), ty, Use::Equality)?;
                    item = Meaning::Exact(ty);
                }
                show(rhs, item);
                Ok(Meaning::Other)
            }
            Expr::Like {
                lhs, rhs, escape, ..
            } => self.shown([&mut **lhs, rhs].into_iter().chain(escape.as_deref_mut())),
            Expr::Exists(select) => self
                .select(select, None, Vec::new())
                .map(|_| Meaning::Other),
            Expr::Parenthesized(_) | Expr::Subquery(_) => {
                Ok(self.row(expr)?.first().copied().unwrap_or_default())
            }
            Expr::Cast {
                expr: inner,
                type_name,
            } => {
                let (ty, meaning) = (
                    plain(type_name.as_ref().map_or("", |it| &it.name)),
                    self.expr(inner)?,
                );
                let result = times::cast(operand(inner, meaning), &ty)?;
                Ok(rewrite::cast(expr, &ty, meaning)?.unwrap_or(result))
            }
            Expr::Case {
                base,
                when_then_pairs,
                else_expr,
            } => {
                let conditions = when_then_pairs.iter_mut().map(|it| &mut it.0);
                match base {
                    Some(base) => {
                        self.compare([&mut **base].into_iter().chain(conditions), Use::Equality)?
                    }
                    None => self.shown(conditions)?,
                };
                let results = when_then_pairs.iter_mut().map(|it| &mut it.1);
                let results = self.all(results.chain(else_expr.as_deref_mut()))?;
                let result = times::one_of(&operands(&results));
                Ok(self.rewriter.unify(results, Use::Choice)?.unwrap_or(result))
            }
            Expr::FunctionCall {
                name,
                order_by,
                filter_over,
                ..
            } => {
                if let Some(FunctionCallOrder::SortList(order)) = order_by {
                    self.all(order.iter_mut().map(|it| &mut it.expr))?;
                }
                self.filter_and_window(filter_over.as_mut())?;
                self.call(&plain(&name.0), expr)
            }
            Expr::FunctionCallStar { filter_over, .. } => self
                .filter_and_window(filter_over.as_mut())
                .map(|()| Meaning::Number),
            Expr::Literal(_) | Expr::Raise(..) | Expr::Variable(_) => Ok(times::literal(expr)),
        }
    }

    fn call(&mut self, name: &str, expr: &mut Expr) -> Checked {
        let arguments = match expr {
            Expr::FunctionCall {
                args: Some(all), ..
            } => self.all(all)?,
            _ => Vec::new(),
        };
        let result = times::function(name, &operands(&arguments))?;
        let meanings: Vec<_> = arguments.into_iter().map(|it| it.1).collect();
        Ok(self
            .rewriter
            .function(expr, name, &meanings)?
            .unwrap_or(result))
    }

    fn operator(&mut self, expr: &mut Expr) -> Checked {
        use Operator::{
            And, ArrowRight, ArrowRightShift, Concat, Equals, Greater, GreaterEquals, Is, IsNot,
            Less, LessEquals, NotEquals, Or,
        };
        let (slots, operator) = match expr {
            Expr::Binary(left, Is | IsNot, right)
                if ["true", "false"].contains(&&*column_name(right)) =>
            {
                return self.shown([&mut **left]);
            }
            Expr::Binary(left, Equals | NotEquals | Is | IsNot, right) => {
                return self.compare([&mut **left, right], Use::Equality);
            }
            Expr::Binary(left, Less | LessEquals | Greater | GreaterEquals, right) => {
                return self.compare([&mut **left, right], Use::Order);
            }
            Expr::Binary(left, operator, right) => {
                (self.all([&mut **left, right])?, Some(*operator))
            }
            Expr::Unary(UnaryOperator::Positive, inner) => return self.expr(inner),
            Expr::Unary(UnaryOperator::Not, inner) => return self.shown([&mut **inner]),
            Expr::Unary(_, inner) => (self.all([&mut **inner])?, None),
            _ => return Ok(Meaning::Other),
        };
        let values = operands(&slots);
        let result = operator.map_or_else(
            || times::number(values[0]),
            |it| times::binary(values[0], it, values[1]),
        )?;
        let computes = !matches!(
            operator,
            Some(And | Or | Concat | ArrowRight | ArrowRightShift)
        );
        if computes && slots.iter().any(|it| it.1.scale().is_some()) {
            let meanings: Vec<_> = slots.into_iter().map(|it| it.1).collect();
            return rewrite::arithmetic(expr, &meanings);
        }
        for (expr, meaning) in slots {
            show(expr, meaning);
        }
        Ok(result)
    }

    fn filter_and_window(&mut self, tail: Option<&mut FunctionTail>) -> Checked<()> {
        let Some(tail) = tail else { return Ok(()) };
        self.shown(tail.filter_clause.as_deref_mut())?;
        match tail.over_clause.as_deref_mut() {
            Some(Over::Window(window)) => self.window(window),
            _ => Ok(()),
        }
    }

    /// `RANGE 7 PRECEDING` subtracts from the values that it is ordered by.
    fn window(&mut self, window: &mut Window) -> Checked<()> {
        self.all(window.partition_by.iter_mut().flatten())?;
        let order = self.all(window.order_by.iter_mut().flatten().map(|it| &mut it.expr))?;
        let range = window
            .frame_clause
            .iter()
            .filter(|it| it.mode == FrameMode::Range);
        let mut bounds = range.flat_map(|it| it.end.iter().chain([&it.start]));
        if bounds.any(|it| matches!(it, FrameBound::Preceding(_) | FrameBound::Following(_))) {
            match order.first() {
                Some((_, Meaning::Exact(_))) => {
                    return Err("RANGE with a distance needs integers or floats; use GROUPS, or order by CAST(x * 100 AS INTEGER)".into());
                }
                Some((expr, meaning)) => times::number(operand(expr, *meaning)).map(drop)?,
                None => self.lose("this window; give it its own ORDER BY".into()),
            }
        }
        Ok(())
    }
}
