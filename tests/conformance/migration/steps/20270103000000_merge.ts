// The twin of the step in Rust.

import { migration, t } from "@hostd/sdk";

const Archived = t.record({ id: t.u64, title: t.text });
const Ticket = t.record({ id: t.u64, title: t.text, text: t.text });

export default [migration.fill("tickets", Archived, Ticket, (row) => [{ ...row, text: "" }])];
