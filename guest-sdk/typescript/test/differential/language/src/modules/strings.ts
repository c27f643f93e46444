// Texts that are long enough for the fast paths of src/globals/strings.ts.

const PADDING = "x".repeat(128);

export function splits(): unknown {
  const texts = ["", ",a, b,,\r\nC\n", "\u{1f600}a\ud83d,\ude00\u{1f600}"].flatMap((text) => [text + PADDING, PADDING + text]);
  const patterns = [/,/, /,\s*/y, /\r?\n/g, /(,)|(\n)/, /(?:)/, /(?:)/u, /,*/u, /x*?/, /(?=[A-Z])/, /\b/, /^/m, /$/, /^x/, /c/i, /\ude00/u];
  const parts = patterns.map((pattern) => {
    pattern.lastIndex = 2;
    return [texts.map((text) => text.split(pattern)), texts[2].split(pattern, 2), pattern.lastIndex];
  });

  let calls = 0;
  class Counting extends RegExp {
    exec(text: string): RegExpExecArray | null {
      calls++;
      return super.exec(text);
    }
  }
  const ofSubclass = texts[2].split(new Counting(","));
  const { exec } = RegExp.prototype;
  RegExp.prototype.exec = function (text) {
    calls++;
    return exec.call(this, text);
  };
  const withOwnExec = texts[2].split(/,/);
  RegExp.prototype.exec = exec;
  const { name, length } = RegExp.prototype[Symbol.split];
  return [parts, ofSubclass, withOwnExec, calls, name, length];
}

export function normalForms(): unknown {
  const texts = ["a", "\u00e9", "e\u0301", "\u00a0", "\ufb01", "\ud800"].map((text) => PADDING + text);
  const normalized = [undefined, "NFC", "NFD", "NFKC", "NFKD", "nfc", null].map((form) =>
    [...texts, Object(texts[0])].map((text) => {
      try {
        return [text.normalize(form), typeof text.normalize(form)];
      } catch (error) {
        return (error as Error).name;
      }
    }),
  );
  return [normalized, String.prototype.normalize.name, String.prototype.normalize.length];
}
