// The option `strict` of the project does not apply to this file.

exports.receiver = () =>
  (function () {
    return typeof this;
  })();
