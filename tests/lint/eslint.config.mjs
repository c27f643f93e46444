// `cargo xtask test lint` runs eslint with this file. Paths are relative to the root of the repository.
import js from "@eslint/js";
import globals from "globals";

export default [
  { ignores: ["target/"] },
  js.configs.recommended,
  { files: ["host/**"], languageOptions: { globals: globals.browser } },
  { files: ["plugins/**"], languageOptions: { globals: globals["shared-node-browser"] } },
  { files: ["tests/**"], languageOptions: { globals: globals.node } },
];
