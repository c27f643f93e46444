/**
 * Writes plugins for hostd in TypeScript. The manual is docs/reference/plugins/typescript.md.
 *
 * @packageDocumentation
 */

export type { Bytes } from "./bytes";
export { CalendarDate, Timestamp } from "./calendar";
export { type Callee, type CalleeOptions, callee } from "./calls/callee";
export type { Argument, Reply } from "./calls/untyped";
export { type Awaitable, type Command, type CommandOptions, read, write } from "./command";
export type { Context, View } from "./context";
export type { Decimal } from "./decimal";
export type { TypedResponse } from "./envelope";
export { type Invariant, type InvariantOptions, type InvariantView, invariant } from "./invariant";
export { type Job, type JobKind, type JobOptions, type JobStatus, type ReadJob, job } from "./job";
export type { LoginOptions } from "./logins";
export { type Change, type MayChangeOptions, type MaySeeOptions, type OwnershipCheck, mayChange, maySee } from "./ownership";
export type { Endpoint, Method, Path, RequestOptions } from "./outbox/endpoint";
export { type Handler, type HandlerOptions, handler } from "./outbox/handler";
export type { Pending, PendingRequest } from "./outbox/pending";
export type { Outcome, Undelivered } from "./outbox/response";
export type { AttemptOptions, PasswordAttempt, PasswordHash, PasswordOptions, PasswordProblem } from "./password";
export { type Changes, patch } from "./patch";
export { type Limits, type Plugin, type PluginOptions, plugin } from "./plugin";
export { type DeclaredQuery, type QueryOptions, pagedQuery, query, rowQuery } from "./query";
export type { Random } from "./random";
export { Rejection } from "./rejection";
export type { Rejecter, RejectionOptions, Rejects } from "./rejects";
export { HttpResponse, type ResponseOptions } from "./response";
export { type Setting, setting } from "./setting";
export type { Counter, KeyRange, ReadCounter, ReadState, State } from "./state";
export { type MigrationFunction, migration } from "./steps";
export { type ReadTable, type Table, type TableDefinition, type TableOptions, table } from "./table";
export type { Bounds, Query } from "./table/query";
export type { Condition, IndexOptions } from "./table/refinements";
export type { Reference, Totals } from "./table/relations";
export { duration } from "./time";
export { type ReadTimer, type Timer, type TimerId, type Wake, wake } from "./timer";
export { type Topic, type TopicKind, topic } from "./topic";
export type { RouteOptions, Schedule, Signature, Style, TriggerOptions } from "./triggers";
export { type Enum, type Fields, type Flag, type Infer, type Page, type Type, type Values, t } from "./types";
export { type LocalTime, TimeZone } from "./zone";
