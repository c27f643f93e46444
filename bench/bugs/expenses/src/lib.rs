//! Expense reports for companies: employees submit them against monthly budgets, approvers decide, and a bank pays them out.

use hostd_sdk::Change;
use hostd_sdk::prelude::*;

const SEATS: usize = 25;
const EXPENSES_PER_REPORT: usize = 20;
const CENTS_PER_EXPENSE: u64 = 1_000_000;
/// What an approver may approve in one report. Admins have no such limit.
const APPROVER_CENTS: u64 = 50_000;
const JOIN_WITHIN: Duration = Duration::from_hours(7 * 24);
const DECIDE_WITHIN: Duration = Duration::from_hours(14 * 24);

#[derive(Clone, Copy, PartialEq, PartialOrd, Record)]
enum Role {
    Employee,
    Approver,
    Admin,
}

#[derive(Clone, Copy, PartialEq, Record)]
enum Status {
    Draft,
    Submitted,
    Approved,
    Paying,
    Paid,
}

#[derive(Record)]
#[table(name = "companies")]
struct Company {
    #[key]
    id: u64,
    name: String,
    founder: String,
}

/// A member is inactive while invited, and after having left.
#[derive(Record)]
#[table(name = "members")]
struct Member {
    #[key]
    company: u64,
    #[key]
    user: String,
    role: Role,
    active: bool,
    invitation_expires: Option<Time>,
}

#[derive(Record)]
#[table(name = "budgets")]
struct Budget {
    #[key]
    id: u64,
    company: u64,
    name: String,
    monthly_cents: u64,
    /// The month, such as 202501, whose reports `spent_cents` counts.
    month: i32,
    spent_cents: u64,
}

#[derive(Record)]
#[table(name = "reports")]
#[index(by_month = (budget, month))]
struct Report {
    #[key]
    id: u64,
    company: u64,
    budget: u64,
    author: String,
    title: String,
    cents: u64,
    status: Status,
    month: Option<i32>,
    approver: Option<String>,
}

#[derive(Record)]
#[table(name = "expenses")]
#[index(by_report = report)]
struct Expense {
    #[key]
    id: u64,
    report: u64,
    purpose: String,
    cents: u64,
}

/// One attempt to pay a report. `succeeded` is absent until the bank has decided.
#[derive(Record)]
#[table(name = "payouts")]
#[index(by_report = report)]
struct Payout {
    #[key]
    id: u64,
    report: u64,
    cents: u64,
    succeeded: Option<bool>,
}

#[derive(Record)]
struct Settlement {
    payout: u64,
    succeeded: bool,
}

struct Expenses;

#[plugin(tables = [Company, Member, Budget, Report, Expense, Payout])]
impl Expenses {
    /// Creates a company, with the caller as its admin.
    #[write(example = "create-company Acme")]
    fn create_company(ctx: &Context, name: String) -> Result<u64> {
        let (id, user) = (ctx.table::<Company>().next_id(), user(ctx)?);
        ctx.table::<Company>().insert(&Company { id, name: text(name)?, founder: user.clone() })?;
        ctx.table::<Member>().insert(&Member { company: id, user, role: Role::Admin, active: true, invitation_expires: None }).map(|()| id)
    }

    /// Invites a user, who can join within a week.
    #[write(example = "invite 1 bob employee")]
    fn invite(ctx: &Context, company: u64, user: String, role: Role) -> Result<()> {
        require_role(ctx, company, Role::Admin)?;
        let (members, user) = (ctx.table::<Member>(), text(user)?);
        require(members.get((company, &user)).is_none_or(|member| !member.active), "already_member", "this user is a member already")?;
        members.put(&Member { company, user, role, active: false, invitation_expires: Some(ctx.now() + JOIN_WITHIN) })
    }

    /// Accepts an invitation.
    #[write(example = "join 1")]
    fn join(ctx: &Context, company: u64) -> Result<()> {
        let member = ctx.table::<Member>().get((company, &user(ctx)?)).filter(|member| is_invited(ctx, member));
        let member = member.ok_or_else(|| Rejection::not_found("no such invitation"))?;
        require(active_roles(ctx, company).len() < SEATS, "no_seats", "the company has no free seat")?;
        ctx.table::<Member>().put(&Member { active: true, invitation_expires: None, ..member })
    }

    /// Takes all rights from a member, or withdraws an invitation. Submitted reports can still be approved and paid.
    #[write(example = "deactivate 1 bob")]
    fn deactivate(ctx: &Context, company: u64, user: String) -> Result<()> {
        require_role(ctx, company, Role::Admin)?;
        ctx.table::<Member>().update((company, &text(user)?), |member| (member.active, member.invitation_expires) = (false, None))?;
        require(active_roles(ctx, company).contains(&Role::Admin), "last_admin", "the company needs an admin")
    }

    /// Creates a budget, which begins anew each month.
    #[write(example = "create-budget 1 Travel 100000")]
    fn create_budget(ctx: &Context, company: u64, name: String, monthly_cents: u64) -> Result<u64> {
        require_role(ctx, company, Role::Admin)?;
        let (id, name) = (ctx.table::<Budget>().next_id(), text(name)?);
        ctx.table::<Budget>().insert(&Budget { id, company, name, monthly_cents, month: this_month(ctx), spent_cents: 0 }).map(|()| id)
    }

    /// Shows a budget, as it is this month.
    #[read(example = "budget 1")]
    fn budget(view: &View, budget: u64) -> Result<Budget> {
        let budget = view.table::<Budget>().get(budget).filter(|budget| has_role(view, budget.company, Role::Employee));
        let (budget, month) = (budget.ok_or_else(|| Rejection::not_found("no such budget"))?, this_month(view));
        Ok(if month > budget.month { Budget { month, spent_cents: 0, ..budget } } else { budget })
    }

    /// Begins a draft.
    #[write(example = "create-report 1 Berlin")]
    fn create_report(ctx: &Context, budget: u64, title: String) -> Result<u64> {
        let (company, author, title) = (Self::budget(ctx, budget)?.company, user(ctx)?, text(title)?);
        let id = ctx.table::<Report>().next_id();
        let report = Report { id, company, budget, author, title, cents: 0, status: Status::Draft, month: None, approver: None };
        ctx.table::<Report>().insert(&report).map(|()| id)
    }

    /// Begins a draft with the title and the expenses of another report, as for costs that recur.
    #[write(example = "copy-report 1 1")]
    fn copy_report(ctx: &Context, report: u64, budget: u64) -> Result<u64> {
        let source = visible_report(ctx, report)?;
        let copy = Self::create_report(ctx, budget, source.title)?;
        for expense in expenses_of(ctx, source.id) {
            Self::add_expense(ctx, copy, expense.purpose, expense.cents)?;
        }
        Ok(copy)
    }

    /// Adds an expense to a draft.
    #[write(example = "add-expense 1 Train 8900")]
    fn add_expense(ctx: &Context, report: u64, purpose: String, cents: u64) -> Result<u64> {
        require((1..=CENTS_PER_EXPENSE).contains(&cents), "bad_amount", "the amount is zero or too large")?;
        let id = ctx.table::<Expense>().next_id();
        attach(ctx, &Expense { id, report, purpose: text(purpose)?, cents }).map(|()| id)
    }

    /// Moves expenses from the caller's drafts into one of them.
    #[write(example = "move-expenses 2 1")]
    fn move_expenses(ctx: &Context, report: u64, expenses: Vec<u64>) -> Result<()> {
        require(expenses.len() <= EXPENSES_PER_REPORT, "report_full", "the report has no room for more expenses")?;
        for id in expenses {
            attach(ctx, &Expense { report, ..detach(ctx, id)? })?;
        }
        Ok(())
    }

    /// Submits a draft, and reserves its amount in this month's budget. Without a decision in two weeks, it is a draft again.
    #[write(example = "submit 1")]
    fn submit(ctx: &Context, report: u64) -> Result<()> {
        let report = own_draft(ctx, report)?;
        require(report.cents > 0, "empty", "the report has no expenses")?;
        let budget = Self::budget(ctx, report.budget)?;
        require(report.cents <= budget.monthly_cents - budget.spent_cents, "over_budget", "too little is left of the budget")?;
        ctx.table::<Budget>().put(&Budget { spent_cents: budget.spent_cents + report.cents, ..budget })?;
        ctx.job(Self::LAPSE, &report.id).start_after(DECIDE_WITHIN, &());
        ctx.table::<Report>().put(&Report { status: Status::Submitted, month: Some(budget.month), ..report })
    }

    /// Approves the report of somebody else.
    #[write(example = "approve 1")]
    fn approve(ctx: &Context, report: u64) -> Result<()> {
        let report = visible_report(ctx, report)?;
        require_role(ctx, report.company, approving_role(&report))?;
        require(!is_caller(ctx, &report.author), "own_report", "somebody else must approve your report")?;
        require(report.status == Status::Submitted, "wrong_status", "the report awaits no decision")?;
        ctx.job(Self::LAPSE, &report.id).cancel();
        ctx.table::<Report>().put(&Report { status: Status::Approved, approver: ctx.subject(), ..report })
    }

    /// Makes a report a draft again, unless it is being paid. Its author and the approvers can do that.
    #[write(example = "send-back 1")]
    fn send_back(ctx: &Context, report: u64) -> Result<()> {
        let report = visible_report(ctx, report)?;
        require(matches!(report.status, Status::Submitted | Status::Approved), "wrong_status", "the report cannot be sent back")?;
        ctx.job(Self::LAPSE, &report.id).cancel();
        reopen(ctx, report)
    }

    /// Asks the bank to pay an approved report, and returns the payout.
    #[write(example = "pay 1")]
    fn pay(ctx: &Context, report: u64) -> Result<u64> {
        let report = visible_report(ctx, report)?;
        require_role(ctx, report.company, Role::Admin)?;
        require(report.status == Status::Approved, "wrong_status", "the report awaits no payout")?;
        let id = ctx.table::<Payout>().next_id();
        ctx.table::<Payout>().insert(&Payout { id, report: report.id, cents: report.cents, succeeded: None })?;
        let transfer = [("payout", id), ("company", report.company), ("cents", report.cents)];
        ctx.endpoint("bank").post("/transfers").query("payee", &report.author).form(transfer).then(Self::TRANSFERRED, &id);
        ctx.table::<Report>().put(&Report { status: Status::Paying, ..report }).map(|()| id)
    }

    /// Takes the bank's word on a payout.
    #[write(route = "POST /settled", signature = "stripe", secret_file = "bank")]
    fn settled(ctx: &Context, body: Settlement) -> Result<()> {
        settle(ctx, body.payout, body.succeeded)
    }

    /// Shows a report with its expenses.
    #[read(example = "report 1")]
    fn report(view: &View, report: u64) -> Result<(Report, Vec<Expense>)> {
        Ok((visible_report(view, report)?, expenses_of(view, report)))
    }

    /// With 422 the bank refuses the transfer. After anything else money may flow, so the payout waits for the webhook.
    #[response]
    fn transferred(ctx: &Context, payout: u64, response: Result<Response, Undelivered>) -> Result<()> {
        if response.is_ok_and(|response| response.status() == 422) { settle(ctx, payout, false) } else { Ok(()) }
    }

    #[step]
    fn lapse(ctx: &Context, report: u64, _state: ()) -> Result<Option<()>> {
        ctx.table::<Report>().get(report).map_or(Ok(()), |report| reopen(ctx, report)).map(|()| None)
    }

    /// A company has an admin, and no more members than seats.
    #[invariant]
    fn company_is_staffed(view: &View, company: Company) -> Result<()> {
        let roles = active_roles(view, company.id);
        ensure!(roles.contains(&Role::Admin) && roles.len() <= SEATS, "it has no admin, or too many members");
        Ok(())
    }

    /// A month's spending is the sum of its reports, and within the budget.
    #[invariant]
    fn spending_adds_up(view: &View, budget: Budget) -> Result<()> {
        let sum: u64 = view.table::<Report>().index(Report::BY_MONTH).eq(budget.id).eq(budget.month).map(|report| report.cents).sum();
        ensure!(budget.spent_cents == sum && sum <= budget.monthly_cents, "{} cents are booked for reports of {sum}", budget.spent_cents);
        Ok(())
    }

    /// A report's amount is the sum of its expenses, and its month, deadline, approver and payouts fit its status.
    #[invariant]
    fn report_is_consistent(view: &View, report: Report) -> Result<()> {
        let sum: u64 = expenses_of(view, report.id).iter().map(|expense| expense.cents).sum();
        ensure!(report.cents == sum, "it claims {} cents for expenses of {sum}", report.cents);
        ensure!(report.month.is_none() == (report.status == Status::Draft), "its month does not fit");
        ensure!(view.job(Self::LAPSE, &report.id).is_running() == (report.status == Status::Submitted), "its deadline does not fit");
        ensure!(report.approver.is_none() == matches!(report.status, Status::Draft | Status::Submitted), "its approver does not fit");
        ensure!(report.approver.as_ref() != Some(&report.author), "its author has approved it");
        let payouts = view.table::<Payout>().index(Payout::BY_REPORT).eq(report.id).filter(|payout| payout.succeeded != Some(false));
        let payouts: Vec<_> = payouts.map(|payout| (payout.cents, payout.succeeded.is_some())).collect();
        let due = matches!(report.status, Status::Paying | Status::Paid).then_some((report.cents, report.status == Status::Paid));
        ensure!(payouts == due.as_slice(), "its payouts {payouts:?} do not fit");
        Ok(())
    }

    #[may_see]
    fn sees_company(view: &View, company: Company) -> bool {
        is_caller(view, &company.founder) || has_role(view, company.id, Role::Employee)
    }

    #[may_see]
    fn sees_member(view: &View, member: Member) -> bool {
        is_caller(view, &member.user) || has_role(view, member.company, Role::Employee)
    }

    #[may_change]
    fn changes_member(view: &View, member: Member, change: Change<Member>) -> bool {
        let enters = match (change.before, change.after) {
            (None, _) => view.table::<Company>().get(member.company).is_some_and(|company| company.founder == member.user),
            (Some(before), after) => is_invited(view, &before) && after.is_some_and(|after| after.role == before.role),
        };
        has_role(view, member.company, Role::Admin) || (enters && is_caller(view, &member.user))
    }

    #[may_see]
    fn sees_budget(view: &View, budget: Budget) -> bool {
        has_role(view, budget.company, Role::Employee)
    }

    #[may_change]
    fn changes_budget(view: &View, budget: Budget, change: Change<Budget>) -> bool {
        let only_spends = change.before.zip(change.after).is_some_and(|(a, b)| (a.name, a.monthly_cents) == (b.name, b.monthly_cents));
        has_role(view, budget.company, if only_spends { Role::Employee } else { Role::Admin })
    }

    #[may_see]
    fn sees_report(view: &View, report: Report) -> bool {
        can_read(view, &report)
    }

    #[may_change]
    fn changes_report(view: &View, report: Report, change: Change<Report>) -> bool {
        let is_author = is_caller(view, &report.author);
        match (change.before.map(|before| before.status), change.after.map(|after| after.status)) {
            (None | Some(Status::Draft), _) => is_author && has_role(view, report.company, Role::Employee),
            (_, Some(Status::Draft)) => has_role(view, report.company, if is_author { Role::Employee } else { Role::Approver }),
            (_, Some(Status::Approved)) => !is_author && has_role(view, report.company, approving_role(&report)),
            _ => has_role(view, report.company, Role::Admin),
        }
    }

    #[may_see]
    fn sees_expense(view: &View, expense: Expense) -> bool {
        visible_report(view, expense.report).is_ok()
    }

    #[may_change]
    fn changes_expense(view: &View, expense: Expense) -> bool {
        own_draft(view, expense.report).is_ok()
    }

    #[may_see]
    fn sees_payout(view: &View, payout: Payout) -> bool {
        view.table::<Report>().get(payout.report).is_some_and(|report| has_role(view, report.company, Role::Admin))
    }
}

fn require(condition: bool, code: &str, message: &str) -> Result<()> {
    if condition { Ok(()) } else { Err(Rejection::new(code, message)) }
}

fn text(text: String) -> Result<String> {
    require((1..=252).contains(&text.len()), "bad_text", "a text needs 1 to 252 bytes").map(|()| text)
}

fn user(view: &View) -> Result<String> {
    view.subject().ok_or_else(|| Rejection::new("no_user", "only end users can do this"))
}

fn is_caller(view: &View, user: &str) -> bool {
    view.subject().is_some_and(|subject| subject == user)
}

fn is_invited(view: &View, member: &Member) -> bool {
    member.invitation_expires.is_some_and(|expires| !view.is_past(expires))
}

fn active_roles(view: &View, company: u64) -> Vec<Role> {
    view.table::<Member>().all().eq(company).filter(|member| member.active).map(|member| member.role).collect()
}

fn has_role(view: &View, company: u64, role: Role) -> bool {
    let member = view.subject().and_then(|user| view.table::<Member>().get((company, &user)));
    member.is_some_and(|member| member.active && member.role >= role)
}

fn require_role(view: &View, company: u64, role: Role) -> Result<()> {
    require(has_role(view, company, role), "forbidden", "your role does not allow this")
}

fn approving_role(report: &Report) -> Role {
    if report.cents > APPROVER_CENTS { Role::Admin } else { Role::Approver }
}

fn this_month(view: &View) -> i32 {
    let today = view.timestamp().date();
    today.year() * 100 + i32::from(today.month())
}

/// Authors read their reports, and approvers all but the drafts.
fn can_read(view: &View, report: &Report) -> bool {
    let is_author = is_caller(view, &report.author) && has_role(view, report.company, Role::Employee);
    is_author || (report.status != Status::Draft && has_role(view, report.company, Role::Approver))
}

fn visible_report(view: &View, id: u64) -> Result<Report> {
    view.table::<Report>().get(id).filter(|report| can_read(view, report)).ok_or_else(|| Rejection::not_found("no such report"))
}

fn own_draft(view: &View, id: u64) -> Result<Report> {
    visible_report(view, id).and_then(|report| require(report.status == Status::Draft, "wrong_status", "it is no draft").map(|()| report))
}

fn expenses_of(view: &View, report: u64) -> Vec<Expense> {
    view.table::<Expense>().index(Expense::BY_REPORT).eq(report).collect()
}

fn attach(ctx: &Context, expense: &Expense) -> Result<()> {
    let report = own_draft(ctx, expense.report)?;
    require(expenses_of(ctx, report.id).len() < EXPENSES_PER_REPORT, "report_full", "the report has no room for more expenses")?;
    ctx.table::<Report>().put(&Report { cents: report.cents + expense.cents, ..report })?;
    ctx.table::<Expense>().insert(expense)
}

fn detach(ctx: &Context, id: u64) -> Result<Expense> {
    let expense = ctx.table::<Expense>().delete(id).ok_or_else(|| Rejection::not_found("no such expense"))?;
    let report = own_draft(ctx, expense.report)?;
    ctx.table::<Report>().put(&Report { cents: report.cents - expense.cents, ..report }).map(|()| expense)
}

/// Makes a report a draft again, and gives its amount back to the budget.
fn reopen(ctx: &Context, report: Report) -> Result<()> {
    if let Some(budget) = ctx.table::<Budget>().get(report.budget).filter(|budget| report.month == Some(budget.month)) {
        ctx.table::<Budget>().put(&Budget { spent_cents: budget.spent_cents - report.cents, ..budget })?;
    }
    ctx.table::<Report>().put(&Report { status: Status::Draft, month: None, approver: None, ..report })
}

/// Records how a payout has ended. The response and the webhook come in any order, and the first word counts.
fn settle(ctx: &Context, id: u64, succeeded: bool) -> Result<()> {
    let Some(payout) = ctx.table::<Payout>().get(id).filter(|payout| payout.succeeded.is_none()) else { return Ok(()) };
    ctx.table::<Report>().update(payout.report, |report| report.status = if succeeded { Status::Paid } else { Status::Approved })?;
    ctx.table::<Payout>().put(&Payout { succeeded: Some(succeeded), ..payout })
}
