//! The reports of a library, for the load that guides the compiler in `cargo xtask package`.
//!
//! The compiler optimises code that has not run for size, so these queries use each part of the executor: groups, decimals, sorting,
//! patterns, subqueries and pages.

#![forbid(unsafe_code)]

use hostd_sdk::prelude::*;
use hostd_sdk::table::{Cursor, Page};
use hostd_sdk::{Date, Decimal, Encoded, Timestamp};

const MEMBERS: u32 = 2_000;
const LOANS_A_DAY: u32 = 50;
const DAYS: u32 = 400;

#[derive(Record)]
#[table(name = "members")]
#[index(by_town = town)]
struct Member {
    #[key]
    id: u32,
    name: String,
    town: String,
    interests: Vec<String>,
}

#[derive(Record)]
enum Medium {
    Book,
    Film,
}

#[derive(Record)]
#[table(name = "loans")]
#[index(by_due = due, by_member = (member, due))]
struct Loan {
    #[key]
    id: u32,
    member: u32,
    branch: String,
    medium: Medium,
    due: Date,
    returned: Option<Timestamp>,
    renewals: u32,
    fine: Decimal<2>,
}

#[derive(Record)]
struct Account {
    name: String,
    loans: u32,
    renewals: u32,
    fines: Decimal<2>,
}

#[derive(Record)]
struct Summary {
    month: Date,
    members: u32,
    mean: Decimal<2>,
    last: Option<Timestamp>,
}

#[derive(Record)]
struct Reminder {
    id: u32,
    due: Date,
    fine: Decimal<2>,
    member: Member,
}

#[derive(Record)]
struct Borrower {
    name: String,
    loans: u32,
    latest: Vec<Loan>,
}

#[hostd_sdk::query(
    "select branch as name, count(*) as loans, sum(renewals) as renewals, sum(fine) as fines from loans
    where due between :from and :to and medium = 'book' group by branch order by fines desc"
)]
fn branches(view: &View, from: Date, to: Date) -> Encoded<Vec<Account>>;

#[hostd_sdk::query(
    "select m.name, count(*) as loans, sum(l.renewals) as renewals, sum(l.fine * 2) as fines
    from members m join loans l on l.member = m.id where m.town = :town
    group by m.id, m.name having count(*) > 1 order by fines desc limit 10"
)]
fn debtors(view: &View, town: String) -> Encoded<Vec<Account>>;

#[hostd_sdk::query(
    "select date_trunc('month', due) as month, count(distinct member) as members, round(avg(fine), 2) as mean, max(returned) as last
    from loans where due >= :from and due < :to group by date_trunc('month', due)"
)]
fn months(view: &View, from: Date, to: Date) -> Encoded<Vec<Summary>>;

#[hostd_sdk::query(
    "select l.*, m as member from loans l join members m on m.id = l.member
    where due >= :from and due < :to and (returned is null or fine > 5.00) order by fine desc limit 20"
)]
fn reminders(view: &View, from: Date, to: Date, after: Option<Cursor>) -> Encoded<Page<Reminder>>;

#[hostd_sdk::query(
    "select name, (select count(*) from loans where member = m.id) as loans,
    array(select * from loans where member = m.id order by due desc limit 3) as latest
    from members m where town = :town and (name like '%7%' or 'poetry' = any(interests))
    and exists (select 1 from loans where member = m.id and returned is null) order by name limit 10 offset 5"
)]
fn borrowers(view: &View, town: String) -> Encoded<Vec<Borrower>>;

fn day(number: u32) -> Date {
    Date::from_unix_days(20_000 + number as i32).expect("the year is near 2025")
}

/// The start and end of a period of `days` days. The seed chooses its start among the days that have loans.
fn period(seed: u32, days: u32) -> (Date, Date) {
    (day(seed % DAYS), day(seed % DAYS + days))
}

fn town(seed: u32) -> String {
    format!("town {}", seed % 20)
}

fn member(id: u32) -> Member {
    let interests = ["history", "poetry", "travel"].map(String::from);
    Member {
        id,
        name: format!("member {}", id * 7_919 % MEMBERS),
        town: town(id),
        interests: interests[id as usize % 3..].to_vec(),
    }
}

fn loan(id: u32) -> Loan {
    let (due, mixed) = (day(id / LOANS_A_DAY), id.wrapping_mul(2_654_435_761) >> 8);
    Loan {
        id,
        member: mixed % MEMBERS,
        branch: format!("branch {}", mixed % 9),
        medium: match mixed % 7 {
            0 => Medium::Film,
            _ => Medium::Book,
        },
        due,
        returned: (mixed % 11 > 1).then(|| due.start()),
        renewals: mixed % 3,
        fine: Decimal::from_units((mixed % 997).into()).expect("it has three digits"),
    }
}

struct Loans;

#[plugin(name = "loans", version = "1.0.0", tables = [Member, Loan], queries = [branches, debtors, months, reminders, borrowers])]
impl Loans {
    /// Stores a hundredth of the rows. The parts are numbered from 0.
    #[write]
    fn fill(ctx: &Context, part: u32) -> Result<()> {
        let ids = |count: u32| part * count / 100..(part + 1) * count / 100;
        ids(MEMBERS).try_for_each(|id| ctx.table::<Member>().put(&member(id)))?;
        ids(LOANS_A_DAY * DAYS).try_for_each(|id| ctx.table::<Loan>().put(&loan(id)))
    }

    /// The fines of each branch, in 60 days.
    #[read]
    fn branches(view: &View, seed: u32) -> Encoded<Vec<Account>> {
        let (from, to) = period(seed, 60);
        branches(view, from, to)
    }

    /// The members of a town who owe the most.
    #[read]
    fn debtors(view: &View, seed: u32) -> Encoded<Vec<Account>> {
        debtors(view, town(seed))
    }

    /// The figures of each month, in 40 days.
    #[read]
    fn months(view: &View, seed: u32) -> Encoded<Vec<Summary>> {
        let (from, to) = period(seed, 40);
        months(view, from, to)
    }

    /// The second page of the highest fines, in ten days.
    #[read]
    fn reminders(view: &View, seed: u32) -> Encoded<Page<Reminder>> {
        let (from, to) = period(seed, 10);
        let after = reminders(view, from, to, None).next.clone();
        reminders(view, from, to, after)
    }

    /// Some members of a town who have not returned everything.
    #[read]
    fn borrowers(view: &View, seed: u32) -> Encoded<Vec<Borrower>> {
        borrowers(view, town(seed))
    }
}
