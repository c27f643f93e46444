//! Reads CSV: finds the header and the delimiter, and decides what empty and padded cells mean.

use std::collections::BTreeSet;
use std::io::{Read, Seek};

use hostd_schema::Type;

use super::findings::Stop;
use super::lines::Lines;
use super::options;
use super::record::Record;
use super::rows::{Given, Rows, Target};
use crate::table::csv::without_apostrophe;

/// The header is among so many lines.
const TOP_LINES: u64 = 100;

struct Header {
    targets: Vec<Target>,
    /// Cells up to the last one with a name.
    width: usize,
    /// Whether spaces follow the delimiters, so that they belong to no value.
    is_padded: bool,
    /// Whether it has needless quotes, as from a program that also puts them around absent values.
    is_quoted: bool,
}

pub(crate) fn read(mut file: impl Read + Seek, rows: &mut Rows<'_>) -> Result<(), Stop> {
    let (start, delimiter) = find_header(Lines::new(&mut file, rows.options.encoding)?, rows)?;
    let (mut lines, mut record) = (
        Lines::new(file, rows.options.encoding)?,
        Record::new(delimiter),
    );
    for _ in 1..start {
        lines.next()?;
    }
    if start > 1 {
        rows.findings.warn("title", || {
            format!("line {start} is the header; what is above it is left out")
        });
    }
    rows.cells.expects_point = delimiter == b',';
    record.read(&mut lines)?;
    let names: Vec<_> = record
        .cells()
        .map(|(name, _)| without_apostrophe(name))
        .collect();
    let width = names
        .iter()
        .rposition(|it| !it.trim().is_empty())
        .map_or(0, |last| last + 1);
    rows.begin(start);
    let header = Header {
        targets: rows.header(&names)?,
        width,
        is_padded: width > 1 && names[1..width].iter().all(|it| it.starts_with(' ')),
        is_quoted: record.cells().all(|(_, is_quoted)| is_quoted)
            && names.iter().any(|it| {
                it.chars()
                    .all(|it| it.is_alphanumeric() || " _".contains(it))
            }),
    };
    while record.read(&mut lines)? {
        if rows.begin(record.line) {
            read_row(&header, &record, rows)?;
        }
    }
    Ok(())
}

/// The first line and delimiter that give the most known names.
fn find_header(mut lines: Lines<impl Read + Seek>, rows: &Rows<'_>) -> Result<(u64, u8), Stop> {
    let (mut given, mut best, mut most, mut is_empty) = (rows.options.delimiter, None, 0, true);
    for number in 1..=TOP_LINES {
        let Some(line) = lines.next()? else { break };
        if is_empty
            && let Some(declared) = line.trim_matches(['"', '\r', '\n']).strip_prefix("sep=")
        {
            given = given.or(options::delimiter(declared).ok());
        }
        is_empty &= line.trim().is_empty();
        for &delimiter in given.as_ref().map_or(&b",;\t|"[..], std::slice::from_ref) {
            let mut record = Record::new(delimiter);
            // A title need not be CSV.
            let _ = record.add(line);
            let names = record.cells().map(|(name, _)| name);
            let known: BTreeSet<_> = names.filter(|name| rows.knows(name)).collect();
            // With only known names, it is the header whatever the rows below it contain.
            if known.len() == record.cells().len()
                && rows.has_key(&known)
                && known.len() > most.max(1)
            {
                return Ok((number, delimiter));
            }
            if known.len() > most {
                (most, best) = (known.len(), Some((number, delimiter)));
            }
        }
    }
    best.ok_or_else(|| {
        Stop::Refused(if is_empty {
            "it is empty, without even a header".into()
        } else {
            format!(
                "line 1: no header names any of the fields {}; add one, or use --rename COLUMN=FIELD or --delimiter",
                rows.field_names()
            )
        })
    })
}

fn read_row(header: &Header, record: &Record, rows: &mut Rows<'_>) -> Result<(), Stop> {
    let quotes_count = !(header.is_quoted && record.cells().all(|(_, is_quoted)| is_quoted));
    let is_blank =
        |(text, is_quoted): (&str, bool)| text.trim().is_empty() && !(is_quoted && quotes_count);
    if record.cells().all(is_blank) {
        return Ok(());
    }
    let (count, width, line, options) = (
        record.cells().len(),
        header.width,
        record.line,
        rows.options,
    );
    // Even an empty cell too many can mean that a delimiter in a value has shifted the others.
    if count < width || count > header.targets.len() {
        let cause = if count > width {
            "put quotes around a value that contains the delimiter".into()
        } else if record.has_line_end {
            format!("if this is no row, use --ignore-line {line}")
        } else {
            "the file seems to be cut".into()
        };
        rows.problem(
            count.min(width),
            "",
            &format!("the header has {width} cells and this line has {count}; {cause}"),
        );
        return Ok(());
    }
    if !record.has_line_end {
        rows.findings.warn("cut", || {
            format!("line {line} has no line end; make sure that the file is not cut")
        });
    }
    for (position, ((mut text, is_quoted), target)) in
        record.cells().zip(&header.targets).enumerate()
    {
        let trimmed = text.trim();
        if position == 0
            && ["total", "totals", "grand total", "sum"]
                .iter()
                .any(|it| it.eq_ignore_ascii_case(trimmed))
        {
            rows.findings.warn("totals", || {
                format!("line {line} looks like totals; --ignore-line {line} leaves it out")
            });
        }
        let &Target::Field(field) = target else {
            if *target == Target::Unknown && !trimmed.is_empty() {
                rows.problem(
                    position,
                    "",
                    &format!(
                        "the column has no name; give it one, or use --ignore {}",
                        position + 1
                    ),
                );
            }
            continue;
        };
        let column = &rows.columns[field];
        if column.ty != Type::Text || (!is_quoted && (header.is_padded || options.trim)) {
            text = trimmed;
        } else if !is_quoted && trimmed.len() < text.len() {
            rows.warn(
                position,
                field,
                "spaces around text are kept; --trim removes them",
            );
        }
        let (is_bare, can_be_empty) = (
            !(is_quoted && quotes_count),
            matches!(column.ty, Type::Text | Type::Bytes),
        );
        let given = match text {
            _ if is_bare && options.null.iter().any(|null| null == trimmed) => Given::Absent,
            // Nobody means to erase a secret by leaving its cell empty.
            "" if column.is_secret && (is_bare || !can_be_empty) => continue,
            "" if !can_be_empty || (is_bare && column.is_optional) => Given::Absent,
            "" if !is_quoted && rows.key.contains(&column.name) => {
                rows.empty_key(position, &column.name);
                continue;
            }
            _ if options.keep_apostrophes => Given::Text(text),
            _ => Given::Text(without_apostrophe(text)),
        };
        if column.ty == Type::Text && is_bare {
            if column.is_optional && matches!(given, Given::Text("NULL" | "\\N")) {
                rows.warn(
                    position,
                    field,
                    "NULL and \\N are kept as text; --null NULL makes such a value absent",
                );
            } else if looks_rounded(text) {
                rows.warn(
                    position,
                    field,
                    "a spreadsheet seems to have rounded this text, as in 1.23E+15",
                );
            }
        }
        rows.set(position, field, given)?;
    }
    rows.end()
}

fn looks_rounded(text: &str) -> bool {
    matches!(
        text.as_bytes(),
        [
            b'1'..=b'9',
            b'.' | b',',
            ..,
            b'E',
            b'+',
            b'1'..=b'9',
            b'0'..=b'9'
        ]
    )
}
