// The option `strict` of the project does not apply to this file.

exports.receiver = () =>
  (function () {
    return typeof this;
  })();

// Functions whose parameters build/rests.mjs must leave alone.
exports.parameters = () => {
  function replaced({ a, ...rest }) {
    // eslint-disable-next-line no-redeclare -- The function replaces the parameter on purpose.
    function a() {}
    return [typeof a, rest];
  }
  function listed({ a, ...rest }) {
    return [a, rest, arguments[0]];
  }
  return [replaced({ a: 1, b: 2 }), listed(Object.assign(Object.create(null), { a: 1, b: 2 }))];
};
