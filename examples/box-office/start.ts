import { execFileSync } from "node:child_process";
import { dirname } from "node:path";
import { start } from "./app.js";

const { url, nodes, directory } = await start(console.log);

console.log(`
The box office is open at ${url}
Log in with any name, also in a second window. The card of "broke" is declined. Ctrl-C ends it all.

For hostctl, in another terminal:
  export PATH="${dirname(execFileSync("which", ["hostctl"], { encoding: "utf8" }))}:$PATH"
  export HOSTCTL_SERVER=${[...nodes.keys()].join(",")} HOSTCTL_PKI=${directory}/pki

To kill a node:`);
for (const [address, node] of nodes) console.log(`  kill -9 ${node.pid}    # ${address}`);
