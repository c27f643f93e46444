//! A project of hostd 0.7. `hostctl migration adopt` removes its conversions, and the test then gives it the steps in `steps`.

use std::time::Duration;

use hostd_sdk::Argument as _;
use hostd_sdk::prelude::*;
use hostd_sdk::state::Change;
use hostd_sdk::table::Cursor;

#[derive(Record)]
#[table(name = "members")]
#[index(by_login = login, unique(by_token = token))]
struct Member {
    #[key]
    id: u64,
    login: String,
    token: String,
}

#[derive(Record)]
#[table(name = "phones")]
struct Phone {
    #[key]
    id: u64,
    phone: String,
}

#[derive(Record)]
#[table(name = "tickets")]
#[index(by_title = title)]
struct Ticket {
    #[key]
    id: u64,
    title: String,
    text: String,
}

#[derive(Record)]
struct User {
    id: u64,
    name: String,
    phone: Option<String>,
}

#[derive(Record)]
struct Issue {
    id: u64,
    title: String,
    bodies: Option<Body>,
}

#[derive(Record)]
struct Body {
    text: String,
}

#[derive(Record)]
struct Archived {
    id: u64,
    title: String,
}

struct Tracker;

#[plugin(state_version = 2, migrates = [1], tables = [Member, Phone, Ticket])]
impl Tracker {
    #[migrate_key(table = "users", drops = ["users.fax"])]
    fn member(old: User) -> Member {
        let (id, login, token) = (old.id, old.name, rand::random::<u64>().to_string());
        Member { id, login, token }
    }

    #[migrate_key(table = "users")]
    fn phone(User { id, phone, .. }: User) -> Change<Phone> {
        phone.map_or(Change::Remove, |phone| Change::Keep(Phone { id, phone }))
    }

    #[migrate_key(table = "issues", join = ["bodies"])]
    fn issue(Issue { id, title, bodies }: Issue) -> Ticket {
        let text = bodies.map(|body| body.text).unwrap_or_default();
        Ticket { id, title, text }
    }

    #[migrate_key(table = "archive")]
    fn archived(Archived { id, title }: Archived) -> Ticket {
        let text = String::new();
        Ticket { id, title, text }
    }

    /// Shows rows, indexes, sequences and the result of the walk.
    #[write]
    fn report(ctx: &Context) -> String {
        let (members, phones) = (ctx.table::<Member>(), ctx.table::<Phone>());
        let tickets = ctx.table::<Ticket>();
        let first = members.index(Member::BY_LOGIN).next().unwrap();
        let titles = tickets.index(Ticket::BY_TITLE);
        let titles: String = titles
            .map(|one| format!(" {}:{}", one.title, one.text))
            .collect();
        format!(
            "{} {}; {} tokens, {} phones, {} walked; next {} {} {};{titles}",
            first.login,
            phones.get(first.id).unwrap().phone,
            members.index(Member::BY_TOKEN).count(),
            phones.all().count(),
            ctx.counter("walked").get(),
            members.next_id(),
            phones.next_id(),
            tickets.next_id(),
        )
    }

    #[step]
    fn walk(ctx: &Context, cursor: String) -> Option<String> {
        let after = Cursor::parse(cursor.into()).ok();
        let page = ctx
            .table::<Member>()
            .index(Member::BY_LOGIN)
            .page(after, 100);
        ctx.counter("walked").add(page.rows.len() as i64);
        page.next.map(|next| next.to_string())
    }

    /// Starts a job whose first step acts on the job itself, and then says that it is done or not.
    #[write]
    fn begin(ctx: &Context, how: String) {
        ctx.job(Self::OWN, &how).start(&0);
    }

    #[step]
    fn own(ctx: &Context, how: String, state: u32) -> Option<u32> {
        ctx.publish("step", state.to_string());
        let job = ctx.job(Self::OWN, &how);
        match how.trim_end_matches("-done") {
            _ if state > 0 => return None,
            "delay" => job.start_after(Duration::from_secs(3600), &1),
            "restart" => job.start(&1),
            _ => _ = job.cancel(),
        }
        (!how.ends_with("-done")).then_some(2)
    }
}
