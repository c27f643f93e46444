//! An expression with its type, and its use where a number, text or a condition is needed.

use hostd_protocol::hex;
use hostd_schema::Cell;
use rusqlite::types::Value as Constant;

use super::shape::Shape;
use crate::sql::Checked;
use crate::sql::casts::{self, Cast};
use crate::sql::decimal::Decimal;
use crate::sql::number::{DECIMAL_OVERFLOW, Number};

/// Where values of several types meet, the last of these is the one that the others must take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Ty {
    #[default]
    Null,
    /// A literal in quotes, which takes the type that its place needs.
    Quoted,
    /// Text or a number out of JSON that the schema does not describe. Each use checks it in each row.
    Any,
    Json,
    /// A number as text, from `strftime('%Y', …)`.
    Digits,
    /// A time or its beginning as text, such as `12:30:00` or `2026-01`.
    Formatted,
    Text,
    Blob,
    Uuid,
    /// An ordered enum, whose variants are in the value's shape.
    Ranked,
    Boolean,
    Integer,
    /// An integer in some rows, and a float in others.
    Number,
    /// A row may hold a small integer instead, as from `coalesce(ratio, 0)`.
    Real,
    /// With the least number of decimals that it is shown with.
    Decimal(u8),
    /// `2026-01-31`.
    Date,
    /// `2026-01-31 12:00:00`.
    DateTime,
    /// `2026-01-31T12:00:00.000000000Z`.
    Timestamp,
}

impl Ty {
    pub(super) fn is_text(self) -> bool {
        (Self::Json..=Self::Text).contains(&self) || self == Self::Quoted
    }

    pub(super) fn is_number(self) -> bool {
        (Self::Boolean..Self::Date).contains(&self)
    }

    pub(super) fn is_decimal(self) -> bool {
        matches!(self, Self::Decimal(_))
    }

    pub(super) fn is_time(self) -> bool {
        self >= Self::Date
    }

    pub(super) fn scale(self) -> u8 {
        if let Self::Decimal(scale) = self {
            scale
        } else {
            0
        }
    }

    /// For messages.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Null => "NULL",
            Self::Any => "a value out of JSON",
            Self::Json => "JSON",
            Self::Quoted | Self::Digits | Self::Formatted | Self::Text => "text",
            Self::Blob => "a blob",
            Self::Uuid => "a UUID",
            Self::Ranked => "an ordered enum",
            Self::Boolean => "a boolean",
            Self::Integer | Self::Number => "a number",
            Self::Real => "a float",
            Self::Decimal(_) => "a decimal",
            Self::Date | Self::DateTime | Self::Timestamp => "a time",
        }
    }
}

/// What a number counts, or what text that is made of a time stands for.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Unit {
    #[default]
    None,
    /// One part of a time, such as the hour.
    Part,
    /// Text that [`casts::PERIOD`] reads, such as `2026-01`.
    Period,
    /// Text such as `12:30`.
    TimeOfDay,
    /// A duration after a division or a fractional factor, which may have changed its unit.
    Scaled,
    /// Seconds or days, from `unixepoch` or `julianday`.
    Epoch,
    /// A duration.
    Nanoseconds,
}

#[derive(Clone, Default)]
pub(super) struct Value {
    /// What SQLite runs. It can stand wherever the written expression stood, without further parentheses.
    pub(super) sql: String,
    /// What the user wrote, for messages.
    pub(super) written: String,
    pub(super) ty: Ty,
    pub(super) unit: Unit,
    /// Whether some rows have a placeholder of another type, as from `coalesce(paid, 'never')`.
    pub(super) has_placeholder: bool,
    /// Whether it is a column, for which an index may serve.
    pub(super) is_column: bool,
    pub(super) constant: Option<Constant>,
    /// For a float that only literals have made one, such as `1 + rate / 100.0`: the same as a decimal.
    /// Unless it is rounded, the float has the digits of that decimal, or its SQL fails.
    pub(super) exact: Option<Box<Value>>,
    /// Whether a division, or a float out of JSON, may have rounded it.
    pub(super) is_rounded: bool,
    /// For a value out of JSON: the SQL of its text there, such as `true` or `1.50`, which SQLite's value does not keep.
    pub(super) json_text: Option<String>,
    /// Its type in the schema.
    pub(super) shape: Option<Shape>,
}

/// The SQL of several values, with commas.
pub(super) fn list(values: &[Value]) -> String {
    values
        .iter()
        .map(|it| &*it.sql)
        .collect::<Vec<_>>()
        .join(", ")
}

pub(super) fn string(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// Applies a rule. If only literals make its result a float, the rule also gives the result's [`Value::exact`].
pub(super) fn with_exact(
    operands: Vec<Value>,
    rule: impl Fn(Vec<Value>) -> Checked<Value>,
) -> Checked<Value> {
    let has_exact = operands.iter().any(|it| it.exact.is_some());
    let exact = has_exact.then(|| operands.iter().cloned().map(Value::exactly).collect());
    let is_rounded = operands.iter().any(Value::may_be_rounded);
    let mut result = rule(operands.into_iter().map(Value::nearest).collect())?;
    result.is_rounded |= is_rounded;
    if result.ty == Ty::Real
        && let Some(exact) = exact
    {
        result.exact = rule(exact)
            .ok()
            .filter(|it| it.ty.is_decimal())
            .map(Box::new);
        result = result.via_decimal(casts::EXACT_FLOAT);
    }
    Ok(result)
}

impl Value {
    pub(super) fn new(sql: String, ty: Ty) -> Self {
        Self {
            sql,
            ty,
            ..Self::default()
        }
    }

    pub(super) fn constant(constant: Constant, ty: Ty) -> Self {
        let sql = match &constant {
            Constant::Null => "NULL".into(),
            Constant::Integer(number) => number.to_string(),
            Constant::Real(number) => format!("{number:e}").replace("inf", "9e999"),
            Constant::Text(text) => string(text),
            Constant::Blob(bytes) => format!("x'{}'", hex(bytes)),
        };
        Self {
            constant: Some(constant),
            ..Self::new(sql, ty)
        }
    }

    /// A numeric literal, perhaps with a minus. An integer beyond 64 bits is a decimal.
    pub(super) fn numeral(written: &str) -> Checked<Self> {
        let digits = written.replace('_', "");
        if digits.contains(['x', 'X']) {
            return Ok(Self::new(digits, Ty::Integer));
        }
        let exact = Decimal::parse(&digits)
            .map(|it| Self::constant(it.encode().into(), Ty::Decimal(it.scale)));
        if digits.contains(['.', 'e', 'E']) {
            let float: f64 = digits
                .parse()
                .map_err(|_| format!("{written} is no number"))?;
            let mut value = Self::constant(float.into(), Ty::Real);
            let mantissa = digits
                .split(['e', 'E'])
                .next()
                .unwrap_or_default()
                .replace('.', "");
            if mantissa.trim_matches(['-', '0']).len() > f64::DIGITS as usize {
                // A float may lose some of these digits.
                let decimal = exact.as_ref().ok_or(DECIMAL_OVERFLOW)?;
                if decimal
                    .clone()
                    .convert(casts::EXACT_FLOAT, Ty::Real)
                    .is_err()
                {
                    value.constant = None;
                }
            }
            value.exact = exact.map(Box::new);
            return Ok(value.via_decimal(casts::EXACT_FLOAT));
        }
        match digits
            .parse()
            .ok()
            .and_then(|it| Number::Integer(it).value().ok())
        {
            Some(integer) => Ok(Self::constant(integer, Ty::Integer)),
            None => Ok(exact.ok_or(DECIMAL_OVERFLOW)?),
        }
    }

    /// The text of a literal.
    pub(super) fn text(&self) -> Option<&str> {
        if let Some(Constant::Text(text)) = &self.constant {
            Some(text)
        } else {
            None
        }
    }

    /// The value of a literal.
    pub(super) fn integer(&self) -> Option<i64> {
        if let Some(Constant::Integer(number)) = self.constant {
            Some(number)
        } else {
            None
        }
    }

    /// The type in the schema of what this JSON has at a path.
    pub(super) fn shape_at(&self, path: &Self) -> Option<Shape> {
        self.shape.as_ref()?.at(path.constant.as_ref()?)
    }

    /// Other SQL that has values of the same kind, such as `max(x)`.
    pub(super) fn like(&self, sql: String) -> Self {
        let ty = match self.ty {
            Ty::Quoted if self.text().and_then(Cell::parse_instant).is_some() => Ty::Formatted,
            Ty::Quoted => Ty::Text,
            ty => ty,
        };
        Self {
            written: self.written.clone(),
            unit: self.unit,
            has_placeholder: self.has_placeholder,
            shape: self.shape.clone(),
            ..Self::new(sql, ty)
        }
    }

    /// A column of a subquery, as `sql` reads it outside. Only the float gets there, so its digits give the decimal.
    pub(super) fn read_by(&self, sql: String) -> Self {
        let (function, _) = casts::SHORTEST_DECIMAL;
        Self {
            exact: self
                .exact
                .as_ref()
                .map(|it| it.like(format!("{function}({sql})")).into()),
            is_rounded: self.is_rounded,
            ..self.like(sql)
        }
    }

    /// Whether it is a float that stands for no decimal.
    pub(super) fn is_inexact(&self) -> bool {
        self.ty == Ty::Real && self.exact.is_none()
    }

    /// Whether a row may have a rounded float.
    pub(super) fn may_be_rounded(&self) -> bool {
        self.is_rounded || matches!(self.ty, Ty::Any | Ty::Digits | Ty::Number)
    }

    /// Computes a float from the decimal that it stands for, if it has one.
    fn via_decimal(mut self, (function, _): Cast) -> Self {
        let is_computed = self.constant.is_none() && !self.is_column;
        if let Some(exact) = &self.exact
            && is_computed
            && !self.is_rounded
            && !self.has_placeholder
        {
            self.sql = format!("{function}({})", exact.sql);
        }
        self
    }

    /// For a use that is not exact anyway: the nearest float to its decimal, however many digits that has.
    pub(super) fn nearest(self) -> Self {
        self.via_decimal(casts::REAL)
    }

    pub(super) fn in_parentheses(self) -> Self {
        Self {
            sql: format!("({})", self.sql),
            ..self
        }
    }

    /// The decimal that a float of literals stands for. Other values stay.
    pub(super) fn exactly(mut self) -> Self {
        match self.exact.take() {
            Some(exact) => Self {
                written: self.written,
                ..*exact
            },
            None => self,
        }
    }

    /// Converts a literal now, and any other value in each row.
    pub(super) fn convert(self, (function, apply): Cast, ty: Ty) -> Checked<Self> {
        let converted = match &self.constant {
            _ if self.ty == Ty::Null => Self::new(self.sql, ty),
            Some(constant) => Self::constant(apply(constant.into())?, ty),
            None => Self::new(format!("{function}({})", self.sql), ty),
        };
        Ok(Self {
            written: self.written,
            unit: self.unit,
            ..converted
        })
    }

    /// Gives a literal in quotes a numeric type.
    pub(super) fn parse(self, ty: Ty) -> Checked<Self> {
        match ty {
            Ty::Boolean => self.convert(casts::BOOLEAN, ty),
            Ty::Integer => self.convert(casts::WIDE_INTEGER, ty),
            Ty::Number => self.convert(casts::DIGITS, ty),
            Ty::Decimal(_) => {
                let scale = self
                    .text()
                    .and_then(|it| Decimal::parse(it.trim_ascii()))
                    .map_or(0, |it| it.scale);
                self.convert(casts::DECIMAL, Ty::Decimal(scale))
            }
            _ => self.convert(casts::REAL, Ty::Real),
        }
    }

    pub(super) fn refuse<T>(&self, wanted: &str, advice: &str) -> Checked<T> {
        Err(format!(
            "{} is {}, not {wanted}; {advice}",
            self.written,
            self.ty.name()
        ))
    }

    /// Refuses a value that is only fit to be printed.
    pub(super) fn without_placeholder(self) -> Checked<Self> {
        if self.has_placeholder {
            return Err(format!(
                "{} is {} in some rows and text in others; give all its branches one type",
                self.written,
                self.ty.name()
            ));
        }
        Ok(self)
    }

    /// An operand of arithmetic. A boolean counts as 1 or 0.
    pub(super) fn number(self) -> Checked<Self> {
        let x = &self.written;
        match self.ty {
            Ty::Null | Ty::Boolean => Ok(Self {
                ty: Ty::Integer,
                ..self.without_placeholder()?
            }),
            Ty::Quoted => self.parse(Ty::Real),
            Ty::Any => self.convert(casts::ONLY_NUMBER, Ty::Number),
            Ty::Digits => self.convert(casts::DIGITS, Ty::Number),
            ty if ty.is_number() => self.without_placeholder(),
            ty if ty.is_time() => Err(format!(
                "{x} is a time, and SQLite would compute with its year; write unixepoch({x}) for seconds, julianday({x}) for \
                 days, or datetime({x}, '+7 days') to move it"
            )),
            Ty::Formatted => Err(format!(
                "{x} is text, and SQLite would compute with its first digits; use unixepoch(…) for seconds, or \
                 strftime('%H', …) for one part"
            )),
            Ty::Text | Ty::Json => self.refuse(
                "a number",
                &format!("write CAST({x} AS DECIMAL), AS INTEGER or AS REAL"),
            ),
            _ => self.refuse("a number", "map its values to numbers with CASE"),
        }
    }

    /// An argument of a function of floats.
    pub(super) fn float(self) -> Checked<Self> {
        if self.ty.is_decimal() {
            return self.refuse(
                "a float",
                &format!(
                    "write CAST({} AS REAL) to accept that it is not exact",
                    self.written
                ),
            );
        }
        self.number()
    }

    /// A position, a count or bits, which SQLite needs as an `i64`.
    pub(super) fn whole(self) -> Checked<Self> {
        let number = if self.ty == Ty::Quoted {
            self
        } else {
            self.number()?
        };
        match number.ty {
            // The literal keeps a collation, as in `x ->> 0 COLLATE instant`.
            Ty::Integer if number.integer().is_some() => Ok(number),
            Ty::Quoted | Ty::Integer => number.convert(casts::INTEGER, Ty::Integer),
            // The text of a float has a point, which no integer has.
            Ty::Number => number
                .like(format!("CAST({} AS TEXT)", number.sql))
                .convert(casts::INTEGER, Ty::Integer),
            _ => number.refuse(
                "an integer for a position, a count or bits",
                &format!("write CAST({} AS INTEGER)", number.written),
            ),
        }
    }

    /// A number is true unless it is zero.
    pub(super) fn condition(self) -> Checked<Self> {
        match self.ty {
            Ty::Null | Ty::Boolean | Ty::Integer => self.without_placeholder(),
            Ty::Quoted => self.parse(Ty::Boolean),
            ty if ty.is_number() || ty == Ty::Any => {
                self.number()?.convert(casts::BOOLEAN, Ty::Boolean)
            }
            _ => self.refuse(
                "a condition",
                &format!("compare it, or write {} IS NOT NULL", self.written),
            ),
        }
    }

    /// The value as it is printed, for functions that take all types. No number is a blob any more.
    pub(super) fn shown(self) -> Self {
        let sql = format!("hostd_text({}, {})", self.sql, self.ty.scale());
        let (sql, ty) = match self.ty {
            Ty::Decimal(_) | Ty::Ranked => (sql, Ty::Text),
            Ty::Integer | Ty::Number if self.integer().is_none() => (sql, self.ty),
            _ => return self,
        };
        Self {
            written: self.written,
            unit: self.unit,
            ..Self::new(sql, ty)
        }
    }

    /// The value as text, as from `CAST(x AS TEXT)`.
    pub(super) fn to_text(&self) -> Self {
        let ty = if self.ty.is_time() || self.ty == Ty::Formatted {
            Ty::Formatted
        } else {
            Ty::Text
        };
        let sql = self
            .json_text
            .clone()
            .unwrap_or_else(|| self.clone().shown().sql);
        Self {
            written: self.written.clone(),
            ..Self::new(format!("CAST({sql} AS TEXT)"), ty)
        }
    }

    /// An argument of a function of text. Times, UUIDs, enums and JSON are text too.
    pub(super) fn textual(self) -> Checked<Self> {
        if self.ty == Ty::Any || self.has_placeholder {
            Ok(self.to_text())
        } else if self.ty.is_number() || self.ty == Ty::Blob {
            self.refuse("text", &format!("write CAST({} AS TEXT)", self.written))
        } else {
            Ok(self.shown())
        }
    }
}
