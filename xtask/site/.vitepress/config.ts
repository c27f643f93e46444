// The settings of VitePress, which `cargo xtask docs` runs in a copy of this folder. Its parser follows CommonMark, as GitHub's does.
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { type DefaultTheme, defineConfig } from "vitepress";
import { collect } from "../pages";
import { anchor, deadLinks } from "../text";

const root = process.env.HOSTD_REPOSITORY;
if (!root) throw new Error("run `cargo xtask docs`, which sets HOSTD_REPOSITORY");

// With a target, the browser loads a page of another generator itself, instead of leaving it to VitePress's router.
const api = (text: string, page: string): DefaultTheme.NavItemWithLink => ({ text, link: `/api/${page}.html`, target: "_self" });
const sdks = [
  api("Rust", "rust/hostd_sdk/index"),
  api("Rust: testing", "rust/hostd_testing/index"),
  api("Go", "go-sdk"),
  api("TypeScript", "typescript-sdk/index"),
];
const clients = [
  api("Rust", "rust/hostd_client/index"),
  api("Go", "go-client"),
  api("Go: typed", "go-typed"),
  api("Python", "python/hostd"),
  api("Python: typed", "python/hostd/typed"),
  api("TypeScript", "typescript-client/index"),
];

export default defineConfig({
  title: "hostd",
  description: "The manual of hostd, a replicated state machine host for WebAssembly components",
  srcDir: "pages",
  // Otherwise each page has its own copy of the navigation's data.
  metaChunk: true,
  head: [
    ["link", { rel: "icon", href: "data:," }],
    ["style", {}, readFileSync("style.css", "utf8")],
  ],
  themeConfig: {
    nav: [
      { text: "SDK API", items: sdks },
      { text: "Client API", items: clients },
      api("Embedding API", "rust/hostd/index"),
    ],
    sidebar: collect(root, "pages"),
    search: {
      provider: "local",
      options: {
        detailedView: true,
        // Without fuzzy matching, "lease" does not find "least". Go's many short entries come after the manual's.
        miniSearch: {
          searchOptions: { fuzzy: false, combineWith: "AND", boostDocument: (id: string) => (id.startsWith("/api/") ? 0.2 : 1) },
        },
      },
    },
  },
  markdown: {
    anchor: { slugify: anchor },
    // Braces are text, as on GitHub.
    attrs: { disable: true },
    languageAlias: { haproxy: "ini" },
    config(markdown) {
      const { fence, code_inline: inline } = markdown.renderer.rules;
      // A fence such as "rust src/lib.rs" names its file.
      markdown.renderer.rules.fence = (tokens, index, ...rest) => {
        const file = tokens[index].info.split(" ")[1];
        return (file ? `<p class="file">${markdown.utils.escapeHtml(file)}</p>` : "") + fence?.(tokens, index, ...rest);
      };
      // Vue would evaluate `{{ … }}`.
      markdown.renderer.rules.code_inline = (...all) => inline?.(...all).replace("<code", "<code v-pre") ?? "";
    },
  },
  // The check below also covers anchors, images and the navigation.
  ignoreDeadLinks: true,
  buildEnd({ pages, outDir }) {
    const paths = pages.map((page) => `/${page.replace(/\.md$/, ".html")}`);
    const html = new Map(paths.map((path) => [path, readFileSync(join(outDir, path), "utf8")]));
    const dead = deadLinks(html, (path) => existsSync(join(outDir, path)));
    if (dead.length > 0) throw new Error(`dead links:\n${dead.join("\n")}`);
  },
  vite: { build: { chunkSizeWarningLimit: 4096 } },
});
