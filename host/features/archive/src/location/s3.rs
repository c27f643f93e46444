//! The store for a bucket of S3, or of a server with the same API.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::{fmt, iter};

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use hyper::HeaderMap;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::prefix::PrefixStore;
use object_store::{ClientOptions, ObjectStore, ObjectStoreExt as _, RetryConfig};
use rustls::RootCertStore;

use super::bucket::{Bucket, Endpoint, SET_KEYS, is_name};
use super::http::{Http, trusted_roots};
use super::requests::{Access, Requests};
use crate::store::{Pending, Store, Visitor};

pub(super) struct S3 {
    location: String,
    access: Access,
    objects: Arc<dyn ObjectStore>,
    /// The same, with a header that only uploads may have.
    uploads: Arc<dyn ObjectStore>,
    requests: Arc<Requests>,
}

/// The environment.
type Variables = BTreeMap<String, String>;

impl S3 {
    pub(super) fn open(bucket: &Bucket, access: Access, variables: Variables) -> io::Result<Self> {
        let settings = settings(bucket, variables)
            .map_err(|text| io::Error::new(ErrorKind::InvalidInput, text))?;
        // Amazon documents this header as required with Object Lock, and `object_store` sends only the checksum itself.
        let mut headers = HeaderMap::new();
        if let Some(name) = settings.get_config_value(&AmazonS3ConfigKey::Checksum) {
            let name = name
                .to_ascii_uppercase()
                .parse()
                .map_err(io::Error::other)?;
            headers.insert("x-amz-sdk-checksum-algorithm", name);
        }
        let options = ClientOptions::new().with_default_headers(headers);
        let uploads = settings
            .clone()
            .with_client_options(options)
            .build()
            .map_err(cause)?;
        let objects = settings.build().map_err(cause)?;
        Ok(Self {
            location: bucket.to_string(),
            access,
            objects: Arc::new(PrefixStore::new(objects, bucket.prefix.clone())),
            uploads: Arc::new(PrefixStore::new(uploads, bucket.prefix.clone())),
            requests: Requests::new()?,
        })
    }
}

/// The URL's options take precedence over the variables.
fn settings(bucket: &Bucket, mut variables: Variables) -> Result<AmazonS3Builder, String> {
    variables.retain(|name, value| name.starts_with("AWS_") && !value.trim().is_empty());
    // A value that comes from a file often ends with a line break.
    let variable = |name: &str| variables.get(name).map(|value| value.trim());
    let keys = variable("AWS_ACCESS_KEY_ID").and(variable("AWS_SECRET_ACCESS_KEY"));
    // Without keys, `object_store` asks the cloud's metadata address.
    if keys.is_none() && !bucket.uses_role {
        return Err(format!(
            "there are no keys for S3; {SET_KEYS}, or add ?credentials=role to the URL for the role of this instance or container"
        ));
    }
    // `object_store` takes each of these sources before the instance's, but only if it is complete.
    let has_other_source = keys
        .or(variable("AWS_WEB_IDENTITY_TOKEN_FILE").and(variable("AWS_ROLE_ARN")))
        .or(variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"))
        .or(variable("AWS_CONTAINER_CREDENTIALS_FULL_URI")
            .and(variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")))
        .is_some();
    if !has_other_source
        && variable("AWS_EC2_METADATA_DISABLED").is_some_and(|it| it.eq_ignore_ascii_case("true"))
    {
        return Err(format!(
            "AWS_EC2_METADATA_DISABLED forbids the role of this instance, and there is no other; unset it, or {SET_KEYS}"
        ));
    }
    let mut builder = AmazonS3Builder::new();
    // A bucket with Object Lock refuses uploads without a checksum. The variable is that of Amazon's own tools.
    let checksums = variable("AWS_REQUEST_CHECKSUM_CALCULATION");
    if !checksums.is_some_and(|it| it.eq_ignore_ascii_case("when_required")) {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    for (name, value) in &variables {
        if let Ok(key) = name.to_ascii_lowercase().parse() {
            builder = builder.with_config(key, value.trim());
        }
    }
    if let Some(region) = &bucket.region {
        builder = builder.with_region(region);
    }
    let region = builder.get_config_value(&AmazonS3ConfigKey::Region);
    if region.is_some_and(|region| !is_name(&region)) {
        return Err("AWS_REGION is not the name of a region, such as eu-west-1".into());
    }
    let mut endpoint = bucket.endpoint.clone();
    for name in ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"] {
        if let (None, Some(url)) = (&endpoint, variable(name)) {
            let parsed = url.parse::<Endpoint>();
            endpoint = Some(parsed.map_err(|error| format!("{name}: {error}"))?);
        }
    }
    if let Some(Endpoint {
        url,
        has_tls,
        is_loopback,
    }) = &endpoint
    {
        let allowed = variable("AWS_ALLOW_HTTP").map(str::to_ascii_lowercase);
        if !has_tls
            && !is_loopback
            && !matches!(allowed.as_deref(), Some("true" | "1" | "yes" | "on"))
        {
            return Err(format!(
                "{url} has no TLS; use https://, or set AWS_ALLOW_HTTP=true"
            ));
        }
        builder = builder.with_config(AmazonS3ConfigKey::S3Endpoint, url);
    }
    let roots = if bucket.uses_role || endpoint.is_none_or(|it| it.has_tls) {
        trusted_roots(variable("AWS_CA_BUNDLE"))?
    } else {
        RootCertStore::empty()
    };
    // `Http` retries. `object_store` would log each attempt, for as long as the server is down.
    let retry = RetryConfig {
        max_retries: 0,
        ..RetryConfig::default()
    };
    Ok(builder
        .with_bucket_name(&bucket.name)
        .with_retry(retry)
        .with_http_connector(Http::new(roots)))
}

/// The innermost error, in one line. It is [`ErrorKind::NotFound`] only if the bucket exists and the object does not.
fn cause(error: object_store::Error) -> io::Error {
    let outermost: &(dyn Error + 'static) = &error;
    let causes = iter::successors(Some(outermost), |&error| error.source());
    let cause = causes.last().unwrap_or(outermost);
    let kind = match cause.downcast_ref::<io::Error>() {
        // An error of the system is about a local file, such as a role's token.
        Some(error) if error.raw_os_error().is_none() => error.kind(),
        _ => ErrorKind::Other,
    };
    let text = cause.to_string().replace(char::is_control, " ");
    io::Error::new(kind, &text[..text.floor_char_boundary(700)])
}

fn if_found<T>(result: object_store::Result<T>) -> io::Result<Option<T>> {
    match result.map_err(cause) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

impl fmt::Display for S3 {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.location)
    }
}

impl Store for S3 {
    fn put(&self, path: String, bytes: Bytes) -> Pending<()> {
        let (objects, access) = (Arc::clone(&self.uploads), self.access);
        self.requests.start(async move {
            access.check_write()?;
            let stored = objects.put(&path.into(), bytes.into()).await;
            stored.map(drop).map_err(cause)
        })
    }

    fn get(&self, path: String) -> Pending<Option<Bytes>> {
        let objects = Arc::clone(&self.objects);
        let get = async move { objects.get(&path.into()).await?.bytes().await };
        self.requests.start(async { if_found(get.await) })
    }

    fn delete(&self, paths: Vec<String>) -> Pending<()> {
        let (objects, access) = (Arc::clone(&self.objects), self.access);
        let paths = stream::iter(paths).map(|path| Ok(path.into())).boxed();
        self.requests.start(async move {
            access.check_write()?;
            let mut results = objects.delete_stream(paths);
            while let Some(deleted) = results.next().await {
                if_found(deleted)?;
            }
            Ok(())
        })
    }

    fn list(&self, folder: String, after: Option<String>, mut visit: Visitor) -> Pending<()> {
        let objects = Arc::clone(&self.objects);
        self.requests.start(async move {
            let mut listing = match after {
                Some(after) => objects.list_with_offset(Some(&folder.into()), &after.into()),
                None => objects.list(Some(&folder.into())),
            };
            while let Some(object) = listing.try_next().await.map_err(cause)? {
                visit(object.location.as_ref(), object.size);
            }
            Ok(())
        })
    }

    fn folders(&self) -> Pending<Vec<String>> {
        let objects = Arc::clone(&self.objects);
        self.requests.start(async move {
            let top = objects.list_with_delimiter(None).await.map_err(cause)?;
            Ok(top.common_prefixes.into_iter().map(String::from).collect())
        })
    }
}
