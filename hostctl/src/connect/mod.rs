//! Connects to the cluster that the global options name.

pub(crate) mod schemas;

use hostd_client::{Builder, Client};
use hostd_pki::Credentials;

use crate::args::Global;
use crate::exit::Exit;
use crate::output;

/// Loads the certificates that the options name, and prints warnings about them.
pub(crate) fn credentials(global: &Global) -> Result<Credentials, Exit> {
    let loaded = match (&global.ca, &global.cert, &global.key) {
        (Some(ca), Some(cert), Some(key)) => Credentials::load(ca, cert, key),
        // The parser accepts all three or none.
        _ => Credentials::from_dir_client(&global.pki, &global.identity),
    };
    let credentials = loaded.map_err(Exit::Credentials)?;
    for warning in credentials.warnings() {
        output::warn(warning);
    }
    Ok(credentials)
}

/// A client with the settings of the options.
pub(crate) fn builder(global: &Global) -> Result<Builder, Exit> {
    Ok(builder_with(global, credentials(global)?))
}

/// As [`builder`], with certificates that are loaded already.
pub(crate) fn builder_with(global: &Global, credentials: Credentials) -> Builder {
    Client::builder()
        .credentials(credentials)
        .servers(global.servers.iter().flatten())
        .timeout(global.timeout)
}

/// A client for one request.
pub(crate) async fn one_shot(global: &Global) -> Result<Client, Exit> {
    Ok(builder(global)?.one_shot().connect().await?)
}

/// Makes requests with a [`one_shot`] client, and closes it also after an error.
pub(crate) async fn with<T>(
    global: &Global,
    requests: impl AsyncFnOnce(&Client) -> Result<T, Exit>,
) -> Result<T, Exit> {
    let client = one_shot(global).await?;
    let done = Box::pin(requests(&client)).await;
    client.close().await;
    done
}
