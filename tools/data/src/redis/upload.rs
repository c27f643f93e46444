//! Writes a key that may need several writes.
//!
//! The key is built under a name of its own, and gets its real name with the last write. So no client sees half of it, and an
//! interrupted import leaves nothing that the next one could take for the key.

use super::kv::{Kv, Mode, Write};
use super::report::Trouble;
use super::value::{Command, Life, Word, pieces};

/// An unfinished key expires this long after its last write, so that it goes even if hostctl is killed.
const UNFINISHED_MILLIS: i64 = 10 * 60 * 1_000;

/// Gives a key its real name and its deadline, and replies whether that name existed.
const RENAME: &str = "\
local existed = redis.call('exists', KEYS[2])
if existed == 1 and ARGV[1] == 'keep' then
    redis.call('del', KEYS[1])
    return 1
end
redis.call('rename', KEYS[1], KEYS[2])
if ARGV[2] == '' then redis.call('persist', KEYS[2]) else redis.call('pexpire', KEYS[2], ARGV[2]) end
return existed";

/// A key on its way into kv.
pub(super) struct Upload<'a> {
    kv: &'a Kv,
    /// Commands are dropped instead of sent.
    dry_run: bool,
    /// Commands that were not sent yet. They fit into one write, or there is only one.
    waiting: Vec<Command>,
    /// The name under which the key is built, once something was sent.
    unfinished: Option<Word>,
}

impl<'a> Upload<'a> {
    pub(super) fn new(kv: &'a Kv, dry_run: bool) -> Self {
        Self {
            kv,
            dry_run,
            waiting: Vec::new(),
            unfinished: None,
        }
    }

    /// Adds commands, and sends as many as fill writes.
    pub(super) async fn add(&mut self, commands: Vec<Command>) -> Result<(), Trouble> {
        if self.dry_run {
            return Ok(());
        }
        self.waiting.extend(commands);
        let mut pieces = pieces(std::mem::take(&mut self.waiting), Command::weight);
        self.waiting = pieces.pop().unwrap_or_default();
        for piece in pieces {
            self.send(piece).await?;
        }
        Ok(())
    }

    async fn send(&mut self, commands: Vec<Command>) -> Result<(), Trouble> {
        let (key, mode) = match &self.unfinished {
            Some(name) => (name.clone(), Mode::Extend),
            None => (self.kv.unfinished_name()?, Mode::Keep),
        };
        self.unfinished = Some(key.clone());
        let life = Life::of(UNFINISHED_MILLIS).ok_or_else(Trouble::unexpected)?;
        let write = Write {
            key,
            commands,
            life,
        };
        if self.kv.write(mode, &[&write]).await? != [mode == Mode::Extend] {
            return Err(Trouble::because(
                "its unfinished copy in kv expired or was removed; run the import again",
            ));
        }
        Ok(())
    }

    /// Makes the key appear in kv. Returns whether a key of this name existed, which [`Mode::Keep`] leaves as it is.
    pub(super) async fn finish(
        &mut self,
        key: Word,
        life: Life,
        mode: Mode,
    ) -> Result<bool, Trouble> {
        let commands = std::mem::take(&mut self.waiting);
        let Some(unfinished) = self.unfinished.clone() else {
            let write = Write {
                key,
                commands,
                life,
            };
            return Ok(self.kv.write(mode, &[&write]).await? == [true]);
        };
        self.send(commands).await?;
        let millis = life.millis_left().map(|millis| millis.to_string());
        let millis = millis.unwrap_or_default();
        let words = [
            RENAME.as_bytes(),
            b"2",
            &unfinished,
            &key,
            mode.word(),
            millis.as_bytes(),
        ];
        let existed = self.kv.number("eval", &words).await?;
        self.kv.finished(&unfinished);
        self.unfinished = None;
        Ok(existed == 1)
    }

    /// Removes what was written, unless the key was finished.
    pub(super) async fn discard(self) -> Result<(), Trouble> {
        if let Some(name) = self.unfinished {
            self.kv.call("del", &[&name]).await?;
            self.kv.finished(&name);
        }
        Ok(())
    }
}
