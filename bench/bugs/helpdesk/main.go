// Helpdesk is a help desk that organisations subscribe to. Their customers open tickets, and their staff answer them.
package main

import (
	"cmp"
	"errors"
	"strings"
	"time"

	hostd "hostd.local/sdk"
)

type Role string
type Plan string
type Status string

const admin, agent, customer Role = "admin", "agent", "customer"
const open, solved, closed Status = "open", "solved", "closed"
const answerTime, reopenTime, invitationTime = 24 * time.Hour, 3 * 24 * time.Hour, 7 * 24 * time.Hour
const workloadMax = 10

func (Role) Variants() []string   { return []string{"admin", "agent", "customer"} }
func (Plan) Variants() []string   { return []string{"free", "team", "business"} }
func (Status) Variants() []string { return []string{"open", "solved", "closed"} }

type Org struct {
	ID            uint64 `hostd:"key"`
	Name, Founder string
	Plan          Plan
}

type Member struct {
	Org  uint64 `hostd:"key"`
	User string `hostd:"key"`
	Role Role
}

type Invitation struct {
	Org     uint64 `hostd:"key"`
	User    string `hostd:"key"`
	Role    Role
	Expires hostd.Time
}

// PlanChange is an event of the billing service, which numbers those of each organisation.
type PlanChange struct {
	Org, Sequence uint64 `hostd:"key"`
	Plan          Plan
}

type Ticket struct {
	ID               uint64 `hostd:"key"`
	Org              uint64
	Requester, Title string
	Status           Status
	Assignee         *string
	Overdue          bool
}

type Comment struct {
	Ticket, ID   uint64 `hostd:"key"`
	Author, Text string
	Internal     bool // A note that only staff see.
}

type orgUser struct {
	Org  uint64
	User string
}

var (
	orgs         = hostd.NewTable[uint64, Org]("orgs")
	members      = hostd.NewTable[orgUser, Member]("members")
	invitations  = hostd.NewTable[orgUser, Invitation]("invitations")
	planChanges  = hostd.NewTable[struct{ Org, Sequence uint64 }, PlanChange]("plan_changes")
	tickets      = hostd.NewTable[uint64, Ticket]("tickets")
	comments     = hostd.NewTable[struct{ Ticket, ID uint64 }, Comment]("comments")
	byRole       = members.Index("by_role", "Org", "Role")
	byOrg        = tickets.Index("by_org", "Org")
	byRequester  = tickets.Index("by_requester", "Org", "Requester")
	byAssignee   = tickets.Index("by_assignee", "Org", "Assignee")
	byVisibility = comments.Index("by_visibility", "Ticket", "Internal")
	deadline     = hostd.NewJob("deadline", deadlinePassed)
	done         = hostd.None{}
	seats        = map[Plan]int{"free": 2, "team": 5, "business": 20}
	errForbidden = hostd.NewError("forbidden", "you may not do that")
	errNoSeat    = hostd.NewError("no_seat", "all seats of the plan are taken")
)

func init() {
	hostd.Register(hostd.Plugin{Name: "helpdesk", Summary: "A help desk for many organisations"})
	hostd.Write("create-org", createOrg)
	hostd.Read("show-org", showOrg)
	hostd.Read("list-staff", listStaff)
	hostd.Write("invite", invite)
	hostd.Write("revoke", revoke)
	hostd.Write("join", join)
	hostd.Write("set-role", setRole)
	hostd.Write("plan-changed", planChanged, hostd.Route("POST /hooks/billing"), hostd.Signed(hostd.Stripe, "billing"))
	hostd.Write("open-ticket", openTicket)
	hostd.Write("reply", reply)
	hostd.Write("assign", assign)
	hostd.Write("solve", solve)
	hostd.Write("delete-ticket", deleteTicket)
	hostd.Read("list-tickets", listTickets)
	hostd.Read("conversation", conversation)
	comments.References(tickets, hostd.Cascade, "Ticket")
}

func me(view hostd.Reader) string {
	subject, _ := view.Subject()
	return subject
}

func roleOf(view hostd.Reader, org uint64, user string) Role {
	member, _ := members.Get(view, orgUser{org, user})
	return member.Role
}

func (r Role) hasSeat() bool                      { return r == admin || r == agent }
func isMember(view hostd.Reader, org uint64) bool { return roleOf(view, org, me(view)) != "" }
func isStaff(view hostd.Reader, org uint64) bool  { return roleOf(view, org, me(view)).hasSeat() }
func isAdmin(view hostd.Reader, org uint64) bool  { return roleOf(view, org, me(view)) == admin }

func takesPart(view hostd.Reader, t Ticket) bool {
	return t.Requester == me(view) || isStaff(view, t.Org)
}

func staffOf(view hostd.Reader, org uint64) []Member {
	return append(byRole.Query(view).Eq(org).Eq(admin).Collect(), byRole.Query(view).Eq(org).Eq(agent).Collect()...)
}

func freeSeats(view hostd.Reader, id uint64) int {
	org, _ := orgs.Get(view, id)
	return seats[org.Plan] - len(staffOf(view, id))
}

// unless returns the error unless the condition holds. With cmp.Or, the first of several errors wins.
func unless(holds bool, err error) error {
	if holds {
		return nil
	}
	return err
}

func checkText(name, text string, limit int) error {
	return unless(strings.TrimSpace(text) != "" && len(text) <= limit, hostd.InvalidArgument("the %s must have 1 to %d bytes", name, limit))
}

// createOrg founds an organisation on the free plan, with the caller as its admin.
func createOrg(ctx *hostd.Context, args struct{ Name string }) (uint64, error) {
	if err := cmp.Or(unless(me(ctx) != "", errForbidden), checkText("name", args.Name, 100)); err != nil {
		return 0, err
	}
	org := Org{ID: orgs.NextID(ctx), Name: args.Name, Founder: me(ctx), Plan: "free"}
	return org.ID, cmp.Or(orgs.Insert(ctx, org), members.Insert(ctx, Member{org.ID, org.Founder, admin}))
}

// showOrg shows an organisation to its staff.
func showOrg(view *hostd.View, args struct{ Org uint64 }) (Org, error) {
	org, _ := orgs.Get(view, args.Org)
	return org, unless(isStaff(view, args.Org), errForbidden)
}

// listStaff shows the staff of an organisation to one of them.
func listStaff(view *hostd.View, args struct{ Org uint64 }) ([]Member, error) {
	return staffOf(view, args.Org), unless(isStaff(view, args.Org), errForbidden)
}

// invite offers a user a role for a week. It reserves no seat.
func invite(ctx *hostd.Context, args Member) (hostd.None, error) {
	if err := cmp.Or(unless(isAdmin(ctx, args.Org), errForbidden), checkText("user", args.User, 252)); err != nil {
		return done, err
	}
	if args.Role.hasSeat() && freeSeats(ctx, args.Org) <= 0 {
		return done, errNoSeat
	}
	return done, invitations.Put(ctx, Invitation{args.Org, args.User, args.Role, ctx.Now().Add(invitationTime)})
}

// revoke withdraws an invitation.
func revoke(ctx *hostd.Context, args orgUser) (bool, error) {
	if err := cmp.Or(unless(isAdmin(ctx, args.Org), errForbidden), checkText("user", args.User, 252)); err != nil {
		return false, err
	}
	_, existed := invitations.Delete(ctx, args)
	return existed, nil
}

// join makes the caller a member, with the role of a valid invitation, or else as a customer.
func join(ctx *hostd.Context, args struct{ Org uint64 }) (Role, error) {
	if me(ctx) == "" || !orgs.Contains(ctx, args.Org) || isStaff(ctx, args.Org) {
		return "", hostd.Reject("cannot_join", "there is no such organisation, or you are on its staff")
	}
	role := customer
	if invitation, ok := invitations.Delete(ctx, orgUser{args.Org, me(ctx)}); ok && !ctx.IsPast(invitation.Expires) {
		role = invitation.Role
	}
	if role.hasSeat() && freeSeats(ctx, args.Org) <= 0 {
		return "", errNoSeat
	}
	return role, members.Put(ctx, Member{args.Org, me(ctx), role})
}

// setRole changes the role of a member, and withdraws any invitation. Agents can step down by themselves.
func setRole(ctx *hostd.Context, args Member) (hostd.None, error) {
	stepsDown := args.User == me(ctx) && args.Role == customer
	if err := cmp.Or(unless(stepsDown || isAdmin(ctx, args.Org), errForbidden), checkText("user", args.User, 252)); err != nil {
		return done, err
	}
	switch old := roleOf(ctx, args.Org, args.User); {
	case old == "":
		return done, hostd.NotFound("there is no such member")
	case old == admin && args.Role != admin && byRole.Query(ctx).Eq(args.Org).Eq(admin).Count() == 1:
		return done, hostd.Reject("last_admin", "an organisation needs an admin")
	case !old.hasSeat() && args.Role.hasSeat() && freeSeats(ctx, args.Org) <= 0:
		return done, errNoSeat
	}
	invitations.Delete(ctx, orgUser{args.Org, args.User})
	if args.Role == customer {
		return done, releaseSeat(ctx, args.Org, args.User)
	}
	return done, members.Put(ctx, args)
}

// releaseSeat makes a member a customer, whose assigned tickets return to the queue.
func releaseSeat(ctx *hostd.Context, org uint64, user string) (err error) {
	for _, ticket := range byAssignee.Query(ctx).Eq(org).Eq(user).Collect() {
		ticket.Assignee = nil
		err = cmp.Or(err, tickets.Put(ctx, ticket))
	}
	return cmp.Or(err, members.Put(ctx, Member{org, user, customer}))
}

// planChanged applies an event of the billing service. If seats are lacking, agents lose theirs first, and then admins.
func planChanged(ctx *hostd.Context, args struct{ Body PlanChange }) (hostd.None, error) {
	org, ok := orgs.Get(ctx, args.Body.Org)
	if !ok || planChanges.Query(ctx).Eq(org.ID).From(args.Body.Sequence).Limit(1).Count() > 0 {
		return done, nil // Events can repeat, and arrive in any order.
	}
	org.Plan = args.Body.Plan
	err := cmp.Or(planChanges.Insert(ctx, args.Body), orgs.Put(ctx, org))
	staff := staffOf(ctx, org.ID)
	for _, member := range staff[min(len(staff), seats[org.Plan]):] {
		err = cmp.Or(err, releaseSeat(ctx, org.ID, member.User))
	}
	return done, err
}

// activeTicket returns a ticket that the caller may work on.
func activeTicket(view hostd.Reader, id uint64, staffOnly bool) (Ticket, error) {
	ticket, ok := tickets.Get(view, id)
	if !ok || !takesPart(view, ticket) || staffOnly && !isStaff(view, ticket.Org) {
		return Ticket{}, errForbidden
	}
	return ticket, unless(ticket.Status != closed, hostd.Reject("closed", "the ticket is closed"))
}

// post adds a comment. A customer's reopens a solved ticket and starts the time for an answer, and a public one of the staff ends it.
func post(ctx *hostd.Context, ticket Ticket, text string, internal bool) error {
	if err := checkText("text", text, 4000); err != nil {
		return err
	}
	waiting, _ := deadline.Status(ctx, ticket.ID)
	switch fromStaff := isStaff(ctx, ticket.Org); {
	case fromStaff && !internal && ticket.Status == open:
		ticket.Overdue = false
		deadline.Cancel(ctx, ticket.ID)
	case !fromStaff && (ticket.Status == solved || waiting == hostd.JobIdle):
		ticket.Status = open
		deadline.StartAfter(ctx, ticket.ID, done, answerTime)
	}
	return cmp.Or(tickets.Put(ctx, ticket), comments.Insert(ctx, Comment{ticket.ID, comments.NextID(ctx), me(ctx), text, internal}))
}

// deadlinePassed marks an unanswered ticket as overdue, and closes a solved one.
func deadlinePassed(ctx *hostd.Context, id uint64, _ *hostd.None) (bool, error) {
	_, err := tickets.Update(ctx, id, func(ticket *Ticket) error {
		if ticket.Overdue = ticket.Status == open; ticket.Status == solved {
			ticket.Status, ticket.Assignee = closed, nil
		}
		return nil
	})
	return true, err
}

type openArgs struct {
	Org         uint64
	Title, Text string
}

// openTicket opens a ticket with its first comment.
func openTicket(ctx *hostd.Context, args openArgs) (uint64, error) {
	if err := cmp.Or(unless(isMember(ctx, args.Org), errForbidden), checkText("title", args.Title, 200)); err != nil {
		return 0, err
	}
	ticket := Ticket{ID: tickets.NextID(ctx), Org: args.Org, Requester: me(ctx), Title: args.Title, Status: open}
	return ticket.ID, post(ctx, ticket, args.Text, false)
}

type replyArgs struct {
	Ticket   uint64
	Text     string
	Internal bool `hostd:"flag=INTERNAL"`
}

// reply adds a comment to a ticket, or a note for the staff.
func reply(ctx *hostd.Context, args replyArgs) (hostd.None, error) {
	ticket, err := activeTicket(ctx, args.Ticket, args.Internal)
	if err != nil {
		return done, err
	}
	return done, post(ctx, ticket, args.Text, args.Internal)
}

type assignArgs struct {
	Ticket uint64
	User   string
}

// assign gives a ticket to one of the staff.
func assign(ctx *hostd.Context, args assignArgs) (hostd.None, error) {
	ticket, err := activeTicket(ctx, args.Ticket, true)
	if err = cmp.Or(err, checkText("user", args.User, 252)); err != nil {
		return done, err
	}
	if !roleOf(ctx, ticket.Org, args.User).hasSeat() || byAssignee.Query(ctx).Eq(ticket.Org).Eq(args.User).Count() >= workloadMax {
		return done, hostd.Reject("unavailable", "this user is not on the staff, or has too many tickets")
	}
	ticket.Assignee = &args.User
	return done, tickets.Put(ctx, ticket)
}

// solve marks a ticket as solved. It closes after three days, unless the customer replies.
func solve(ctx *hostd.Context, args struct{ Ticket uint64 }) (hostd.None, error) {
	ticket, err := activeTicket(ctx, args.Ticket, false)
	if err != nil || ticket.Status == solved {
		return done, err
	}
	ticket.Status, ticket.Overdue = solved, false
	deadline.StartAfter(ctx, ticket.ID, done, reopenTime)
	return done, tickets.Put(ctx, ticket)
}

// deleteTicket lets an admin delete a ticket with its comments.
func deleteTicket(ctx *hostd.Context, args struct{ Org, Ticket uint64 }) (hostd.None, error) {
	ticket, ok := tickets.Delete(ctx, args.Ticket)
	deadline.Cancel(ctx, args.Ticket)
	return done, unless(ok && ticket.Org == args.Org && isAdmin(ctx, args.Org), errForbidden)
}

// thread selects the comments of a ticket that the caller may read.
func thread(view *hostd.View, ticket Ticket) hostd.Query[Comment] {
	if isStaff(view, ticket.Org) {
		return comments.Query(view).Eq(ticket.ID)
	}
	return byVisibility.Query(view).Eq(ticket.ID).Eq(false)
}

type Summary struct {
	Ticket      Ticket
	LastComment string
}

type pageArgs struct {
	ID    uint64
	After *hostd.Cursor
}

// listTickets lists the tickets of an organisation, newest first. Customers get only their own.
func listTickets(view *hostd.View, args pageArgs) (hostd.Page[Summary], error) {
	query := byRequester.Query(view).Eq(args.ID).Eq(me(view))
	if isStaff(view, args.ID) {
		query = byOrg.Query(view).Eq(args.ID)
	}
	page, err := query.Reverse().Page(args.After, 20)
	return hostd.MapPage(page, func(ticket Ticket) Summary {
		last, _ := thread(view, ticket).Reverse().First()
		return Summary{ticket, last.Text}
	}), err
}

// conversation lists the comments of a ticket.
func conversation(view *hostd.View, args pageArgs) (hostd.Page[Comment], error) {
	ticket, ok := tickets.Get(view, args.ID)
	if !ok || !takesPart(view, ticket) {
		return hostd.Page[Comment]{}, errForbidden
	}
	return thread(view, ticket).Page(args.After, 50)
}

func init() {
	hostd.MaySee(orgs, func(view *hostd.View, org Org) bool { return isStaff(view, org.ID) }, hostd.PublicFields("id", "name"))
	hostd.MayChange(orgs, func(view *hostd.View, org Org, c hostd.Change[Org]) bool {
		return c.Before == nil && org.Founder == me(view) && org.Plan == "free"
	})
	hostd.MaySee(members, func(view *hostd.View, m Member) bool { return m.User == me(view) || isStaff(view, m.Org) })
	hostd.MayChange(members, func(view *hostd.View, m Member, c hostd.Change[Member]) bool {
		org, _ := orgs.Get(view, m.Org)
		founds := org.Founder == m.User && members.Query(view).Eq(m.Org).Limit(1).Count() == 0
		offer, ok := invitations.Get(view, orgUser{m.Org, m.User})
		invited := ok && c.After != nil && c.After.Role == offer.Role && !view.IsPast(offer.Expires)
		return isAdmin(view, m.Org) || m.User == me(view) && (founds || invited || c.After != nil && c.After.Role == customer)
	})
	hostd.MaySee(invitations, func(view *hostd.View, i Invitation) bool { return i.User == me(view) || isAdmin(view, i.Org) })
	hostd.MayChange(invitations, func(view *hostd.View, i Invitation, c hostd.Change[Invitation]) bool {
		return isAdmin(view, i.Org) || i.User == me(view) && c.After == nil
	})
	hostd.MaySee(planChanges, func(view *hostd.View, change PlanChange) bool { return isAdmin(view, change.Org) })
	hostd.MayChange(planChanges, func(*hostd.View, PlanChange, hostd.Change[PlanChange]) bool { return false })
	hostd.MaySee(tickets, func(view *hostd.View, t Ticket) bool { return takesPart(view, t) })
	hostd.MayChange(tickets, func(view *hostd.View, t Ticket, c hostd.Change[Ticket]) bool {
		return isAdmin(view, t.Org) || c.After != nil && isMember(view, t.Org) && takesPart(view, t)
	})
	hostd.MaySee(comments, seesComment)
	hostd.MayChange(comments, func(view *hostd.View, comment Comment, c hostd.Change[Comment]) bool {
		return c.Before == nil && comment.Author == me(view) && seesComment(view, comment)
	})
	hostd.RowInvariant("org-is-sound", orgs, orgIsSound)
	hostd.RowInvariant("ticket-is-sound", tickets, ticketIsSound)
}

func seesComment(view *hostd.View, comment Comment) bool {
	ticket, ok := tickets.Get(view, comment.Ticket)
	return ok && (isStaff(view, ticket.Org) || !comment.Internal && ticket.Requester == me(view))
}

// orgIsSound checks an organisation's staff, and that it agrees with the billing service.
func orgIsSound(view *hostd.View, org Org) error {
	newest, _ := planChanges.Query(view).Eq(org.ID).Reverse().First()
	return cmp.Or(
		unless(byRole.Query(view).Eq(org.ID).Eq(admin).Count() > 0, errors.New("it has no admin")),
		unless(freeSeats(view, org.ID) >= 0, errors.New("it has more staff than seats")),
		unless(org.Plan == cmp.Or(newest.Plan, "free"), errors.New("its plan is not that of the newest billing event")))
}

// ticketIsSound checks a ticket's deadline and its assignee.
func ticketIsSound(view *hostd.View, t Ticket) error {
	job, _ := deadline.Status(view, t.ID)
	fits := t.Assignee == nil || t.Status != closed && roleOf(view, t.Org, *t.Assignee).hasSeat()
	copes := t.Assignee == nil || byAssignee.Query(view).Eq(t.Org).Eq(*t.Assignee).Count() <= workloadMax
	return cmp.Or(
		unless(t.Status == open || !t.Overdue, errors.New("it is overdue, but not open")),
		unless(t.Status == open || (t.Status == solved) == (job == hostd.JobRunning), errors.New("its deadline does not fit its status")),
		unless(fits, errors.New("its assignee cannot work on it")),
		unless(copes, errors.New("its assignee has too many tickets")))
}

func main() {}
