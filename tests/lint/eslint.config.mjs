// `cargo xtask test lint` runs eslint with this file. Paths are relative to the root of the repository.
import js from "@eslint/js";
import globals from "globals";
import typescript from "typescript-eslint";

export default [
  { ignores: ["**/target/", "**/dist/"] },
  js.configs.recommended,
  ...typescript.configs.recommended.map((config) => ({ ...config, files: ["**/*.{ts,tsx,mts}"] })),
  { files: ["host/**"], languageOptions: { globals: globals.browser } },
  { files: ["plugins/**"], languageOptions: { globals: globals["shared-node-browser"] } },
  { files: ["tests/**", "client/**/*.mjs", "guest-sdk/**/*.mjs"], languageOptions: { globals: globals.node } },
  // These programs try the corners of the language.
  {
    files: ["guest-sdk/typescript/test/differential/language/**", "tests/conformance/mistakes/**"],
    rules: { "no-useless-assignment": "off" },
  },
];
