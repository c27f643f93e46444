//! Answers a question. Those about one moment read its state, which is kept for the next page.

use std::io;

use hostd_machine::{Query, View};
use hostd_protocol::{
    Rejection, RejectionCode, Revision,
    backup::{Point, Target},
    past::{Answer, Moment, Question},
};

use super::inquiry::Inquiry;
use super::source::Result;
use crate::log::secrets::{replies_secret, without_secrets};

/// The first revision that a state lacks, and that state; or else the oldest moment of the source.
pub(crate) type StateAt = std::result::Result<(Revision, View), Point>;

impl Inquiry<'_> {
    /// A query sees `identity` as its caller.
    pub(crate) fn answer(&mut self, identity: &str, question: &Question) -> Result<Answer> {
        match question {
            Question::Secrets => Ok(Answer::Secrets(self.secrets.clone())),
            Question::History(query) => self.versions(query),
            Question::Effects(revision, skipped_rows) => self.effects(*revision, *skipped_rows),
            Question::Log(query) => self.log(query),
            Question::Moment(target) => self.read(*target, describe),
            Question::Rows(target, query) => self.read(*target, |view, _, _| {
                Ok(Answer::Rows(view.tables().table_page_unchecked(query)??))
            }),
            Question::Call(target, call) => self.read(*target, |view, _, _| {
                let (plugin, command) = (call.plugin.as_deref(), &call.command);
                let query = Query {
                    principal: identity,
                    claims: None,
                    plugin,
                    command,
                    arguments: &call.arguments,
                };
                let (outcome, reads) = view.query_with_reads(query)?;
                // The cluster may have deleted the secret since. A rejection can quote it too.
                if replies_secret(view.catalogue(), plugin, command) || view.has_read_secret(reads)? {
                    let message = "the reply may contain a secret, and history shows none. To read it, make a copy of that \
                                   moment with `hostctl backup restore --to`";
                    return Err(Rejection::new(RejectionCode::PermissionDenied, message).into());
                }
                let reply = without_secrets(view.catalogue(), plugin, command, outcome)?;
                Ok(Answer::Call(reply))
            }),
        }
    }

    /// Hands `read` the state at a target, the target that names it from now on, and its point.
    fn read(
        &mut self,
        target: Target,
        read: impl FnOnce(&View, Target, Point) -> Result<Answer>,
    ) -> Result<Answer> {
        let (until, view) = match self.state(target)? {
            Ok(state) => state,
            Err(oldest) => return Ok(Answer::OutOfReach(oldest)),
        };
        let lasting = match target {
            Target::Date(_) => target,
            _ => Target::Before(until),
        };
        let point = self.point((until.previous().index + 1, view.time()));
        read(&view, lasting, point)
    }

    pub(crate) fn state(&mut self, target: Target) -> Result<StateAt> {
        let cached = self.cache.moment.take().filter(|(known, until, _)| {
            target != Target::Latest && [*known, Target::Before(*until)].contains(&target)
        });
        let state = match cached {
            Some((_, until, view)) => Some((until, view)),
            None => self.source.state_at(target)?,
        };
        let Some((until, state)) = state else {
            return Ok(Err(self.point(self.extent.checkpoints[0])));
        };
        let correction = self.extent.correction;
        let time = match target {
            Target::Date(date) => date.saturating_sub_signed(correction),
            _ => 0,
        };
        let view = state.in_retrospect(self.secrets, correction, time);
        self.cache.moment = Some((target, until, state));
        Ok(Ok((until, view)))
    }
}

fn describe(view: &View, target: Target, point: Point) -> Result<Answer> {
    let commands = view.descriptions();
    let schemas = commands.iter().map(|plugin| {
        let json = serde_json::to_string(view.tables().schema_named(&plugin.name)?);
        Ok((plugin.name.clone(), json.map_err(io::Error::from)?))
    });
    Ok(Answer::Moment(Moment {
        target,
        point,
        schemas: schemas.collect::<Result<_>>()?,
        commands,
        time_correction_ns: view.schema_dates().0,
    }))
}
