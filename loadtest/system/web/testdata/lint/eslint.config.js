// File patterns are relative to the root of the tree.

import js from "@eslint/js";
import globals from "globals";

export default [
  js.configs.recommended,
  { files: ["services/**", "sdk/example/**"], languageOptions: { globals: globals.browser } },
  { files: ["loadtest/**"], languageOptions: { globals: globals.node } },
  // These tests also hold functions that run in the browser.
  { files: ["loadtest/system/web/**"], languageOptions: { globals: globals.browser } },
];
