//! Builds the pages of `[site]`, reads and compresses them, and uploads the pieces that the cluster lacks.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use flate2::Compression;
use flate2::write::GzEncoder;
use hostd_client::Client;
use hostd_protocol::site::{Content, Digest, File, PIECE_BYTES, Site, check_size};
use hostd_protocol::text::show_size;
use unicode_normalization::UnicodeNormalization as _;

use crate::exit::Exit;
use crate::output::{self, progress};

/// The only hidden name that is served (RFC 8615).
const WELL_KNOWN: &str = ".well-known";

/// Each deploy compresses all files. Brotli's two higher levels take ten times as long.
const BROTLI_LEVEL: u32 = 9;
const BROTLI_WINDOW_BITS: u32 = 22;

/// The pieces of all files.
#[derive(Default)]
pub(super) struct Pieces(BTreeMap<Digest, Vec<u8>>);

impl Pieces {
    fn add(&mut self, bytes: &[u8]) -> Content {
        let pieces = bytes.chunks(PIECE_BYTES).map(|piece| {
            let digest = *blake3::hash(piece).as_bytes();
            self.0.entry(digest).or_insert_with(|| piece.to_vec());
            digest
        });
        Content {
            bytes: bytes.len() as u64,
            pieces: pieces.collect(),
        }
    }

    pub(super) async fn upload(&self, client: &Client, missing: &[Digest]) -> Result<(), Exit> {
        let pieces = missing.iter().filter_map(|it| self.0.get(it));
        let pieces: Vec<_> = pieces.map(Vec::as_slice).collect();
        let bytes = pieces.iter().map(|it| it.len() as u64).sum();
        if bytes > 0 {
            output::note(&format!("uploading {} of pages", show_size(bytes)));
            let bar = progress::bar(bytes, "uploading {bar:30} {bytes}/{total_bytes}");
            client
                .upload_pieces(&pieces, |bytes| bar.inc(bytes))
                .await?;
        }
        Ok(())
    }
}

/// Runs the site's command, and reads its folder. `component` is the site's plugin.
pub(super) fn build(
    declared: &hostd_app::Site,
    component: &[u8],
    pieces: &mut Pieces,
) -> Result<Site, Exit> {
    let wrong = |problem: String| Exit::invalid(declared.place.error(problem).to_string());
    if let Some((command, directory)) = &declared.build {
        run(command, directory, component).map_err(wrong)?;
    }
    let mut site = declared.without_files();
    let Some(path) = &declared.path else {
        return check(&site).map(|()| site).map_err(wrong);
    };
    let root = path.canonicalize().map_err(|error| {
        wrong(format!(
            "{}; build the pages first, or name the command as `build`",
            unreadable(path, &error)
        ))
    })?;
    let mut folder = Folder {
        above: vec![root.clone()],
        files: Vec::new(),
        bytes: 0,
    };
    folder.list(&root, "").map_err(wrong)?;
    if folder.files.is_empty() {
        return Err(wrong(format!(
            "{} has no files; build the pages first, or leave `path` out",
            path.display()
        )));
    }
    if folder.files.iter().any(|(name, _)| name == "/app.toml") {
        return Err(wrong(format!(
            "{} has an app.toml, so this would publish the project's sources and secrets; name the built folder as `path`",
            path.display()
        )));
    }
    let bundled = bundled_files(&root).map_err(wrong)?;
    for (name, path) in folder.files {
        let mut file =
            read(&path, &name, pieces).map_err(|error| wrong(unreadable(&path, &error)))?;
        if let Some(declared) = site.rules.content_type(&name) {
            declared.clone_into(&mut file.content_type);
        }
        let is_immutable = declared
            .is_immutable(&name)
            .unwrap_or_else(|| bundled.contains(&name))
            && !file.is_page();
        let file = File {
            is_immutable,
            ..file
        };
        // macOS may store `ü` as `u` and a mark. Links that people type have one character, and those that a tool makes have both.
        site.files
            .entry(name.nfc().collect())
            .or_insert_with(|| file.clone());
        site.files.insert(name, file);
    }
    check(&site).map_err(wrong)?;
    Ok(site)
}

/// The files that Vite has named after their content, if it has written its manifest.
fn bundled_files(root: &Path) -> Result<BTreeSet<String>, String> {
    #[derive(Default, serde::Deserialize)]
    #[serde(default)]
    struct Chunk {
        file: String,
        css: Vec<String>,
        assets: Vec<String>,
    }
    let path = root.join(".vite/manifest.json");
    let chunks: BTreeMap<String, Chunk> = match std::fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(BTreeSet::new()),
        Err(error) => return Err(unreadable(&path, &error)),
        Ok(text) => serde_json::from_slice(&text).map_err(|error| {
            format!(
                "{} is no manifest of Vite: {error}; build the pages again",
                path.display()
            )
        })?,
    };
    let files = chunks
        .into_values()
        .flat_map(|it| [it.css, it.assets, vec![it.file]].concat());
    // A project can tell Vite to leave the hash out, which otherwise has eight characters.
    let has_hash = |name: &String| {
        let stem = name.rsplit_once('.').map_or("", |it| it.0);
        matches!(stem.as_bytes().last_chunk::<9>(), Some([b'-', hash @ ..]) if !hash.iter().all(u8::is_ascii_lowercase))
    };
    Ok(files.filter(has_hash).map(|it| format!("/{it}")).collect())
}

/// Checks a site, and that its rules fit its files.
fn check(site: &Site) -> Result<(), String> {
    if let Some((page, _)) = &site.rules.fallback
        && !site.files.contains_key(page)
    {
        return Err(format!(
            "`fallback` is {page}, but the site has no such file; let the build make it"
        ));
    }
    for table in ["redirects", "headers"] {
        if site.files.contains_key(&format!("/_{table}")) {
            output::warn(&format!(
                "the file _{table} has no effect; write its rules into [site.{table}] of app.toml"
            ));
        }
    }
    site.check()
}

/// Standard output is for the plan, so the command writes to standard error.
#[expect(
    clippy::disallowed_methods,
    reason = "the user's own command writes to the user's terminal"
)]
fn run(command: &str, directory: &Path, component: &[u8]) -> Result<(), String> {
    output::note(&format!("building the pages: {command}"));
    // The command can generate a client from this file, and need not build the plugin again.
    let file = tempfile::NamedTempFile::with_suffix(".wasm")
        .and_then(|mut file| file.write_all(component).map(|()| file))
        .map_err(|error| {
            format!("a temporary file for the command `build` cannot be written: {error}")
        })?;
    let mut shell = Command::new("sh");
    shell.env("HOSTCTL_BUILT_PLUGIN", file.path());
    shell.args(["-c", command]).current_dir(directory);
    match shell.stdin(Stdio::null()).stdout(io::stderr()).status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!(
            "the command `build` has failed ({status}), so nothing was changed"
        )),
        Err(error) => Err(format!("the command `build` cannot be started: {error}")),
    }
}

fn unreadable(path: &Path, error: &io::Error) -> String {
    format!("{} cannot be read: {error}", path.display())
}

/// The files that were found so far. All paths on disk are canonical.
struct Folder {
    /// The directories from the site's folder to the one that is being listed.
    above: Vec<PathBuf>,
    /// The path of each in a URL, and on disk.
    files: Vec<(String, PathBuf)>,
    bytes: u64,
}

impl Folder {
    fn list(&mut self, directory: &Path, prefix: &str) -> Result<(), String> {
        for entry in directory
            .read_dir()
            .map_err(|error| unreadable(directory, &error))?
        {
            let entry = entry.map_err(|error| unreadable(directory, &error))?;
            let (name, found) = (entry.file_name(), entry.path());
            // It has the manifest, which is no mistake.
            if name == ".vite" {
                continue;
            }
            if is_hidden(name.as_encoded_bytes()) {
                output::warn(&format!(
                    "{} is left out: it is hidden, or an editor's backup",
                    found.display()
                ));
                continue;
            }
            let Some(path) = found.canonicalize().ok().filter(|it| self.may_follow(it)) else {
                output::warn(&format!(
                    "{} is left out: it is a link that leads to no file of the site",
                    found.display()
                ));
                continue;
            };
            let name = name.to_str().ok_or_else(|| {
                format!("the name of {} is not UTF-8; rename it", found.display())
            })?;
            let name = format!("{prefix}/{name}");
            let metadata = path.metadata().map_err(|error| unreadable(&path, &error))?;
            if metadata.is_dir() {
                self.above.push(path.clone());
                self.list(&path, &name)?;
                self.above.pop();
            } else if metadata.is_file() {
                self.bytes += metadata.len();
                self.files.push((name, path));
                check_size(self.files.len(), self.bytes)?;
            } else {
                output::warn(&format!(
                    "{} is left out: it is no regular file",
                    found.display()
                ));
            }
        }
        Ok(())
    }

    /// Whether a path is inside the folder, is not hidden, and does not lead in a circle.
    fn may_follow(&self, path: &Path) -> bool {
        let inside = path.strip_prefix(&self.above[0]);
        inside.is_ok_and(|it| !it.iter().any(|name| is_hidden(name.as_encoded_bytes())))
            && !self.above.iter().any(|it| it == path)
    }
}

/// Editors' backups count as hidden.
fn is_hidden(name: &[u8]) -> bool {
    (name.starts_with(b".") && name != WELL_KNOWN.as_bytes())
        || (name.starts_with(b"#") && name.ends_with(b"#"))
        || ["~", ".swp", ".swo"]
            .iter()
            .any(|it| name.ends_with(it.as_bytes()))
}

fn read(path: &Path, name: &str, pieces: &mut Pieces) -> io::Result<File> {
    let bytes = std::fs::read(path)?;
    let kind = match name {
        // Apple requires this type, and a name without an ending.
        "/.well-known/apple-app-site-association" => Some("application/json"),
        _ => mime_guess::from_path(name).first_raw(),
    };
    let kind = kind.unwrap_or("application/octet-stream");
    // A page in another encoding names that itself.
    let is_utf8 = kind.starts_with("text/") && str::from_utf8(&bytes).is_ok();
    let mut file = File {
        content_type: format!("{kind}{}", if is_utf8 { "; charset=utf-8" } else { "" }),
        is_immutable: false,
        plain: pieces.add(&bytes),
        gzip: None,
        brotli: None,
    };
    let mut gzip = GzEncoder::new(Vec::new(), Compression::best());
    gzip.write_all(&bytes)?;
    let gzip = gzip.finish()?;
    // Images, videos and most fonts are compressed already.
    if gzip.len() < bytes.len() - bytes.len() / 10 {
        let mut brotli =
            brotli::CompressorWriter::new(Vec::new(), 0, BROTLI_LEVEL, BROTLI_WINDOW_BITS);
        brotli.write_all(&bytes)?;
        file.gzip = Some(pieces.add(&gzip));
        file.brotli = Some(pieces.add(&brotli.into_inner()));
    }
    Ok(file)
}
