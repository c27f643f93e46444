//! Runs `provider.mjs`.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{WAIT_TIMEOUT, wait_for};

use crate::support::http::{ask, get};
use crate::support::npm;

/// Installs the provider below `directory`, and returns where.
pub(super) fn install(directory: &Path) -> Result<PathBuf> {
    npm::install("end_users", "provider.mjs", directory)
}

/// An OpenID provider, until it is dropped.
pub(super) struct Provider {
    process: Child,
    address: String,
}

impl Provider {
    /// Starts the one that [`install`] has put into `directory`.
    pub(super) fn start(directory: &Path, address: SocketAddr) -> Result<Self> {
        let process = Command::new("node")
            .args(["provider.mjs", &address.port().to_string()])
            .current_dir(directory)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()?;
        let address = address.to_string();
        let provider = Self { process, address };
        wait_for("the provider answers", WAIT_TIMEOUT, || {
            get(&provider.address, "/jwks").is_ok()
        })?;
        Ok(provider)
    }

    /// A token from its token endpoint. `resource` is `AUDIENCE:ALGORITHM:SECONDS`.
    pub(super) fn token(&self, user: &str, resource: &str) -> Result<String> {
        let headers = [("Content-Type", "application/x-www-form-urlencoded")];
        let form = format!(
            "grant_type=client_credentials&client_id={user}&client_secret=secret&resource=urn:{resource}"
        );
        let answer = ask(&self.address, "POST", "/token", &headers, form.as_bytes())?;
        let token = answer.json()?["access_token"].as_str().map(str::to_owned);
        token.with_context(|| answer.text())
    }

    /// Replaces all its keys.
    pub(super) fn rotate(&self) -> Result<()> {
        ensure!(ask(&self.address, "POST", "/rotate", &[], b"")?.status == 200);
        Ok(())
    }
}

impl Drop for Provider {
    fn drop(&mut self) {
        drop(self.process.kill());
        drop(self.process.wait());
    }
}
