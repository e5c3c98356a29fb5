// A parser for eslint that reads TypeScript and current JavaScript, built on @babel/parser. Debian has no
// typescript-eslint, and its @babel/eslint-parser lacks a dependency. Rules that need types are left to tsc.

const { parse } = require("@babel/parser");
const { VISITOR_KEYS } = require("@babel/types");

// Babel's estree plugin produces these nodes in place of its own.
const visitorKeys = {
  ...VISITOR_KEYS,
  ChainExpression: ["expression"],
  ImportExpression: ["source"],
  Literal: [],
  MethodDefinition: ["key", "value"],
  PrivateIdentifier: [],
  Property: ["key", "value"],
  PropertyDefinition: ["key", "value"],
  TSEmptyBodyFunctionExpression: ["params"],
};

const TOKEN_TYPES = {
  name: "Identifier",
  num: "Numeric",
  bigint: "Numeric",
  string: "String",
  regexp: "RegularExpression",
  template: "Template",
};
const typeOf = ({ keyword, label }) => (keyword ? "Keyword" : TOKEN_TYPES[label] ?? "Punctuator");

/** Gives method declarations a type of their own, because rules expect every function to have a body. */
function markDeclarations(node) {
  if (node.type === "FunctionExpression" && !node.body) node.type = "TSEmptyBodyFunctionExpression";
  for (const key of visitorKeys[node.type] ?? []) [node[key]].flat().filter(Boolean).forEach(markDeclarations);
}

exports.parseForESLint = (code, { filePath }) => {
  const plugins = [["estree", { classFeatures: true }]];
  if (/\.m?ts$/.test(filePath)) plugins.push(["typescript", { dts: filePath.endsWith(".d.ts") }]);
  const file = parse(code, { sourceType: "module", plugins, ranges: true, tokens: true, attachComment: false });
  markDeclarations(file.program);
  const convert = ({ start, end, loc }, type, value) => ({ type, value, loc, range: [start, end] });
  const comments = file.comments.map((comment) => convert(comment, comment.type.replace("Comment", ""), comment.value));
  const tokens = file.tokens
    .filter((token) => token.type.label && token.end > token.start)
    .map((token) => convert(token, typeOf(token.type), code.slice(token.start, token.end)));
  return { ast: { ...file.program, comments, tokens }, visitorKeys };
};
