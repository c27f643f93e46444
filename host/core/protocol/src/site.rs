//! A site: the built pages of an application, and the path under which its plugin's routes are served beside them.
//!
//! A [`Site`] only lists files. Their bytes are cut into pieces, which the cluster stores by their digests. So an upload has no
//! state of its own, and a piece that several files or deploys share is sent and stored once.

mod rules;
mod stored;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::codec;
use crate::text::one_line;
pub use rules::{Rules, SPLAT, splat};

/// BLAKE3 of a piece, of a component, or of an encoded [`Site`].
pub type Digest = [u8; 32];

/// Size of each piece of a file but the last. A download holds one piece at a time, so all streams of an HTTP/2 connection stay
/// below its limit of unread bytes.
pub const PIECE_BYTES: usize = 16 << 10;

/// Size of all pieces of one [`SiteChange::Upload`].
pub const UPLOAD_BYTES_MAX: usize = crate::UPLOAD_CHUNK_BYTES;

/// Files of a site.
pub const FILES_MAX: usize = 10_000;

/// Size of all files of a site, with their compressed forms.
pub const BYTES_MAX: u64 = 256 << 20;

/// Size of an encoded [`Site`].
const LIST_BYTES_MAX: usize = 3 << 20;

/// What hostd itself answers on a site's origin, with all that lies below it.
pub const RESERVED: [&str; 6] = [
    "/livez",
    "/readyz",
    "/v1/call",
    "/v1/live",
    "/v1/socket",
    "/v1/watch",
];

/// What a site serves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "stored::Stored", into = "stored::Stored")]
pub struct Site {
    /// The path of the plugin's routes, such as `/api`.
    pub api: String,
    /// The files by their paths, such as `/assets/index.js`.
    pub files: BTreeMap<String, File>,
    /// Its fallback, redirects, headers and content types.
    pub rules: Rules,
}

/// A file of a site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct File {
    /// The value of `Content-Type`.
    pub content_type: String,
    /// Whether its name changes when its content does, so that browsers need not ask again.
    pub is_immutable: bool,
    /// Its bytes.
    pub plain: Content,
    /// The same, compressed with gzip.
    pub gzip: Option<Content>,
    /// The same, compressed with Brotli.
    pub brotli: Option<Content>,
}

/// Some bytes, by their pieces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Content {
    /// Their number.
    pub bytes: u64,
    /// The digests of the pieces, in order.
    pub pieces: Vec<Digest>,
}

/// The step of a deploy that gives a plugin its site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Publication {
    /// The plugin's name.
    pub plugin: String,
    /// The version of the plugin that goes with the site. The site is served from the moment at which that version runs.
    pub component: Digest,
    /// `None` if this version has no site.
    pub site: Option<Site>,
}

/// A change of sites that is no step of a deploy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SiteChange {
    /// Stores pieces. They are deleted unless a deploy uses them soon.
    Upload(Vec<ByteBuf>),
    /// Serves the site that the running version of this plugin had before.
    RollBack(String),
    /// Deletes what is no longer needed. The leader logs it when that is due.
    Sweep,
}

impl SiteChange {
    /// The size of its pieces.
    pub fn size_bytes(&self) -> usize {
        match self {
            Self::Upload(pieces) => pieces.iter().map(|it| it.len()).sum(),
            Self::RollBack(_) | Self::Sweep => 0,
        }
    }
}

impl File {
    /// Its bytes in each form.
    pub fn contents(&self) -> impl Iterator<Item = &Content> {
        [&self.plain]
            .into_iter()
            .chain(&self.gzip)
            .chain(&self.brotli)
    }

    /// Whether a browser shows it as a page.
    pub fn is_page(&self) -> bool {
        self.content_type.starts_with("text/html")
    }
}

impl Site {
    /// A site without files.
    pub fn new(api: impl Into<String>) -> Self {
        Self {
            api: api.into(),
            files: BTreeMap::new(),
            rules: Rules::default(),
        }
    }

    /// The pieces of all files. Some may come several times.
    pub fn pieces(&self) -> impl Iterator<Item = &Digest> {
        let contents = self.files.values().flat_map(File::contents);
        contents.flat_map(|it| &it.pieces)
    }

    /// Checks that it is within the limits, and that each file can be served.
    pub fn check(&self) -> Result<(), String> {
        check_api(&self.api)?;
        let contents = self.files.values().flat_map(File::contents);
        let bytes = contents.fold(0_u64, |sum, it| sum.saturating_add(it.bytes));
        check_size(self.files.len(), bytes)?;
        if codec::encode(self).len() > LIST_BYTES_MAX {
            return Err(
                "the list of its files is larger than 3 MiB; use fewer files, or shorter paths"
                    .into(),
            );
        }
        for (path, file) in &self.files {
            let refuse = |problem: &str| Err(format!("the file {} {problem}", one_line(path)));
            if !is_path(path, |it| !it.is_control() && it != '\\') {
                return refuse("has a name that no URL can have; rename it");
            }
            let mut taken = RESERVED.into_iter().chain([&*self.api]);
            if let Some(taken) = taken.find(|it| below(path, it).is_some()) {
                return refuse(&format!(
                    "cannot be served, because {taken} is the API's; move it"
                ));
            }
            let is_cut =
                |it: &Content| it.bytes.div_ceil(PIECE_BYTES as u64) == it.pieces.len() as u64;
            let is_text = file
                .content_type
                .bytes()
                .all(|it| matches!(it, b' '..=b'~'));
            if !is_text || !file.contents().all(is_cut) {
                return refuse("has a wrong type or size");
            }
        }
        Ok(())
    }
}

/// Checks the number and the size of a site's files.
pub fn check_size(files: usize, bytes: u64) -> Result<(), String> {
    if files > FILES_MAX || bytes > BYTES_MAX {
        return Err(format!(
            "a site has at most {FILES_MAX} files with 256 MiB, compressed copies included; check that `path` is the built folder, \
             and serve large media from elsewhere"
        ));
    }
    Ok(())
}

/// Checks the path of a plugin's routes.
pub fn check_api(api: &str) -> Result<(), String> {
    if api.len() > 128 || !is_path(api, |it| it.is_ascii_alphanumeric() || "-._~".contains(it)) {
        return Err(
            "`api` must be a path such as \"/api\" or \"/api/v2\", without a slash at its end"
                .into(),
        );
    }
    match RESERVED.iter().find(|it| below(api, it).is_some()) {
        Some(taken) => Err(format!(
            "hostd itself answers {taken}; choose another `api`"
        )),
        None => Ok(()),
    }
}

/// The rest of a path that is `folder` or lies below it. It is empty, or begins with a slash.
pub fn below<'a>(path: &'a str, folder: &str) -> Option<&'a str> {
    path.strip_prefix(folder)
        .filter(|rest| rest.is_empty() || rest.starts_with('/'))
}

fn is_path(path: &str, is_allowed: fn(char) -> bool) -> bool {
    let is_segment = |it: &str| !matches!(it, "" | "." | "..") && it.chars().all(is_allowed);
    path.strip_prefix('/')
        .is_some_and(|rest| rest.split('/').all(is_segment))
}
