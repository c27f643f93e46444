//! Plans the users and the access rules.
//!
//! A rule such as `call shop.*` allows other things in each version of a plugin. So while a plugin still runs its old code, only
//! what both the old and the new rules allow is allowed on it. New code only ever meets what the new rules allow.

use std::collections::BTreeSet;

use hostd_protocol::deploy::{Action, Item, Shown, Step};
use hostd_protocol::logins::issuer_and_user;
use hostd_protocol::policy::{OPERATOR, is_client};
use hostd_protocol::{Grant, Policy, PolicyChange, Rule};
use hostd_schema::Schema;

use super::Planner;
use crate::access::policy::{self, PLUGIN_PREFIX};

/// The way from the old rules to the new ones.
pub(super) struct Rules<'a> {
    old: &'a Policy,
    pub(super) new: Policy,
    /// The rules after the steps so far.
    in_force: BTreeSet<Rule>,
}

impl Rules<'_> {
    /// The steps that come as close to the new rules as is safe while these plugins run their old code.
    #[hostd_planted::site("deploy-allows-early")]
    pub(super) fn steps(&mut self, outdated: &BTreeSet<&str>) -> Vec<Step> {
        let concerns_old_code = |rule: &Rule| {
            let caller = rule.identity.strip_prefix(PLUGIN_PREFIX);
            let callee = match rule.grant.command() {
                Some((plugin, _)) => outdated.contains(plugin),
                None => rule.grant.path().is_some() && !outdated.is_empty(),
            };
            callee || caller.is_some_and(|it| outdated.contains(it))
        };
        let new = self.new.lines();
        let mut next: BTreeSet<_> = new
            .filter(|rule| !concerns_old_code(rule) || policy::implies(self.old, rule))
            .collect();
        // A rule that is replaced by a wider one stays until that is in force.
        let old = self.old.lines();
        next.extend(old.filter(|rule| concerns_old_code(rule) && policy::implies(&self.new, rule)));
        let allowed: Vec<_> = next.difference(&self.in_force).cloned().collect();
        let revoked: Vec<_> = self.in_force.difference(&next).cloned().collect();
        self.in_force = next;
        // No call runs between the two. In the other order, the deployer could lose its own right.
        let changes = [
            (!allowed.is_empty()).then_some(PolicyChange::Allow(allowed)),
            (!revoked.is_empty()).then_some(PolicyChange::Revoke(revoked)),
        ];
        changes.into_iter().flatten().map(Step::Policy).collect()
    }

    /// A warning if old rules have ended, and new ones still wait for new code.
    pub(super) fn gap(&self) -> Option<String> {
        let absent = |policy: &Policy| {
            let rules = policy.lines().filter(|it| !self.in_force.contains(it));
            let rules: Vec<_> = rules.map(|it| format!("`{it}`")).collect();
            (!rules.is_empty()).then(|| rules.join(", "))
        };
        let (ended, waiting) = (absent(self.old)?, absent(&self.new)?);
        Some(format!(
            "if an upgrade needs a migration, neither the old {ended} nor the new {waiting} is in force until that ends. To lock \
             nobody out, change the rules in a deploy of their own"
        ))
    }
}

impl<'a> Planner<'a> {
    /// Takes old secrets away at once. Returns the steps that add users, which must wait for the new rules and code.
    pub(super) fn plan_users(&mut self, dropped: &BTreeSet<Item>) -> Vec<Step> {
        let mut policy = Policy::clone(&self.view.policy);
        let (version, mut added) = (self.view.cluster_version(), Vec::new());
        for item in dropped {
            if let Item::User(name) = item
                && self.remove(item, policy.users.remove(name).is_some(), None)
            {
                let name = name.clone();
                let change = PolicyChange::RemoveUser { name };
                self.steps.push(Step::Policy(change));
            }
        }
        for (name, &secret) in &self.application.users {
            let (item, found) = (Item::User(name.clone()), policy.users.get(name).copied());
            let shown = found.map(|it| (Shown::Secret, it == secret));
            if !self.declare(item.clone(), shown, Some(Shown::Secret)) {
                continue;
            }
            let change = PolicyChange::PutUser {
                name: name.clone(),
                secret,
            };
            let tried = policy::check_not_reserved(name, version)
                .and_then(|()| policy::change(&mut policy, version, "", change.clone(), 0));
            let problem = tried.err().map(|it| it.message);
            let problem = problem.or(hostd_protocol::check_new_identity(name).err());
            (self.plan.problems).extend(problem.map(|it| format!("{item}: {it}")));
            match found {
                Some(_) => self.steps.push(Step::Policy(change)),
                None => added.push(Step::Policy(change)),
            }
        }
        added
    }

    pub(super) fn plan_rules(&mut self, dropped: &BTreeSet<Item>) -> Rules<'a> {
        let old: &Policy = &self.view.policy;
        let in_force: BTreeSet<_> = old.lines().collect();
        let mut added = Vec::new();
        for rule in &self.application.rules {
            let found = in_force.contains(rule).then_some((Shown::Secret, true));
            if self.declare(Item::Rule(rule.clone()), found, None) {
                let problem = rule.check_line().err();
                self.plan.problems.extend(problem.map(|it| it.to_string()));
                added.push(rule.clone());
            }
        }
        if old.is_open() && !added.is_empty() {
            self.keep_admins(&mut added);
        }
        let (mut new, version) = (old.clone(), self.view.cluster_version());
        let allowed = policy::change(&mut new, version, "", PolicyChange::Allow(added), 0);
        (self.plan.problems).extend(allowed.err().map(|it| it.message));
        for item in dropped {
            if let Item::Rule(rule) = item
                && self.remove(item, in_force.contains(rule), None)
                && let Some(grants) = new.rules.get_mut(&rule.identity)
            {
                grants.remove(&rule.grant);
            }
        }
        policy::prune(&mut new);
        for user in self.application.users.keys() {
            let needs_rule = !new.is_open() || (new.clients_need_rules && is_client(user));
            if needs_rule && new.rules.get(user).is_none_or(BTreeSet::is_empty) {
                let warning =
                    format!("no rule names the user {user}, who may do only what everybody may");
                self.plan.warnings.push(warning);
            }
        }
        // A deploy never opens a cluster.
        let is_admin = policy::allows(&new, self.principal, policy::Action::Administer);
        if !old.is_open() && (new.is_open() || !is_admin) {
            self.plan.problems.push(format!(
                "this would take the right `admin` from {}, who deploys; keep that rule, or let another admin deploy",
                self.principal
            ));
        }
        Rules { old, new, in_force }
    }

    /// Says what the added rules reach. `policy` and `schemas` are those after the deploy.
    pub(super) fn explain_rules(&mut self, policy: &Policy, schemas: &[&Schema]) {
        if !self.is_rollback {
            let checked = self.view.check_reach(policy.lines(), schemas);
            self.plan.problems.extend(checked.err());
        }
        for change in &mut self.plan.changes {
            if let (Action::Add, Item::Rule(rule)) = (change.action, &change.item) {
                if let Some(reach) = policy::reach(rule, schemas) {
                    change.note = reach;
                }
                (self.plan.warnings).extend(policy::shared_keys(rule, policy, schemas));
            }
        }
    }

    /// Warns if a plugin begins to log users in under a name that the rules know from before.
    pub(super) fn check_issuer_name(&mut self, name: &str) {
        let mut identities = self.view.policy.rules.keys();
        if !self.view.logins().is_issuer(name)
            && identities.any(|it| issuer_and_user(it).is_some_and(|it| it.0 == name))
        {
            self.plan.warnings.push(format!(
                "the plugin {name} becomes an issuer, and rules name its users already. If an earlier issuer had this name, the \
                 new users get the rights and data of the old ones with the same ids; then rename the plugin"
            ));
        }
    }

    /// Adds to a cluster's first rules, so that they lock out neither the deployer nor the operator. A file that names admins
    /// decides about the operator itself.
    fn keep_admins(&mut self, rules: &mut Vec<Rule>) {
        let warning = "the cluster has no access rules so far. With the first ones, every client may do only what a rule allows";
        self.plan.warnings.push(warning.into());
        let exceptions = self.view.policy().lines().filter_map(|it| it.warning());
        self.plan.warnings.extend(exceptions);
        let has_admins = rules.iter().any(|it| it.grant == Grant::Admin);
        let operator = (!has_admins).then_some(OPERATOR);
        for identity in operator.into_iter().chain([self.principal]) {
            let rule = Rule {
                identity: identity.to_owned(),
                grant: Grant::Admin,
            };
            if !rules.contains(&rule) {
                let change = self.show(Action::Add, Item::Rule(rule.clone()), None, None);
                change.note = format!("so that {identity} is not locked out; no deploy removes it");
                rules.push(rule);
            }
        }
    }
}
