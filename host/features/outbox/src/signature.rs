//! Signs attempts by the Standard Webhooks convention: <https://www.standardwebhooks.com>.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use hostd_protocol::outbox::Header;
use hostd_protocol::text::entries;
use ring::hmac;

/// Secrets in one file. There are several only while one replaces another.
const SECRETS_MAX: usize = 16;

/// The secrets of an endpoint. Each makes a signature, so that receivers can change theirs at any time.
pub(crate) struct Signer(Vec<hmac::Key>);

impl Signer {
    /// Reads one secret from each line that is neither empty nor a comment. An error quotes nothing of the text.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let keys = entries(text).map(|(line, number)| {
            key(line).ok_or_else(|| format!("line {number} is not whsec_ followed by Base64"))
        });
        let keys: Vec<_> = keys.collect::<Result<_, _>>()?;
        if !(1..=SECRETS_MAX).contains(&keys.len()) {
            return Err(format!(
                "it needs 1 to {SECRETS_MAX} lines with whsec_ followed by Base64"
            ));
        }
        Ok(Self(keys))
    }

    /// The headers of an attempt at `timestamp`, in seconds since 1970.
    pub(crate) fn headers(&self, id: &str, timestamp: u64, body: &[u8]) -> [Header; 3] {
        let sign = |key| {
            let mut signed = hmac::Context::with_key(key);
            signed.update(format!("{id}.{timestamp}.").as_bytes());
            signed.update(body);
            format!("v1,{}", STANDARD.encode(signed.sign()))
        };
        let signatures: Vec<_> = self.0.iter().map(sign).collect();
        [
            ("webhook-id".into(), id.into()),
            ("webhook-timestamp".into(), timestamp.to_string()),
            ("webhook-signature".into(), signatures.join(" ")),
        ]
    }
}

fn key(line: &str) -> Option<hmac::Key> {
    let encoded = line.strip_prefix("whsec_")?.trim_end_matches('=');
    let secret = STANDARD_NO_PAD.decode(encoded).ok()?;
    (!secret.is_empty()).then(|| hmac::Key::new(hmac::HMAC_SHA256, &secret))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The signatures were computed with Python's `hmac`.
    #[test]
    fn each_secret_signs_id_time_and_body() {
        let file = "# new\nwhsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw\n\n whsec_b2xkZXI= \n";
        let signer = Signer::parse(file).unwrap();
        let [id, timestamp, signature] = signer.headers("7-0-1-ab", 1_700_000_000, b"{\"n\":1}");
        assert_eq!((&*id.1, &*timestamp.1), ("7-0-1-ab", "1700000000"));
        assert_eq!(
            signature.1,
            "v1,ANkV8hfJFfLFVT0XkVZ7zGy7jQztdt3L2B36beix5RU= v1,wCz+7LDiPXLtatXScgKkhuW/0h9t4EvfQwA4ER18qLE="
        );
    }

    #[test]
    fn a_wrong_file_is_refused_without_its_content() {
        for text in ["", "hunter2", "whsec_", "whsec_hunter2!", "# hunter2"] {
            let error = Signer::parse(text).err().unwrap();
            assert!(error.contains("Base64") && !error.contains("hunter2"));
        }
    }
}
