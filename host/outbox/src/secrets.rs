//! Reads an endpoint's files in the node's directory of secrets. No error quotes their content.

use std::path::{Path, PathBuf};

use hostd_protocol::outbox::{
    Endpoint, EndpointOptions, Header, HttpResponse, is_file_name, shown,
};
use hostd_protocol::text::decode;

use crate::signature::Signer;
use crate::url::SecretUrls;

/// Size of a file.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// Shorter parts of a URL are not masked: they are versions and names, which a response can have for other reasons.
const MASKED_BYTES_MIN: usize = 16;

/// What an endpoint's files have. It has no `Debug`.
#[derive(Default)]
pub(crate) struct Secrets {
    pub(crate) headers: Vec<Header>,
    pub(crate) signer: Option<Signer>,
    /// In PEM, with its key.
    pub(crate) client_certificate: Option<String>,
    pub(crate) urls: Option<SecretUrls>,
    pub(crate) oauth_secret: Option<String>,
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
        Ok(Self {
            headers: headers.collect::<Result<_, String>>()?,
            signer: signer.transpose()?,
            client_certificate: certificate.transpose()?,
            urls: urls.transpose()?,
            oauth_secret: oauth_secret.transpose()?,
        })
    }
}

/// Overwrites a secret with `*` where a response repeats it, as redirects and error pages do. Responses are logged.
pub(crate) fn mask(response: &mut HttpResponse, secret: &str) {
    if secret.len() < MASKED_BYTES_MIN {
        return;
    }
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
