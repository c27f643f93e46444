//! Builds the author's plugin, and notices when its files change.

use std::path::{Path, PathBuf};
use std::time::Duration;

use hostd_machine::Plugin;
use hostd_plugin_build::{Language, Options};
use hostd_protocol::Limits;
use hostd_protocol::text::one_line;
use notify::{EventKind, RecursiveMode, Watcher as _};
use tokio::sync::mpsc;

use crate::config::ConfigError;
use crate::start_error::StartError;

/// The build begins after this time without further changes: an editor writes several files.
const QUIET: Duration = Duration::from_millis(150);

/// Directories of a plugin that contain no sources.
const OTHERS: [&str; 3] = ["target", "node_modules", ".git"];

/// A plugin's directory, or a component.
#[derive(Clone)]
pub(super) struct Source {
    path: PathBuf,
    /// `None` for a component.
    language: Option<Language>,
}

impl Source {
    pub(super) fn new(path: &Path) -> Result<Self, ConfigError> {
        // A directory comes before a shipped plugin of the same name.
        let path = if path.exists() {
            path.to_owned()
        } else {
            hostd_install::plugin_file(path).map_err(|error| ConfigError::plugin(path, error))?
        };
        let path = path
            .canonicalize()
            .map_err(|error| ConfigError::plugin(&path, error))?;
        let language = path.is_dir().then(|| Language::of(&path)).transpose();
        let language = language
            .map_err(|error| ConfigError::plugin(&path, format!("the directory {error}")))?;
        Ok(Self { path, language })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// The component. A directory is built first.
    pub(super) fn build(&self) -> Result<Vec<u8>, String> {
        if let Some(language) = self.language {
            let options = Options {
                locked: false,
                verbose: true,
                ..Options::default()
            };
            let built = language.build(&self.path, &options);
            return built.map_err(|error| format!("{error:#}"));
        }
        let limit = Limits::default().component_bytes_max;
        let file = hostd_files::read(&self.path, limit).map_err(|error| error.to_string())?;
        // On one line, also if it quotes a name of the component with line breaks.
        Plugin::component_bytes(&file).map_err(|error| one_line(&error.to_string()).into_owned())
    }

    /// Whether a file belongs to this source.
    fn has(&self, file: &Path) -> bool {
        let Ok(inside) = file.strip_prefix(&self.path) else {
            return false;
        };
        let first = inside.components().next();
        !first.is_some_and(|first| OTHERS.iter().any(|other| first.as_os_str() == *other))
    }
}

/// Reports which source has changed, by its position.
pub(super) struct Changes {
    receiver: mpsc::UnboundedReceiver<usize>,
    _watcher: notify::RecommendedWatcher,
}

pub(super) fn watch(sources: &[Source]) -> Result<Changes, StartError> {
    let (sender, receiver) = mpsc::unbounded_channel();
    let known = sources.to_vec();
    let failed = |error: notify::Error| StartError::Fault(format!("watching for changes: {error}"));
    let mut watcher = notify::recommended_watcher(move |event: notify::Result<notify::Event>| {
        let Ok(event) = event else { return };
        if !matches!(
            event.kind,
            EventKind::Create(_) | EventKind::Modify(_) | EventKind::Remove(_)
        ) {
            return;
        }
        for (at, source) in known.iter().enumerate() {
            if event.paths.iter().any(|path| source.has(path)) {
                // Nobody listens any more when the node stops.
                let _ = sender.send(at);
            }
        }
    })
    .map_err(failed)?;
    for source in sources {
        // A watch on a file ends when the file is replaced, so its directory is watched.
        let (path, mode) = if source.path.is_dir() {
            (source.path.as_path(), RecursiveMode::Recursive)
        } else {
            let parent = source.path.parent().unwrap_or(Path::new("/"));
            (parent, RecursiveMode::NonRecursive)
        };
        watcher.watch(path, mode).map_err(failed)?;
    }
    Ok(Changes {
        receiver,
        _watcher: watcher,
    })
}

impl Changes {
    /// The next source that has changed, once it is quiet.
    pub(super) async fn recv(&mut self) -> Option<usize> {
        let mut at = self.receiver.recv().await?;
        while let Ok(more) = tokio::time::timeout(QUIET, self.receiver.recv()).await {
            at = more?;
        }
        Some(at)
    }
}
