//! Where a secret ends in the text of a file or variable.
//!
//! Clusters store digests of secrets, and other parties hold copies. A change to these functions
//! must therefore never turn a file that works into another secret.

/// A password or token: the text without the line breaks at its end, which editors and `echo` add.
/// Spaces belong to the secret.
pub fn secret(text: &str) -> &str {
    text.trim_end_matches(['\r', '\n'])
}

/// The value of a plugin's setting: the text without its last line break. A setting can be any
/// text, so a file must be able to give one that ends with a line break.
pub fn setting(text: &str) -> &str {
    let line = text.strip_suffix("\r\n").or(text.strip_suffix('\n'));
    line.unwrap_or(text)
}

/// The entries of a list of keys or secrets, each with its line number, counted from 1. Lines are
/// trimmed. Empty ones, and comments that begin with `#`, are left out.
pub fn entries(text: &str) -> impl Iterator<Item = (&str, usize)> {
    // Files that were joined with `cat` have byte order marks in the middle. One alone would be a
    // secret that anybody can guess.
    let is_blank = |it: char| it.is_whitespace() || it.is_control() || it == '\u{feff}';
    let lines = text.lines().map(move |line| line.trim_matches(is_blank));
    let lines = lines.zip(1..);
    lines.filter(|(line, _)| !line.is_empty() && !line.starts_with('#'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::decode;

    /// The expected values are what clusters have stored. They must not change.
    #[test]
    fn a_file_gives_the_secret_that_is_stored() {
        // The file, and what it gives as a secret, as a setting and as a list.
        let files: [(&[u8], &str, &str, &[&str]); 11] = [
            (b"pw", "pw", "pw", &["pw"]),
            (b"pw\n", "pw", "pw", &["pw"]),
            (b"pw\r\n", "pw", "pw", &["pw"]),
            (b"\xef\xbb\xbfpw\r\n", "pw", "pw", &["pw"]),
            (b"\xff\xfep\0w\0\r\0\n\0", "pw", "pw", &["pw"]),
            (b"\xfe\xff\0p\0w\0\n", "pw", "pw", &["pw"]),
            (b"pw\r\n\r\n", "pw", "pw\n", &["pw"]),
            (b" p w \r\n", " p w ", " p w ", &["p w"]),
            (b"#pw\n", "#pw", "#pw", &[]),
            (b"a\r\n\r\nb\r\n", "a\n\nb", "a\n\nb", &["a", "b"]),
            (b"\n", "", "", &[]),
        ];
        for (file, as_secret, as_setting, as_list) in files {
            let text = decode(file).unwrap();
            let list: Vec<_> = entries(&text).map(|(entry, _)| entry).collect();
            assert_eq!(secret(&text), as_secret, "{text:?}");
            assert_eq!(setting(&text), as_setting, "{text:?}");
            assert_eq!(list, as_list, "{text:?}");
        }
    }

    #[test]
    fn joined_files_give_the_entries_of_both() {
        let joined = "# new\na\n\u{feff}\n\u{feff}b\n";
        assert_eq!(Vec::from_iter(entries(joined)), [("a", 2), ("b", 4)]);
    }
}
