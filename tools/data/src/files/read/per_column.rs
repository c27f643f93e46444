//! Parses, checks and applies the options for single columns: `--read COLUMN:OPTION=VALUE`.

use std::fmt;
use std::str::FromStr;

use hostd_schema::{Type, decimal};

use super::Decimal;
use super::options::{self, ColumnOption, DATE_ORDERS, Options, Pointer, QUOTED_NULLS, SPELLINGS};

const NAMES: [&str; 14] = [
    "decimal",
    "date-order",
    "years-from",
    "timezone",
    "unix-time",
    "null",
    "quoted-null",
    "bytes",
    "trim",
    "keep-apostrophes",
    "remove-apostrophes",
    "round",
    "duration",
    "pointer",
];

const DECIMALS: [(&str, Decimal); 2] = [("point", Decimal::Point), ("comma", Decimal::Comma)];
const POINTERS: [(&str, Pointer); 2] = [("follow", Pointer::Follow), ("keep", Pointer::Keep)];

impl FromStr for ColumnOption {
    type Err = String;

    /// Both the column and the value may contain colons.
    fn from_str(text: &str) -> Result<Self, String> {
        let split = |(at, _): (usize, &str)| {
            let rest = &text[at + 1..];
            let (name, value) = rest
                .split_once('=')
                .map_or((rest, None), |(name, value)| (name, Some(value.into())));
            let name = NAMES.into_iter().find(|it| *it == name)?;
            Some(Self {
                column: text[..at].into(),
                name,
                value,
            })
        };
        let option = text.match_indices(':').find_map(split);
        let option = option.ok_or_else(|| {
            format!(
                "expected COLUMN:OPTION=VALUE, with one of these options: {}",
                NAMES.join(", ")
            )
        })?;
        option.set(&mut Options::default())?;
        Ok(option)
    }
}

impl fmt::Display for ColumnOption {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}:{}", self.column, self.name)?;
        self.value
            .iter()
            .try_for_each(|value| write!(formatter, "={value}"))
    }
}

impl ColumnOption {
    fn set(&self, all: &mut Options) -> Result<(), String> {
        match (self.name, self.value.as_deref()) {
            ("trim", None) => all.trim = true,
            ("keep-apostrophes", None) => {
                (all.keep_apostrophes, all.remove_apostrophes) = (true, false);
            }
            ("remove-apostrophes", None) => {
                (all.keep_apostrophes, all.remove_apostrophes) = (false, true);
            }
            (name, None) => return Err(format!("expected {name}=VALUE")),
            ("decimal", Some(value)) => all.decimal = Some(one_of(value, &DECIMALS)?),
            ("date-order", Some(value)) => all.date_order = Some(one_of(value, &DATE_ORDERS)?),
            ("years-from", Some(value)) => {
                all.years_from = Some(value.parse().map_err(|_| "expected a year")?);
            }
            ("timezone", Some(value)) => all.timezone = Some(options::zone(value)?),
            ("unix-time", Some(value)) => all.unix_time = Some(options::time_unit(value)?),
            ("duration", Some(value)) => all.duration = Some(options::time_unit(value)?),
            ("null", Some(value)) => all.null.push(value.into()),
            ("quoted-null", Some(value)) => all.quoted_null = Some(one_of(value, &QUOTED_NULLS)?),
            ("bytes", Some(value)) => all.bytes = Some(one_of(value, &SPELLINGS)?),
            ("round", Some(value)) => {
                let decimals = value.parse().ok().filter(|it| *it <= decimal::DIGITS_MAX);
                all.round = Some(decimals.ok_or("expected a number of decimals from 0 to 28")?);
            }
            ("pointer", Some(value)) => all.pointer = Some(one_of(value, &POINTERS)?),
            (name, Some(_)) => return Err(format!("{name} takes no value")),
        }
        Ok(())
    }

    /// Fails if the option could have no effect on a field of this type.
    pub(crate) fn check(&self, ty: &Type) -> Result<(), String> {
        let (fits, wanted) = match (self.name, ty) {
            (_, Type::List(item) | Type::Option(item)) => return self.check(item),
            ("date-order" | "years-from" | "timezone" | "unix-time", _) => (
                matches!(ty, Type::Date | Type::Timestamp | Type::Time),
                "a date or a timestamp",
            ),
            ("round", _) => (matches!(ty, Type::Decimal(_)), "a decimal"),
            ("duration", _) => (*ty == Type::Duration, "a duration"),
            ("bytes", _) => (matches!(ty, Type::Bytes | Type::FixedBytes(_)), "bytes"),
            ("pointer", _) => (false, "read from a running PostgreSQL"),
            _ => return Ok(()),
        };
        fits.then_some(())
            .ok_or_else(|| format!("--read '{self}' is only for a field that is {wanted}"))
    }
}

impl Options {
    /// The options of one column. Of the options for single columns, only those remain whose name `is_column` accepts.
    pub(crate) fn of_column(&self, is_column: impl Fn(&str) -> bool) -> Self {
        let mut all = self.clone();
        all.per_column.retain(|it| is_column(&it.column));
        for option in all.per_column.clone() {
            option
                .set(&mut all)
                .expect("the option was checked when it was parsed");
        }
        all
    }

    /// Whether this text is named as absent for this column alone.
    pub(crate) fn is_own_null(&self, text: &str) -> bool {
        self.per_column
            .iter()
            .any(|it| it.name == "null" && it.value.as_deref() == Some(text))
    }

    /// Whether the option with this name is given for this column alone.
    pub(crate) fn has_own(&self, name: &str) -> bool {
        self.per_column.iter().any(|it| it.name == name)
    }
}

fn one_of<T: Copy>(value: &str, choices: &[(&str, T)]) -> Result<T, String> {
    let names: Vec<_> = choices.iter().map(|it| it.0).collect();
    let found = choices.iter().find(|it| it.0 == value);
    found
        .map(|it| it.1)
        .ok_or_else(|| format!("expected one of: {}", names.join(", ")))
}
