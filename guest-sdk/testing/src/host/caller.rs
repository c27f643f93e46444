//! Who a test's calls come from.

use hostd_machine::policy::JWT_PREFIX;
use hostd_protocol::principal::{split_subject, subject_at};
use hostd_protocol::{Claims, Command, PolicyChange};

use super::Host;

/// End users get nothing without rules. With these, everybody may call everything.
const OPEN_RULES: [&str; 2] = ["* admin", "jwt:* write /"];

impl Host {
    /// Sets the identity that the next calls come from. It is `test` until then. A visitor who has not logged in is `default`.
    pub fn call_as(&mut self, identity: &str) {
        identity.clone_into(&mut self.caller);
        self.claims = None;
        let subject = identity.strip_prefix(JWT_PREFIX);
        let Some(subject) = subject.filter(|_| self.project.is_none()) else {
            return;
        };
        if self.view().policy().rules.is_empty() {
            self.add_open_rules(&OPEN_RULES);
        }
        // `jwt:*` leaves out the users of named providers.
        if let (name @ Some(_), _) = split_subject(subject) {
            let view = self.view();
            let rules: Vec<_> = view.policy().lines().map(|it| it.to_string()).collect();
            let has = |rule: &str| rules.iter().any(|it| it == rule);
            let own = format!("{JWT_PREFIX}{} write /", subject_at(name, "*"));
            if OPEN_RULES.into_iter().all(has) && !has(&own) {
                self.add_open_rules(&[&own]);
            }
        }
    }

    fn add_open_rules(&mut self, rules: &[&str]) {
        let rules = rules.iter().map(|rule| rule.parse().expect("a valid rule"));
        let allowed = self.apply(Command::Policy {
            principal: "test".into(),
            change: PolicyChange::Allow(rules.collect()),
        });
        allowed.expect("anybody can change open rules");
    }

    /// Makes the next calls come from an end user, whose token has this subject and these claims. A claim's value is the
    /// text that the plugin gets, such as `ada@example.com`, `true` or `["staff"]`. Without an `app.toml`, the end user may call
    /// every command.
    pub fn call_as_end_user(&mut self, subject: &str, claims: &[(&str, &str)]) {
        self.call_as(&format!("{JWT_PREFIX}{subject}"));
        let claims: serde_json::Value = claims.iter().copied().collect();
        self.claims = Some(Claims::new(claims.to_string()));
    }
}
