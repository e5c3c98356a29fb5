import js from "@eslint/js";
import globals from "globals";
import { parser } from "typescript-eslint";

export default [
  { ignores: ["dist/"] },
  js.configs.recommended,
  {
    languageOptions: { globals: globals.node },
    rules: {
      "eqeqeq": "error",
      "max-len": ["error", 120],
      "max-lines-per-function": ["error", 70],
      "no-extra-semi": "error",
      "no-implicit-coercion": "error",
      "no-inner-declarations": "error",
      "no-mixed-spaces-and-tabs": "error",
      "no-throw-literal": "error",
      "no-var": "error",
      "prefer-const": "error",
      "preserve-caught-error": "off",
      "quotes": ["error", "double", { avoidEscape: true }],
      "semi": "error",
    },
  },
  {
    files: ["**/*.ts", "**/*.mts"],
    languageOptions: { parser },
    // These rules do not understand types, and tsc makes the same checks.
    rules: { "no-dupe-class-members": "off", "no-redeclare": "off", "no-undef": "off", "no-unused-vars": "off" },
  },
  { files: ["test/**"], rules: { "max-len": ["error", 150] } },
];
