// Class bookings for sports studios. Customers buy passes, and spend them on places in classes or on their waiting lists.
import { type Context, type Infer, type Timestamp, type View, Rejection, duration, t } from "@hostd/sdk";
import { handler, invariant, job, mayChange, maySee, plugin, read, table, write } from "@hostd/sdk";

const MAX_STAFF = 5;
const MAX_WAITING = 3;
const MAX_UPCOMING = 10;
const DAY = duration("1d");
const LONGEST_CLASS = duration("4h");
const FREE_CANCELLATION = duration("12h");

const Role = t.enum("Role", ["owner", "coach", "customer"]);
const User = t.record("User", { id: t.u64, email: t.text, name: t.text, password: t.passwordHash });
const Studio = t.record("Studio", { id: t.u64, name: t.text, founder: t.u64 });
const Member = t.record("Member", { studio: t.u64, user: t.u64, name: t.text, role: Role });
const Invitation = t.record("Invitation", { studio: t.u64, user: t.u64, role: Role, expires: t.timestamp });
// A plan without `credits` is a membership: it is good for any number of classes.
const offer = { name: t.text, credits: t.u16.optional(), days: t.u16, cents: t.u32 };
const Plan = t.record("Plan", { id: t.u64, studio: t.u64, ...offer });
const Pass = t.record("Pass", {
  id: t.u64, studio: t.u64, user: t.u64, ...offer, used: t.u32, validUntil: t.timestamp.optional(), refundedAt: t.timestamp.optional(),
  status: t.enum("PassStatus", ["charging", "unconfirmed", "declined", "active", "refunded"]),
});
const Lesson = t.record("Lesson", {
  id: t.u64, studio: t.u64, title: t.text, coach: t.u64, starts: t.timestamp, ends: t.timestamp, capacity: t.u8,
  status: t.enum("LessonStatus", ["open", "started", "cancelled"]),
});
// Each booking holds a credit of its pass unless it is cancelled. When its class starts, `booked` becomes `taken`.
const Booking = t.record("Booking", {
  id: t.u64, studio: t.u64, lesson: t.u64, user: t.u64, pass: t.u64,
  status: t.enum("BookingStatus", ["waiting", "booked", "taken", "forfeited", "cancelled"]),
});
type Role = Infer<typeof Role>;
type Pass = Infer<typeof Pass>;
type Lesson = Infer<typeof Lesson>;
type Booking = Infer<typeof Booking>;

const users = table("users", User, { key: ["id"], unique: { by_email: { fields: ["email"], ignoreCase: ["email"] } } });
const studios = table("studios", Studio, { key: ["id"] });
const members = table("members", Member, { key: ["studio", "user"], indexes: { by_role: ["studio", "role"] } });
const invitations = table("invitations", Invitation, { key: ["studio", "user"] });
const plans = table("plans", Plan, { key: ["id"], indexes: { by_studio: ["studio"] } });
const passes = table("passes", Pass, { key: ["id"], indexes: { by_member: ["studio", "user", "status"] } });
const lessons = table("lessons", Lesson, {
  key: ["id"], indexes: { by_start: ["studio", "starts"], by_coach: ["studio", "coach", "status", "starts"] },
});
const bookings = table("bookings", Booking, {
  key: ["id"], indexes: { by_lesson: ["lesson", "status"], by_member: ["studio", "user", "status"], by_pass: ["pass"] },
});

const rejects = { login: { status: 401 }, forbidden: { status: 403 }, conflict: { status: 409 }, limit: { status: 422 } };
const LIVE = ["waiting", "booked"] as const;
const me = (view: View) => BigInt(view.user() ?? 0);
const roleOf = (view: View, studio: bigint, user = me(view)) => view.table(members).get([studio, user])?.role;
const isMember = (view: View, studio: bigint, user = me(view)) => roleOf(view, studio, user) !== undefined;
const isStaff = (view: View, studio: bigint, user = me(view)) => (roleOf(view, studio, user) ?? "customer") !== "customer";
const isOwner = (view: View, studio: bigint) => roleOf(view, studio) === "owner";
const headcount = (view: View, studio: bigint, role: Role) => view.table(members).index("by_role").eq(studio).eq(role).count();
const staffCount = (view: View, studio: bigint) => headcount(view, studio, "owner") + headcount(view, studio, "coach");
const inLesson = (view: View, lesson: bigint, status: Booking["status"]) => view.table(bookings).index("by_lesson").eq(lesson).eq(status);
const liveIn = (view: View, lesson: bigint) => LIVE.flatMap((status) => inLesson(view, lesson, status).toArray());
const upcoming = (view: View, studio: bigint, user: bigint) =>
  LIVE.flatMap((status) => view.table(bookings).index("by_member").eq(studio).eq(user).eq(status).toArray());
const isLive = (booking: Booking) => booking.status === "waiting" || booking.status === "booked";
const covers = (pass: Pass | undefined, at: Timestamp) => pass?.status === "active" && !!pass.validUntil && at <= pass.validUntil;

function refuseIf(condition: boolean, code: keyof typeof rejects | "invalid_argument", message: string): void {
  if (condition) throw new Rejection(code, message);
}

function found<Row>(row: Row | undefined, what: string): Row {
  if (row === undefined) throw Rejection.notFound(`no such ${what}`);
  return row;
}

function label(text: string): string {
  refuseIf(text.trim() === "" || text.length > 100, "invalid_argument", "a name has 1 to 100 characters");
  return text.trim();
}

function address(email: string): string {
  refuseIf(email.length > 254 || !/^[^@\s]+@[^@\s]+$/.test(email), "invalid_argument", "that is no email address");
  return email;
}

const account = (view: View) => found(view.table(users).get(me(view)), "account");
const requireMember = (view: View, studio: bigint) => refuseIf(!isMember(view, studio), "forbidden", "join the studio first");
const requireStaff = (view: View, studio: bigint) => refuseIf(!isStaff(view, studio), "forbidden", "only staff may do that");
const requireOwner = (view: View, studio: bigint) => refuseIf(!isOwner(view, studio), "forbidden", "only an owner may do that");
const requireOpen = (view: View, lesson: Lesson) =>
  refuseIf(lesson.status !== "open" || lesson.starts <= view.timestamp(), "conflict", "the class has started or is cancelled");

/** Treats a row of another studio as one that does not exist. */
const within = <Row extends { studio: bigint }>(studio: bigint, row: Row | undefined, what: string) =>
  found(row?.studio === studio ? row : undefined, what);

function clashes(view: View, lesson: Lesson): boolean {
  const taught = view.table(lessons).index("by_coach").eq(lesson.studio).eq(lesson.coach);
  const nearby = { gt: lesson.starts.add(-LONGEST_CLASS), lt: lesson.ends };
  const others = [...taught.eq("open").range(nearby), ...taught.eq("started").range(nearby)];
  return others.some((other) => other.id !== lesson.id && other.ends > lesson.starts);
}

function checkStart(view: View, starts: Timestamp): void {
  refuseIf(starts <= view.timestamp() || starts.since(view.timestamp()) > 365n * DAY, "invalid_argument", "a class starts within a year");
}

/** Cancels a booking, and gives its credit back. */
function release(ctx: Context, booking: Booking): void {
  ctx.table(bookings).put({ ...booking, status: "cancelled" });
  ctx.table(passes).update(booking.pass, (pass) => { pass.used -= 1; });
}

/** Gives the free places of an open class to those who have waited longest. */
function promote(ctx: Context, lesson: Lesson): void {
  const free = lesson.capacity - inLesson(ctx, lesson.id, "booked").count();
  for (const next of inLesson(ctx, lesson.id, "waiting").toArray().slice(0, free)) ctx.table(bookings).put({ ...next, status: "booked" });
}

/** Takes a live booking out of its class. Customers who give up their own place at short notice lose the credit. */
function withdraw(ctx: Context, booking: Booking): void {
  const lesson = found(ctx.table(lessons).get(booking.lesson), "class");
  const isLate = booking.status === "booked" && lesson.starts.since(ctx.timestamp()) < FREE_CANCELLATION;
  if (isLate && booking.user === me(ctx)) ctx.table(bookings).put({ ...booking, status: "forfeited" });
  else release(ctx, booking);
  promote(ctx, lesson);
}

const begin = job("begin", {
  key: t.u64, state: t.unit,
  step(ctx, id) {
    ctx.table(lessons).update(id, (lesson) => { lesson.status = "started"; });
    for (const booking of inLesson(ctx, id, "waiting").toArray()) release(ctx, booking);
    for (const booking of inLesson(ctx, id, "booked").toArray()) ctx.table(bookings).put({ ...booking, status: "taken" });
  },
});

/** Applies what the payment service says. Its responses and webhooks repeat each other, and come in any order. */
function settle(ctx: Context, id: bigint, event: string): void {
  const pass = ctx.table(passes).get(id);
  if (!pass || pass.status === "refunded") return;
  if (event === "paid" && pass.status !== "active") {
    ctx.table(passes).put({ ...pass, status: "active", validUntil: ctx.timestamp().add(BigInt(pass.days) * DAY) });
  } else if (event === "failed" && (pass.status === "charging" || pass.status === "unconfirmed")) {
    ctx.table(passes).put({ ...pass, status: "declined" });
  } else if (event === "refunded") {
    ctx.table(passes).put({ ...pass, status: "refunded", refundedAt: ctx.timestamp() });
    for (const booking of upcoming(ctx, pass.studio, pass.user)) if (booking.pass === id) withdraw(ctx, booking);
  }
}

const charged = handler("charged", {
  context: t.u64,
  run(ctx, id, outcome) {
    if (outcome.delivered && (outcome.ok || outcome.status === 402)) return settle(ctx, id, outcome.ok ? "paid" : "failed");
    // Nobody knows whether the card was charged. A webhook will tell.
    const pass = ctx.table(passes).get(id);
    if (pass?.status === "charging") ctx.table(passes).put({ ...pass, status: "unconfirmed" });
  },
});

const paymentEvent = write({
  route: "POST /hooks/payments", signature: { style: "stripe", secretFile: "payments" },
  args: { body: t.record("PaymentEvent", { type: t.enum("PaymentEventType", ["paid", "failed", "refunded"]), pass: t.u64 }) },
  run: (ctx, { body }) => settle(ctx, body.pass, body.type),
});

const signUp = write({
  route: "POST /users", reply: t.text, rejects,
  args: { body: t.record("SignUp", { email: t.text, name: t.text, password: t.password({ min: 15 }) }) },
  run(ctx, { body }) {
    refuseIf(ctx.table(users).index("by_email").eq(address(body.email)).count() > 0, "conflict", "that address has an account");
    const id = ctx.table(users).nextId();
    ctx.table(users).insert({ ...body, id, name: label(body.name) });
    return ctx.logIn(String(id), { lifetime: "90d" });
  },
});

const logIn = write({
  route: "POST /login", reply: t.text, rejects,
  args: { body: t.record("LogIn", { email: t.text, password: t.passwordAttempt({ table: "users", by: ["email"] }) }) },
  run(ctx, { body }) {
    const user = ctx.table(users).index("by_email").eq(address(body.email)).first();
    if (!user || !body.password.matches(user.password)) throw ctx.reject("login", "the email or the password is wrong");
    return ctx.logIn(String(user.id), { lifetime: "90d" });
  },
});

const logOut = write({ route: "POST /logout", args: {}, run: (ctx) => ctx.logOut() });

const createStudio = write({
  route: "POST /studios", args: { body: t.record("NewStudio", { name: t.text }) }, reply: t.u64, rejects,
  run(ctx, { body }) {
    const user = account(ctx);
    const id = ctx.table(studios).nextId();
    ctx.table(studios).insert({ id, name: label(body.name), founder: user.id });
    ctx.table(members).insert({ studio: id, user: user.id, name: user.name, role: "owner" });
    return id;
  },
});

const join = write({
  route: "POST /studios/{studio}/members", args: { studio: t.u64 }, rejects,
  run(ctx, { studio }) {
    const user = account(ctx);
    found(ctx.table(studios).get(studio), "studio");
    refuseIf(isMember(ctx, studio), "conflict", "you are a member already");
    ctx.table(members).insert({ studio, user: user.id, name: user.name, role: "customer" });
  },
});

const invite = write({
  route: "POST /studios/{studio}/invitations", rejects,
  args: { studio: t.u64, body: t.record("NewInvitation", { email: t.text, role: t.enum("StaffRole", ["owner", "coach"]) }) },
  run(ctx, { studio, body }) {
    requireOwner(ctx, studio);
    const user = found(ctx.table(users).index("by_email").eq(address(body.email)).first(), "account");
    ctx.table(invitations).put({ studio, user: user.id, role: body.role, expires: ctx.timestamp().add(7n * DAY) });
  },
});

const acceptInvitation = write({
  route: "POST /studios/{studio}/invitations/accept", args: { studio: t.u64 }, rejects,
  run(ctx, { studio }) {
    const user = account(ctx);
    const invitation = found(ctx.table(invitations).delete([studio, user.id]), "invitation");
    refuseIf(invitation.expires <= ctx.timestamp(), "conflict", "the invitation has expired");
    refuseIf(!isStaff(ctx, studio) && staffCount(ctx, studio) >= MAX_STAFF, "limit", "the studio has no room for more staff");
    ctx.table(members).put({ studio, user: user.id, name: user.name, role: isOwner(ctx, studio) ? "owner" : invitation.role });
  },
});

const removeMember = write({
  route: "DELETE /studios/{studio}/members/{user}", args: { studio: t.u64, user: t.u64 }, rejects,
  run(ctx, { studio, user }) {
    if (user !== me(ctx)) requireOwner(ctx, studio);
    const member = found(ctx.table(members).get([studio, user]), "member");
    refuseIf(member.role === "owner" && headcount(ctx, studio, "owner") === 1, "conflict", "a studio needs an owner");
    refuseIf(ctx.table(lessons).index("by_coach").eq(studio).eq(user).eq("open").count() > 0, "conflict", "the coach still has classes");
    for (const booking of upcoming(ctx, studio, user)) withdraw(ctx, booking);
    ctx.table(invitations).delete([studio, user]);
    ctx.table(members).delete([studio, user]);
  },
});

const createPlan = write({
  route: "POST /studios/{studio}/plans", args: { studio: t.u64, body: t.record("NewPlan", offer) }, reply: t.u64, rejects,
  run(ctx, { studio, body }) {
    requireOwner(ctx, studio);
    refuseIf(body.credits === 0 || body.days === 0 || body.cents === 0, "invalid_argument", "credits, days and price must be positive");
    const id = ctx.table(plans).nextId();
    ctx.table(plans).insert({ ...body, id, studio, name: label(body.name) });
    return id;
  },
});

const buyPass = write({
  route: "POST /studios/{studio}/plans/{plan}/passes", args: { studio: t.u64, plan: t.u64 }, reply: t.u64, rejects,
  run(ctx, { studio, plan }) {
    requireMember(ctx, studio);
    const { name, credits, days, cents } = within(studio, ctx.table(plans).get(plan), "plan");
    const user = me(ctx);
    refuseIf(ctx.table(passes).index("by_member").eq(studio).eq(user).eq("charging").count() > 0, "conflict", "a payment is under way");
    const id = ctx.table(passes).nextId();
    ctx.table(passes).insert({ id, studio, user, name, credits, days, cents, used: 0, status: "charging" });
    ctx.endpoint("payments").post("/charges", { json: { pass: String(id), customer: String(user), cents }, handler: charged, context: id });
    return id;
  },
});

const listPasses = read({
  route: "GET /studios/{studio}/members/{user}/passes", reply: t.page(Pass), rejects,
  args: { studio: t.u64, user: t.u64, after: t.cursor.optional() },
  run(view, { studio, user, after }) {
    if (user !== me(view)) requireStaff(view, studio);
    return view.table(passes).index("by_member").eq(studio).eq(user).page(after, 50);
  },
});

const scheduleClass = write({
  route: "POST /studios/{studio}/classes", reply: t.u64, rejects,
  args: { studio: t.u64, body: t.record("NewClass", { title: t.text, coach: t.u64, starts: t.timestamp, minutes: t.u8, capacity: t.u8 }) },
  run(ctx, { studio, body: { title, coach, starts, minutes, capacity } }) {
    requireStaff(ctx, studio);
    checkStart(ctx, starts);
    const length = BigInt(minutes) * duration("1m");
    refuseIf(length === 0n || length > LONGEST_CLASS, "invalid_argument", "a class takes up to four hours");
    refuseIf(capacity === 0 || capacity > 100, "invalid_argument", "a class has 1 to 100 places");
    refuseIf(!isStaff(ctx, studio, coach), "invalid_argument", "the coach is not on the staff");
    const id = ctx.table(lessons).nextId();
    const lesson: Lesson = { id, studio, title: label(title), coach, starts, ends: starts.add(length), capacity, status: "open" };
    refuseIf(clashes(ctx, lesson), "conflict", "the coach has another class then");
    ctx.table(lessons).insert(lesson);
    ctx.job(begin, id).startAt(starts, undefined);
    return id;
  },
});

const moveClass = write({
  route: "PATCH /studios/{studio}/classes/{id}", rejects,
  args: { studio: t.u64, id: t.u64, body: t.record("Move", { starts: t.timestamp }) },
  run(ctx, { studio, id, body: { starts } }) {
    requireStaff(ctx, studio);
    const lesson = within(studio, ctx.table(lessons).get(id), "class");
    requireOpen(ctx, lesson);
    checkStart(ctx, starts);
    const moved = { ...lesson, starts, ends: starts.add(lesson.ends.since(lesson.starts)) };
    refuseIf(clashes(ctx, moved), "conflict", "the coach has another class then");
    ctx.table(lessons).put(moved);
    ctx.job(begin, id).startAt(starts, undefined);
    for (const booking of liveIn(ctx, id)) if (!covers(ctx.table(passes).get(booking.pass), starts)) release(ctx, booking);
    promote(ctx, moved);
  },
});

const cancelClass = write({
  route: "DELETE /studios/{studio}/classes/{id}", args: { studio: t.u64, id: t.u64 }, rejects,
  run(ctx, { studio, id }) {
    requireStaff(ctx, studio);
    const lesson = within(studio, ctx.table(lessons).get(id), "class");
    requireOpen(ctx, lesson);
    ctx.table(lessons).put({ ...lesson, status: "cancelled" });
    ctx.job(begin, id).cancel();
    for (const booking of liveIn(ctx, id)) release(ctx, booking);
  },
});

const overview = read({
  route: "GET /studios/{studio}", args: { studio: t.u64, after: t.cursor.optional() }, rejects,
  reply: t.record("Overview", { plans: t.list(Plan), classes: t.page(Lesson) }),
  run(view, { studio, after }) {
    requireMember(view, studio);
    const classes = view.table(lessons).index("by_start").eq(studio).range({ gte: view.timestamp().add(-DAY) }).page(after, 50);
    return { plans: view.table(plans).index("by_studio").eq(studio).reverse().limit(50).toArray(), classes };
  },
});

const book = write({
  route: "POST /studios/{studio}/classes/{id}/bookings", reply: Booking, rejects,
  args: { studio: t.u64, id: t.u64, body: t.record("NewBooking", { pass: t.u64 }) },
  run(ctx, { studio, id, body }) {
    requireMember(ctx, studio);
    const lesson = within(studio, ctx.table(lessons).get(id), "class");
    const pass = within(studio, ctx.table(passes).get(body.pass), "pass");
    refuseIf(pass.user !== me(ctx), "forbidden", "that is not your pass");
    requireOpen(ctx, lesson);
    const held = upcoming(ctx, studio, pass.user);
    refuseIf(held.some((other) => other.lesson === id), "conflict", "you have booked this class");
    refuseIf(held.length >= MAX_UPCOMING, "limit", "you have too many bookings");
    refuseIf(!covers(pass, lesson.starts), "conflict", "the pass is not valid at that time");
    refuseIf(pass.used >= (pass.credits ?? Infinity), "limit", "the pass is used up");
    refuseIf(inLesson(ctx, id, "waiting").count() >= MAX_WAITING, "limit", "the class and its waiting list are full");
    const status = inLesson(ctx, id, "booked").count() < lesson.capacity ? "booked" : "waiting";
    const booking: Booking = { id: ctx.table(bookings).nextId(), studio, lesson: id, user: pass.user, pass: pass.id, status };
    ctx.table(bookings).insert(booking);
    ctx.table(passes).put({ ...pass, used: pass.used + 1 });
    return booking;
  },
});

const cancelBooking = write({
  route: "DELETE /studios/{studio}/bookings/{id}", args: { studio: t.u64, id: t.u64 }, rejects,
  run(ctx, { studio, id }) {
    const booking = within(studio, ctx.table(bookings).get(id), "booking");
    if (booking.user !== me(ctx)) requireStaff(ctx, studio);
    refuseIf(!isLive(booking), "conflict", "the booking can no longer be cancelled");
    withdraw(ctx, booking);
  },
});

const roster = read({
  route: "GET /studios/{studio}/classes/{id}/bookings", args: { studio: t.u64, id: t.u64 }, rejects,
  reply: t.list(t.record("RosterEntry", { booking: t.u64, name: t.text.optional(), status: t.text })),
  run(view, { studio, id }) {
    requireStaff(view, studio);
    within(studio, view.table(lessons).get(id), "class");
    const rows = (["taken", "booked", "waiting"] as const).flatMap((status) => inLesson(view, id, status).toArray());
    return rows.map((row) => ({ booking: row.id, name: view.table(members).get([studio, row.user])?.name, status: row.status }));
  },
});

function ensure(condition: boolean, message: string): void {
  if (!condition) throw new Error(message);
}

const staffed = invariant({ each: studios, run(view, { id }) {
  ensure(headcount(view, id, "owner") > 0, "the studio has no owner");
  ensure(staffCount(view, id) <= MAX_STAFF, "the studio has too many staff");
} });
const placesAddUp = invariant({ each: lessons, run(view, { id, capacity, status }) {
  const count = (is: Booking["status"]) => inLesson(view, id, is).count();
  ensure(count("booked") + count("taken") <= capacity && count("waiting") <= MAX_WAITING, "the class or its waiting list is overbooked");
  ensure(count("waiting") === 0 || count("booked") === capacity, "somebody waits although a place is free");
  ensure(status === "open" ? count("taken") === 0 : count("booked") === 0, `a booking does not fit a class that is ${status}`);
} });
const onSchedule = invariant({ each: lessons, run(view, lesson) {
  ensure((lesson.status === "open") === (view.job(begin, lesson.id).status().tag === "running"), "exactly the open classes have a job");
  ensure(lesson.status !== "started" || lesson.starts <= view.timestamp(), "the class has started before its time");
  ensure(lesson.status !== "open" || isStaff(view, lesson.studio, lesson.coach), "the coach is not on the staff");
  ensure(lesson.status === "cancelled" || !clashes(view, lesson), "the coach has two classes at once");
} });
const creditsAddUp = invariant({ each: passes, run(view, pass) {
  const held = view.table(bookings).index("by_pass").eq(pass.id).toArray().filter(({ status }) => status !== "cancelled").length;
  ensure(pass.used === held && held <= (pass.credits ?? Infinity), `${pass.used} credits are used for ${held} bookings`);
  ensure((pass.status === "refunded") === (pass.refundedAt !== undefined), `the pass is ${pass.status}, which does not fit its refund`);
  ensure(pass.status !== "charging" || view.pending(charged).count(pass.id) === 1, "nobody charges for the pass");
} });
const bookingIsCovered = invariant({ each: bookings, run(view, booking) {
  if (!isLive(booking)) return;
  const [lesson, pass] = [within(booking.studio, view.table(lessons).get(booking.lesson), "class"), view.table(passes).get(booking.pass)];
  ensure(pass?.user === booking.user && pass.studio === booking.studio && covers(pass, lesson.starts), "no valid pass covers the booking");
  ensure(upcoming(view, booking.studio, booking.user).filter((other) => other.lesson === lesson.id).length === 1, "it is booked twice");
  ensure(isMember(view, booking.studio, booking.user), "the customer has left the studio");
} });

const isOwnOrStaff = (view: View, row: { studio: bigint; user: bigint }) => row.user === me(view) || isStaff(view, row.studio);
const hasGivenUp = (view: View, lesson: bigint) =>
  [...inLesson(view, lesson, "cancelled"), ...inLesson(view, lesson, "forfeited")].some((booking) => booking.user === me(view));
const mayBe = (view: View, { studio, user, role }: Infer<typeof Member>) =>
  role === "customer" || view.table(invitations).get([studio, user])?.role === role || view.table(studios).get(studio)?.founder === user;

const ownership = [
  maySee(users, (view, user) => user.id === me(view), { publicFields: ["id"] }),
  mayChange(studios, (view, studio, { before }) => (before ? isOwner(view, studio.id) : studio.founder === me(view))),
  maySee(members, isOwnOrStaff),
  mayChange(members, (view, row, { after }) => isOwner(view, row.studio) || (row.user === me(view) && (!after || mayBe(view, after)))),
  maySee(invitations, (view, invitation) => invitation.user === me(view) || isOwner(view, invitation.studio)),
  mayChange(invitations, (view, invitation, { after }) => isOwner(view, invitation.studio) || (invitation.user === me(view) && !after)),
  mayChange(plans, (view, plan) => isOwner(view, plan.studio)),
  maySee(passes, isOwnOrStaff),
  maySee(lessons, (view, lesson) => isMember(view, lesson.studio)),
  mayChange(lessons, (view, lesson) => isStaff(view, lesson.studio)),
  maySee(bookings, isOwnOrStaff),
  mayChange(bookings, (view, booking, { before, after }) => {
    // A customer who gives up a place moves somebody else up from the waiting list.
    const movesUp = before?.status === "waiting" && after?.status === "booked";
    return isOwnOrStaff(view, booking) || (movesUp && hasGivenUp(view, booking.lesson));
  }),
];

export default plugin({
  logins: true, ownership, jobs: [begin], handlers: [charged],
  invariants: { staffed, placesAddUp, onSchedule, creditsAddUp, bookingIsCovered },
  tables: [users, studios, members, invitations, plans, passes, lessons, bookings],
  commands: {
    signUp, logIn, logOut, createStudio, join, invite, acceptInvitation, removeMember, createPlan, buyPass, listPasses,
    paymentEvent, scheduleClass, moveClass, cancelClass, overview, book, cancelBooking, roster,
  },
  limits: { fuel_per_command: 5_000_000_000, memory_bytes_max: 256 * 2 ** 20 },
});
