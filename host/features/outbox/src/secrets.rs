//! Reads an endpoint's files in the node's directory of secrets. No error quotes their content.

use std::path::{Path, PathBuf};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use hostd_protocol::outbox::{
    Endpoint, EndpointOptions, Header, HttpResponse, is_file_name, shown,
};
use hostd_protocol::text::decode;
use percent_encoding::utf8_percent_encode;

use crate::signature::Signer;
use crate::url::{ESCAPED, SecretUrls};

/// Size of a file.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// Shorter parts of a URL or a header are not masked: they are versions and names, which a response can have for other
/// reasons.
const PART_BYTES_MIN: usize = 16;

/// Length from which the whole value of a secret header is masked.
const VALUE_BYTES_MIN: usize = 8;

/// What an endpoint's files have. It has no `Debug`.
#[derive(Default)]
pub(crate) struct Secrets {
    pub(crate) headers: Vec<Header>,
    pub(crate) signer: Option<Signer>,
    /// In PEM, with its key.
    pub(crate) client_certificate: Option<String>,
    pub(crate) urls: Option<SecretUrls>,
    pub(crate) oauth_secret: Option<String>,
    /// The texts that no response may have, the longest first.
    masked: Vec<String>,
}

impl Secrets {
    pub(crate) fn are_needed(endpoint: &Endpoint, options: &EndpointOptions) -> bool {
        !endpoint.secret_headers.is_empty()
            || endpoint.signing_secret.is_some()
            || endpoint.client_certificate.is_some()
            || options.get(EndpointOptions::SECRET_URL).is_some()
            || options.get(EndpointOptions::OAUTH_SECRET_FILE).is_some()
    }

    /// Reads the files, on another thread if there are any.
    pub(crate) async fn load(
        directory: Option<PathBuf>,
        endpoint: &Endpoint,
        options: &EndpointOptions,
    ) -> Result<Self, String> {
        if !Self::are_needed(endpoint, options) {
            return Ok(Self::default());
        }
        let directory = directory
            .ok_or("the endpoint needs secrets: start each node with --endpoint-secrets DIR")?;
        let (endpoint, options) = (endpoint.clone(), options.clone());
        let read = tokio::task::spawn_blocking(move || Self::read(&directory, &endpoint, &options));
        read.await.map_err(|_| "the secrets were not read")?
    }

    fn read(
        directory: &Path,
        endpoint: &Endpoint,
        options: &EndpointOptions,
    ) -> Result<Self, String> {
        let headers = endpoint.secret_headers.iter();
        let headers =
            headers.map(|(name, file)| Ok((name.clone(), read(directory, file, one_line)?)));
        let signer = endpoint.signing_secret.as_ref();
        let signer = signer.map(|file| read(directory, file, Signer::parse));
        let certificate = endpoint.client_certificate.as_ref();
        let certificate = certificate.map(|file| read(directory, file, |pem| Ok(pem.to_owned())));
        let urls = options.get(EndpointOptions::SECRET_URL);
        let urls = urls.map(|file| {
            read(directory, file, |text| {
                SecretUrls::parse(text, &endpoint.urls)
            })
        });
        let oauth_secret = options.get(EndpointOptions::OAUTH_SECRET_FILE);
        let oauth_secret = oauth_secret.map(|file| read(directory, file, one_line));
        let headers: Vec<Header> = headers.collect::<Result<_, String>>()?;
        let urls = urls.transpose()?;
        Ok(Self {
            masked: masked_texts(&headers, urls.as_ref()),
            headers,
            signer: signer.transpose()?,
            client_certificate: certificate.transpose()?,
            urls,
            oauth_secret: oauth_secret.transpose()?,
        })
    }

    /// Overwrites secrets with `*` where a response repeats them, as redirects and error pages do. Responses are logged.
    pub(crate) fn mask(&self, response: &mut HttpResponse, access_token: Option<&str>) {
        let token = access_token.filter(|it| it.len() >= PART_BYTES_MIN);
        for secret in self.masked.iter().map(String::as_str).chain(token) {
            mask(response, secret);
        }
    }
}

/// The secrets of an endpoint as a service may quote them: plain, in a URL, or in JSON that escapes slashes.
fn masked_texts(headers: &[Header], urls: Option<&SecretUrls>) -> Vec<String> {
    let mut plain = urls.map(|urls| urls.parts.clone()).unwrap_or_default();
    plain.retain(|part| part.len() >= PART_BYTES_MIN);
    plain.extend(headers.iter().flat_map(|(_, value)| secret_parts(value)));
    let spellings = plain.into_iter().flat_map(|text| {
        let in_url = utf8_percent_encode(&text, ESCAPED).to_string();
        [in_url, text.replace('/', "\\/"), text]
    });
    let mut texts: Vec<String> = spellings.collect();
    // A masked part would keep the whole from being found.
    texts.sort_by(|a, b| (b.len(), b).cmp(&(a.len(), a)));
    texts.dedup();
    texts
}

/// A header's value, what follows its scheme, and its long words, such as the values of cookies.
fn secret_parts(value: &str) -> Vec<String> {
    let (scheme, credentials) = value.split_once(' ').unwrap_or(("", value));
    let mut parts = vec![value.to_owned(), credentials.to_owned()];
    let words = credentials.split([' ', ',', ';', '=', '"']);
    let words = words.filter(|word| word.len() >= PART_BYTES_MIN);
    parts.extend(words.map(str::to_owned));
    if scheme.eq_ignore_ascii_case("basic")
        && let Ok(pair) = BASE64_STANDARD.decode(credentials)
        && let Some((user, password)) = String::from_utf8_lossy(&pair).split_once(':')
    {
        parts.push(password.to_owned());
        // Some services take their key as the user. Beside a real password, the user is an id that responses need.
        if password.len() < PART_BYTES_MIN && user.len() >= PART_BYTES_MIN {
            parts.push(user.to_owned());
        }
    }
    parts.retain(|part| part.len() >= VALUE_BYTES_MIN);
    parts
}

fn mask(response: &mut HttpResponse, secret: &str) {
    for (_, value) in &mut response.headers {
        if value.contains(secret) {
            *value = value.replace(secret, &"*".repeat(secret.len()));
        }
    }
    let (mut rest, secret) = (&mut response.body[..], secret.as_bytes());
    while let Some(at) = rest
        .windows(secret.len())
        .position(|it| it[0] == secret[0] && it == secret)
    {
        rest[at..at + secret.len()].fill(b'*');
        rest = &mut rest[at + secret.len()..];
    }
    // The endpoint's limit can cut the body in the middle of a secret.
    let mut lengths = (VALUE_BYTES_MIN..secret.len()).rev();
    if response.truncated
        && let Some(length) = lengths.find(|&it| rest.ends_with(&secret[..it]))
    {
        let start = rest.len() - length;
        rest[start..].fill(b'*');
    }
}

fn read<T>(
    directory: &Path,
    name: &str,
    parse: impl FnOnce(&str) -> Result<T, String>,
) -> Result<T, String> {
    let parsed = read_secret(directory, name).and_then(|text| parse(&text));
    parsed.map_err(|why| {
        let name = shown(name);
        format!(
            "the file '{name}' in the leader's --endpoint-secrets directory cannot be used: {why}"
        )
    })
}

/// The text of a file in a directory of secrets.
///
/// Links are followed: Kubernetes makes them, and only the node's own operator can.
pub fn read_secret(directory: &Path, name: &str) -> Result<String, String> {
    if !is_file_name(name) {
        return Err("its name is not a plain one".into());
    }
    let path = directory.join(name);
    // Opening a named pipe would wait for ever.
    if path.metadata().is_ok_and(|found| !found.is_file()) {
        return Err("it is not a regular file".into());
    }
    let bytes = hostd_files::read(&path, FILE_BYTES_MAX).map_err(|error| error.to_string())?;
    decode(&bytes).map_err(|error| error.to_string())
}

/// A value for an HTTP header, which cannot begin or end with white space (RFC 9110, section 5.5).
fn one_line(text: &str) -> Result<String, String> {
    let value = text.trim();
    if value.is_empty()
        || !value
            .bytes()
            .all(|byte| matches!(byte, b'\t' | b' '..=b'~'))
    {
        return Err("it needs the value alone, as one line of printable ASCII".into());
    }
    Ok(value.to_owned())
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    fn value(directory: &Path, file: &str) -> Result<String, String> {
        let endpoint = Endpoint {
            secret_headers: vec![("authorization".into(), file.into())],
            ..Endpoint::new("hook", Vec::new())
        };
        Ok(
            Secrets::read(directory, &endpoint, &EndpointOptions::default())?
                .headers
                .remove(0)
                .1,
        )
    }

    #[test]
    fn files_work_as_people_and_kubernetes_save_them() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        fs::create_dir(directory.join("..2026")).unwrap();
        symlink("..2026", directory.join("..data")).unwrap();
        symlink("..data/token", directory.join("token")).unwrap();
        for text in ["Bearer a", "Bearer a\n", "\u{feff}Bearer a\r\n\r\n"] {
            fs::write(directory.join("..2026/token"), text).unwrap();
            assert_eq!(value(directory, "token").unwrap(), "Bearer a");
        }
    }

    #[test]
    fn a_response_loses_what_it_repeats_of_a_secret_header() {
        const KEY: &str = "sk/0123456789+abcdef";
        let basic = |pair: String| format!("Basic {}", BASE64_STANDARD.encode(pair));
        let (bearer, account) = (format!("Bearer {KEY}"), "account-0123456789");
        // Brackets mark what is masked.
        for (value, marked, truncated) in [
            (&*bearer, format!("[{bearer}], [{KEY}], Bearer sk"), false),
            (&bearer, r"[sk\/0123456789+abcdef]".into(), false),
            (&bearer, "?key=[sk%2F0123456789%2Babcdef]".into(), false),
            (&bearer, "[sk/0123456]".into(), true),
            ("Token hunter22", "no [hunter22]".into(), false),
            ("v2", "v2".into(), false),
            (&format!("a=1; b={KEY}"), format!("a=1 [{KEY}]"), false),
            (&basic(format!("{KEY}:")), format!("[{KEY}]"), false),
            (
                &basic(format!("{account}:{KEY}")),
                format!("{account} [{KEY}]"),
                false,
            ),
        ] {
            let secrets = Secrets {
                masked: masked_texts(&[("x-key".into(), value.into())], None),
                ..Secrets::default()
            };
            let mut response = HttpResponse {
                status: 401,
                headers: Vec::new(),
                body: marked.replace(['[', ']'], "").into_bytes().into(),
                truncated,
            };
            secrets.mask(&mut response, None);
            let pieces = marked.split(['[', ']']).enumerate();
            let expected = pieces.map(|(at, piece)| match at % 2 {
                0 => piece.to_owned(),
                _ => "*".repeat(piece.len()),
            });
            let body = String::from_utf8_lossy(&response.body);
            assert_eq!(body, expected.collect::<String>(), "{marked}");
        }
    }

    #[test]
    fn an_unusable_file_is_named_and_not_quoted() {
        let parent = tempfile::tempdir().unwrap();
        let directory = parent.path().join("secrets");
        fs::create_dir_all(directory.join("folder")).unwrap();
        fs::write(parent.path().join("outside"), "hunter2").unwrap();
        fs::write(directory.join("lines"), "hunter2\nx-other: 1").unwrap();
        fs::write(directory.join("empty"), "\n").unwrap();
        fs::write(directory.join("large"), "hunter2".repeat(10_000)).unwrap();
        for file in ["missing", "folder", "lines", "empty", "large", "../outside"] {
            let error = value(&directory, file).unwrap_err();
            assert!(
                error.contains(file) && !error.contains("hunter2"),
                "{error}"
            );
        }
    }
}
