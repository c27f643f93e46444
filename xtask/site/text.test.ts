import { deepEqual, equal } from "node:assert/strict";
import { test } from "node:test";
import { anchor, deadLinks, fenced, goMarkdown, mapLinks, sections } from "./text";

test("anchors are those of GitHub", () => {
  equal(anchor("0.6.0: app.toml, --flag & a_b"), "060-apptoml---flag--a_b");
});

test("only relative links outside of code are replaced", () => {
  const kept = "[a](https://b.example) [c](#d) `e[T](f)`\n```go\ng[T](h) `\n```\n";
  equal(mapLinks(`${kept}[\`i\`](j.md#k) ![l](m.png)`, (path) => `/${path}`), `${kept}[\`i\`](/j.md#k) ![l](/m.png)`);
});

test("headings and rows of the contents become sections", () => {
  deepEqual(sections("# All\n[a](a.md)\n## B\n| subject | pages |\n|---|---|\n| c | [d](d.md), [e](e.md#f) |\n- [g](g.md)"), [
    { title: "", entries: ["a.md"] },
    { title: "B", entries: [{ title: "c", entries: ["d.md", "e.md"] }, "g.md"] },
  ]);
});

test("code cannot close its fence", () => {
  equal(fenced("rs", "/// ```\n"), "````rs\n/// ```\n````\n\n");
});

test("each declaration of Go gets a heading, its code and its comment", () => {
  const printed =
    `package p // import "x/p"\n\nA *T.\n\nTYPES\n\ntype T struct {\n\tA int\n}\n\n` +
    `func (t *T[K]) Get() K\n    Get is \`a<b\`:\n\n        t.Get()\n`;
  const expected = [
    "# x/p",
    "A \\*T.",
    "## type T",
    "```go\ntype T struct {\n\tA int\n}\n```",
    "### T.Get",
    "```go\nfunc (t *T[K]) Get() K\n```",
    "Get is `a<b`:",
    "```go\nt.Get()\n```",
  ];
  deepEqual(goMarkdown(printed).trim().split(/\n\n+/), expected);
});

test("a link is dead without its file or its anchor", () => {
  const links = ["../", "../#top", "https://b.example", "./gone.html", "/#gone"].map((link) => `<a class="x" href="${link}">`);
  const pages = new Map([["/index.html", '<h1 id="top">'], ["/a/b.html", `${links.join("")}<img src="/c.png">`]]);
  deepEqual(deadLinks(pages, (path) => pages.has(path)), ["/a/b.html: ./gone.html", "/a/b.html: /#gone", "/a/b.html: /c.png"]);
});
