//! The status before [`ClusterStatus`](crate::ClusterStatus): one request each for the nodes, their clocks and their certificates.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::NodeId;
use crate::slow_command::SlowCommand;
use crate::status::{ClockComparison, MemberStatus, NodeStatus, Warning, WarningKind, wrong_ms};

/// A certificate on which a node depends and which needs an operator: it expires soon, or the node could not renew it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateWarning {
    /// `node`, `authority` or `client`, as in metrics, or one of this type's constants.
    pub certificate: String,
    /// The date on which it expires, RFC 3339. For issuers and slow commands, the time of the answer.
    pub expires: String,
    /// What is wrong and what to do about it, in one line.
    pub problem: String,
}

/// The warnings that older programs know. No kind is added: a monitor would report it as a problem of a certificate.
const KINDS: [(WarningKind, &str); 6] = [
    (WarningKind::NodeCertificate, "node"),
    (WarningKind::AuthorityCertificate, "authority"),
    (WarningKind::ClientCertificate, "client"),
    (WarningKind::JwtKeys, CertificateWarning::JWT_KEYS),
    (WarningKind::JwtConflict, CertificateWarning::JWT_CONFLICT),
    (WarningKind::JwtIssuer, CertificateWarning::JWT_ISSUER),
];

impl CertificateWarning {
    /// In place of a certificate: [`WarningKind::JwtKeys`].
    pub const JWT_KEYS: &'static str = "jwt_keys";
    /// In place of a certificate: [`WarningKind::JwtConflict`].
    pub const JWT_CONFLICT: &'static str = "jwt_conflict";
    /// In place of a certificate: [`WarningKind::JwtIssuer`].
    pub const JWT_ISSUER: &'static str = "jwt_issuer";
    /// In place of a certificate: a [`SlowCommand`] holds up the node's writes.
    pub const SLOW_COMMAND: &'static str = "slow_command";

    /// What older programs get of a member's warnings and its slow command, at the date `now`.
    pub fn all_of(member: &MemberStatus, now: &str) -> Vec<Self> {
        let known = member.warnings.iter().filter_map(|it| Self::of(it, now));
        let slow = member.slow_command.as_ref().map(|slow| Self {
            certificate: Self::SLOW_COMMAND.into(),
            expires: now.into(),
            problem: slow.on_node(member.node.id),
        });
        known.chain(slow).collect()
    }

    pub(crate) fn of(warning: &Warning, now: &str) -> Option<Self> {
        let (_, name) = KINDS.iter().find(|it| it.0 == warning.kind)?;
        Some(Self {
            certificate: (*name).into(),
            expires: warning.expires.as_deref().unwrap_or(now).into(),
            problem: warning.message.clone(),
        })
    }

    /// The status of a member that has answered with these warnings.
    pub fn added_to(all: &[Self], node: NodeStatus) -> MemberStatus {
        let mut member = MemberStatus::from(node);
        for one in all {
            if let Some(slow) = one.slow_command() {
                member.slow_command = Some(slow);
                continue;
            }
            let kind = KINDS.iter().find(|it| it.1 == one.certificate);
            let mut warning = Warning::new(
                kind.map_or(WarningKind::Other, |it| it.0),
                one.problem.clone(),
            );
            warning.expires =
                Some(one.expires.clone()).filter(|_| !one.certificate.starts_with("jwt_"));
            member.warnings.push(warning);
        }
        member
    }

    fn slow_command(&self) -> Option<SlowCommand> {
        if self.certificate != Self::SLOW_COMMAND {
            return None;
        }
        // From the end, because a plugin chooses the names of its jobs.
        let (names, took) = self.problem.rsplit_once(" has held up all writes for ")?;
        let (command, plugin) = names.split_once('`')?.1.rsplit_once("` of the plugin ")?;
        let (seconds, runs) = match took.strip_suffix(" runs") {
            Some(took) => took.split_once(" s in ")?,
            None => (took.strip_suffix(" s")?, "1"),
        };
        Some(SlowCommand {
            plugin: plugin.to_owned(),
            command: command.to_owned(),
            seconds: seconds.parse().ok()?,
            runs: runs.parse().ok()?,
        })
    }
}

/// A node's status in JSON. It mentions clocks and certificates only if something is wrong with them.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct StatusRow<'a> {
    /// The status.
    #[serde(flatten)]
    pub status: &'a NodeStatus,
    /// By how many milliseconds its wall clock is ahead of the majority's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clock_ahead_ms: Option<i64>,
    /// By how many milliseconds the dates that the cluster shows are ahead.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dates_ahead_ms: Option<i64>,
    /// Certificates that need an operator.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    pub certificates: &'a [CertificateWarning],
}

impl StatusRow<'_> {
    /// See [`MemberStatus::degraded`].
    pub fn degraded(&self) -> Option<&'static str> {
        CertificateWarning::added_to(self.certificates, self.status.clone()).degraded()
    }

    /// The JSON, with the [degraded](Self::degraded) health and the slow command, if there are any.
    pub fn shown(&self) -> impl Serialize {
        let mut certificates = self.certificates.to_vec();
        certificates.retain(|it| it.slow_command().is_none());
        let mut row = serde_json::json!(StatusRow {
            certificates: &certificates,
            ..*self
        });
        if let Some(health) = self.degraded() {
            row["health"] = health.into();
        }
        if let Some(slow) = self
            .certificates
            .iter()
            .find_map(CertificateWarning::slow_command)
        {
            row["slow_command"] = serde_json::json!(slow);
        }
        row
    }
}

impl ClockComparison {
    /// Adds the wrong clocks, and the certificates that need an operator, to the status of the nodes.
    pub fn rows<'a>(
        &self,
        rows: &'a [NodeStatus],
        certificates: &'a BTreeMap<NodeId, Vec<CertificateWarning>>,
    ) -> Vec<StatusRow<'a>> {
        rows.iter()
            .map(|status| StatusRow {
                status,
                clock_ahead_ms: self.ahead_ns.get(&status.id).copied().and_then(wrong_ms),
                dates_ahead_ms: wrong_ms(self.dates_ahead_ns),
                certificates: certificates.get(&status.id).map_or(&[], Vec::as_slice),
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn older_programs_get_what_they_know_and_nothing_else() {
        let odd = "job:a` of the plugin b has held up all writes for 1 s";
        for (command, runs) in [("grind", 1), ("timer:*", 40), (odd, 2)] {
            let mut member = MemberStatus::from(NodeStatus::default());
            member.slow_command = Some(SlowCommand {
                plugin: "app".into(),
                command: command.into(),
                seconds: 2.5,
                runs,
            });
            member.warnings = [
                WarningKind::ClientCertificate,
                WarningKind::JwtKeys,
                WarningKind::Held,
            ]
            .map(|kind| Warning::new(kind, "look".into()))
            .into();
            member.warnings[0].expires = Some("soon".into());

            let released = CertificateWarning::all_of(&member, "now");
            let names: Vec<_> = released
                .iter()
                .map(|it| (&*it.certificate, &*it.expires))
                .collect();
            assert_eq!(
                names,
                [
                    ("client", "soon"),
                    ("jwt_keys", "now"),
                    ("slow_command", "now")
                ]
            );
            member.warnings.pop();
            assert_eq!(
                CertificateWarning::added_to(&released, member.node.clone()),
                member
            );
        }
    }
}
