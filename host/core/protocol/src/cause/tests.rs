//! The texts here are those of released versions. Never change them to make a test pass.

use std::path::Path;

use super::*;
use crate::Limits;

#[test]
fn rejections_keep_their_wording_and_are_read_back() {
    use RejectionCause as Cause;
    for (cause, released) in [
        (
            Cause::AmbiguousCommand {
                command: "get",
                choices: "a.get or b.get",
            },
            "unknown_command several plugins have 'get'; say a.get or b.get",
        ),
        (
            Cause::WrongArity { usage: "get key" },
            "wrong_arity wrong number of arguments; usage: get key",
        ),
        (
            Cause::NoEndpoint {
                endpoint: "mail",
                plugin: "shop",
            },
            "not_found no endpoint is named 'mail'; to add it: hostctl endpoint add mail URL --plugin shop",
        ),
        (
            Cause::NoInvariant {
                plugin: "bank",
                invariant: "it's",
                known: "none",
            },
            "not_found bank has no invariant 'it's'; it has none",
        ),
        (
            Cause::RowExists {
                table: "pets",
                key: "' already",
            },
            "duplicate the table 'pets' has a row with the key '' already' already",
        ),
        (
            Cause::StoppedAtStart {
                output: "a | b",
                trap: "stack overflow",
            },
            "trapped the plugin wrote \"a | b\" and stopped (stack overflow)",
        ),
    ] {
        let rejection = Rejection::from(cause);
        assert_eq!(RejectionCause::of(&rejection), Some(cause));
        assert_eq!(
            crate::show(&Err(rejection.clone())),
            format!("(error) {released}")
        );

        let quoting = format!("no row has the key '{}'", rejection.message);
        assert_eq!(Cause::of(&Rejection::new(rejection.code, quoting)), None);
        let of_plugin = Rejection::new(RejectionCode::Rejected("own".into()), rejection.message);
        assert_eq!(Cause::of(&of_plugin), None);
    }
}

#[test]
fn the_sdks_refuse_a_wrong_number_of_arguments_in_the_same_words() {
    let start = RejectionCause::WrongArity { usage: "" }.to_string();
    let sdks = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../guest-sdk");
    for file in [
        "src/arguments/mod.rs",
        "go/parse.go",
        "typescript/src/arguments.ts",
    ] {
        let source = std::fs::read_to_string(sdks.join(file)).unwrap();
        assert!(source.contains(&start), "{file}");
    }
}

#[test]
fn limits_keep_their_wording_and_are_read_back() {
    let released = [
        "too_large: the arguments are larger than 70 bytes",
        "too_large: the reply is larger than 70 bytes; ask for less at a time",
        "too_large: a key is over the limit",
        "too_large: a timer's id is over the limit",
        "too_large: a value is over the limit",
        "too_large: more events than one command may publish",
        "too_large: more bytes of events than one command may publish",
        "too_large: the component is larger than 70 bytes",
        "too_large: the cluster has 70 plugins, which is the limit; remove one, or raise plugins_max",
        "no_space: the plugin may have 70 keys; remove some",
        "no_space: the plugin may have 70 bytes; remove some",
        "no_space: the plugin may have 70 timers; remove some",
    ];
    let written = OverLimit::all(70).map(|cause| Rejection::from(cause).to_string());
    assert_eq!(written, released);
    for cause in OverLimit::all(70) {
        assert_eq!(OverLimit::of(&cause.into()), Some(cause));
        assert!(Limits::info(cause.limit()).is_some(), "{cause}");
        let read = |code, message: String| OverLimit::of(&Rejection::new(code, message));
        assert_eq!(read(cause.code(), format!("{cause}; it is 9")), Some(cause));
        assert_eq!(read(cause.code(), format!("the row {cause}")), None);
        assert_eq!(read(RejectionCode::NotFound, cause.to_string()), None);
    }
    let quota = OverLimit::Keys(70);
    let of_callee = Rejection::new(RejectionCode::NoSpace, format!("log: {quota}"));
    assert_eq!(OverLimit::of(&of_callee), Some(quota));
    let tokens = Rejection::new(RejectionCode::TooLarge, "the cluster has too many tokens");
    assert_eq!(OverLimit::of(&tokens), None);
}

#[test]
fn failures_keep_their_wording_and_are_read_back() {
    for (cause, released) in [
        (
            FailureCause::StillCompiling("nodes 1, 3"),
            "overloaded: still compiling on nodes 1, 3",
        ),
        (
            FailureCause::SnapshotInProgress,
            "overloaded: in progress: this node is taking one; ask again when it is done",
        ),
        (
            FailureCause::NothingNewToSnapshot,
            "invalid_argument: nothing new to snapshot: `snapshot list` shows the newest one",
        ),
        (
            FailureCause::TableReplaced(Revision::start_of(7)),
            "compacted: a table was migrated or replaced",
        ),
    ] {
        let failure = Failure::from(cause);
        assert_eq!(failure.to_string(), released);
        assert_eq!(FailureCause::of(&failure), Some(cause));

        let quoting = Failure::new(failure.code, format!("/{}: no space", failure.message));
        assert_eq!(FailureCause::of(&quoting), None);
        let other_code = Failure::new(FailureCode::Fault, &failure.message);
        assert_eq!(FailureCause::of(&other_code), None);
        let of_plugin = Rejection::new(RejectionCode::InvalidArgument, failure.message);
        assert_eq!(FailureCause::of_call(&of_plugin.into()), None);
    }
}

#[test]
fn reasons_of_migrations_keep_their_wording_and_are_read_back() {
    let out_of_fuel = Rejection::new(RejectionCode::FuelExhausted, "too long").to_string();
    for (cause, released) in [
        (MigrationFailure::Cancelled("ann"), "cancelled by ann"),
        (MigrationFailure::OutOfFuel("too long"), &*out_of_fuel),
        (
            MigrationFailure::Invariants(vec!["invariant a is broken", "invariant b is unknown"]),
            "in the migrated data, invariant a is broken. Also invariant b is unknown. Correct that, or upgrade with \
             --skip-invariants",
        ),
    ] {
        assert_eq!(cause.to_string(), released);
        assert_eq!(MigrationFailure::of(released), Some(cause));
        let of_plugin = Rejection::new(RejectionCode::Rejected("fuel_exhausted".into()), released);
        assert_eq!(MigrationFailure::of(&of_plugin.to_string()), None);
    }
}

#[test]
fn a_refusal_by_the_rules_keeps_its_wording_and_names_who_was_refused() {
    let cause = NotAllowed {
        identity: "plugin:shop",
        action: "call kv.get on /'default' may not go",
    };
    let released = "'plugin:shop' may not call kv.get on /'default' may not go";
    assert_eq!(cause.to_string(), released);
    assert_eq!(NotAllowed::of(released), Some(cause));
    assert_eq!(NotAllowed::of(&format!("so {released}")), None);
}
