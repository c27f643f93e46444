//! Finds the keys of Redis's commands that have them at no fixed place. A plugin's description cannot say where these are.

/// The keys among the arguments; `None` if the command's description knows them. `name` is in lowercase.
pub(crate) fn movable<'a, A: AsRef<[u8]>>(name: &str, arguments: &'a [A]) -> Option<Vec<&'a [u8]>> {
    let first = arguments.get(..1).unwrap_or_default();
    let (one, others): (&[A], _) = match name {
        "lmpop" | "sintercard" | "zdiff" | "zinter" | "zintercard" | "zmpop" | "zunion" => {
            (&[], counted(arguments, 0))
        }
        "blmpop" | "bzmpop" | "eval" | "eval_ro" | "evalsha" | "evalsha_ro" | "fcall"
        | "fcall_ro" => (&[], counted(arguments, 1)),
        "zdiffstore" | "zinterstore" | "zunionstore" => (first, counted(arguments, 1)),
        "bzpopmax" | "bzpopmin" => (&[], arguments.split_last().map(|(_, keys)| keys)),
        "georadius" => (first, arguments.get(5..).and_then(stored)),
        "georadiusbymember" => (first, arguments.get(4..).and_then(stored)),
        "sort" => (first, arguments.get(1..).and_then(stored)),
        "sort_ro" => (first, None),
        "xread" => (&[], streams(arguments)),
        // A group or a consumer may be called `streams`.
        "xreadgroup" => (&[], arguments.get(3..).and_then(streams)),
        _ => return None,
    };
    let keys = one.iter().chain(others.unwrap_or_default());
    Some(keys.map(AsRef::as_ref).collect())
}

/// The keys behind their number, which is at this place.
fn counted<A: AsRef<[u8]>>(arguments: &[A], place: usize) -> Option<&[A]> {
    let count = str::from_utf8(arguments.get(place)?.as_ref()).ok()?;
    arguments[place + 1..].get(..count.parse().ok()?)
}

/// The key behind the last `STORE` or `STOREDIST` among options.
fn stored<A: AsRef<[u8]>>(mut options: &[A]) -> Option<&[A]> {
    let mut key = None;
    while let [option, behind @ ..] = options {
        let values = match option.as_ref().to_ascii_lowercase().as_slice() {
            b"store" | b"storedist" => {
                key = behind.get(..1);
                1
            }
            b"by" | b"get" => 1,
            _ => 0,
        };
        options = behind.get(values..)?;
    }
    key
}

/// The keys between `STREAMS` and as many IDs.
fn streams<A: AsRef<[u8]>>(arguments: &[A]) -> Option<&[A]> {
    let is_it = |word: &A| word.as_ref().eq_ignore_ascii_case(b"streams");
    let names = &arguments[arguments.iter().position(is_it)? + 1..];
    Some(&names[..names.len() / 2])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_found_behind_their_number_and_behind_streams() {
        for (line, expected) in [
            ("zunion 2 a b WITHSCORES", Some("a b")),
            ("zunionstore to 2 a b WEIGHTS 1 2", Some("to a b")),
            ("eval script 1 a argument", Some("a")),
            ("eval script 9 a", Some("")),
            ("eval", Some("")),
            ("bzpopmin a b 0", Some("a b")),
            ("xread COUNT 1 STREAMS a b 0 0", Some("a b")),
            ("xreadgroup GROUP streams c STREAMS a >", Some("a")),
            ("sort a STORE b GET store STORE c DESC", Some("a c")),
            ("georadius a 1 2 3 km STOREDIST b", Some("a b")),
            ("get a", None),
        ] {
            let words: Vec<&str> = line.split(' ').collect();
            let found = movable(words[0], &words[1..]).map(|keys| keys.join(&b' '));
            assert_eq!(found, expected.map(Into::into), "{line}");
        }
    }
}
