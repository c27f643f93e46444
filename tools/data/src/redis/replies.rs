//! Takes replies of Redis and of kv apart. Each function returns `None` if the reply has another form.

use hostd_protocol::Reply;

pub(super) fn bytes(reply: &Reply) -> Option<&[u8]> {
    match reply {
        Reply::Bytes(bytes) => Some(bytes),
        Reply::Text(text) => Some(text.as_bytes()),
        _ => None,
    }
}

pub(super) fn into_bytes(reply: Reply) -> Option<Vec<u8>> {
    match reply {
        Reply::Bytes(bytes) => Some(bytes),
        Reply::Text(text) => Some(text.into_bytes()),
        _ => None,
    }
}

pub(super) fn text(reply: &Reply) -> Option<&str> {
    str::from_utf8(bytes(reply)?).ok()
}

pub(super) fn integer(reply: &Reply) -> Option<i64> {
    match reply {
        Reply::Integer(number) => Some(*number),
        _ => None,
    }
}

pub(super) fn items(reply: &Reply) -> Option<&[Reply]> {
    match reply {
        Reply::Array(items) => Some(items),
        _ => None,
    }
}

pub(super) fn into_items(reply: Reply) -> Option<Vec<Reply>> {
    match reply {
        Reply::Array(items) => Some(items),
        _ => None,
    }
}

/// An array of strings.
pub(super) fn words(reply: Reply) -> Option<Vec<Vec<u8>>> {
    into_items(reply)?.into_iter().map(into_bytes).collect()
}

/// The value with this name in a map, or in an array of names and values.
pub(super) fn field<'a>(reply: &'a Reply, name: &str) -> Option<&'a Reply> {
    let is_it = |found: &Reply| bytes(found) == Some(name.as_bytes());
    if let Reply::Map(pairs) = reply {
        return pairs.iter().find(|pair| is_it(&pair.0)).map(|pair| &pair.1);
    }
    let mut pairs = items(reply)?.chunks_exact(2);
    pairs.find(|pair| is_it(&pair[0])).map(|pair| &pair[1])
}

/// The reply of SCAN and its relatives: the next cursor, `None` at the end, and what was found.
pub(super) fn scanned(reply: Reply) -> Option<(Option<Vec<u8>>, Reply)> {
    let [cursor, found] = into_items(reply)?.try_into().ok()?;
    let cursor = into_bytes(cursor)?;
    Some(((cursor != b"0").then_some(cursor), found))
}
