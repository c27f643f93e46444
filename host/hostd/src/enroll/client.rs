//! `--token`: a node without a certificate gets one from the cluster that it joins.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use hostd_pki::{CA_FILE, Enrollment, JoinToken, PkiError, certificate_file, node_stem};
use hostd_protocol::codec::{decode, encode};
use hostd_protocol::enroll::ENROLL_BYTES_MAX;
use hostd_protocol::{Enrolled, Failure, FailureCode};
use hostd_quic::SERVER_NAME;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;

use crate::config::{ConfigError, Formation, NodeConfig, Pki};
use crate::start_error::StartError;

/// How long one member may take to answer.
const TIMEOUT: Duration = Duration::from_secs(15);

/// The pause before all members are asked again.
const PAUSE: Duration = Duration::from_secs(1);

/// Why a member gave no certificate.
enum Denied {
    /// It cannot be reached or cannot answer now. Another attempt may succeed.
    ForNow(String),
    /// The cluster refuses this node.
    ForGood(String),
}

/// Gets this node's certificate if it has a token and no certificate. Waits until a member answers.
pub(crate) async fn enroll(config: &NodeConfig) -> Result<(), StartError> {
    let Some(token) = &config.cluster.token else {
        return Ok(());
    };
    let bad = |detail: &str| StartError::Config(ConfigError::flag("--token", detail));
    let Pki::Directory(directory) = &config.tls.pki else {
        return Err(bad(
            "cannot be used with --ca, --cert and --key: the node gets its certificate with the token",
        ));
    };
    let certificate = certificate_file(directory, &node_stem(config.node_id));
    if certificate.exists() && directory.join(CA_FILE).exists() {
        tracing::info!("this node has a certificate, so it ignores --token");
        return Ok(());
    }
    if directory.join(CA_FILE).exists() {
        return Err(bad(&format!(
            "{} has the certificate of an authority, but none of this node: issue one with `hostctl pki issue`, or choose an empty \
             directory with --pki",
            directory.display()
        )));
    }
    let (Formation::Join(members) | Formation::Expect { members, .. }) = &config.cluster.formation
    else {
        return Err(bad("needs --join with the address of a member"));
    };
    let token: JoinToken = token
        .expose()
        .parse()
        .map_err(|error: PkiError| bad(&error.to_string()))?;
    let enrollment = Enrollment::new(token, config.node_id, &config.server_names())?;
    let enrolled = ask_all(members, &enrollment).await?;
    enrollment.accept(directory, &enrolled)?;
    tracing::info!(
        directory = %directory.display(),
        "this node has got its certificate; the token cannot be used again"
    );
    Ok(())
}

async fn ask_all(members: &[String], enrollment: &Enrollment) -> Result<Enrolled, StartError> {
    let mut told = String::new();
    loop {
        let mut reasons = Vec::new();
        for member in members {
            match ask(member, enrollment).await {
                Ok(enrolled) => return Ok(enrolled),
                Err(Denied::ForGood(reason)) => {
                    return Err(StartError::Formation(format!(
                        "{member} gives no certificate: {reason}"
                    )));
                }
                Err(Denied::ForNow(reason)) => reasons.push(format!("{member}: {reason}")),
            }
        }
        let reasons = reasons.join("; ");
        if reasons != told {
            tracing::info!("still waiting for a certificate: {reasons}");
            told = reasons;
        }
        sleep(PAUSE).await;
    }
}

async fn ask(member: &str, enrollment: &Enrollment) -> Result<Enrolled, Denied> {
    let config = enrollment
        .client_config()
        .map_err(|error| Denied::ForGood(error.to_string()))?;
    let connector = TlsConnector::from(Arc::new(config));
    match timeout(TIMEOUT, converse(member, &connector, enrollment)).await {
        Ok(Ok(Ok(enrolled))) => Ok(enrolled),
        Ok(Ok(Err(failure))) => Err(judge(failure)),
        // A server of another CA stays wrong. It has not seen the token.
        Ok(Err(error)) if error.kind() == io::ErrorKind::InvalidData => {
            Err(Denied::ForGood(error.to_string()))
        }
        Ok(Err(error)) => Err(Denied::ForNow(error.to_string())),
        Err(_) => Err(Denied::ForNow("no answer".to_owned())),
    }
}

fn judge(failure: Failure) -> Denied {
    match failure.code {
        FailureCode::NoLeader | FailureCode::NoQuorum | FailureCode::Overloaded => {
            Denied::ForNow(failure.message)
        }
        _ => Denied::ForGood(failure.message),
    }
}

async fn converse(
    member: &str,
    connector: &TlsConnector,
    enrollment: &Enrollment,
) -> io::Result<Result<Enrolled, Failure>> {
    let stream = TcpStream::connect(member).await?;
    let name = ServerName::try_from(SERVER_NAME).map_err(io::Error::other)?;
    let mut stream = connector.connect(name, stream).await?;
    let request = encode(enrollment.request());
    let length = u32::try_from(request.len()).map_err(io::Error::other)?;
    stream.write_all(&length.to_le_bytes()).await?;
    stream.write_all(&request).await?;
    stream.flush().await?;
    let length = stream.read_u32_le().await? as usize;
    if length > ENROLL_BYTES_MAX {
        return Err(io::Error::other("its answer is too long"));
    }
    let mut answer = vec![0; length];
    stream.read_exact(&mut answer).await?;
    decode(&answer).map_err(io::Error::other)
}
