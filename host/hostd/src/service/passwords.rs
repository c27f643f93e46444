//! Takes the passwords out of calls before they are proposed.

use hostd_gateway::{Device, Submission};
use hostd_machine::{DeviceId, PasswordTask, device_token};
use hostd_protocol::{CallError, Command};
use hostd_schema::{FoundPassword, ResolvedCall};
use serde_bytes::ByteBuf;
use tokio::time::Instant;

use super::{Service, unreadable};

/// A call as it is logged.
pub(super) struct Sealed {
    /// The number of calls after it in its batch.
    behind: usize,
    /// Its arguments, with a word in the place of each password.
    arguments: Vec<ByteBuf>,
    /// Says which values the node has made.
    places: String,
}

impl Service {
    /// Hashes or verifies the passwords of calls that were admitted.
    pub(super) async fn seal(
        &self,
        calls: &[ResolvedCall],
        submission: &Submission<'_>,
        deadline: Instant,
    ) -> Result<Vec<Sealed>, CallError> {
        let (caller, mut sealed) = (submission.caller, Vec::new());
        for (position, call) in calls.iter().enumerate().filter(|it| it.1.takes_passwords()) {
            let command = call.command.as_ref().map_err(Clone::clone)?;
            let all = self
                .views
                .latest()
                .passwords()
                .find(command, &call.call.arguments)?;
            let mut words = Vec::new();
            for found in &all {
                let task = self
                    .views
                    .latest()
                    .passwords()
                    .task(command, &caller.identity, found);
                let mut task =
                    task.map_err(|fault| unreadable(fault, "a password's hash cannot be read"))?;
                if let Some(token) = submission.device.and_then(Device::sent) {
                    task.recognise_device(token);
                }
                let is_new = matches!(task, PasswordTask::Hash(_));
                let client = (caller.network(), submission.permit);
                let word = self
                    .passwords
                    .word(task, client, submission.closed, deadline)
                    .await?;
                let mut id = DeviceId::default();
                if let Some(device) = submission.device
                    && getrandom::fill(&mut id).is_ok()
                    && let Some(token) = device_token(&word, id)
                {
                    device.earn(token, is_new);
                }
                words.push(word);
            }
            let mut words = words.into_iter();
            sealed.push(Sealed {
                behind: calls.len() - position - 1,
                arguments: FoundPassword::replace(&all, &call.call.arguments, |_| {
                    words.next().unwrap_or_default()
                }),
                places: FoundPassword::places(&all),
            });
        }
        Ok(sealed)
    }
}

impl Sealed {
    /// Puts the sealed arguments into the batch's command, and keeps the client's. A second call puts those back.
    pub(super) fn exchange(&mut self, commands: &mut [Command]) {
        let Some(Command::Call {
            principal,
            arguments,
            ..
        }) = commands.iter_mut().nth_back(self.behind)
        else {
            unreachable!("a batch ends with a command for each call");
        };
        std::mem::swap(arguments, &mut self.arguments);
        *principal = principal.with_passwords(&self.places);
    }
}
