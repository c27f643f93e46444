//! Copies or compares one key page by page.

use super::compare::Existing;
use super::connection::{Connection, REPLIES_BYTES_MAX, Refusal};
use super::kv::{Kv, Mode};
use super::report::{Outcome, Report, Trouble};
use super::source::{self, Key, Pages};
use super::streams::Stream;
use super::upload::Upload;
use super::value::{Element, Kind, Life, Word};

/// How often a list is read, if it changes meanwhile.
const LIST_ATTEMPTS: usize = 3;

/// A key of any size.
pub(super) struct Large<'a> {
    pub(super) kv: &'a Kv,
    pub(super) report: &'a Report,
    pub(super) redis: &'a mut Connection,
    pub(super) key: &'a Key,
    /// Its name in kv.
    pub(super) name: Word,
}

/// How reading a key ended.
enum Read {
    Whole(Life),
    Gone,
    /// A list has changed. Its pages begin at indexes, so elements may be missing or doubled.
    Changed,
}

impl<'a> Large<'a> {
    pub(super) async fn copy(mut self, mode: Mode, dry_run: bool) -> Result<Outcome, Trouble> {
        let outcome = self.write_or_compare(mode, dry_run).await;
        // A key that is removed while it is read causes all kinds of errors.
        if matches!(outcome, Err(Trouble::LeftOut(_))) && self.life().await?.is_none() {
            return Ok(Outcome::Gone);
        }
        outcome
    }

    async fn write_or_compare(&mut self, mode: Mode, dry_run: bool) -> Result<Outcome, Trouble> {
        let Some(life) = self.life().await? else {
            return Ok(Outcome::Gone);
        };
        self.kv.check_name(&self.name, life)?;
        // A string is read with one command, so that it cannot change meanwhile.
        if self.key.kind == Kind::String && self.key.bytes > REPLIES_BYTES_MAX {
            return Err(Trouble::because(Refusal::TooLarge));
        }
        let exists = self.kv.existing(&[&self.name]).await? == [true];
        let Some(expected) = mode.outcome(exists) else {
            return self.compare().await;
        };
        for _ in 0..LIST_ATTEMPTS {
            let mut upload = Upload::new(self.kv, dry_run);
            let outcome = match self.read(&mut upload).await {
                Ok(Read::Changed) => Ok(None),
                Ok(Read::Gone) => Ok(Some(Outcome::Gone)),
                Ok(Read::Whole(_)) if dry_run => Ok(Some(expected)),
                Ok(Read::Whole(life)) => self.finish(&mut upload, life, mode).await.map(Some),
                Err(why) => Err(why),
            };
            if !matches!(outcome, Err(Trouble::Stop(_))) {
                upload.discard().await?;
            }
            if let Some(outcome) = outcome? {
                return Ok(outcome);
            }
        }
        Err(Trouble::because(
            "the list changed each time while it was read; stop its writers, and run the import again",
        ))
    }

    /// Reads the key into an upload.
    async fn read(&mut self, upload: &mut Upload<'_>) -> Result<Read, Trouble> {
        let key = self.key;
        if key.kind == Kind::List {
            source::watch(self.redis, key).await?;
        }
        let (mut stream, mut pages) = self.open().await?;
        while let Some(mut elements) = self.page(&mut pages).await? {
            if let Some(stream) = &mut stream {
                elements = stream
                    .with_placeholders(elements)
                    .ok_or_else(Trouble::unexpected)?;
            }
            upload.add(key.kind.commands(elements)).await?;
        }
        if key.kind == Kind::List && source::has_changed(self.redis, key, pages.read).await? {
            return Ok(Read::Changed);
        }
        match stream {
            Some(stream) => upload.add(stream.finish()).await?,
            None if pages.read == 0 => return Ok(Read::Gone),
            None => {}
        }
        Ok(self.life().await?.map_or(Read::Gone, Read::Whole))
    }

    async fn finish(
        &mut self,
        upload: &mut Upload<'_>,
        life: Life,
        mode: Mode,
    ) -> Result<Outcome, Trouble> {
        let existed = upload.finish(self.name.clone(), life, mode).await?;
        match mode.outcome(existed) {
            Some(outcome) => Ok(outcome),
            // Another client has made the key meanwhile.
            None => self.compare().await,
        }
    }

    /// Compares the key with the one that kv has.
    async fn compare(&mut self) -> Result<Outcome, Trouble> {
        let (name, kind) = (self.name.clone(), self.key.kind);
        let existing = Existing {
            kv: self.kv,
            name: &name,
            kind,
        };
        let length = source::number(self.redis, kind.length_command(), self.key).await?;
        existing.has_length(length).await?;
        let (stream, mut pages) = self.open().await?;
        if let Some(stream) = stream {
            existing.has_groups(&stream).await?;
        }
        while let Some(elements) = self.page(&mut pages).await? {
            existing.has(&elements, pages.read - elements.len()).await?;
        }
        let Some(life) = self.life().await? else {
            return Ok(Outcome::Gone);
        };
        existing.has_life(life).await?;
        Ok(Outcome::Same)
    }

    /// Begins to read the key.
    async fn open(&mut self) -> Result<(Option<Stream>, Pages<'a>), Trouble> {
        if self.key.kind != Kind::Stream {
            return Ok((None, Pages::new(self.key, None)));
        }
        let stream = Stream::read(self.redis, &self.key.name).await?;
        let pages = Pages::new(self.key, Some(stream.last_id.clone()));
        Ok((Some(stream), pages))
    }

    async fn page(&mut self, pages: &mut Pages<'_>) -> Result<Option<Vec<Element>>, Trouble> {
        let page = pages.next(self.redis).await?;
        if let Some(elements) = &page {
            self.report.add_read(elements);
            self.kv.check_elements(self.key.kind, elements)?;
        }
        Ok(page)
    }

    async fn life(&mut self) -> Result<Option<Life>, Trouble> {
        source::life(self.redis, self.key).await
    }
}
