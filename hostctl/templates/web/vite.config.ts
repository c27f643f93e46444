import { json } from "node:stream/consumers";
import react from "@vitejs/plugin-react";
import { defineConfig, type Plugin } from "vite";

/** Where `hostd dev` serves the API. */
const hostd = "http://127.0.0.1:11080";

/** Stands in for the mail provider during development, and prints each mail. */
const mailbox: Plugin = {
  name: "mailbox",
  configureServer(server) {
    server.middlewares.use("/mail/emails", (request, response, fail) => {
      json(request)
        .then((mail) => {
          const { to, subject, text } = mail as Record<string, string>;
          console.log(`\nMail to ${to}: ${subject}\n\n${text}\n`);
          response.end("{}");
        })
        .catch(fail);
    });
  },
};

/** Built pages load nothing from other origins, and run no inline script. Vite's dev server needs inline scripts. */
const policy: Plugin = {
  name: "content-security-policy",
  apply: "build",
  transformIndexHtml: () => [
    { tag: "meta", attrs: { "http-equiv": "Content-Security-Policy", content: "default-src 'self'; img-src 'self' data:" } },
  ],
};

export default defineConfig({
  root: "web",
  plugins: [react(), mailbox, policy],
  clearScreen: false,
  // By the manifest, hostd knows which files browsers may keep.
  build: { manifest: true },
  server: {
    // app.toml has this address too.
    host: "127.0.0.1",
    port: 5173,
    strictPort: true,
    proxy: { "/api/": hostd, "/app/": hostd, "/v1/": { target: hostd, ws: true } },
  },
});
