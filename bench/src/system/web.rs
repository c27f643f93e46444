//! The web servers that hostd's HTTP is compared with: hyper alone as the floor, and Node.js in front of PostgreSQL.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use cluster_tests::{Process, free_address};
use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::header::CONTENT_TYPE;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use tokio::net::{TcpListener, TcpStream};

use super::postgres::Postgres;
use super::wire::in_time;
use crate::{paths, tool};

/// A running server with hostd's paths for `transfer` and `balance`.
#[derive(Debug)]
pub(crate) struct WebServer {
    pub(crate) process: Process,
    pub(crate) address: SocketAddr,
    /// Its version and settings, for the notes.
    pub(crate) description: String,
}

impl WebServer {
    /// Starts this program again, to run [`serve_hyper`].
    pub(crate) async fn hyper(dir: &Path) -> Result<Self> {
        let (address, mut command) = (free_address()?, Command::new(std::env::current_exe()?));
        command.arg(format!("--serve-hyper={address}"));
        let description = "it reads each request and answers with a constant balance, on as many threads as serve a node";
        Self::start(command, address, description.to_owned(), dir).await
    }

    /// Starts `bench/node-postgres` with a pool of so many connections.
    pub(crate) async fn nodejs(dir: &Path, postgres: &Postgres, connections: u64) -> Result<Self> {
        let node = tool::find("node", &[]).context("`node` is not on the PATH: install it")?;
        let source = paths::bench().join("node-postgres");
        if !source.join("node_modules/pg").exists() {
            let mut npm = tokio::process::Command::new("npm");
            npm.args(["install", "--no-package-lock", "--no-audit", "--omit=dev"]);
            tool::run(npm.current_dir(&source)).await?;
        }
        let (address, mut command) = (free_address()?, Command::new(&node));
        let numbers = [address.port().into(), serving_threads() as u64, connections];
        command
            .arg(source.join("server.mjs"))
            .args(numbers.map(|it| it.to_string()));
        command.env_clear().envs(postgres.variables());
        let description = format!(
            "node:http of {} and a pg pool of {connections} connections to {}. A transfer is one prepared call of the \
             PL/pgSQL function, which saves three round trips",
            tool::version(&node).await?,
            postgres.version
        );
        Self::start(command, address, description, dir).await
    }

    async fn start(
        mut command: Command,
        address: SocketAddr,
        description: String,
        dir: &Path,
    ) -> Result<Self> {
        let mut process = Process::start("web-server", &mut command, dir)?;
        let listens = async {
            while TcpStream::connect(address).await.is_err() {
                process.check_running()?;
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            anyhow::Ok(())
        };
        in_time(listens).await??;
        Ok(Self {
            process,
            address,
            description,
        })
    }
}

/// A node serves its clients on half of the cores.
fn serving_threads() -> usize {
    std::thread::available_parallelism().map_or(1, |cores| (cores.get() / 2).max(1))
}

/// Serves HTTP/1.1 and HTTP/2 until the process is killed.
pub(crate) fn serve_hyper(address: SocketAddr) -> Result<()> {
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    runtime.worker_threads(serving_threads()).enable_all();
    runtime.build()?.block_on(async {
        let listener = TcpListener::bind(address).await?;
        loop {
            let (stream, _) = listener.accept().await?;
            stream.set_nodelay(true)?;
            let builder = auto::Builder::new(TokioExecutor::new());
            let connection = builder.serve_connection(TokioIo::new(stream), service_fn(answer));
            tokio::spawn(connection.into_owned());
        }
    })
}

async fn answer(request: Request<Incoming>) -> Result<Response<Full<Bytes>>> {
    request.into_body().collect().await?;
    let response = Response::builder().header(CONTENT_TYPE, "application/json");
    Ok(response.body(Full::from("\"1000000000\""))?)
}
