//! The kernel alone runs `ticket`: a write, a retry, an upgrade, a checkpoint, and an import of its
//! caller's own.

use std::sync::Arc;

use hostd_kernel::Position;
use hostd_kernel::apply::{Kernel, Request, Run};
use hostd_kernel::sandbox::{CompileError, Engine, Extensions, Import, Plugin, PluginError};
use hostd_kernel::state::VersionChange;
use hostd_kernel::time::Moment;
use hostd_protocol::{Batch, Limits, Once, Outcome, PluginChange, Rejection, RejectionCode, Reply};
use hostd_store::Store;
use wasm_encoder::{
    Component, ComponentImportSection, ComponentTypeRef, ComponentTypeSection, InstanceType,
};

fn ticket() -> Vec<u8> {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../plugins/ticket");
    let built = hostd_plugin_build::build(directory, &hostd_plugin_build::Options::default());
    Plugin::component_bytes(&built.unwrap().component).unwrap()
}

fn next_position(kernel: &Kernel) -> Position {
    let index = kernel.state.position.map_or(1, |last| last.index + 1);
    Position { term: 1, index }
}

/// Applies an entry that has one command.
fn apply(
    kernel: &mut Kernel,
    command: impl FnOnce(&mut Kernel, &Moment<'_>) -> Outcome,
) -> Outcome {
    let position = next_position(kernel);
    let batch = Batch {
        time: position.index * 1_000,
        seed: [7; 16],
        commands: Vec::new(),
    };
    kernel.begin_entry(position).unwrap();
    let moment = kernel.begin_command(position.index, &batch, 0);
    let outcome = command(kernel, &moment);
    kernel.end_command(&outcome);
    kernel.state.version_changes.clear();
    kernel.end_entry().unwrap();
    outcome
}

/// A new cluster with `ticket`.
fn cluster(component: &[u8]) -> Kernel {
    let engine = Arc::new(Engine::new(&Extensions::NONE).unwrap());
    let mut kernel = Kernel::open(engine, Store::in_memory(), u64::MAX).unwrap();
    let installed = apply(&mut kernel, |kernel, moment| {
        let (engine, limits) = (Engine::identity(), Limits::default());
        kernel
            .bootstrap(moment, "test".into(), engine, limits)
            .unwrap()?;
        kernel
            .install_at_once(moment, "admin".into(), component)
            .unwrap()
    });
    installed.unwrap();
    kernel
}

/// Calls `ticket` with a sequence number of a session. `veto` rejects the run before its commit.
fn call(kernel: &mut Kernel, session: u64, sequence: u64, veto: Option<Rejection>) -> Outcome {
    apply(kernel, |kernel, moment| {
        let once = Once::Session {
            session,
            sequence,
            acknowledged: 0,
        };
        let request = Request {
            once: &once,
            principal: "ada",
            call: None,
        };
        if let Some(outcome) = kernel.recall(&request) {
            return outcome;
        }
        let catalogue = Arc::clone(&kernel.state.catalogue);
        let (target, database) = catalogue.locate(None, "ticket")?;
        let run = Run::of_call(target, database, "ada");
        let ran = kernel.run(moment, &run, |instance, task| {
            instance.call(task, "ticket", &[], &target.key_patterns)
        });
        let mut ran = ran.unwrap();
        if let Some(rejection) = veto {
            ran.reject(rejection);
        }
        let outcome = kernel.commit(moment, &run, ran, &mut Vec::new(), &mut |_, _| Ok(()));
        kernel.remember(&request, outcome.unwrap(), None)
    })
}

fn open_session(kernel: &mut Kernel) -> u64 {
    match apply(kernel, |kernel, moment| {
        Ok(kernel.open_session(moment, "ada"))
    }) {
        Ok(Reply::Integer(number)) => number as u64,
        other => panic!("{other:?}"),
    }
}

#[test]
fn writes_and_their_retries_outlast_an_upgrade_and_a_restart() {
    let first = ticket();
    let mut kernel = cluster(&first);
    let session = open_session(&mut kernel);
    assert_eq!(call(&mut kernel, session, 1, None), Ok(Reply::Integer(1)));
    assert_eq!(call(&mut kernel, session, 2, None), Ok(Reply::Integer(2)));
    assert_eq!(call(&mut kernel, session, 1, None), Ok(Reply::Integer(1)));

    let veto = Rejection::new(RejectionCode::Trapped, "no");
    assert_eq!(call(&mut kernel, session, 3, Some(veto.clone())), Err(veto));

    // A custom section gives the same code another digest.
    let second = [&first[..], b"\0\x02\x01x"].concat();
    let digest = *blake3::hash(&second).as_bytes();
    let upgraded = apply(&mut kernel, |kernel, moment| {
        let total = second.len() as u64;
        let upload = PluginChange::Upload {
            digest,
            total,
            offset: 0,
            bytes: second,
        };
        kernel
            .change_plugins(moment, "admin".into(), upload)
            .unwrap()?;
        let activate = PluginChange::Activate {
            digest,
            replace: true,
        };
        let outcome = kernel
            .change_plugins(moment, "admin".into(), activate)
            .unwrap();
        let expected = ("ticket".to_owned(), VersionChange::Activated(digest));
        assert_eq!(kernel.state.version_changes, [expected]);
        outcome
    });
    upgraded.unwrap();
    assert_eq!(call(&mut kernel, session, 4, None), Ok(Reply::Integer(3)));

    let position = next_position(&kernel);
    kernel.begin_entry(position).unwrap();
    kernel.begin_checkpoint(0, None);
    let job = kernel.freeze(position, None).unwrap();
    kernel.end_entry().unwrap();
    kernel.flushed(job.run().unwrap());
    assert_eq!(kernel.durable().position, Some(position));

    let mut restarted = Kernel::open(kernel.engine, kernel.store, u64::MAX).unwrap();
    let plugin = restarted.state.catalogue.plugin("ticket").unwrap();
    assert_eq!(plugin.digest(), digest);
    assert_eq!(
        call(&mut restarted, session, 2, None),
        Ok(Reply::Integer(2))
    );
    assert_eq!(
        call(&mut restarted, session, 5, None),
        Ok(Reply::Integer(4))
    );
}

#[test]
#[should_panic = "a run must be committed before the next one"]
fn a_run_that_another_has_overtaken_is_not_committed() {
    let outcome = apply(&mut cluster(&ticket()), |kernel, moment| {
        let catalogue = Arc::clone(&kernel.state.catalogue);
        let (target, database) = catalogue.locate(None, "ticket")?;
        let run = Run::of_call(target, database, "ada");
        let [first, _second] = [(); 2].map(|()| {
            let ran = kernel.run(moment, &run, |instance, task| {
                instance.call(task, "ticket", &[], &target.key_patterns)
            });
            ran.unwrap()
        });
        let outcome = kernel.commit(moment, &run, first, &mut Vec::new(), &mut |_, _| Ok(()));
        outcome.unwrap()
    });
    outcome.unwrap();
}

#[test]
fn only_an_engine_with_the_extension_knows_its_import() {
    const WITH_DICE: Extensions = Extensions {
        imports: &[Import::new("dice", 0, |interface| {
            interface.func_wrap("roll", |_, (): ()| Ok((4_u32,)))
        })],
        ..Extensions::NONE
    };
    let (mut types, mut imports) = (ComponentTypeSection::new(), ComponentImportSection::new());
    types.instance(&InstanceType::new());
    imports.import("hostd:plugin/dice@0.1.0", ComponentTypeRef::Instance(0));
    let mut component = Component::new();
    component.section(&types).section(&imports);
    let component = component.finish();
    let problem = |extensions| match Engine::new(extensions).unwrap().compile(&component) {
        Err(CompileError::Plugin(problem)) => problem,
        _ => panic!("it has no exports"),
    };
    assert!(matches!(
        problem(&Extensions::NONE),
        PluginError::UnknownImport { .. }
    ));
    assert_eq!(problem(&WITH_DICE), PluginError::MissingExport("describe"));
}
