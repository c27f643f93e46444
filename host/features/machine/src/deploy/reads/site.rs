//! Plans the site of a plugin. Its step comes before the plugin's activation, and takes effect with it.

use std::collections::BTreeSet;

use hostd_protocol::deploy::{DeclaredPlugin, Item, Shown, Step};
use hostd_protocol::site::{Digest, Publication, Site};
use hostd_protocol::text::one_line;

use super::Planner;
use crate::Fault;
use crate::sites::label;

impl Planner<'_> {
    /// `component` is the digest of the declared version, and `runs` whether that is active.
    pub(super) fn plan_site(
        &mut self,
        declared: &DeclaredPlugin,
        component: Digest,
        runs: bool,
        dropped: &BTreeSet<Item>,
    ) -> Result<Option<Step>, Fault> {
        let (plugin, item) = (&declared.name, Item::Site(declared.name.clone()));
        let present = self.view.sites().last_site(plugin)?;
        let shown = |site: &Site| Shown::Text(label(site));
        // Without a step, a version that has run before would come back with the site that it had then.
        let is_needed = match &declared.site {
            Some(site) => {
                self.check_site(&item, site, present.as_ref())?;
                self.warn_of_second_site(plugin, dropped)?;
                let found = present.as_ref().map(|it| (shown(it), it == site));
                self.declare(item, found, Some(shown(site))) || !runs
            }
            None if present.is_some() => {
                dropped.contains(&item) && self.remove(&item, true, present.as_ref().map(shown))
            }
            None => {
                if dropped.contains(&item) {
                    self.remove(&item, false, None);
                }
                !runs && self.view.sites().knows_sites_of(plugin)?
            }
        };
        Ok(is_needed.then(|| publish(plugin, component, declared.site.clone())))
    }

    /// Removes the site of a plugin that the application no longer declares.
    pub(super) fn remove_site(&mut self, item: &Item, plugin: &str) -> Result<(), Fault> {
        if self.application.plugins.iter().any(|it| it.name == plugin) {
            return Ok(());
        }
        let present = self.view.sites().last_site(plugin)?;
        let active = self.view.catalogue.record(plugin).and_then(|it| it.active);
        let before = present.map(|it| Shown::Text(label(&it)));
        if self.remove(item, before.is_some() && active.is_some(), before) {
            // Before the plugin's removal, which is among the steps already.
            let step = active.map(|component| publish(plugin, component, None));
            let record = self
                .steps
                .iter()
                .position(|it| matches!(it, Step::Record(..)));
            let at = record.map_or(0, |at| at + 1);
            self.steps.splice(at..at, step);
        }
        Ok(())
    }

    /// Nodes tell several sites only by their host names, and the state does not know the nodes' flags.
    fn warn_of_second_site(&mut self, plugin: &str, dropped: &BTreeSet<Item>) -> Result<(), Fault> {
        if !self.view.sites().digests(plugin)?.is_empty() {
            return Ok(());
        }
        for other in self.view.catalogue.plugins().map(|it| &it.0.name) {
            if !dropped.contains(&Item::Site(other.clone()))
                && !self.view.sites().digests(other)?.is_empty()
            {
                self.plan.warnings.push(format!(
                    "this takes the site of {other} down, unless nodes know it by its host name; before you go on, start each node \
                     with --site-host {other}=HOST --site-host {plugin}=HOST"
                ));
            }
        }
        Ok(())
    }

    fn check_site(
        &mut self,
        item: &Item,
        site: &Site,
        present: Option<&Site>,
    ) -> Result<(), Fault> {
        if let Err(problem) = site.check() {
            self.plan.problems.push(format!("{item}: {problem}"));
            return Ok(());
        }
        let routes = format!("/app/{}/", item.words().1);
        if site.files.keys().any(|it| it.starts_with(&routes)) {
            let problem = format!(
                "{item}: its files in {routes} cannot be served, because that is the API's; move them"
            );
            self.plan.problems.push(problem);
        }
        self.plan
            .missing_pieces
            .extend(self.view.sites().missing_pieces(site)?);
        if self.application.rules.is_empty() && self.view.policy.is_open() {
            self.plan.warnings.push(format!(
                "the API of the {item} refuses everybody, because there are no access rules; add `rules` for its visitors, who \
                 are `default`, and for its users"
            ));
        }
        let mut cached = present
            .iter()
            .flat_map(|it| &it.files)
            .filter(|it| it.1.is_immutable);
        let is_changed =
            |path: &String, old| site.files.get(path).is_some_and(|new| new.plain != old);
        if let Some((path, _)) = cached.find(|(path, old)| is_changed(path, old.plain.clone())) {
            self.plan.warnings.push(format!(
                "the file {} changes, but browsers keep it for a year; give it another name, or leave its folder out of \
                 `immutable` in [site]",
                one_line(path)
            ));
        }
        Ok(())
    }
}

fn publish(plugin: &str, component: Digest, site: Option<Site>) -> Step {
    Step::Site(Box::new(Publication {
        plugin: plugin.to_owned(),
        component,
        site,
    }))
}
