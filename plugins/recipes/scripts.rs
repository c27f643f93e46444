//! Runs the golden scripts of all recipes in hostd's machine. They are one program, because each program would link
//! the whole machine.

use std::path::Path;

use hostd_testing::{component, run_scripts};

fn tell(recipe: &str) {
    let recipe = Path::new(env!("CARGO_MANIFEST_DIR")).join(recipe);
    run_scripts(&component(&recipe), recipe.join("tests/scripts"));
}

#[test]
fn bank() {
    tell("bank");
}

#[test]
fn branch() {
    tell("branch");
}

#[test]
fn checkout() {
    tell("checkout");
}

#[test]
fn election() {
    tell("election");
}

#[test]
fn fanout() {
    tell("fanout");
}

#[test]
fn flags() {
    tell("flags");
}

#[test]
fn limiter() {
    tell("limiter");
}

#[test]
fn lock() {
    tell("lock");
}

#[test]
fn queue() {
    tell("queue");
}

#[test]
fn webhook() {
    tell("webhook");
}
