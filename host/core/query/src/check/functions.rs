//! The types of functions and aggregates.

use hostd_schema::decimal;

use super::expression::{SCALE_MAX, Typed, arithmetic, only, pair, scaled};
use super::{Checked, Checker};
use crate::problem::Place;
use crate::program::{Aggregate, Comparison, Expr, Function, Operator, Period};
use crate::syntax::{self, Call, Form};
use crate::value::{DAY_NS, Kind, Value};

const FUNCTIONS: &str =
    "count, sum, min, max, avg, round, abs, coalesce, nullif, lower, date and date_trunc";

const PERIODS: [(&str, Period); 8] = [
    ("second", Period::Seconds(1)),
    ("minute", Period::Seconds(60)),
    ("hour", Period::Seconds(3600)),
    ("day", Period::Seconds(86_400)),
    ("week", Period::Seconds(7 * 86_400)),
    ("month", Period::Months(1)),
    ("quarter", Period::Months(3)),
    ("year", Period::Months(12)),
];

impl Checker<'_, '_> {
    pub(super) fn call(&mut self, call: &Call, hint: Option<&Kind>, at: Place) -> Checked<Typed> {
        let name = call.name.text.to_ascii_lowercase();
        let aggregates = ["count", "sum", "min", "max", "avg"];
        if call.is_distinct && !aggregates.contains(&&*name) {
            return at.fail("DISTINCT is only for aggregates");
        }
        match (&*name, &call.arguments[..]) {
            ("count", [] | [_]) => self.aggregate(Function::Count, call),
            ("sum", [_]) => self.aggregate(Function::Sum, call),
            ("min", [_]) => self.aggregate(Function::Min, call),
            ("max", [_]) => self.aggregate(Function::Max, call),
            ("avg", [_]) => match self.average(call)? {
                both if both[0].kind == Kind::Float => arithmetic(Operator::Divide, both, at),
                _ => at.fail("an average of exact numbers needs its decimals; write `round(avg(…), 2)`"),
            },
            ("round", [value]) => self.round(value, 0),
            ("round", [value, syntax::Expr { form: Form::Number(digits), .. }])
                if let Ok(scale @ ..=decimal::DIGITS_MAX) = digits.parse() => self.round(value, scale),
            ("coalesce", all @ [_, ..]) => {
                let (operands, kind) = self.unified(&Vec::from_iter(all), hint)?;
                Ok(Typed { is_nullable: operands.iter().all(|it| it.is_nullable), ..Typed::of(operands, kind, Expr::Coalesce) })
            }
            ("lower", text @ [_]) => Ok(Typed::of(self.all_of_kind(text, &Kind::Text)?, Kind::Text, |it| Expr::Lower(only(it)))),
            ("date", time @ [_]) => Ok(Typed::of(self.all_of_kind(time, &Kind::Timestamp)?, Kind::Date, |it| Expr::Date(only(it)))),
            ("date_trunc", [period, time]) => self.truncated(period, time),
            ("nullif", [value, other]) => {
                let is_equal = self.comparison(Comparison::Equal, [value, other])?.expr;
                let value = self.comparable(&[value, other])?.remove(0);
                let expr = Expr::Case(vec![is_equal, Expr::Constant(Value::Null), value.expr]);
                Ok(Typed { expr, is_nullable: true, ..value })
            }
            ("abs", [value]) => self.absolute(value),
            ("date_trunc" | "nullif", _) => at.fail(format!("`{name}` takes two values")),
            ("ifnull" | "isnull" | "nvl", _) => at.fail(format!("`{name}` is not supported; write `coalesce`")),
            ("array_agg" | "json_agg" | "jsonb_agg" | "string_agg" | "group_concat", _) => {
                at.fail(format!("`{name}` is not supported; fill a list with `array(select …)`"))
            }
            ("date_part" | "strftime" | "to_char" | "month" | "year", _) => {
                at.fail(format!("`{name}` is not supported; to group by a period, write `date_trunc('month', …)`"))
            }
            ("round", _) => at.fail("`round` takes a number, and then a literal from 0 to 28"),
            ("count" | "sum" | "min" | "max" | "avg" | "abs" | "coalesce" | "lower" | "date", _) => at.fail(format!("`{name}` takes one value")),
            ("now", _) => at.fail("`now` is not supported; compute the time in the command, and pass it as an argument"),
            _ => call.name.at.fail(format!("the function `{name}` is not supported; there are {FUNCTIONS}")),
        }
    }

    /// A date stays a date.
    fn truncated(&mut self, period: &syntax::Expr, time: &syntax::Expr) -> Checked<Typed> {
        let names = PERIODS.iter().map(|it| it.0);
        let number = match &period.form {
            Form::Text(name) => syntax::find(name, names.clone()),
            _ => None,
        };
        let Some(period) = number.map(|it| PERIODS[it].1) else {
            let names = names.collect::<Vec<_>>().join("', '");
            return period.at.fail(format!("write one of '{names}'"));
        };
        let typed = self.expression(time, Some(&Kind::Timestamp))?;
        match typed.kind {
            Kind::Timestamp => Ok(Typed::of(vec![typed], Kind::Timestamp, |it| {
                Expr::Truncate(period, only(it))
            })),
            Kind::Date => Ok(Typed::of(vec![typed], Kind::Date, |mut it| {
                it.push(Expr::Constant(Value::Int(DAY_NS)));
                let midnight = Expr::Arithmetic(Operator::Multiply, pair(it));
                Expr::Date(Expr::Truncate(period, midnight.into()).into())
            })),
            kind => time
                .at
                .fail(format!("this is {kind}, but must be a timestamp or a date")),
        }
    }

    fn absolute(&mut self, tree: &syntax::Expr) -> Checked<Typed> {
        let typed = self.expression(tree, None)?;
        if typed.kind.scale().is_none() && typed.kind != Kind::Float {
            return tree
                .at
                .fail(format!("this is {}, but must be a number", typed.kind));
        }
        Ok(Typed {
            expr: Expr::Absolute(typed.expr.into()),
            ..typed
        })
    }

    /// The sum and the count.
    fn average(&mut self, call: &Call) -> Checked<[Typed; 2]> {
        Ok([
            self.aggregate(Function::Sum, call)?,
            self.aggregate(Function::Count, call)?,
        ])
    }

    /// A quotient is rounded as a whole, so the result is exact.
    fn round(&mut self, tree: &syntax::Expr, scale: u8) -> Checked<Typed> {
        let one = || Typed::constant(Value::Int(1), Kind::Integer);
        let both = match &tree.form {
            Form::Call(call)
                if call.name.text.eq_ignore_ascii_case("avg") && call.arguments.len() == 1 =>
            {
                self.average(call)?
            }
            Form::Arithmetic(Operator::Divide, both) => match self.two_operands(both)? {
                both if both.iter().all(|it| it.kind == Kind::Integer) => {
                    [arithmetic(Operator::Divide, both, tree.at)?, one()]
                }
                both => both,
            },
            _ => [self.expression(tree, None)?, one()],
        };
        let (Some(above), Some(below)) = (both[0].kind.scale(), both[1].kind.scale()) else {
            return tree.at.fail("`round` needs integers or decimals");
        };
        let digits = [
            (scale + below).saturating_sub(above),
            above.saturating_sub(scale + below),
        ];
        if digits[0] > SCALE_MAX {
            return tree
                .at
                .fail(format!("this needs more than {SCALE_MAX} digits"));
        }
        Ok(Typed::of(both.into(), Kind::Decimal(scale), |it| {
            Expr::Arithmetic(
                Operator::DivideRounded,
                pair(
                    it.into_iter()
                        .zip(digits)
                        .map(|(it, digits)| scaled(it, digits))
                        .collect(),
                ),
            )
        }))
    }

    fn aggregate(&mut self, function: Function, call: &Call) -> Checked<Typed> {
        let Some(mut aggregates) = self.scope().aggregates.take() else {
            return call
                .name
                .at
                .fail("an aggregate cannot stand here; to filter by one, use HAVING");
        };
        let argument = match call.arguments.first() {
            Some(tree) if function == Function::Count && !call.is_distinct => {
                Some(self.expression(tree, None)?)
            }
            tree => tree.map(|tree| self.scalar(tree, None)).transpose()?,
        };
        let (from, has_group_by) = (self.scope().from.clone(), self.scope().has_group_by);
        let mut typed = Typed {
            expr: Expr::Aggregate(0),
            kind: Kind::Integer,
            is_nullable: false,
            is_secret: false,
        };
        if let Some(argument) = &argument {
            let columns = self.program.columns(&argument.expr);
            if !columns.is_empty() && columns.iter().all(|it| !from.contains(&it.slot)) {
                return call.arguments[0]
                    .at
                    .fail("an aggregate must use a field of its own query");
            }
            if function == Function::Sum
                && !matches!(
                    argument.kind,
                    Kind::Integer | Kind::Decimal(_) | Kind::Float | Kind::Duration
                )
            {
                return call.arguments[0].at.fail(format!(
                    "a sum needs numbers or durations, and this is {}",
                    argument.kind
                ));
            }
            if function != Function::Count {
                typed = Typed {
                    kind: argument.kind.clone(),
                    is_nullable: argument.is_nullable || !has_group_by,
                    is_secret: argument.is_secret,
                    ..typed
                };
            }
        }
        let aggregate = Aggregate {
            function,
            argument: argument.map(|it| it.expr),
            is_distinct: call.is_distinct,
        };
        self.budget.spend(aggregates.len(), call.name.at)?;
        let position = aggregates
            .iter()
            .position(|it| *it == aggregate)
            .unwrap_or(aggregates.len());
        if position == aggregates.len() {
            aggregates.push(aggregate);
        }
        self.scope().aggregates = Some(aggregates);
        Ok(Typed {
            expr: Expr::Aggregate(position),
            ..typed
        })
    }
}
