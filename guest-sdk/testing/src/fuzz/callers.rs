//! Makes calls come from the identities of `app.toml`, with keys that their rules allow. A refused call shows nothing of the plugin.

use hostd_machine::policy::JWT_PREFIX;

use super::random::Random;
use super::run::Run;
use super::step::{Act, Call, Caller, Word};

/// How many percent of the admin's calls another identity makes instead, if one may.
const HANDED_OVER_PERCENT: usize = 70;

/// Adds the declared identities that the scripts do not use. A plugin with logins has only the users that it has logged in.
pub(super) fn add_declared(run: &Run, callers: &mut Vec<Caller>) {
    let is_issuer = run.story.host.view().logins().is_issuer(&run.schema.name);
    let own_users = format!("{JWT_PREFIX}:{}:", run.schema.name);
    for identity in run.story.host.app().iter().flat_map(|app| app.clients()) {
        let is_made_up = is_issuer && identity.starts_with(&own_users);
        if !is_made_up && callers.iter().all(|known| known.identity() != identity) {
            let subject = identity.strip_prefix(JWT_PREFIX);
            callers.push(Caller {
                name: subject.unwrap_or(&identity).to_owned(),
                claims: subject.map(|_| Vec::new()),
                login: None,
            });
        }
    }
}

/// The user of the run's login with this number, from 1.
pub(super) fn of_login(run: &Run, number: usize) -> Option<Caller> {
    let identity = &run.story.host.login(number)?.identity;
    Some(Caller {
        name: identity.strip_prefix(JWT_PREFIX)?.to_owned(),
        claims: Some(Vec::new()),
        login: Some(number),
    })
}

/// The same, unless the login has ended.
pub(super) fn of_valid_login(run: &Run, number: usize) -> Option<Caller> {
    let host = &run.story.host;
    let token = host.tokens().into_iter().nth(number - 1)?;
    host.view().logins().find(&token, host.now()).ok()??;
    of_login(run, number)
}

/// Those who can make the next call: the known callers, the users of a second tenant, and those of the run's logins.
pub(super) fn all(run: &Run, known: &[Caller]) -> Vec<Caller> {
    let mut all = known.to_vec();
    for (step, _) in &run.taken {
        if let Act::Call(Call {
            caller: Some(caller),
            ..
        }) = &step.act
            && caller.claims.is_some()
            && caller.login.is_none()
            && !all.contains(caller)
        {
            all.push(caller.clone());
        }
    }
    all.extend((1..).map_while(|number| of_login(run, number)));
    all
}

/// Chooses another caller for a call that the rules refuse, and for most calls of the admin `test`. The admin makes a call
/// that nobody else may make.
pub(super) fn comply(run: &Run, random: &mut Random, callers: &[Caller], call: &mut Call) {
    let (Some(_), Some(chosen)) = (run.story.host.app(), &call.caller) else {
        return;
    };
    let admin = Caller::default();
    let keeps = *chosen != admin || !random.percent(HANDED_OVER_PERCENT);
    if keeps && is_allowed(run, call) {
        return;
    }
    let by = |caller: &Caller| Call {
        caller: Some(caller.clone()),
        ..call.clone()
    };
    let others = callers.iter().filter(|it| **it != admin);
    let mut allowed: Vec<_> = others
        .clone()
        .map(by)
        .filter(|it| is_allowed(run, it))
        .collect();
    if allowed.is_empty() {
        let own = others.flat_map(|caller| {
            let sub = Some(caller.user()).filter(|user| *user != caller.name);
            let names = [&*caller.name].into_iter().chain(sub);
            names.map(move |name| with_own_keys(run, by(caller), name))
        });
        allowed.extend(own.filter(|it| is_allowed(run, it)));
    }
    *call = random.pick(&allowed).cloned().unwrap_or_else(|| by(&admin));
}

/// Whether the rules of `app.toml` allow a call. Without the file, everybody may call everything.
pub(super) fn is_allowed(run: &Run, call: &Call) -> bool {
    if run.story.host.app().is_none() {
        return true;
    }
    let identity = call
        .caller
        .as_ref()
        .map(Caller::identity)
        .unwrap_or_default();
    run.story
        .host
        .allows(&identity, &call.command, &call.arguments())
}

/// The call with its caller's name as each key, which is what a rule with `{subject}` or `{sub}` allows.
fn with_own_keys(run: &Run, mut call: Call, name: &str) -> Call {
    let view = run.story.host.view();
    let described = view
        .catalogue()
        .described(Some(&run.schema.name), &call.command);
    let arguments = described.map_or(&[][..], |(_, command)| &command.arguments);
    for word in &mut call.words {
        if let Word::Value(argument, input) = word
            && arguments
                .iter()
                .any(|it| it.is_key && it.name == **argument)
        {
            let mut leaves = Vec::new();
            input.add_leaves(&mut leaves);
            for leaf in leaves {
                leaf.link = None;
                leaf.set(name);
            }
        }
    }
    call
}
