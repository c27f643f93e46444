//! Finds out what a node must do about the passwords of a call.

use hostd_kernel::plugins::catalogue::Catalogue;
use hostd_protocol::principal::split_subject;
use hostd_protocol::{Policy, Rejection, RejectionCode};
use hostd_schema::{FoundPassword, Invalid, PASSWORD_BYTES_MAX, Password, ResolvedCommand};
use hostd_store::Layers;
use serde_bytes::ByteBuf;

use super::hashing::normalized;
use super::{PasswordAttempt, PasswordTask};
use crate::Fault;
use crate::access::policy;

fn refusal(invalid: Invalid) -> Rejection {
    Rejection::new(RejectionCode::InvalidArgument, invalid.to_string())
}

/// Reads the passwords in a call, and their stored hashes.
pub struct PasswordsReader<'a> {
    pub(crate) catalogue: &'a Catalogue,
    pub(crate) layers: &'a Layers,
    pub(crate) policy: &'a Policy,
    pub(crate) time: hostd_protocol::TimeNs,
    pub(crate) dates: hostd_schema::Dates,
    pub(crate) cluster_version: u32,
}

impl PasswordsReader<'_> {
    /// Checks the arguments of a call as the machine would, and returns its passwords. A node must not log a call that
    /// fails here, because any part of it may be a password.
    pub fn find<'a>(
        &self,
        command: &'a ResolvedCommand,
        arguments: &[ByteBuf],
    ) -> Result<Vec<FoundPassword<'a>>, Rejection> {
        let (spec, clock) = (&command.spec, (self.time, self.dates));
        let (declared, version) = (spec.declared(), self.cluster_version);
        (spec.schema()).check_call(declared, spec.description(), arguments, clock, version)?;
        let all = spec.find_passwords(arguments).map_err(|invalid| {
            let message = format!(
                "the call {}; usage: {}",
                invalid.problem,
                spec.description().usage()
            );
            Rejection::new(RejectionCode::InvalidArgument, message)
        })?;
        for found in &all {
            let problem = match *found.declared {
                _ if found.text.len() > PASSWORD_BYTES_MAX => {
                    format!("must have at most {PASSWORD_BYTES_MAX} bytes")
                }
                Password::New {
                    min,
                    lenient: false,
                } if is_shorter(&found.text, min) => {
                    format!("must have at least {min} characters")
                }
                _ => continue,
            };
            return Err(refusal(found.invalid(problem)));
        }
        Ok(all)
    }

    /// The task for a result of [`Self::find`], in a call by this identity.
    pub fn task(
        &self,
        command: &ResolvedCommand,
        identity: &str,
        found: &FoundPassword<'_>,
    ) -> Result<PasswordTask, Fault> {
        let text = found.text.clone();
        let (table, by) = match found.declared {
            _ if text.is_empty() => return Ok(PasswordTask::Done("empty")),
            Password::New { min, .. } if is_shorter(&text, *min) => {
                return Ok(PasswordTask::Done("too_short"));
            }
            Password::New { .. } | Password::Hash => return Ok(PasswordTask::Hash(text)),
            Password::Attempt { table, by } => (table, by),
        };
        let plugin = command.spec.plugin();
        let values = match policy::subject_of(self.policy, identity).map(split_subject) {
            Some((Some(issuer), user)) if by.is_empty() && issuer == plugin => {
                vec![user.to_owned()]
            }
            _ => found.account.clone(),
        };
        let mut account = blake3::Hasher::new();
        account.update(command.database_name().as_bytes());
        let mut stored = None;
        if let Some(installed) = self.catalogue.get(plugin)
            && let Some(database) = installed.databases.get(command.database as usize)
            && let Some(layout) = installed.plugin.layouts().named(table)
            && let Some((order, key)) = installed.plugin.schema().account_key(layout, by, &values)
        {
            account.update(&key);
            let space = database.table_space(layout);
            let get = |key: &[u8]| self.layers.get(&[&space[..], key].concat());
            let primary_key = match order.index {
                Some(_) => get(&key)?.map(|entry| entry.value.to_vec()),
                None => Some(key[order.prefix.len()..].to_vec()),
            };
            if let Some(primary_key) = primary_key
                && let Some(row) = get(&[layout.prefix(), &primary_key].concat())?
                && let Some(hash) = installed
                    .plugin
                    .schema()
                    .hash_in(layout.table(), &row.value)
            {
                // So the guesses at an old password do not delay its owner after a reset.
                account.update(hash.as_bytes());
                stored = Some((hash.to_owned(), primary_key));
            }
        }
        Ok(PasswordTask::Verify(PasswordAttempt {
            account: account.finalize().into(),
            text,
            stored,
            device: None,
        }))
    }
}

fn is_shorter(text: &str, min: u32) -> bool {
    normalized(text).chars().count() < min as usize
}
