//! Checks a page of a bucket's listing before `object_store` reads it.
//!
//! S3 allows any text as a key, but `object_store` fails a whole page for one that is no path, such as `a//b`. It also takes
//! any XML for an empty page.

use std::borrow::Cow;
use std::io;

use object_store::path::Path;
use quick_xml::escape::unescape;

/// The text after the first `tag`. In S3's answers, every `<` begins a tag.
pub(super) fn element<'a>(xml: &'a str, tag: &str) -> Option<Cow<'a, str>> {
    unescape(xml.split_once(tag)?.1.split_once('<')?.0).ok()
}

/// The page without the keys and folders that hostd cannot have written.
pub(super) fn checked(page: &[u8]) -> io::Result<Vec<u8>> {
    let page = String::from_utf8_lossy(page);
    if !page.contains("ListBucketResult") && !page.contains("<IsTruncated>") {
        return Err(io::Error::other(
            "does not answer with a listing; check that the endpoint is the address of the S3 API",
        ));
    }
    if element(&page, "<IsTruncated>").is_some_and(|it| it == "true")
        && element(&page, "<NextContinuationToken>").is_none_or(|it| it.is_empty())
    {
        return Err(io::Error::other(
            "lists only some of the objects; use a server that supports ListObjectsV2",
        ));
    }
    let page = retain(&page, "Contents", |item| {
        element(item, "<Key>").is_some_and(|key| is_path(&key))
    });
    let page = retain(&page, "CommonPrefixes", |item| {
        element(item, "<Prefix>").is_some_and(|it| is_path(it.strip_suffix('/').unwrap_or(&it)))
    });
    Ok(page.into())
}

/// A key that ends with `/` is none: it would be listed under the name of another object.
fn is_path(key: &str) -> bool {
    !key.is_empty() && Path::parse(key).is_ok_and(|path| path.as_ref() == key)
}

/// Removes the elements of this name that are not wanted.
fn retain(xml: &str, name: &str, is_wanted: impl Fn(&str) -> bool) -> String {
    let (start, end) = (format!("<{name}>"), format!("</{name}>"));
    xml.split_inclusive(&end)
        .map(|piece| match piece.split_once(&start) {
            Some((before, item)) if !is_wanted(item) => before,
            _ => piece,
        })
        .collect()
}
