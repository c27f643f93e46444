// CommonJS is strict only where it says so.

exports.__esModule = true;
exports.default = "not the default export in Node.js";

exports.aliased = function (value) {
  value += 1;
  return [value, arguments[0]];
};

exports.receiver = () =>
  (function () {
    return typeof this;
  })();

exports.frozen = () => (Object.freeze({ a: 1 }).a = 2);

exports.strict = function () {
  "use strict";
  return [parse(), parse.name];
  function parse() {
    return typeof this;
  }
};

exports.names = () => [exports.aliased.name, exports.names.name];
