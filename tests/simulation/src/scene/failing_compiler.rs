//! One node's compiler crashes at a plugin that the others can compile.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Scene;
use crate::node::Death;
use crate::operations::plugins;
use crate::world::{Violation, World};

fn ensure(holds: bool, text: impl std::fmt::Display) -> Result<(), Violation> {
    if holds {
        Ok(())
    } else {
        Err(Violation::new("compiler", text))
    }
}

/// While that node answers, the plugin is refused. Once the plugin is committed without it, the node stops instead of recording
/// a refusal, and catches up when its compiler works again.
pub(super) fn play(scene: &mut Scene) -> Result<(), Violation> {
    let component = Arc::clone(&scene.world.fixtures.tallies[0]);
    let (failing, digest) = (scene.follower(), *blake3::hash(&component).as_bytes());
    let install = |scene: &mut Scene| {
        let component = Arc::clone(&component);
        scene.ask(async move |client| plugins::replace(&client, &component).await)
    };
    let restart = |scene: &mut Scene, fails_at| {
        scene.world.switch_off(failing, Death::Process);
        scene
            .world
            .nodes
            .get_mut(&failing)
            .unwrap()
            .compiler_fails_at = fails_at;
        scene.world.start(failing);
    };
    restart(scene, Some(digest));
    ensure(
        scene.world.run_until(60_000, World::all_well)?,
        "the node does not return",
    )?;
    let answer = install(scene).map_err(|error| error.to_string());
    let cause = format!("node {failing}: the component cannot be compiled");
    ensure(
        answer.as_ref().is_err_and(|it| it.contains(&cause)),
        format!("a plugin that a node cannot compile is answered with {answer:?}"),
    )?;

    scene.world.switch_off(failing, Death::Process);
    let answer = install(scene);
    ensure(answer.is_ok(), format!("the others answer {answer:?}"))?;
    scene.world.last_words = Some(BTreeMap::new());
    scene.world.start(failing);
    let has_ended = |world: &mut World| world.last_words.as_ref().is_some_and(|it| !it.is_empty());
    let went_on = |what| Violation::new("compiler", format!("the node goes on: {what}"));
    let ended = scene.world.run_until(10_000, has_ended);
    ended.map_err(|violation| went_on(violation.to_string()))?;
    let words = scene.world.last_words.take().unwrap_or_default();
    let says_why = |it: &String| it.contains("cannot compile a plugin");
    if words.len() != 1 || !words.get(&failing).is_some_and(says_why) {
        return Err(went_on(format!("{words:?}")));
    }

    restart(scene, None);
    ensure(
        scene.world.run_until(60_000, World::all_well)?,
        "the node does not catch up",
    )?;
    // The usual checks compare the digests of the next checkpoints.
    scene.world.run_until(9_000, |_| false).map(drop)
}
