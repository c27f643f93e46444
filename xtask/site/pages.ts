// Collects the site's pages from the repository, and derives the navigation from docs/README.md.
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, dirname, extname, join, relative } from "node:path";
import { bundledLanguages } from "shiki";
import type { DefaultTheme } from "vitepress";
import { type Section, fenced, goMarkdown, mapLinks, sections } from "./text";

type Item = DefaultTheme.SidebarItem;

const CONTENTS = "docs/README.md";
const GO_PACKAGES = { "go-sdk": "guest-sdk/go", "go-client": "client/go", "go-typed": "client/go/typed" };

/** Headings for the pages that the table of contents leaves out, by the start of their paths. The first match counts. */
const OTHERS = { "Shipped plugins": "plugins/", Examples: "examples/", SDKs: "guest-sdk/", "Client libraries": "client/", Project: "" };

/** Writes the pages of the repository at `root` into `destination`, and returns the navigation. */
export function collect(root: string, destination: string): Item[] {
  const run = (program: string, ...words: string[]): string => execFileSync(program, words, { cwd: root, encoding: "utf8" });
  const read = (file: string): string => readFileSync(join(root, file), "utf8");
  const write = (page: string, content: string | Buffer): void => {
    mkdirSync(dirname(join(destination, page)), { recursive: true });
    writeFileSync(join(destination, page), content);
  };
  const listed = run("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0");
  const files = listed.filter((file) => file && existsSync(join(root, file)));
  const published = new Set<string>();

  /** Writes the page for a file or a directory, and for all that it links to. Returns the page's path. */
  function publish(path: string, linkedFrom: string): string {
    const below = files.filter((file) => file.startsWith(`${path}/`));
    if (below.includes(`${path}/README.md`)) return publish(`${path}/README.md`, linkedFrom);
    if (below.length === 0 && !files.includes(path)) throw new Error(`${linkedFrom} links to ${path}, which does not exist`);
    const isImage = /\.(png|svg|jpe?g|gif|webp)$/.test(path);
    // The generator leaves out pages whose names begin with a dot.
    const name = path.replace(/(^|\/)\./g, "$1_").replace(/README\.md$/, "index.md");
    const page = below.length > 0 ? `${name}/index.md` : isImage || path.endsWith(".md") ? name : `${name}.md`;
    if (published.has(page)) return page;
    published.add(page);

    const link = (target: string): string => `./${relative(dirname(page), publish(target, path))}`;
    const source = `---\nsearch: false\naside: false\n---\n# \`${path}\`\n\n`;
    if (below.length > 0) {
      write(page, source + below.map((file) => `- [\`${relative(path, file)}\`](${link(file)})\n`).join(""));
    } else if (isImage) {
      write(page, readFileSync(join(root, path)));
    } else if (path.endsWith(".md")) {
      write(page, mapLinks(read(path), (target) => link(join(dirname(path), target, "."))));
    } else {
      const ending = extname(path).slice(1);
      write(page, source + fenced(`${ending in bundledLanguages ? ending : "text"}:line-numbers`, read(path)));
    }
    return page;
  }

  const inNavigation = new Set<string>();
  const item = (path: string): Item[] => {
    const page = publish(path, CONTENTS);
    if (inNavigation.has(page)) return [];
    inNavigation.add(page);
    const title = /^# (.*)/m.exec(readFileSync(join(destination, page), "utf8"))?.[1] ?? basename(path);
    return [{ text: title.replaceAll("`", ""), link: `/${page}` }];
  };
  const group = (title: string, items: Item[]): Item => ({ text: title[0].toUpperCase() + title.slice(1), items, collapsed: true });
  const entry = (it: string | Section): Item[] =>
    typeof it === "string" ? item(join(dirname(CONTENTS), it, ".")) : [group(it.title, it.entries.flatMap(entry))];

  for (const [name, directory] of Object.entries(GO_PACKAGES)) {
    write(`api/${name}.md`, `---\noutline: [2, 3]\n---\n${goMarkdown(run("go", "doc", "-C", directory, "-all", "."))}`);
  }
  const [introduction, ...chapters] = sections(read(CONTENTS));
  // A template is part of a user's project, and its links are relative to that.
  const manual = files.filter((file) => file.endsWith(".md") && !file.startsWith("hostctl/templates/"));
  return [
    { items: [...item("README.md"), ...item(CONTENTS), ...introduction.entries.flatMap(entry)] },
    ...chapters.flatMap(entry).map((chapter) => ({ ...chapter, collapsed: false })),
    ...Object.entries(OTHERS).map(([title, start]) => group(title, manual.filter((file) => file.startsWith(start)).flatMap(item))),
  ];
}
