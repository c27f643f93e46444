//! Recognises text that has become a secret by mistake, and that others can guess.

use std::path::Path;

/// The endings of files that hold secrets.
const ENDINGS: [&str; 6] = [".env", ".key", ".pem", ".secret", ".txt", ".yaml"];

/// What a secret looks like, and what to do, if it is probably not the intended one. It has no part of the secret.
pub fn mistaken_secret(secret: &str) -> Option<&'static str> {
    // Some service managers and env files pass quotes on.
    let unquoted = |quote| secret.strip_prefix(quote)?.strip_suffix(quote);
    let secret = unquoted('"').or(unquoted('\'')).unwrap_or(secret);
    if is_variable(secret) {
        Some("a variable that was not expanded; put its value there")
    } else if secret.starts_with('#') {
        Some("a comment; remove that line")
    } else if is_path(secret) {
        Some("the path of a file; write @ before a path, and see that the file is there")
    } else {
        None
    }
}

fn is_variable(text: &str) -> bool {
    let is_name = |name: &str| {
        let is_letter = |it: u8| it.is_ascii_uppercase() || it.is_ascii_digit() || it == b'_';
        name.starts_with(|it: char| it.is_ascii_uppercase()) && name.bytes().all(is_letter)
    };
    let between = |first, last| {
        text.strip_prefix(first)
            .and_then(|it| it.strip_suffix(last))
    };
    [("${", "}"), ("$(", ")"), ("{{", "}}"), ("<", ">")]
        .iter()
        .any(|(first, last)| between(*first, *last).is_some())
        || text.starts_with("${")
        || text.to_ascii_lowercase().starts_with("$env:")
        || text
            .strip_prefix('$')
            .is_some_and(|it| it.split('/').next().is_some_and(is_name))
        || between("%", "%").is_some_and(is_name)
}

fn is_path(text: &str) -> bool {
    let only = |others: &str| {
        text.chars()
            .all(|it| it.is_alphanumeric() || others.contains(it))
    };
    if !only("/\\.-_~:@ ") {
        return false;
    }
    // Base64 has slashes too. But more than half of its characters are capitals or digits, and far fewer in words.
    let is_random = || {
        let marks = text
            .bytes()
            .filter(|it| it.is_ascii_uppercase() || it.is_ascii_digit());
        only("/") && marks.count() * 5 > text.len()
    };
    let is_file = || Path::new(text).is_file();
    (text.contains(['/', '\\']) && !is_random())
        || ENDINGS.iter().any(|it| text.ends_with(it))
        || is_file()
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE};
    use ring::digest::{SHA256, digest};

    use super::*;

    #[test]
    fn paths_variables_and_comments_are_recognised() {
        for (kind, texts) in [
            (
                "path",
                &[
                    "secrets/production/cluster-secret",
                    "/run/secrets/hostd/production/cluster",
                    "/Users/Ann/Secrets/Production/Cluster",
                    "~/.config/hostd/2027/secret",
                    r"C:\secrets\hostd",
                    "file:///run/secrets/hostd",
                    "hostd-production-cluster-secret.txt",
                    "Cargo.toml",
                    "\"@/etc/hostd/secrets/cluster-secret\"",
                ][..],
            ),
            (
                "variable",
                &[
                    "${HOSTD_PRODUCTION_CLUSTER_SECRET}",
                    "${CREDENTIALS_DIRECTORY}/secret",
                    "$HOSTD_SECRET",
                    "$HOME/secret",
                    "$(HOSTD_SECRET)",
                    "{{.Values.hostd.clusterSecret}}",
                    "%HOSTD_SECRET%",
                    "$env:HOSTD_SECRET",
                    "'${HOSTD_SECRET}'",
                    "<put-your-cluster-secret-here>",
                ],
            ),
            (
                "comment",
                &["################################", "#cluster-secret"],
            ),
        ] {
            for text in texts {
                assert!(
                    mistaken_secret(text).is_some_and(|it| it.contains(kind)),
                    "{text}"
                );
            }
        }
    }

    #[test]
    fn random_text_is_accepted() {
        for number in 0..20_000_u32 {
            let bytes = digest(&SHA256, &number.to_le_bytes());
            let bytes = bytes.as_ref();
            let texts = [STANDARD, STANDARD_NO_PAD, URL_SAFE].map(|it| it.encode(bytes));
            for text in texts.into_iter().chain([hostd_protocol::hex(bytes)]) {
                assert_eq!(mistaken_secret(&text), None, "{text}");
            }
        }
        for password in ["hunter2", "$ecret", "correct horse battery staple", "a/b!c"] {
            assert_eq!(mistaken_secret(password), None, "{password}");
        }
    }
}
