//! The directory of a new cluster's only node, which a restore fills. It must not know where the data comes from.

use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use hostd_backup::{
    OUTBOX_PAUSED, Restoration, Survivor, UNFINISHED_RESTORE_FILE, WHAT_RETURNS, announce_restore,
};
use hostd_machine::Engine;
use hostd_protocol::{DEFAULT_ADDRESS, NodeId, hex};
use rustix::fs::OFlags;
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

use crate::args::{Format, Global, member_address, node_id};
use crate::exit::Exit;
use crate::exit::stop;
use crate::output;

const LOCK_FILE: &str = "lock";

#[derive(Debug, clap::Args)]
pub(crate) struct NewNode {
    /// Data directory to write to; DIR/node-N must be empty
    #[arg(long, value_name = "DIR")]
    pub(super) data: PathBuf,
    /// Number of the node
    #[arg(long, value_name = "ID", default_value = "1", value_parser = node_id)]
    node: NodeId,
    /// host:port at which others reach the node; hostd updates it when it starts
    #[arg(long, value_name = "ADDR", default_value = DEFAULT_ADDRESS, value_parser = member_address)]
    advertise: String,
    #[arg(skip)]
    pub(super) is_clone: bool,
}

impl NewNode {
    /// Lets `fill` write the node's files. Returns the new cluster's identity too. After an error or a signal, the files
    /// are removed, and a mark stays that keeps hostd from starting without them.
    pub(crate) async fn restore<T: Send + 'static>(
        &self,
        fill: impl FnOnce(&Path, Engine, &Restoration) -> Result<T, Exit> + Send + 'static,
    ) -> Result<(String, T), Exit> {
        let random = || getrandom::u64().map_err(io::Error::other);
        let mut restoration = Restoration {
            node: self.node,
            address: self.advertise.clone(),
            cluster: hex(&random()?.to_le_bytes()),
            incarnation: random()?,
        };
        if self.is_clone {
            restoration = restoration.for_clone();
        }
        let engine = Engine::new(hostd_machine::FEATURES)
            .map_err(|fault| Exit::Failed(fault.to_string()))?;
        let engine = engine.with_user_cache();
        let stopped = stop::stopped()?;
        let directory = self.data.join(format!("node-{}", self.node));
        let made: Vec<_> = directory
            .ancestors()
            .take_while(|it| !it.exists())
            .collect();
        let is_new = !self.data.exists();
        self.remove_if_unused(&directory, &engine)?;
        let _lock = lock(&directory)?;
        announce_restore(&directory)?;
        let path = directory.clone();
        let filled = spawn_blocking(move || {
            fill(&path, engine, &restoration).map(|it| (restoration.cluster, it))
        });
        let restored = tokio::select! {
            biased;
            filled = filled => filled.map_err(io::Error::other)?,
            () = stopped => {
                // The thread goes on until the process ends. Once its files are renamed, it cannot make a node of them.
                let abandoned = directory.join("abandoned");
                let _ = fs::rename(directory.join("restoring"), &abandoned);
                let _ = fs::remove_dir_all(abandoned);
                return Err(Exit::Failed("the restore was interrupted; run the command again".into()));
            }
        };
        // No service has used a new --data. A signal differs: when the machine shuts down, nobody reads the error.
        if restored.is_err() && is_new {
            let _ = fs::remove_file(directory.join(UNFINISHED_RESTORE_FILE));
            let _ = fs::remove_file(directory.join(LOCK_FILE));
            let _ = made.into_iter().try_for_each(fs::remove_dir);
        }
        restored
    }

    /// Removes the files of a node that has only waited for its cluster: it has never listed members, and its log and state are
    /// empty.
    fn remove_if_unused(&self, directory: &Path, engine: &Engine) -> Result<(), Exit> {
        if !directory.join(LOCK_FILE).exists() || directory.join("members").exists() {
            return Ok(());
        }
        let _lock = lock(directory)?;
        if Survivor::is_empty(directory, self.node, Arc::new(engine.clone())) {
            // Renamed first, so that an interruption leaves no part of it in place.
            let unused = directory.with_extension("unused");
            let _ = fs::remove_dir_all(&unused);
            fs::rename(directory, &unused)?;
            fs::remove_dir_all(unused)?;
        }
        Ok(())
    }

    /// Prints the result and the next command. The JSON also gets the fields of `more`.
    pub(crate) fn report(
        &self,
        global: &Global,
        cluster: &str,
        index: u64,
        is_outbox_paused: bool,
        mut more: Value,
    ) -> io::Result<()> {
        let (data, node) = (self.data.to_string_lossy(), self.node);
        if !self.is_clone {
            output::note(&format!("note: {WHAT_RETURNS}"));
        }
        if global.output == Format::Json {
            more["data"] = json!(data);
            more["node"] = json!(node);
            more["cluster"] = json!(cluster);
            more["index"] = json!(index);
            more["outbox_paused"] = json!(is_outbox_paused);
            return output::json(&more);
        }
        let data = shlex::try_quote(&data).map_err(io::Error::other)?;
        output::line(&if self.is_clone {
            format!(
                "cloned as cluster {cluster} at entry {index}, with certificates of its own and no logins\n\
                 start it at a free address, and without production's --backup-to: hostd -n {node} -d {data} -a HOST:PORT"
            )
        } else {
            let next = match std::env::var_os("HOSTD_PEERS") {
                Some(_) => "start all nodes as before".to_owned(),
                None => format!("start it with: hostd -n {node} -d {data}"),
            };
            format!("restored as cluster {cluster} at entry {index}; {next}")
        })?;
        if is_outbox_paused {
            output::line(OUTBOX_PAUSED)?;
        }
        Ok(())
    }
}

/// Makes a node's directory, and keeps hostd out of it until the file is dropped.
fn lock(directory: &Path) -> Result<fs::File, Exit> {
    let mut options = OpenOptions::new();
    options.create(true).truncate(false).write(true);
    // A link would make root create its target, anywhere.
    options.custom_flags(OFlags::NOFOLLOW.bits().cast_signed());
    let lock = hostd_files::create_private(directory)
        .and_then(|()| hostd_files::open(&directory.join(LOCK_FILE), &options))
        .map_err(|error| {
            io::Error::other(format!(
                "cannot write to {}: {error}; restore to another --data",
                directory.display()
            ))
        })?;
    if lock.try_lock().is_err() {
        return Err(Exit::invalid(format!(
            "{} is in use by hostd; restore to another --data",
            directory.display()
        )));
    }
    Ok(lock)
}
