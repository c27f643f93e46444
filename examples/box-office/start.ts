import { start } from "./app.js";
import { printUsage } from "./cluster.js";

const app = await start(console.log);

console.log(`
The box office is open at ${app.url}
Log in with any name, also in a second window. The card of "broke" is declined. Ctrl-C ends it all.`);
printUsage(app);
