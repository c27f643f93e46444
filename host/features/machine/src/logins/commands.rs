//! Ends the logins of a user for an admin, and removes expired ones.

use hostd_kernel::apply::Ran;
use hostd_kernel::plugins::catalogue::{Installed, Target};
use hostd_kernel::time::Moment;
use hostd_protocol::cluster_version::VERSION_ACCOUNT_CHANGES;
use hostd_protocol::logins::UserLogins;
use hostd_protocol::{Claims, Outcome, Rejection, RejectionCode, Reply, Revision};
use hostd_store::{Layers, Writes};

use super::{Logins, issuers};
use crate::Fault;
use crate::machine::Machine;

impl Machine {
    pub(crate) fn end_logins(
        &mut self,
        moment: &Moment<'_>,
        asked: &UserLogins,
    ) -> Result<Outcome, Fault> {
        let Some(logins) = issuers::named(&self.kernel.state.catalogue, &asked.plugin) else {
            let message = "no plugin with this name logs users in; see `hostctl plugin list`";
            return Ok(Err(Rejection::new(RejectionCode::NotFound, message)));
        };
        let mut writes = Writes::new();
        let count = logins.end_all(
            &self.kernel.state.layers,
            &mut writes,
            &asked.user,
            None,
            moment.now,
        )?;
        self.write(writes, moment.revision)?;
        Ok(Ok(Reply::Integer(count.into())))
    }

    /// The users whose accounts an admin's writes delete, or may give to somebody else: the hash or a
    /// unique field changes. A login names its user by the primary key or by such a field.
    pub(crate) fn changed_accounts(
        &self,
        plugins: &[&Installed],
        writes: &Writes,
    ) -> Result<Vec<(Logins, String)>, Fault> {
        let mut users = Vec::new();
        for installed in plugins
            .iter()
            .filter(|_| self.cluster_version() >= VERSION_ACCOUNT_CHANGES)
        {
            let Some(logins) = Logins::of(installed) else {
                continue;
            };
            let schema = installed.plugin.schema();
            for (key, new) in writes {
                if let Some((table, _)) =
                    installed.own_key(key).and_then(|it| schema.table_of(it.1))
                    && schema.has_hash(table)
                    && let Some(old) = self.kernel.state.layers.get(key)?
                {
                    let identity =
                        |row| (schema.hash_in(table, row), schema.user_names(table, row));
                    let old = identity(&old.value);
                    if new.as_deref().map(identity).as_ref() != Some(&old) {
                        users.extend(old.1.into_iter().map(|user| (logins, user)));
                    }
                }
            }
        }
        Ok(users)
    }

    /// Ends all logins of these users.
    pub(crate) fn log_out(
        &mut self,
        moment: &Moment<'_>,
        users: &[(Logins, String)],
    ) -> Result<(), Fault> {
        let mut writes = Writes::new();
        for (logins, user) in users {
            logins.end_all(
                &self.kernel.state.layers,
                &mut writes,
                user,
                None,
                moment.now,
            )?;
        }
        if writes.is_empty() {
            return Ok(());
        }
        self.write(writes, moment.revision)
    }

    /// Removes some expired logins of each plugin.
    pub(crate) fn sweep_logins(&mut self, revision: Revision) -> Result<(), Fault> {
        let all: Vec<_> = issuers::all(&self.kernel.state.catalogue)
            .map(|it| it.1)
            .collect();
        for logins in all {
            let writes = logins.sweep(&self.kernel.state.layers, self.time())?;
            self.write(writes, revision)?;
        }
        Ok(())
    }
}

/// Ends the caller's login if the answer replaces or clears the cookie, because no logout could reach it later.
pub(crate) fn end_replaced(
    layers: &Layers,
    target: &Target,
    claims: Option<&Claims>,
    ran: &mut Ran,
) -> Result<(), Fault> {
    if let Some((logins, id)) = Logins::of(&target.installed).zip(Claims::login_of(claims))
        && let Ok(reply) = &ran.outcome
        && (target.spec.schema()).sets_cookie(target.spec.declared(), reply)
    {
        logins.end(layers, &mut ran.writes, id)?;
    }
    Ok(())
}
