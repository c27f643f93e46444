//! Takes the passwords out of calls before they are submitted. It must not know how they are
//! hashed.

use hostd_gateway::{Device, Mode, NEEDS_TLS, Submission};
use hostd_machine::{DeviceId, PasswordTask, View, device_token};
use hostd_protocol::{CallError, Principal, Rejection, RejectionCode};
use hostd_schema::{FoundPassword, ResolvedCall};
use tokio::time::Instant;

use super::core::commands::Substitute;
use super::core::{Core, submit, unreadable};
use crate::passwords::Passwords;

/// The core's checks of a call, and those that keep passwords off plain connections and out of the
/// log.
pub(super) fn check(
    view: &View,
    call: &ResolvedCall,
    submission: &Submission<'_>,
) -> Result<(), CallError> {
    let (caller, arguments) = (submission.caller, &call.call.arguments);
    if caller.is_cleartext
        && let Some(spec) = call.spec().filter(|it| it.takes_passwords())
    {
        // TLS would not help a client that the access rules refuse.
        submit::check_command(view, call, caller)?;
        view.authorize(&caller.identity, spec, arguments)?;
        return Err(Rejection::new(RejectionCode::PermissionDenied, NEEDS_TLS).into());
    }
    submit::check(view, call, submission)?;
    let is_logged = !call.is_read() || matches!(submission.mode, Mode::Transaction(_));
    if is_logged
        && call.may_have_password()
        && let Ok(command) = &call.command
    {
        view.passwords().find(command, arguments)?;
    }
    Ok(())
}

/// Hashes or verifies the passwords of calls that were admitted, and puts a word in the place
/// of each.
pub(super) async fn seal(
    core: &Core,
    hasher: &Passwords,
    calls: &[ResolvedCall],
    submission: &Submission<'_>,
    deadline: Instant,
) -> Result<Vec<Substitute>, CallError> {
    let (caller, mut sealed) = (submission.caller, Vec::new());
    for (position, call) in calls.iter().enumerate().filter(|it| it.1.takes_passwords()) {
        let command = call.command.as_ref().map_err(Clone::clone)?;
        let all = core
            .views
            .latest()
            .passwords()
            .find(command, &call.call.arguments)?;
        let mut words = Vec::new();
        for found in &all {
            let task = core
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
            let word = hasher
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
        sealed.push(Substitute {
            behind: calls.len() - position - 1,
            arguments: FoundPassword::replace(&all, &call.call.arguments, |_| {
                words.next().unwrap_or_default()
            }),
            principal: Principal::new(&caller.identity, caller.claims.as_deref())
                .with_passwords(&FoundPassword::places(&all)),
        });
    }
    Ok(sealed)
}
