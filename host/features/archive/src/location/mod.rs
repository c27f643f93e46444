//! Where an archive is, and the stores for a directory and a bucket. It must not know what the objects are.

mod bucket;
mod directory;
mod http;
mod listing;
mod requests;
mod s3;
#[cfg(test)]
mod tests;

use std::path::{self, PathBuf};
use std::str::FromStr;
use std::sync::Arc;
use std::{env, fmt, io};

use self::bucket::Bucket;
use self::directory::Directory;
pub use self::directory::{Mount, is_mount_point};
pub use self::requests::Access;
use self::s3::S3;
use crate::store::Store;

/// A directory, or `s3://BUCKET/PREFIX`. It holds no secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location(Place);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Place {
    /// An absolute path.
    Directory(PathBuf),
    Bucket(Box<Bucket>),
}

impl Location {
    /// Fails only for wrong settings, such as missing keys. It does not touch the place, which may be gone or hang.
    pub fn open(&self, access: Access) -> io::Result<Arc<dyn Store>> {
        self.open_on(access, Vec::new(), false)
    }

    /// As [`Self::open`]. All requests to a directory fail while one of `mounts` is missing. One that `was_there` is not made again.
    pub fn open_on(
        &self,
        access: Access,
        mounts: Vec<Mount>,
        was_there: bool,
    ) -> io::Result<Arc<dyn Store>> {
        Ok(match &self.0 {
            Place::Directory(root) => {
                Arc::new(Directory::open(root.clone(), access, mounts, was_there)?)
            }
            Place::Bucket(bucket) => {
                let variables = env::vars_os().filter_map(|(name, value)| {
                    Some((name.into_string().ok()?, value.into_string().ok()?))
                });
                Arc::new(S3::open(bucket, access, variables.collect())?)
            }
        })
    }

    /// The absolute path, if it is a directory.
    pub fn directory(&self) -> Option<&path::Path> {
        match &self.0 {
            Place::Directory(root) => Some(root),
            Place::Bucket(_) => None,
        }
    }
}

impl FromStr for Location {
    /// It never quotes the text, which may have a password.
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Some(rest) = text.strip_prefix("s3://") {
            return Ok(Self(Place::Bucket(Box::new(rest.parse()?))));
        }
        // `s3:/bucket` and `host:/path` must not become directories on the node's own disk.
        let first = text.split('/').next().unwrap_or(text);
        let is_remote = first.ends_with(':') || first.to_ascii_lowercase().starts_with("s3:");
        if is_remote || text.trim().is_empty() {
            let text = "expected a directory or s3://BUCKET/PREFIX; for a server other than Amazon's, add ?endpoint=URL";
            return Err(text.into());
        }
        if first == "~" {
            return Err("`~` was not expanded; write the whole path".into());
        }
        let root = path::absolute(text).map_err(|error| error.to_string())?;
        Ok(Self(Place::Directory(root.components().collect())))
    }
}

impl fmt::Display for Location {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Place::Directory(root) => root.display().fmt(out),
            Place::Bucket(bucket) => bucket.fmt(out),
        }
    }
}
