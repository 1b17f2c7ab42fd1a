import js from "@eslint/js";
import globals from "globals";
import typescript from "typescript-eslint";

export default [
  js.configs.recommended,
  ...typescript.configs.recommended.map((config) => ({ ...config, files: ["**/*.ts"] })),
  { files: ["console/**/*.js", "site/assets/*.js"], languageOptions: { globals: globals.browser } },
  { ignores: ["console/**", "site/assets/**"], languageOptions: { globals: globals.node } },
];
