//! Decides which files are still served after their site is replaced. A rollback deletes the others, so the rules are fixed by the
//! cluster version.

use hostd_protocol::site::File;

/// Characters of the shortest hash that bundlers write.
const HASH_CHARS: usize = 8;

/// Whether an open page may still ask for a file: it is immutable, or it is a part of a page and has a hash in its name.
///
/// A date such as `04dec2027` looks like a hash, so the name does not count for data and documents.
pub(super) fn outlives_deploy(path: &str, file: &File) -> bool {
    let is_of = |kinds: &[&str]| kinds.iter().any(|it| file.content_type.contains(it));
    let is_code = is_of(&["javascript", "text/css", "application/wasm"]);
    let name = path.rsplit('/').next().unwrap_or(path);
    let stem = name.rsplit_once('.').map_or(name, |it| it.0);
    !file.is_page()
        && (file.is_immutable
            || (is_code && ends_with_base64(stem))
            || ((is_code || is_of(&["font", "image/"])) && stem.split(['.', '-', '_']).any(is_hex)))
}

/// As webpack's `main.3f2a9c1b`.
fn is_hex(word: &str) -> bool {
    word.len() >= HASH_CHARS
        && word.bytes().all(|it| it.is_ascii_hexdigit())
        && word.bytes().any(|it| it.is_ascii_digit())
        && word.bytes().any(|it| it.is_ascii_alphabetic())
}

/// As Rollup's `index-b1a2c3d4` and esbuild's `chunk-KXUPZQAB`, but not a word or a number.
fn ends_with_base64(stem: &str) -> bool {
    let Some([b'-', hash @ ..]) = stem.as_bytes().last_chunk::<{ HASH_CHARS + 1 }>() else {
        return false;
    };
    (hash.iter()).all(|it| it.is_ascii_alphanumeric() || b"-_".contains(it))
        && hash.iter().any(u8::is_ascii_alphabetic)
        && (hash.iter().any(u8::is_ascii_digit) || hash[1..].iter().any(u8::is_ascii_uppercase))
}
