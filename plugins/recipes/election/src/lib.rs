//! Elects leaders. Candidates queue, and the first one leads until it has been silent for too long. Then the next one
//! leads, and subscribers to the election's topic are told.

#![forbid(unsafe_code)]

use hostd_sdk::prelude::*;

#[derive(Clone, IntoReply, PartialEq, StateValue)]
struct Candidate {
    name: String,
    /// Larger than the term of every earlier leader, so it can be used as a fencing token.
    term: i64,
}

/// The candidates in the order of their arrival, with the times until which they stand.
type Line = Vec<(Candidate, Time)>;

struct Election;

#[plugin]
impl Election {
    /// Stands for election, or stays in it, for this time; `0s` steps back.
    ///
    /// Replies with the present leader.
    ///
    /// Cost grows with the number of candidates.
    #[write(example = "stand backups node-1 10s")]
    fn stand(
        ctx: &Context,
        #[key] election: &str,
        name: String,
        time: Duration,
    ) -> Option<Candidate> {
        let mut line = line(ctx, election);
        // A candidate that was silent for too long must queue again, after all others.
        line.retain(|(_, until)| !ctx.is_past(*until));
        let until = ctx.now().saturating_add(time);
        if let Some(known) = line.iter_mut().find(|(known, _)| known.name == name) {
            known.1 = until;
        } else {
            let term = ctx.counter("terms").add(1);
            line.push((Candidate { name, term }, until));
        }
        settle(ctx, election, line)
    }

    /// The present leader.
    ///
    /// Cost grows with the number of candidates.
    #[read(example = "leader backups")]
    fn leader(view: &View, #[key] election: &str) -> Option<Candidate> {
        let mut line = line(view, election).into_iter();
        let first = line.find(|(_, until)| !view.is_past(*until));
        first.map(|(candidate, _)| candidate)
    }

    /// A candidate has been silent for too long.
    #[wake]
    fn lapse(ctx: &Context, election: &str) {
        settle(ctx, election, line(ctx, election));
    }

    /// Each candidate has a larger term than those before it, and a timer notices when its time is up.
    #[invariant]
    fn lines_move_on(view: &View) -> Result<()> {
        for (election, line) in &view.map::<String, Line>("lines") {
            let terms_rise = line.is_sorted_by(|(a, _), (b, _)| a.term < b.term);
            ensure!(terms_rise, "the terms of {election} do not rise");
            let next = line.iter().map(|(_, until)| *until).min();
            let due = view.timer(&election).due();
            ensure!(due == next, "the timer of {election} is wrong");
        }
        Ok(())
    }
}

fn line(view: &View, election: &str) -> Line {
    view.map::<String, _>("lines").get_or_default(election)
}

/// Removes candidates whose time is up, publishes the leader if it has changed, and returns it.
fn settle(ctx: &Context, election: &str, mut known: Line) -> Option<Candidate> {
    let first = |line: &Line| line.first().map(|(candidate, _)| candidate.clone());
    let before = first(&line(ctx, election));
    known.retain(|(_, until)| !ctx.is_past(*until));
    let leader = first(&known);
    let lines = ctx.map::<String, Line>("lines");
    if let Some(next) = known.iter().map(|(_, until)| *until).min() {
        lines.insert(election, &known);
        ctx.timer(election).set(next);
    } else {
        lines.remove(election);
    }
    if let Some(new) = leader.as_ref().filter(|_| leader != before) {
        ctx.publish(election, &new.name);
    }
    leader
}
