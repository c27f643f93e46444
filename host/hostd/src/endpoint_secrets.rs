//! Checks `--endpoint-secrets`. A remote administrator can have any file in that directory sent to any URL, so none of the
//! node's own files may be there. It must not know endpoints.

use std::path::{Path, PathBuf};

use crate::config::{ConfigError, NodeConfig, Pki};
use crate::data_dir;

const FLAG: &str = "--endpoint-secrets";

/// Refuses a directory that is or contains the node's data or keys.
pub(crate) fn check(config: &NodeConfig) -> Result<(), ConfigError> {
    let Some(secrets) = &config.plugins.endpoint_secrets else {
        return Ok(());
    };
    check_apart(secrets, own_files(config))?;
    if secrets.is_file() {
        let detail = "this is a file; name the directory that has the files of the endpoints";
        return Err(ConfigError::flag(FLAG, detail));
    }
    if let Err(error) = secrets.metadata() {
        let directory = secrets.display();
        tracing::warn!(%directory, %error, "{FLAG}: endpoints with secrets wait until the directory can be read");
    }
    Ok(())
}

/// Refuses a directory that is or contains one of these paths, each with its flag.
pub(crate) fn check_apart(
    secrets: &Path,
    paths: impl IntoIterator<Item = (&'static str, Option<impl AsRef<Path>>)>,
) -> Result<(), ConfigError> {
    match first_inside(secrets, paths) {
        None => Ok(()),
        Some(flag) => Err(ConfigError::flag(
            FLAG,
            format!(
                "{} has files of {flag}, which an administrator could have sent to any URL; use a directory that has \
                 only the secrets of endpoints",
                secrets.display()
            ),
        )),
    }
}

/// The node's data and keys, each with its flag.
pub(crate) fn own_files(config: &NodeConfig) -> [(&'static str, Option<PathBuf>); 3] {
    let node = data_dir::of_node(&config.data, config.node_id);
    let keys = match &config.tls.pki {
        Pki::Directory(directory) => ("--pki", Some(directory.clone())),
        Pki::Files { key, .. } => ("--key", Some(key.clone())),
    };
    let public = config.tls.client_certificate.as_ref();
    let public = ("--tls-key", public.map(|files| files.key.clone()));
    [("--data", Some(node)), keys, public]
}

/// The flag of the first path that a directory is or contains.
pub(crate) fn first_inside(
    secrets: &Path,
    paths: impl IntoIterator<Item = (&'static str, Option<impl AsRef<Path>>)>,
) -> Option<&'static str> {
    let directory = resolved(secrets);
    // A link in the directory is as good as the file that it leads to.
    let is_inside = |path: &Path| {
        let mut places = [Some(path), path.parent()].into_iter().flatten();
        places.any(|place| resolved(place).starts_with(&directory))
    };
    let mut paths = paths.into_iter();
    paths.find_map(|(flag, path)| is_inside(path?.as_ref()).then_some(flag))
}

/// An absolute path without links, also if its end does not exist yet.
fn resolved(path: &Path) -> PathBuf {
    let path = std::path::absolute(Path::new(".").join(path)).unwrap_or_else(|_| path.to_owned());
    let real = path.ancestors().find_map(|existing| {
        let rest = path.strip_prefix(existing).ok()?;
        Some(existing.canonicalize().ok()?.join(rest))
    });
    real.unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_directory_must_not_have_data_or_keys() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        std::fs::create_dir(root.join("keys")).unwrap();
        std::os::unix::fs::symlink("keys", root.join("link")).unwrap();
        let checked = |secrets: &str| {
            let mut config = NodeConfig::new(root.join("data"));
            config.tls.pki = Pki::Directory(root.join("keys"));
            config.plugins.endpoint_secrets = Some(root.join(secrets));
            check(&config)
        };
        for refused in [".", "data", "data/node-1", "keys", "link", "keys/.."] {
            let error = checked(refused).unwrap_err().to_string();
            assert!(error.starts_with(FLAG), "{refused}: {error}");
        }
        for accepted in ["secrets", "data/secrets", "keys-of-endpoints"] {
            assert!(checked(accepted).is_ok(), "{accepted}");
        }
    }
}
