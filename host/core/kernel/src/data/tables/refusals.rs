//! Why a row is refused. The messages name table and field, but no value outside of a primary key: it may be secret.

use hostd_protocol::{Limits, Rejection, RejectionCode};
use hostd_schema::{INDEX_TAG, Invalid, Layout, Layouts, Order, ROW_TAG, SEQUENCE_TAG};

/// Refuses a raw write to a row, an index entry, a total or a sequence. It would bypass references, indexes and totals.
pub(crate) fn check_plain_key(layouts: &Layouts, key: &[u8]) -> Result<(), Rejection> {
    let owner = match key.first() {
        Some(&(ROW_TAG | INDEX_TAG)) => layouts.of_key(key).map(|(table, _)| table),
        Some(&SEQUENCE_TAG) => layouts
            .all()
            .iter()
            .find(|it| it.table().sequence_key() == key),
        _ => None,
    };
    owner.map_or(Ok(()), |table| {
        let message = format!(
            "the plugin wrote a plain key that belongs to the table '{}'; change rows with the table's own methods, and \
             begin plain keys with a byte from 0x10 on",
            table.table().name
        );
        Err(Rejection::new(RejectionCode::Trapped, message))
    })
}

/// Why a key and a value that a plugin has made itself are too large, if they are a row or an index entry.
pub(crate) fn large_pair(
    layouts: &Layouts,
    key: &[u8],
    value: &[u8],
    limits: &Limits,
) -> Option<Rejection> {
    let (table, order) = layouts.of_key(key)?;
    let row = if order.index.is_none() { value } else { &[] };
    if key.len() as u64 > limits.key_bytes_max {
        return Some(large_key(table, order, key.len(), row, limits));
    }
    (row.len() as u64 > limits.value_bytes_max).then(|| large_row(table, row, limits))
}

/// A row is over `value_bytes_max`.
pub(super) fn large_row(table: &Layout, row: &[u8], limits: &Limits) -> Rejection {
    let what = format!("a row of the table '{}'", table.table().name);
    too_large(
        &what,
        row.len(),
        "value_bytes_max",
        limits.value_bytes_max,
        table.largest_field(row, None),
    )
}

/// The key of a row, or of one of its entries, is over `key_bytes_max`. `row` is empty if it is not known.
pub(super) fn large_key(
    table: &Layout,
    order: &Order,
    key_bytes: usize,
    row: &[u8],
    limits: &Limits,
) -> Rejection {
    let declared = table.table();
    let (what, fields) = match &order.index {
        Some(index) => (
            format!("an entry of the index '{}'", index.name),
            &index.fields,
        ),
        None => ("the primary key".into(), &declared.key),
    };
    let what = format!(
        "{what} ({}) of the table '{}'",
        fields.join(", "),
        declared.name
    );
    let field = table
        .largest_field(row, Some(order))
        .filter(|_| fields.len() > 1);
    too_large(
        &what,
        key_bytes,
        "key_bytes_max",
        limits.key_bytes_max,
        field,
    )
}

fn too_large(
    what: &str,
    bytes: usize,
    limit: &str,
    max: u64,
    field: Option<(&str, usize)>,
) -> Rejection {
    let field = field.map(|(name, bytes)| format!("; its largest field is `{name}` with {bytes}"));
    let message = format!(
        "{what} has {bytes} bytes, and {limit} is {max}{}; store less, or see `hostctl plugin limits`",
        field.unwrap_or_default()
    );
    Rejection::new(RejectionCode::TooLarge, message)
}

/// hostd could not read the row back.
pub(super) fn unreadable(table: &Layout, invalid: &Invalid) -> Rejection {
    let message = format!(
        "the table '{}' cannot store this row: {invalid}",
        table.table().name
    );
    Rejection::new(RejectionCode::InvalidArgument, message)
}

/// A list has too many items for an index.
pub(super) fn long_list(table: &Layout, invalid: &Invalid) -> Rejection {
    Rejection::new(RejectionCode::TooLarge, unreadable(table, invalid).message)
}

/// What a plugin has passed or stored breaks the rules of `wit/tables.wit`.
pub(super) fn misuse(table: &Layout, what: &str, invalid: &Invalid) -> Rejection {
    let name = &table.table().name;
    let message = if invalid.path.is_empty() {
        format!("{what} of the table '{name}' {}", invalid.problem)
    } else {
        format!("{what} of the table '{name}': {invalid}")
    };
    Rejection::new(RejectionCode::Trapped, message)
}

/// The mistake of a row with NaN.
pub(super) fn nan(table: &Layout, field: &str) -> String {
    format!(
        "`{field}` of a row of the table '{}' is NaN, for which every comparison is false; check the computation, and use an \
         optional field for a number that can be unknown",
        table.table().name
    )
}

/// The mistake of a row that no command can list.
pub(super) fn beyond_replies(table: &Layout) -> String {
    format!(
        "no page can have this row of the table '{}': it is nested more than 30 deep, or exceeds reply_bytes_max, for which each \
         value counts {} bytes. Move its lists into a table of their own",
        table.table().name,
        hostd_protocol::Reply::ITEM_BYTES
    )
}
