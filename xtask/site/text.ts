// Converts text for the site. Nothing here reads a file or knows the generator.

/** A heading of the navigation, with the links and the headings below it. */
export interface Section {
  title: string;
  entries: (string | Section)[];
}

/** The anchor that GitHub gives a heading. */
export function anchor(heading: string): string {
  return heading.trim().toLowerCase().replace(/[^\p{L}\p{N} _-]/gu, "").replaceAll(" ", "-");
}

/** Replaces the path of each relative link and image outside of code. */
export function mapLinks(markdown: string, convert: (path: string) => string): string {
  const codeOrLink = /(`+)[^]*?\1|(?<=\]\()(?!\w+:)[^\s#)]+/g;
  return markdown.replace(codeOrLink, (found, code?: string) => (code ? found : convert(found)));
}

/** Reads a table of contents. Each `##` begins a section, and each row of a table is a section in that. */
export function sections(contents: string): Section[] {
  const found: Section[] = [{ title: "", entries: [] }];
  for (const line of contents.split("\n")) {
    if (line.startsWith("## ")) found.push({ title: line.slice(3), entries: [] });
    const links: string[] = [];
    mapLinks(line, (path) => (links.push(path), path));
    const row = /^\| *([^|[]+?) *\|/.exec(line);
    found[found.length - 1].entries.push(...(row && links.length > 0 ? [{ title: row[1], entries: links }] : links));
  }
  return found;
}

/** A block of code, whose fence is longer than any in the code. */
export function fenced(language: string, code: string): string {
  const fence = "`".repeat(Math.max(2, ...(code.match(/`+/g) ?? []).map((run) => run.length)) + 1);
  return `${fence}${language}\n${code.trimEnd()}\n${fence}\n\n`;
}

/** Converts what `go doc -all` prints to Markdown, with a heading for each type and function. */
export function goMarkdown(printed: string): string {
  const comment = (text: string): string =>
    text.replace(/^ {4}.*\n(?:\n* {4}.*\n)*|`[^`]*`|[*<]/gm, (found) => {
      if (found.startsWith(" ")) return fenced("go", found.replace(/^ {4}/gm, ""));
      return found.startsWith("`") ? found : `\\${found}`;
    });
  const [overview, ...parts] = printed.split(/^(?:CONSTANTS|VARIABLES|FUNCTIONS|TYPES)\n/m);
  const declarations = parts.flatMap((part) => part.split(/^(?=(?:const|var|func|type) )/m).slice(1));
  const firstType = declarations.findIndex((declaration) => declaration.startsWith("type "));
  const entries = declarations.map((declaration, index) => {
    const [code, text = ""] = declaration.split(/^(?= {4})([^]*)/m);
    const [, kind, receiver, name] = /^(func|type) (?:\((?:\w+ )?\*?(\w+).*?\) )?(\w+)/.exec(code) ?? [];
    // A function after a type is its constructor or its method.
    const level = kind === "func" && firstType >= 0 && index > firstType ? "###" : "##";
    const heading = name ? `${level} ${receiver ? `${receiver}.` : `${kind} `}${name}\n\n` : "";
    return heading + fenced("go", code) + comment(text.replace(/^ {4}/gm, ""));
  });
  return comment(overview.replace(/^package .*"(.*)"/, "# $1")) + entries.join("\n");
}

/** The links of these HTML pages that lead to no file or no anchor. Paths begin with `/`. */
export function deadLinks(pages: Map<string, string>, exists: (path: string) => boolean): string[] {
  return [...pages].flatMap(([page, html]) =>
    [...html.matchAll(/<(?:a|img) [^>]*?\b(?:href|src)="(?!\w+:)([^"]+)"/g)].flatMap(([, link]) => {
      const url = new URL(link, `file://${page}`);
      const path = decodeURIComponent(url.pathname).replace(/\/$/, "/index.html");
      const hasAnchor = !url.hash || pages.get(path)?.includes(` id="${decodeURIComponent(url.hash.slice(1))}"`);
      return exists(path) && hasAnchor ? [] : [`${page}: ${link}`];
    }),
  );
}
