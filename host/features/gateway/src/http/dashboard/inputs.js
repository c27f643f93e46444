// The controls for values that have no parts. The node checks all values, so they pass on what they cannot convert.

import { make, select } from "./dom.js";
import { readable, toBase64 } from "./format.js";
import { isBytes, isNumber } from "./types.js";

/** @typedef {{element: HTMLElement, control: HTMLElement, read: () => any}} Input */
/** @typedef {{initial?: any, optional?: boolean, secret?: boolean, tagged?: boolean}} Options `tagged` bytes are `{"base64": …}` */

const EXAMPLES = {
  timestamp: "2030-01-31T12:00:00Z", date: "2030-01-31", time: "2030-01-31T12:00:00Z", duration: "1h30m", uuid: "123e4567-e89b-12d3-a456-426614174000",
};

/** Enter submits the form, as in other fields, and Shift+Enter begins a new line. @param {KeyboardEvent} event */
function submitOnEnter(event) {
  if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
  event.preventDefault();
  /** @type {HTMLTextAreaElement} */ (event.target).form.requestSubmit();
}

/** @type {(kind: string, value: string, secret?: boolean) => HTMLInputElement} */
function box(kind, value, secret) {
  const common = { autocomplete: "off", autocapitalize: "off", spellcheck: "false" };
  // A field of the type `number` would round large integers.
  const control = secret ? make("input", { ...common, type: "password", autocomplete: "new-password" })
    : kind === "text" ? make("textarea", { ...common, rows: 1, onkeydown: submitOnEnter })
      : make("input", { ...common, inputmode: /^u\d/.test(kind) && "numeric", placeholder: EXAMPLES[kind] });
  control.value = value;
  return control;
}

/** @type {(options: Options) => Input} */
function bytesInput({ initial, optional, secret, tagged }) {
  const base64 = String(initial?.base64 ?? initial ?? "");
  const text = readable(base64);
  const control = box("text", text ?? base64, secret);
  const form = select([["text", "text"], ["base64", "base64"]], text === undefined ? "base64" : "text", { "aria-label": "Encoding" });
  const read = () => {
    if (optional && control.value === "") return undefined;
    const encoded = form.value === "text" ? toBase64(control.value) : control.value.trim();
    return tagged ? { base64: encoded } : encoded;
  };
  return { element: make("div.line", {}, control, form), control, read };
}

/** @type {(options: Options) => Input} */
function boolInput({ initial, optional }) {
  if (!optional) {
    const control = make("input", { type: "checkbox", checked: initial === true });
    return { element: control, control, read: () => control.checked };
  }
  const control = select([["", ""], ["true", "true"], ["false", "false"]], String(initial));
  return { element: control, control, read: () => (control.value ? control.value === "true" : undefined) };
}

/** Whether a number would have other digits than this integer. @type {(text: string) => boolean} */
const isRounded = (text) => /^-?\d+$/.test(text) && String(Number(text)) !== text && BigInt(Number(text)) !== BigInt(text);

/** Integers of 64 bits and decimals stay strings. @type {(kind: string, text: string) => number | string} */
function number(kind, text) {
  const fits = kind.startsWith("f") ? /^[-+.\deE]+$/.test(text) && Number.isFinite(Number(text)) && !isRounded(text)
    : /^[ui](8|16|32)$/.test(kind) && /^-?\d{1,15}$/.test(text);
  return fits ? Number(text) : text;
}

/** `read` returns undefined for a value that is left out. @type {(kind: string, options: Options) => Input} */
export function input(kind, options) {
  if (isBytes(kind)) return bytesInput(options);
  if (kind === "bool") return boolInput(options);
  const isText = !isNumber(kind) && !Object.hasOwn(EXAMPLES, kind);
  const control = box(isText ? "text" : kind, Object.is(options.initial, -0) ? "-0" : String(options.initial ?? ""), options.secret);
  const read = () => {
    if (isText) return options.optional && control.value === "" ? undefined : control.value;
    return control.value.trim() === "" ? undefined : number(kind, control.value.trim());
  };
  return { element: control, control, read };
}
