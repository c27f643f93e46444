//! The functions that a query may call, with the types that they take and give. SQLite has checked the numbers of arguments.

use sqlite3_parser::ast::Operator;

use super::unify::{Use, nanoseconds, unify};
use super::value::{Ty, Unit, Value, list, string};
use super::{cast, fields, operators};
use crate::sql::decimal::DIGITS_MAX;
use crate::sql::{Checked, casts, math};

/// Converts an argument, or refuses it.
type Parameter = fn(Value) -> Checked<Value>;

const ANY: Parameter = Ok;
const SHOWN: Parameter = |it| Ok(it.shown());
const TEXT: Parameter = Value::textual;
const TEXT_OR_BLOB: Parameter = |it| {
    if it.ty == Ty::Blob {
        Ok(it)
    } else {
        it.textual()
    }
};
const WHOLE: Parameter = Value::whole;
const FINITE: Parameter = |it| it.float()?.convert(casts::FINITE, Ty::Real);
/// Text must be valid JSON, which SQLite checks.
const JSON: Parameter = SHOWN;

/// Functions whose result has one type. The last parameter stands for all further arguments.
const FIXED: [(&str, &[Parameter], Ty); 20] = [
    (
        "count row_number rank dense_rank random",
        &[ANY],
        Ty::Integer,
    ),
    ("percent_rank cume_dist pi", &[ANY], Ty::Real),
    ("ntile", &[WHOLE], Ty::Integer),
    ("sign", &[Value::number], Ty::Integer),
    ("length octet_length instr", &[TEXT_OR_BLOB], Ty::Integer),
    ("unicode", &[TEXT], Ty::Integer),
    (
        "upper lower trim ltrim rtrim replace soundex unistr sqlite_version",
        &[TEXT],
        Ty::Text,
    ),
    ("hex", &[TEXT_OR_BLOB], Ty::Text),
    ("char", &[WHOLE], Ty::Text),
    (
        "concat concat_ws quote unistr_quote typeof",
        &[SHOWN],
        Ty::Text,
    ),
    ("group_concat string_agg", &[SHOWN, TEXT], Ty::Text),
    ("glob", &[TEXT], Ty::Boolean),
    ("unbase64", &[TEXT], Ty::Blob),
    ("randomblob zeroblob", &[WHOLE], Ty::Blob),
    (
        "json json_array json_object json_quote json_insert json_replace json_set json_patch json_remove json_pretty",
        &[JSON],
        Ty::Json,
    ),
    (
        "json_array_insert json_group_array json_group_object",
        &[JSON],
        Ty::Json,
    ),
    (
        "jsonb jsonb_array jsonb_object jsonb_insert jsonb_replace jsonb_set jsonb_patch jsonb_remove",
        &[JSON],
        Ty::Blob,
    ),
    (
        "json_array_length json_error_position",
        &[JSON],
        Ty::Integer,
    ),
    ("json_valid", &[JSON], Ty::Boolean),
    ("json_type", &[JSON], Ty::Text),
];

const AGGREGATES: &str =
    "count sum total avg group_concat string_agg json_group_array json_group_object";

fn is_among(name: &str, names: &str) -> bool {
    names.split(' ').any(|it| it == name)
}

pub(super) fn is_aggregate(name: &str, arguments: usize) -> bool {
    is_among(name, AGGREGATES) || (is_among(name, "min max") && arguments == 1)
}

/// A call, without its arguments.
pub(super) struct Call {
    /// In lower case.
    pub(super) name: String,
    pub(super) is_distinct: bool,
    /// The `ORDER BY` inside the parentheses, if any.
    pub(super) order: String,
    /// `FILTER` and `OVER`, if any.
    pub(super) tail: String,
}

impl Call {
    pub(super) fn check(&self, arguments: Vec<Value>) -> Checked<Value> {
        let name = &*self.name;
        if let Some((_, parameters, ty)) = FIXED.iter().find(|it| is_among(name, it.0)) {
            return self.fixed(arguments, parameters, *ty);
        }
        let count = arguments.len();
        match name {
            _ if math::takes_floats(name) => self.fixed(arguments, &[Value::float], Ty::Real),
            "coalesce" | "ifnull" => self.choose(arguments, Use::Choice, |_| None),
            "min" | "max" => self.choose(arguments, Use::Extreme, |_| None),
            // The comparison may change the form of such text.
            "nullif" if matches!(arguments[0].ty, Ty::Digits | Ty::Formatted) => {
                let mut both = arguments.clone();
                unify(&mut both, Use::Equality)?;
                let first = &arguments[0];
                Ok(first.like(format!(
                    "iif(({}) = ({}), NULL, {})",
                    both[0].sql, both[1].sql, first.sql
                )))
            }
            "nullif" => self.choose(arguments, Use::Membership, |_| None),
            "iif" | "if" => self.choose(arguments, Use::Choice, |at| {
                (at % 2 == 0 && at + 1 < count).then_some(Value::condition)
            }),
            "lag" | "lead" | "first_value" | "last_value" | "nth_value" => {
                self.choose(arguments, Use::Choice, |at| (at == 1).then_some(WHOLE))
            }
            "likely" | "unlikely" | "likelihood" => {
                self.choose(arguments, Use::Choice, |at| (at == 1).then_some(ANY))
            }
            "date" | "time" | "datetime" | "unixepoch" | "julianday" | "strftime" | "timediff" => {
                self.of_time(arguments)
            }
            "printf" | "format" => self.format(arguments),
            "duration" => Ok(Value {
                unit: Unit::Nanoseconds,
                ..self.fixed(arguments, &[TEXT], Ty::Integer)?
            }),
            "unhex" => Ok(self.never_null(&convert(arguments, &[TEXT])?, Ty::Blob)),
            _ => self.by_first_argument(arguments),
        }
    }

    fn sql(&self, function: &str, arguments: &[Value]) -> String {
        let distinct = if self.is_distinct { "DISTINCT " } else { "" };
        format!(
            "{function}({distinct}{}{}){}",
            list(arguments),
            self.order,
            self.tail
        )
    }

    fn fixed(&self, arguments: Vec<Value>, parameters: &[Parameter], ty: Ty) -> Checked<Value> {
        Ok(Value::new(
            self.sql(&self.name, &convert(arguments, parameters)?),
            ty,
        ))
    }

    /// For a function that returns NULL for a bad argument: it fails instead.
    fn never_null(&self, arguments: &[Value], ty: Ty) -> Value {
        let call = self.sql(&self.name, arguments);
        if arguments.is_empty() {
            return Value::new(call, ty);
        }
        Value::new(
            format!(
                "coalesce({call}, hostd_failed({}, {}))",
                string(&self.name),
                list(arguments)
            ),
            ty,
        )
    }

    /// For a function that returns one of its arguments. `parameter` is for the positions that it never returns.
    fn choose(
        &self,
        mut arguments: Vec<Value>,
        usage: Use,
        parameter: impl Fn(usize) -> Option<Parameter>,
    ) -> Checked<Value> {
        let (mut positions, mut choices) = (Vec::new(), Vec::new());
        for (at, argument) in arguments.iter_mut().enumerate() {
            if let Some(parameter) = parameter(at) {
                *argument = parameter(std::mem::take(argument))?;
            } else {
                positions.push(at);
                // No index serves an argument, and the result must have the common form.
                choices.push(Value {
                    is_column: false,
                    ..std::mem::take(argument)
                });
            }
        }
        let mut result = unify(&mut choices, usage)?;
        for (at, choice) in positions.into_iter().zip(choices) {
            arguments[at] = choice;
        }
        result.sql = self.sql(&self.name, &arguments);
        Ok(result)
    }

    /// For the functions whose result depends on the type of their first argument.
    fn by_first_argument(&self, arguments: Vec<Value>) -> Checked<Value> {
        let name = &*self.name;
        match (name, &arguments[..]) {
            ("sum" | "total" | "avg", [x]) => self.sum(x.clone()),
            ("decimal", [x]) => cast::decimal(x.clone(), casts::SHORTEST_DECIMAL),
            ("abs", [x]) => x
                .clone()
                .number()
                .map(|x| x.like(format!("abs({})", x.sql))),
            ("round" | "floor" | "ceil" | "ceiling" | "trunc", [_, ..]) => {
                self.round(convert(arguments, &[Value::number, WHOLE])?)
            }
            ("mod", [x, y])
                if (x.ty.max(y.ty) == Ty::Real || x.unit == Unit::Nanoseconds)
                    && !x.is_inexact()
                    && !y.is_inexact() =>
            {
                operators::arithmetic(x.clone(), Operator::Modulus, y.clone())
            }
            ("mod", [x, y]) => operators::numbers(x.clone(), y.clone())
                .map(|(x, y, ty)| Value::new(self.sql(name, &[x, y]), ty)),
            ("substr" | "substring", [text, start, rest @ ..]) => {
                // The seconds of a time begin at character 18, and are a number with their decimals.
                let is_one_part = start.integer() >= Some(18)
                    || rest
                        .first()
                        .and_then(Value::integer)
                        .is_some_and(|it| it <= 4);
                let ty = match text.ty {
                    Ty::Blob => Ty::Blob,
                    ty if !ty.is_time() && ty != Ty::Formatted => Ty::Text,
                    _ if is_one_part => Ty::Digits,
                    _ => Ty::Formatted,
                };
                self.fixed(arguments, &[TEXT_OR_BLOB, WHOLE], ty)
            }
            ("like", [pattern, text, escape @ ..]) => {
                let mut operands =
                    operators::pattern([&[text.clone(), pattern.clone()], escape].concat(), true)?;
                operands.swap(0, 1);
                self.fixed(operands, &[ANY], Ty::Boolean)
            }
            ("json_extract", [document, path]) => fields::extracted(
                document,
                path,
                self.sql(name, &convert(arguments.clone(), &[JSON, TEXT])?),
            ),
            ("json_extract", _) => self.fixed(arguments, &[JSON, TEXT], Ty::Json),
            _ => Err(format!(
                "hostctl does not know the types of {name}(), so a query cannot call it"
            )),
        }
    }

    fn sum(&self, term: Value) -> Checked<Value> {
        if term.ty.is_time() && self.name == "avg" {
            return Err(format!(
                "SQLite would average only the years; write datetime(avg(unixepoch({})), 'unixepoch')",
                term.written
            ));
        }
        if term.ty == Ty::Quoted {
            return term.refuse(
                "a number",
                "write it without quotes, and a name in double quotes",
            );
        }
        let term = term.number()?;
        let of = |function: &str| self.sql(function, std::slice::from_ref(&term));
        let prefix = if term.exact.is_some() {
            "hostd_exact"
        } else {
            "hostd"
        };
        let (own, sum) = (of(&format!("{prefix}_{}", self.name)), of("hostd_sum"));
        let (sql, ty) = match (&*self.name, term.ty) {
            ("sum", ty) => (own, ty),
            ("total", ty @ Ty::Decimal(_)) => (format!("coalesce({sum}, decimal(0))"), ty),
            ("total", _) => (format!("coalesce({own}, 0.0)"), Ty::Real),
            (_, ty @ Ty::Decimal(scale)) => {
                (format!("hostd_divide({sum}, {}, {scale})", of("count")), ty)
            }
            _ => (own, Ty::Real),
        };
        let mut result = Value {
            unit: term.unit,
            is_rounded: self.name == "avg",
            ..Value::new(sql, ty)
        };
        if self.name == "avg" && term.ty == Ty::Integer {
            result.exact = Some(
                self.sum(term.convert(casts::DECIMAL, Ty::Decimal(0))?)?
                    .into(),
            );
        }
        Ok(result)
    }

    fn round(&self, mut arguments: Vec<Value>) -> Checked<Value> {
        let ty = match (
            arguments[0].ty,
            arguments.get(1).map_or(Some(0), Value::integer),
        ) {
            (Ty::Decimal(_), Some(places)) => Ty::Decimal(places.clamp(0, DIGITS_MAX.into()) as u8),
            (Ty::Integer | Ty::Number, _) if self.name == "round" => {
                arguments[0] = arguments[0].clone().convert(casts::REAL, Ty::Real)?;
                Ty::Real
            }
            (ty, _) => ty,
        };
        Ok(Value {
            unit: arguments[0].unit,
            ..Value::new(self.sql(&self.name, &arguments), ty)
        })
    }

    /// The arguments are a format for `strftime`, then a time, and then modifiers.
    fn of_time(&self, mut arguments: Vec<Value>) -> Checked<Value> {
        if let Some(duration) = arguments.iter().find(|it| it.unit == Unit::Nanoseconds) {
            return Err(nanoseconds(duration));
        }
        let has = |words: &str| {
            arguments
                .iter()
                .filter_map(Value::text)
                .any(|it| is_among(&it.to_ascii_lowercase(), words))
        };
        let (takes_number, has_fraction) =
            (has("unixepoch julianday auto"), has("subsec subsecond"));
        let (ty, unit, times) = match &*self.name {
            "date" => (Ty::Date, Unit::None, 0..1),
            "datetime" if !has_fraction => (Ty::DateTime, Unit::None, 0..1),
            "unixepoch" if !has_fraction => (Ty::Integer, Unit::Epoch, 0..1),
            "unixepoch" | "julianday" => (Ty::Real, Unit::Epoch, 0..1),
            "datetime" => (Ty::Formatted, Unit::Period, 0..1),
            "strftime" => {
                let (ty, unit) = formatted(arguments.first().and_then(Value::text).unwrap_or("?"));
                (ty, unit, 1..2)
            }
            "timediff" => (Ty::Formatted, Unit::None, 0..2),
            _ => (Ty::Formatted, Unit::TimeOfDay, 0..1),
        };
        for (at, argument) in arguments.iter_mut().enumerate() {
            let own = std::mem::take(argument);
            *argument = if times.contains(&at) {
                time(own, takes_number)?
            } else {
                own.textual()?
            };
        }
        Ok(Value {
            unit,
            ..self.never_null(&arguments, ty)
        })
    }

    /// Each conversion in the format of `printf` is a parameter.
    fn format(&self, arguments: Vec<Value>) -> Checked<Value> {
        let format = arguments
            .first()
            .and_then(Value::text)
            .ok_or("printf() needs its format in quotes; join other text with ||")?;
        let mut parameters = vec![TEXT];
        for conversion in format.replace("%%", "").split('%').skip(1) {
            let rest = conversion
                .trim_start_matches(|it: char| it.is_ascii_digit() || "-+ #,!.*l".contains(it));
            parameters.extend(
                conversion[..conversion.len() - rest.len()]
                    .matches('*')
                    .map(|_| WHOLE),
            );
            parameters.push(match rest.chars().next() {
                Some('d' | 'i' | 'u' | 'x' | 'X' | 'o') => WHOLE,
                Some('f' | 'e' | 'E' | 'g' | 'G') => {
                    |it| FINITE(it).map_err(|error| format!("{error}, or use %s with round(x, 2)"))
                }
                Some('s' | 'z' | 'c' | 'q' | 'Q' | 'w') => SHOWN,
                _ => {
                    return Err(format!(
                        "printf() has no conversion %{conversion}; write %% for a percent sign"
                    ));
                }
            });
        }
        if parameters.len() != arguments.len() {
            return Err("printf() needs one argument for each % in its format".into());
        }
        self.fixed(arguments, &parameters, Ty::Text)
    }
}

fn convert(arguments: Vec<Value>, parameters: &[Parameter]) -> Checked<Vec<Value>> {
    let parameters = parameters
        .iter()
        .chain(parameters.last().into_iter().cycle());
    arguments
        .into_iter()
        .zip(parameters)
        .map(|(argument, parameter)| parameter(argument))
        .collect()
}

/// What `strftime` gives for a format.
fn formatted(format: &str) -> (Ty, Unit) {
    const EXAMPLES: [(&str, &str); 10] = [
        ("%F", "2000-01-28"),
        ("%Y", "2000"),
        ("%m", "01"),
        ("%d", "28"),
        ("%T", "23:59:59"),
        ("%R", "23:59"),
        ("%H", "23"),
        ("%M", "59"),
        ("%S", "59"),
        ("%f", "59.5"),
    ];
    let is_digits = |it: &[u8]| matches!(it, [b'%', letter] if !b"FRTpP%".contains(letter));
    if format.as_bytes().chunks(2).all(is_digits) {
        // Several parts, as in `%Y%m%d`, compare as text with their beginning.
        return (
            Ty::Digits,
            if format.len() == 2 {
                Unit::Part
            } else {
                Unit::None
            },
        );
    }
    let example = EXAMPLES
        .iter()
        .fold(format.to_owned(), |text, it| text.replace(it.0, it.1));
    let unit = match example.as_str().into() {
        example if casts::PERIOD.1(example).is_ok() => Unit::Period,
        example if format.contains(['H', 'T', 'R']) && casts::TIME_OF_DAY.1(example).is_ok() => {
            Unit::TimeOfDay
        }
        _ => Unit::None,
    };
    (Ty::Formatted, unit)
}

/// The time that a function of times begins with. A number needs a modifier that names its unit, unless it comes from `julianday`.
fn time(value: Value, takes_number: bool) -> Checked<Value> {
    match value.ty {
        ty if ty == Ty::Null || (ty.is_time() && !value.has_placeholder) => Ok(value),
        Ty::Real if value.unit == Unit::Epoch => Ok(value),
        Ty::Any if takes_number => Ok(value),
        ty if takes_number && (ty.is_number() || matches!(ty, Ty::Quoted | Ty::Digits)) => value.number()?.convert(casts::FINITE, Ty::Real),
        ty if ty.is_text() || ty.is_time() || ty == Ty::Any => value.convert(casts::ONLY_TIME, Ty::Text),
        _ => value.refuse("a time", "write no date without quotes, and add the modifier 'unixepoch' for seconds or 'julianday' for days"),
    }
}
