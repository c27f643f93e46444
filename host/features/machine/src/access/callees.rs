//! Decides which calls plugins may make of each other: by the caller's schema, and then as for a client whose identity is
//! `plugin:NAME`.
//!
//! It must not know: how a call runs, and whether it is part of a log command or of a query.

use std::sync::Arc;

use hostd_kernel::plugins::catalogue::{Catalogue, Installed};
use hostd_kernel::plugins::migrations::{self, Migrations};
use hostd_kernel::sandbox::{Callee, Caller, Directory, Named};
use hostd_protocol::cluster_version::VERSION_CALLS;
use hostd_protocol::{Access, Policy, Rejection, RejectionCode, Reply};

use super::policy;

/// The parts of the state that decide about a call. None of them changes while a command runs.
pub(crate) struct Callees {
    pub(crate) cluster_version: u32,
    pub(crate) catalogue: Arc<Catalogue>,
    pub(crate) policy: Arc<Policy>,
    pub(crate) migrations: Arc<Migrations>,
}

impl Directory for Callees {
    fn admit(
        &self,
        caller: Caller<'_>,
        named: Named<'_>,
        arguments: &Reply,
    ) -> Result<Callee<'_>, Rejection> {
        let schema = self
            .catalogue
            .get(caller.name)
            .map(|own| own.plugin.schema());
        if !schema.is_some_and(|schema| schema.calls.iter().any(|listed| named.is(listed))) {
            return Err(named.undeclared(caller.name));
        }
        let (target, database) = self.catalogue.locate(Some(named.plugin), named.command)?;
        let (description, installed) = (target.description(), &*target.installed);
        let writes = description.access == Access::Write;
        if writes && caller.access == Access::Read {
            let name = format!("{}.{}", installed.name, description.name);
            let message = format!("a read command can call only reads, and {name} writes");
            return Err(Rejection::new(RejectionCode::ReadOnly, message));
        }
        if target.spec.takes_passwords() {
            let message = format!(
                "{}.{} takes a password, so only clients can call it",
                installed.name, description.name
            );
            return Err(Rejection::new(RejectionCode::InvalidArgument, message));
        }
        let arguments = (installed.plugin.schema())
            .nested_arguments(target.spec.declared(), description, arguments, caller.dates)
            .map_err(|invalid| {
                let message = format!("{invalid}; usage: {}", description.usage());
                Rejection::new(RejectionCode::InvalidArgument, message)
            })?;
        target.check_arguments(&arguments, VERSION_CALLS)?;
        let identity = [policy::PLUGIN_PREFIX, caller.name].concat();
        policy::check_trigger(&identity, None, &target.spec, || false)?;
        policy::judge_call(
            &self.policy,
            VERSION_CALLS,
            &identity,
            &target.spec,
            &arguments,
        )?;
        if writes && migrations::writes_wait(&self.migrations, installed.id) {
            return Err(installed.migrating());
        }
        Ok(Callee {
            name: &installed.name,
            blueprint: installed.blueprint(caller.cluster_version),
            limits: &installed.limits,
            usage: &target.usage,
            databases: &installed.databases,
            host_space: installed.record.host_space,
            database,
            spec: &target.spec,
            key_patterns: &target.key_patterns,
            identity,
            encoded: target.typed_arguments(
                &arguments,
                (caller.now, caller.dates),
                self.cluster_version,
            )?,
            arguments,
        })
    }
}

/// Whether a write of this plugin can reach one whose writes wait for a migration, by the calls that they declare.
pub(crate) fn can_reach_migration(
    catalogue: &Catalogue,
    migrations: &Migrations,
    first: &Installed,
) -> bool {
    if migrations.is_empty() {
        return false;
    }
    let (mut reached, mut next) = (vec![first], 0);
    while let Some(&installed) = reached.get(next) {
        if migrations::writes_wait(migrations, installed.id) {
            return true;
        }
        for call in &installed.plugin.schema().calls {
            if let Ok(target) = catalogue.resolve(None, call)
                && target.description().access == Access::Write
                && reached.iter().all(|known| known.id != target.installed.id)
            {
                reached.push(&target.installed);
            }
        }
        next += 1;
    }
    false
}
