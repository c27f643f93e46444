//! Keeps compiled code in a directory. A node that starts again need not compile its plugins, and nodes that share
//! the directory compile each plugin only once.
//!
//! Only a cache: if a file cannot be read, written or trusted, the plugin is compiled again.

use std::fs::{self, DirBuilder, DirEntry, File, Metadata, OpenOptions};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use hostd_protocol::codec;
use serde_bytes::ByteBuf;
use wasmtime::Engine;

use super::compiler::{Artifact, BUILD, Output};
use super::incremental;

/// How many files are kept, and their total size. The least recently used are removed. There are files for all plugins
/// that a cluster can have, and for the versions that their state is being migrated to. The size leaves most of a node's spare
/// disk to its log and its snapshots.
const FILES_MAX: usize = 150;
const BYTES_MAX: u64 = 256 << 20;

/// Compiled code may use only this part of the free disk space, which the node needs for its data.
const FREE_SHARE: u64 = 10;

/// Smaller components compile quickly, and have no language runtime that is worth a file of functions.
const INCREMENTAL_BYTES_MIN: usize = 512 << 10;

/// The directory.
pub(super) struct CodeCache {
    directory: PathBuf,
    /// Whether single functions are kept too.
    is_incremental: bool,
}

impl CodeCache {
    pub(super) fn new(directory: PathBuf) -> Self {
        Self {
            directory,
            is_incremental: false,
        }
    }

    /// The same directory with incremental compilation.
    pub(super) fn incremental(&self) -> Self {
        Self {
            directory: self.directory.clone(),
            is_incremental: true,
        }
    }

    /// What [`CodeCache::keep`] has got for a plugin's file.
    pub(super) fn artifact(&self, engine: &Engine, file: &[u8]) -> Option<Artifact> {
        codec::decode(&self.read_verified(&self.artifact_path(engine, file))?).ok()
    }

    /// The compiled functions of similar plugins. `None` if this one is not compiled incrementally.
    pub(super) fn functions(&self, engine: &Engine, file: &[u8]) -> Option<ByteBuf> {
        let read = || self.read_verified(&self.functions_path(engine, file));
        (self.is_incremental && file.len() >= INCREMENTAL_BYTES_MIN)
            .then(|| read().unwrap_or_default().into())
    }

    /// Writes what the compiler has made of a plugin's file.
    pub(super) fn keep(&self, engine: &Engine, file: &[u8], output: &Output) {
        if let Some(functions) = &output.functions {
            // The artifact is written next, and that reports a problem of the directory.
            let _ = self.write(&self.functions_path(engine, file), functions);
        }
        let artifact = codec::encode(&output.artifact);
        if let Err(error) = self.write(&self.artifact_path(engine, file), &artifact) {
            let directory = self.directory.display();
            tracing::warn!(%directory, %error, "compiled code is not kept: the next start takes longer");
        }
    }

    fn artifact_path(&self, engine: &Engine, file: &[u8]) -> PathBuf {
        self.directory.join(name(engine, file))
    }

    fn functions_path(&self, engine: &Engine, file: &[u8]) -> PathBuf {
        let name = name(engine, incremental::imports(file));
        self.directory.join(format!("functions-{name}"))
    }

    /// The bytes as `write` wrote them: the digest tells damage, and nobody but this user can write into the file or the
    /// directory. A process of this user needs no such file to run code.
    fn read_verified(&self, file: &Path) -> Option<Vec<u8>> {
        let mut opened = File::open(file).ok()?;
        let metadata = opened.metadata().ok()?;
        if !metadata.is_file()
            || !is_own(&metadata)
            || !is_own(&fs::metadata(&self.directory).ok()?)
        {
            return None;
        }
        let (mut digest, mut code) = ([0; blake3::OUT_LEN], Vec::new());
        opened.read_exact(&mut digest).ok()?;
        opened.read_to_end(&mut code).ok()?;
        if blake3::hash(&code) != digest {
            tracing::warn!(file = %file.display(), "compiled code is damaged, and is compiled anew");
            return None;
        }
        // Marks the file as recently used. If this fails, it may be removed early and compiled again.
        let _ = opened.set_modified(SystemTime::now());
        Some(code)
    }

    fn write(&self, file: &Path, code: &[u8]) -> io::Result<()> {
        if let Some(parent) = self.directory.parent() {
            fs::create_dir_all(parent)?;
        }
        match DirBuilder::new().mode(0o700).create(&self.directory) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }
        if !is_own(&fs::metadata(&self.directory)?) {
            return Err(io::Error::other(
                "others can write there, or it belongs to another user",
            ));
        }
        let disk = rustix::fs::statvfs(&self.directory)?;
        if code.len() as u64 > disk.f_bavail * disk.f_frsize / FREE_SHARE {
            return Err(io::Error::other("the disk has too little room"));
        }
        // Another node may write the same file. Both are whole, and the later one stays. Processes in two containers may
        // have the same number.
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let (process, now) = (std::process::id(), now.unwrap_or_default().as_nanos());
        let unfinished = file.with_extension(format!("{process}-{now}"));
        let written = write_new(&unfinished, code).and_then(|()| fs::rename(&unfinished, file));
        if written.is_err() {
            let _ = fs::remove_file(&unfinished);
        }
        written?;
        self.remove_oldest()
    }

    fn remove_oldest(&self) -> io::Result<()> {
        // Another node may remove some at the same time.
        let aged = |entry: io::Result<DirEntry>| {
            let entry = entry.ok()?;
            let metadata = entry.metadata().ok()?;
            Some((metadata.modified().ok()?, metadata.len(), entry.path()))
        };
        let mut files: Vec<_> = fs::read_dir(&self.directory)?.filter_map(aged).collect();
        files.sort_unstable();
        let mut bytes = 0;
        for (number, (_, length, file)) in files.iter().rev().enumerate() {
            bytes += length;
            // The newest is the one that was written just now.
            if number >= FILES_MAX || (number > 0 && bytes > BYTES_MAX) {
                let _ = fs::remove_file(file);
            }
        }
        Ok(())
    }
}

fn write_new(file: &Path, code: &[u8]) -> io::Result<()> {
    let mut options = OpenOptions::new();
    let mut file = options
        .create_new(true)
        .write(true)
        .mode(0o600)
        .open(file)?;
    file.write_all(blake3::hash(code).as_bytes())?;
    file.write_all(code)
}

/// Whether only this user can write into a file or a directory.
fn is_own(metadata: &Metadata) -> bool {
    metadata.uid() == rustix::process::geteuid().as_raw() && metadata.mode() & 0o022 == 0
}

/// The name differs for each component, build of the sandbox and setting of wasmtime.
fn name(engine: &Engine, binary: &[u8]) -> String {
    let mut compiler = DefaultHasher::new();
    BUILD.hash(&mut compiler);
    engine.precompile_compatibility_hash().hash(&mut compiler);
    format!(
        "{}-{:016x}",
        blake3::hash(binary).to_hex(),
        compiler.finish()
    )
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;
    use crate::sandbox::compiler::Attempt;

    const COMPONENT: &[u8] = b"\0asm\x0d\0\x01\0";

    fn files(directory: &Path) -> Vec<PathBuf> {
        let entries = fs::read_dir(directory).unwrap();
        entries.map(|entry| entry.unwrap().path()).collect()
    }

    fn compile(engine: &crate::sandbox::Engine, component: &[u8]) -> Vec<u8> {
        let code = engine.unlinked(component, Attempt::Committed).unwrap();
        code.component.serialize().unwrap()
    }

    fn is_kept(engine: &crate::sandbox::Engine) -> bool {
        let cache = engine.code_cache.as_ref().unwrap();
        cache.artifact(&engine.wasmtime, COMPONENT).is_some()
    }

    #[test]
    fn compiled_plugins_are_read_and_damaged_ones_compiled_again() {
        let directory = tempfile::tempdir().unwrap();
        let compiled = directory.path().join("data/compiled");
        let engine = crate::sandbox::Engine::new(&crate::sandbox::Extensions::NONE).unwrap();
        let engine = engine.keep_compiled(compiled.clone());
        assert!(!is_kept(&engine));
        compile(&engine, COMPONENT);
        let [file] = &files(&compiled)[..] else {
            panic!("not one file")
        };
        let written = fs::metadata(file).unwrap().ino();
        compile(&engine, COMPONENT);
        assert_eq!(fs::metadata(file).unwrap().ino(), written);

        let whole = fs::read(file).unwrap();
        for damaged in [0, blake3::OUT_LEN, whole.len() - 1] {
            let mut bytes = whole.clone();
            bytes[damaged] ^= 1;
            fs::write(file, &bytes).unwrap();
            assert!(!is_kept(&engine), "byte {damaged}");
        }
        fs::write(file, &whole[..whole.len() / 2]).unwrap();
        assert!(!is_kept(&engine));
        compile(&engine, COMPONENT);
        assert_eq!(fs::read(file).unwrap(), whole);
    }

    #[test]
    fn incremental_compilation_keeps_functions_and_gives_the_code_of_a_node() {
        let directory = tempfile::tempdir().unwrap();
        let compiled = directory.path().join("compiled");
        let node = crate::sandbox::Engine::new(&crate::sandbox::Extensions::NONE).unwrap();
        let engine = node.clone().keep_compiled(compiled.clone());
        let engine = engine.with_incremental_compilation();
        let functions = || {
            let mut files = files(&compiled).into_iter();
            files
                .find(|it| it.to_string_lossy().contains("/functions-"))
                .unwrap()
        };
        let kept_bytes = |number: u32, padding: u8| {
            let padding = padding.to_string().repeat(INCREMENTAL_BYTES_MIN);
            let module = format!(
                r#"(module (memory 1) (data "{padding}") (func (result i32) i32.const {number})
                    (func (export "f") (result i32) call 0 i32.load))"#
            );
            let mut component = wasm_encoder::ComponentBuilder::default();
            component.core_module_raw(None, &wat::parse_str(module).unwrap());
            let component = component.finish();
            let is_same = compile(&engine, &component) == compile(&node, &component);
            assert!(is_same, "{number}");
            fs::metadata(functions()).unwrap().len()
        };
        // The file grows only if the earlier functions were read from it.
        let first = kept_bytes(1, 1);
        let second = kept_bytes(2, 1);
        assert!(second > first, "{first}, then {second}");
        fs::write(functions(), [0; 100]).unwrap();
        assert!(kept_bytes(2, 3) < second);
    }

    #[test]
    fn code_that_others_could_have_written_is_not_run() {
        let directory = tempfile::tempdir().unwrap();
        let compiled = directory.path().join("compiled");
        let engine = crate::sandbox::Engine::new(&crate::sandbox::Extensions::NONE).unwrap();
        let engine = engine.keep_compiled(compiled.clone());
        compile(&engine, COMPONENT);
        let file = &files(&compiled)[0];
        fs::set_permissions(&compiled, fs::Permissions::from_mode(0o777)).unwrap();
        assert!(!is_kept(&engine));
        let cache = engine.code_cache.as_ref().unwrap();
        assert!(cache.write(file, b"code").is_err());
        compile(&engine, COMPONENT);
        fs::set_permissions(&compiled, fs::Permissions::from_mode(0o700)).unwrap();
        assert!(is_kept(&engine));
        // Somebody else could have put the file there before.
        fs::set_permissions(file, fs::Permissions::from_mode(0o666)).unwrap();
        assert!(!is_kept(&engine));
    }

    #[test]
    fn the_files_that_were_used_last_stay() {
        let directory = tempfile::tempdir().unwrap();
        let cache = CodeCache::new(directory.path().join("compiled"));
        for number in 0..FILES_MAX + 2 {
            let file = cache.directory.join(number.to_string());
            cache.write(&file, b"code").unwrap();
            let time = SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(number as u64 + 1);
            File::open(&file).unwrap().set_modified(time).unwrap();
        }
        let first = cache.directory.join("0");
        assert_eq!(files(&cache.directory).len(), FILES_MAX);
        assert!(!first.exists());
    }
}
