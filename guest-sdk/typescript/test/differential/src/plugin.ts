import { plugin, read, t } from "@hostd/sdk";
import { IANAZone } from "luxon";

import { outcomes } from "./groups";

declare const process: { env: object };

/** What Node.js can do, and a plugin cannot. */
const attempts: Record<string, () => unknown> = {
  locale: () => (1).toLocaleString("ar-EG"),
  calendar: () => new Date(0).toLocaleString("en", { calendar: "hebrew" }),
  segmenter: () => new Intl.Segmenter(),
  decoder: () => new TextDecoder("shift_jis"),
  process: () => process.env,
  test: () => `${typeof process} ${typeof Intl.Segmenter}`,
  // The zone has left Pacific time, and the names do not know.
  moved: () => new Date("2028-01-01").toLocaleString("en", { timeZone: "America/Vancouver", timeStyle: "long" }),
  // luxon catches every error, and answers false.
  validator: () => IANAZone.isValidZone("PST"),
};

export default plugin({
  commands: {
    outcomes: read({
      args: { group: t.text, from: t.u32, count: t.u32 },
      reply: t.text,
      run: (_, { group, from, count }) => Buffer.from(JSON.stringify(outcomes(group, from, count))).toString("base64"),
    }),
    attempt: read({ args: { name: t.text }, reply: t.text, run: (_, { name }) => String(attempts[name]()) }),
  },
});
