// What `require("crypto")` gets. Unlike the namespace of a module, it names what it lacks.

module.exports = require("./node.ts").default;
