//! Replaces passwords as a node does, but with hashes that cost nothing, and without delays after wrong ones.

use hostd_machine::HashCost;
use hostd_protocol::{Principal, Rejection};
use hostd_schema::FoundPassword;
use serde_bytes::ByteBuf;

use super::{Host, IN_MEMORY};

impl Host {
    /// The principal and the arguments with which a call is logged.
    pub(super) fn seal(
        &self,
        (plugin, command): (Option<&str>, &str),
        principal: Principal,
        arguments: Vec<ByteBuf>,
    ) -> Result<(Principal, Vec<ByteBuf>), Rejection> {
        let view = self.view();
        let command = view.catalogue().command(plugin, command)?;
        if !command.spec.takes_passwords() {
            return Ok((principal, arguments));
        }
        let all = view.passwords().find(&command, &arguments)?;
        let sealed = FoundPassword::replace(&all, &arguments, |found| {
            let task = view.passwords().task(&command, principal.identity(), found);
            task.expect(IN_MEMORY)
                .run(HashCost::OF_TESTS, &self.next_seed())
                .0
        });
        let places = FoundPassword::places(&all);
        Ok((principal.with_passwords(&places), sealed))
    }
}
