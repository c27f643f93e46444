//! The directory of `--webhook-secrets`. It must not know what its files mean.

use std::path::Path;
use std::sync::Arc;

use hostd_replica::WriterMode;

use crate::config::{ConfigError, NodeConfig};
use crate::endpoint_secrets::{check_apart, first_inside, own_files};

const FLAG: &str = "--webhook-secrets";

/// Reads the files. Cloning is cheap.
#[derive(Clone)]
pub(crate) struct WebhookSecrets {
    directory: Option<Arc<Path>>,
    mode: WriterMode,
}

impl WebhookSecrets {
    pub(crate) fn new(config: &NodeConfig, mode: WriterMode) -> Self {
        let directory = config.plugins.webhook_secrets.as_deref().map(Arc::from);
        Self { directory, mode }
    }

    /// The text of a file as it is now. An error quotes neither that nor the directory.
    pub(crate) async fn read(&self, name: &str) -> Result<String, String> {
        let (directory, name) = (self.directory.clone(), name.to_owned());
        let directory = directory.ok_or("start each node with --webhook-secrets DIR")?;
        let read = move || hostd_outbox::read_secret(&directory, &name);
        self.mode.beside(read).await.ok_or("it was not read")?
    }
}

/// Refuses a directory that has other files of the node, or whose files endpoints could send.
pub(crate) fn check(config: &NodeConfig) -> Result<(), ConfigError> {
    let Some(secrets) = config.plugins.webhook_secrets.as_deref() else {
        return Ok(());
    };
    if secrets.to_string_lossy().trim().is_empty() || secrets.is_file() {
        let detail = "name a directory, which has a file for each secret that plugins declare";
        return Err(ConfigError::flag(FLAG, detail));
    }
    check_without(secrets, own_files(config))?;
    if let Some(endpoints) = &config.plugins.endpoint_secrets {
        check_apart(endpoints, [(FLAG, Some(secrets))])?;
    }
    if let Err(error) = secrets.metadata() {
        let directory = secrets.display();
        tracing::warn!(%directory, %error, "{FLAG}: signed routes answer 503 until the directory can be read");
    }
    Ok(())
}

/// Refuses a directory that is or contains one of these paths, each with its flag.
pub(crate) fn check_without(
    secrets: &Path,
    paths: impl IntoIterator<Item = (&'static str, Option<impl AsRef<Path>>)>,
) -> Result<(), ConfigError> {
    let Some(flag) = first_inside(secrets, paths) else {
        return Ok(());
    };
    let detail = format!(
        "'{}' has files of {flag}, which a plugin could name as its secret; use a directory that has only the secrets of \
         webhooks",
        secrets.display()
    );
    Err(ConfigError::flag(FLAG, detail))
}
