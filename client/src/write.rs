//! Writing rows of tables, for admins. It must not know how rows are encoded.

use std::collections::VecDeque;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesOrdered;
pub use hostd_protocol::rows::write::*;
use hostd_protocol::{CallError, Request, Response};

use crate::client::{Client, random_key};
use crate::failure;

/// Batches of an import that are under way at once.
const WINDOW: usize = 4;

/// The shortest deadline of a batch, which may wait for a checkpoint or an election.
const BATCH_TIMEOUT: Duration = Duration::from_mins(1);

impl Client {
    /// Writes rows, exactly once.
    pub async fn write_rows(
        &self,
        purpose: Purpose,
        parts: Vec<Part>,
    ) -> Result<Written, CallError> {
        let once = Some(random_key()?);
        let request = WriteRequest::Write(Write {
            purpose,
            once,
            parts,
        });
        written(self.about_rows(request, BATCH_TIMEOUT).await?)
    }

    /// What [`Client::write_rows`] would do now.
    pub async fn check_rows(
        &self,
        purpose: Purpose,
        parts: Vec<Part>,
    ) -> Result<Checked, CallError> {
        let request = WriteRequest::Check(Write {
            purpose,
            once: None,
            parts,
        });
        match self.about_rows(request, BATCH_TIMEOUT).await? {
            WriteResponse::Checked(checked) => Ok(checked),
            _ => Err(failure::unexpected()),
        }
    }

    /// Changes one row, exactly once.
    pub async fn edit_row(&self, edit: Edit) -> Result<Written, CallError> {
        let request = WriteRequest::Edit(edit, Some(random_key()?));
        written(self.about_rows(request, Duration::ZERO).await?)
    }

    /// What [`Client::edit_row`] would do now.
    pub async fn preview_edit(&self, edit: Edit) -> Result<Preview, CallError> {
        match self
            .about_rows(WriteRequest::Preview(edit), Duration::ZERO)
            .await?
        {
            WriteResponse::Preview(preview) => Ok(preview),
            _ => Err(failure::unexpected()),
        }
    }

    /// How far an import is. The cluster remembers 64 imports, and forgets finished ones first.
    pub async fn import_mark(&self, plugin: &str, id: [u8; 16]) -> Result<Option<Mark>, CallError> {
        match self
            .about_rows(WriteRequest::Mark(plugin.into(), id), Duration::ZERO)
            .await?
        {
            WriteResponse::Mark(mark) => Ok(mark),
            _ => Err(failure::unexpected()),
        }
    }

    /// Begins an import at a step, or resumes it at [`Mark::next`] with the same batches as before.
    pub fn importer(&self, next: Step) -> Importer {
        Importer {
            client: self.clone(),
            next,
            sent: VecDeque::new(),
            answers: FuturesOrdered::new(),
            written: Written::default(),
        }
    }

    async fn about_rows(
        &self,
        request: WriteRequest,
        timeout_min: Duration,
    ) -> Result<WriteResponse, CallError> {
        let request = Request::WriteRows(Box::new(request));
        match self
            .ask_within(request, self.inner.timeout.max(timeout_min))
            .await?
        {
            Response::WriteRows(response) => Ok(*response),
            _ => Err(failure::unexpected()),
        }
    }
}

fn written(response: WriteResponse) -> Result<Written, CallError> {
    match response {
        WriteResponse::Written(written) => Ok(written),
        _ => Err(failure::unexpected()),
    }
}

/// Sends the batches of an import, several at once. If one is refused, all before it are written and none after it, and
/// [`refused_row`] reads the row's number from the error. Drop the importer then.
pub struct Importer {
    client: Client,
    next: Step,
    /// The batches without an answer.
    sent: VecDeque<Write>,
    answers: FuturesOrdered<BoxFuture<'static, Result<WriteResponse, CallError>>>,
    written: Written,
}

impl std::fmt::Debug for Importer {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Importer")
            .field("next", &self.next)
            .finish_non_exhaustive()
    }
}

impl Importer {
    /// Adds the next batch, and waits while too many are under way.
    pub async fn send(&mut self, parts: Vec<Part>) -> Result<(), CallError> {
        let batch = Write {
            purpose: Purpose::Import(self.next),
            once: None,
            parts,
        };
        self.next.from += batch.count();
        self.begin(batch);
        self.wait(WINDOW - 1).await
    }

    /// The number of rows that are known to be written, with those before it was resumed.
    pub fn done(&self) -> u64 {
        self.next.from - self.sent.iter().map(Write::count).sum::<u64>()
    }

    /// Waits for all batches, and returns the counts of the whole import.
    pub async fn finish(&mut self) -> Result<Written, CallError> {
        self.wait(0).await?;
        Ok(self.written)
    }

    fn begin(&mut self, batch: Write) {
        let (client, request) = (self.client.clone(), WriteRequest::Write(batch.clone()));
        self.answers.push_back(Box::pin(async move {
            client.about_rows(request, BATCH_TIMEOUT).await
        }));
        self.sent.push_back(batch);
    }

    async fn wait(&mut self, under_way_max: usize) -> Result<(), CallError> {
        while self.sent.len() > under_way_max
            && let Some(mut answer) = self.answers.next().await
        {
            let was_early =
                matches!(&answer, Err(CallError::Rejected(it)) if has_code(it, OUT_OF_ORDER));
            if was_early {
                // All before it are written now, so a second refusal is final.
                let request = WriteRequest::Write(self.sent[0].clone());
                answer = self.client.about_rows(request, BATCH_TIMEOUT).await;
            }
            self.written = written(answer?)?;
            self.sent.pop_front();
            if was_early {
                self.answers = FuturesOrdered::new();
                for batch in std::mem::take(&mut self.sent) {
                    self.begin(batch);
                }
            }
        }
        Ok(())
    }
}
