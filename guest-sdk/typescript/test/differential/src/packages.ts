// Cases of common packages.

import { addMonths, format, formatDistance, intlFormat, parseISO } from "date-fns";
import dayjs from "dayjs";
import timezone from "dayjs/plugin/timezone";
import utc from "dayjs/plugin/utc";
import Decimal from "decimal.js";
import { camelCase, cloneDeep, groupBy, isEqual, orderBy, template } from "lodash-es";
import { DateTime, Duration } from "luxon";
import { marked } from "marked";
import { nanoid } from "nanoid";
import { v4, v5, v7, version } from "uuid";
import * as z from "zod";

import { type Group, below, call, listed, pick, textOf } from "./cases";
import { url } from "./globals";
import { instant, zone } from "./locales";

dayjs.extend(utc);
dayjs.extend(timezone);

const Form = z
  .object({ link: z.url(), mail: z.email(), address: z.ipv6(), due: z.coerce.date(), file: z.base64() })
  .partial();
const MARKDOWN = [
  "# a\n",
  "**b** ",
  "[c](https://example.com/é) ",
  "\n\n- d\n",
  "`<e>` ",
  "\n\n|a|b|\n|-|-|\n|1|2|\n",
  "www.example.com ",
];

export const packages: Record<string, Group> = {
  zod: [
    60,
    () =>
      call(
        [
          pick<object>(
            { link: "https://example.com/a" },
            { link: url() },
            { mail: pick("a@example.com", "a@"), address: pick("::1", ":1") },
            { due: pick("May 3, 2020", "soon"), file: pick("YQ==", "Y") },
          ),
        ],
        (form) => {
          const { data, error } = Form.safeParse(form);
          return data ?? error.issues.map(({ message }) => message);
        },
      ),
  ],
  marked: [15, () => call([textOf(8, MARKDOWN)], (text) => marked.parse(text))],
  "date-fns": [
    20,
    () =>
      call([instant(), instant()], (a, b) => [
        format(addMonths(a, 13), "PPPPpp II"),
        formatDistance(a, b),
        parseISO(new Date(a).toISOString()),
        intlFormat(a, { dateStyle: "long" }, { locale: "de" }),
      ]),
  ],
  luxon: [
    30,
    () =>
      call([instant(), zone(), pick("en-US", "de", "fr")], (time, zone, locale) => {
        const it = DateTime.fromMillis(time, { zone, locale });
        return [
          it.plus({ months: 6 }).startOf("day"),
          it.toLocaleString(DateTime.DATETIME_FULL),
          it.toFormat("cccc LLLL"),
          it.toRelative({ base: it.plus({ days: 3 }) }),
          it.startOf("week", { useLocaleWeeks: true }),
          Duration.fromObject({ hours: 1, minutes: 5 }, { locale }).toHuman(),
        ];
      }),
  ],
  dayjs: [
    30,
    () =>
      call([instant(), zone()], (time, zone) => [dayjs(time).tz(zone).format(), dayjs.tz("2024-07-01 09:00", zone)]),
  ],
  "decimal.js": [
    15,
    () => call([below(1e9) / 1000, below(99) + 1], (a, b) => [new Decimal(a).div(b), new Decimal(a).sqrt().toFixed(5)]),
  ],
  packages: listed(
    () => [
      camelCase("Déjà vu"),
      groupBy([1.5, 1, 2], Math.floor),
      orderBy(["b", "A"]),
      template("<%- a %>")({ a: "<" }),
    ],
    () => [new Date(5), new Map([[1, /a/]]), Uint8Array.of(1)].map((it) => isEqual(cloneDeep(it), it)),
    () => [version(v4()), version(v7()), v5("example.com", v5.DNS), /^[\w-]{21}$/.test(nanoid())],
    () => DateTime.fromMillis(0, { zone: "Europe/Atlantis" }).invalidReason,
  ),
};
