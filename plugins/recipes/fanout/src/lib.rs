//! Delivers a message to the inbox of each member of a group. A group can have more members than one command may
//! write to, so a job does this in steps.

#![forbid(unsafe_code)]

use std::ops::Bound::{Excluded, Included, Unbounded};

use hostd_sdk::prelude::*;
use hostd_sdk::state::JobStatus;

/// Members, by group and name.
const MEMBERS: &str = "members";
/// Messages, by their numbers.
const MESSAGES: &str = "messages";
/// The numbers of the messages that each member has got.
const INBOXES: &str = "inboxes";

/// Members that one step delivers to, at most.
const BATCH_MAX: u32 = 1_000;

/// How far the delivery of a message is.
#[derive(StateValue)]
struct Delivery {
    message: i64,
    batch: u32,
    delivered: u64,
    /// The last member that has the message.
    last: Option<String>,
}

struct Fanout;

#[plugin]
impl Fanout {
    /// Adds members to a group.
    ///
    /// Cost grows with the number of new members.
    #[write(example = "join news ada bob")]
    fn join(ctx: &Context, #[key] group: &str, members: Vec<String>) {
        for member in members {
            let member = (group.to_owned(), member);
            ctx.map::<(String, String), ()>(MEMBERS)
                .insert(&member, &());
        }
    }

    /// Begins to deliver a message to all members of a group, and replies at once.
    ///
    /// Rejected with `busy` until the group's last message is delivered or stopped.
    ///
    /// Cost of one step: at most BATCH members, 1 000 by default.
    #[write(example = "send news hello")]
    fn send(
        ctx: &Context,
        #[key] group: &str,
        text: &[u8],
        #[keyword("BATCH")] batch: Option<u32>,
    ) -> Result<()> {
        let batch = batch.unwrap_or(BATCH_MAX);
        if !(1..=BATCH_MAX).contains(&batch) {
            return Err(Rejection::invalid_argument(format!(
                "BATCH is 1 to {BATCH_MAX}"
            )));
        }
        let job = ctx.job(Self::DELIVER, group);
        if !matches!(job.status(), JobStatus::Idle) {
            let message = format!("the last message to {group} is not delivered; wait, or stop it");
            return Err(Rejection::new("busy", message));
        }
        let message = ctx.counter("messages").add(1);
        ctx.map::<i64, Vec<u8>>(MESSAGES).insert(&message, text);
        job.start(&Delivery {
            message,
            batch,
            delivered: 0,
            last: None,
        });
        Ok(())
    }

    /// Tells whether a delivery is `running` or has `failed`, and how many members have the message. Nil if there is
    /// none.
    ///
    /// Cost is constant.
    #[read(example = "sending news")]
    fn sending(view: &View, #[key] group: &str) -> Option<(&'static str, u64)> {
        match view.job(Self::DELIVER, group).status() {
            JobStatus::Idle => None,
            JobStatus::Running(delivery) => Some(("running", delivery.delivered)),
            JobStatus::Failed(delivery) => Some(("failed", delivery.delivered)),
        }
    }

    /// Ends a delivery, and replies whether there was one. Members that have the message keep it.
    ///
    /// Cost is constant.
    #[write(example = "stop news")]
    fn stop(ctx: &Context, #[key] group: &str) -> bool {
        ctx.job(Self::DELIVER, group).cancel()
    }

    /// The last ten messages of a member, the newest first.
    ///
    /// Cost grows with their length.
    #[read(example = "inbox ada")]
    fn inbox(view: &View, #[key] member: String) -> Vec<Vec<u8>> {
        let inboxes = view.map::<(String, i64), ()>(INBOXES);
        let inbox = inboxes.range((member.clone(), 0)..=(member, i64::MAX));
        let numbers = inbox.reverse().limit(10).keys();
        let messages = view.map::<i64, Vec<u8>>(MESSAGES);
        numbers
            .filter_map(|(_, number)| messages.get(&number))
            .collect()
    }

    /// Delivers the message to the next members.
    #[step]
    fn deliver(ctx: &Context, group: String, mut delivery: Delivery) -> Option<Delivery> {
        let start = match delivery.last.take() {
            Some(last) => Excluded((group.clone(), last)),
            None => Included((group.clone(), String::new())),
        };
        let members = ctx.map::<(String, String), ()>(MEMBERS);
        let next = members
            .range((start, Unbounded))
            .limit(delivery.batch)
            .keys();
        let inboxes = ctx.map::<(String, i64), ()>(INBOXES);
        for (_, member) in next.take_while(|(other, _)| *other == group) {
            inboxes.insert(&(member.clone(), delivery.message), &());
            delivery.delivered += 1;
            delivery.last = Some(member);
        }
        // A step that finds no member ends the job.
        delivery.last.is_some().then_some(delivery)
    }

    /// A delivery has its message, and continues after a member that has got it.
    #[invariant]
    fn deliveries_go_on(view: &View) -> Result<()> {
        let messages = view.map::<i64, Vec<u8>>(MESSAGES);
        let inboxes = view.map::<(String, i64), ()>(INBOXES);
        for group in view.jobs(Self::DELIVER) {
            let status = view.job(Self::DELIVER, &group).status();
            if let JobStatus::Running(Delivery { message, last, .. }) = status {
                ensure!(messages.get(&message).is_some(), "{group} has no message");
                let has_it = last.is_none_or(|last| inboxes.get(&(last, message)).is_some());
                ensure!(has_it, "a member of {group} was skipped");
            }
        }
        Ok(())
    }
}
