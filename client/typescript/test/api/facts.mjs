// Lists facts about the public API of a built package, one per line. To record a release:
//
//     ./build && node test/api/facts.mjs . > test/api/released.txt

import { createRequire } from "node:module";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";

const require = createRequire(import.meta.url);
const ts = require("typescript");

function* signatureFacts(checker, signature, spell) {
  const parameters = signature.parameters.map((parameter) => parameter.valueDeclaration);
  yield `has ${signature.typeParameters?.length ?? 0} type parameters`;
  yield `requires ${parameters.filter((parameter) => !checker.isOptionalParameter(parameter)).length} arguments`;
  for (const [i, parameter] of parameters.entries()) yield `takes argument ${i}: ${spell(checker.getTypeAtLocation(parameter))}`;
  yield `returns ${spell(signature.getReturnType())}`;
}

function* declaredFacts(entry) {
  const program = ts.createProgram([entry], { strict: true, types: [], lib: ["lib.es2022.d.ts", "lib.webworker.d.ts"] });
  const checker = program.getTypeChecker();
  const file = program.getSourceFile(entry);
  const spell = (type) => checker.typeToString(type, undefined, ts.TypeFormatFlags.NoTruncation);
  for (const exported of checker.getExportsOfModule(checker.getSymbolAtLocation(file))) {
    const symbol = exported.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
    const { name } = exported;
    const members = checker.getDeclaredTypeOfSymbol(symbol).getProperties().filter((member) => !member.name.includes("#"));
    const isOptional = (member) => member.flags & ts.SymbolFlags.Optional;
    if (symbol.flags & ts.SymbolFlags.Class) {
      yield `${name} is ${ts.getCombinedModifierFlags(symbol.valueDeclaration) & ts.ModifierFlags.Abstract ? "an abstract" : "a"} class`;
      for (const signature of checker.getTypeOfSymbolAtLocation(symbol, file).getConstructSignatures()) {
        for (const fact of signatureFacts(checker, signature, spell)) yield `new ${name} ${fact}`;
      }
    } else {
      // Callers create values of these types, as options or as test doubles.
      yield `${name} requires {${members.filter((member) => !isOptional(member)).map((member) => member.name).sort().join(", ")}}`;
    }
    for (const member of members.filter((each) => !program.isSourceFileDefaultLibrary(each.declarations[0].getSourceFile()))) {
      const type = checker.getTypeOfSymbolAtLocation(member, file);
      const readonly = ts.getCombinedModifierFlags(member.declarations[0]) & ts.ModifierFlags.Readonly;
      const found = type.getCallSignatures().flatMap((signature) => [...signatureFacts(checker, signature, spell)]);
      if (found.length === 0) found.push(`has type ${spell(type)}${readonly ? ", read-only" : ""}`);
      for (const fact of found) yield `${name}.${member.name} ${fact}`;
    }
  }
}

function* runtimeFacts(dir) {
  for (const [name, value] of Object.entries(require(join(dir, "dist/index.js")))) {
    yield `${name} is exported as a ${typeof value}`;
    if (value.prototype instanceof Error) yield `${name} extends ${Object.getPrototypeOf(value).name}, with code ${new value("").code}`;
  }
  for (const [name, value] of Object.entries(require(join(dir, "dist/input.js")).checkLockOptions({}))) {
    yield `option ${name} defaults to ${JSON.stringify(value)}`;
  }
  const manifest = require(join(dir, "package.json"));
  for (const field of ["name", "type", "engines"]) yield `package ${field} is ${JSON.stringify(manifest[field])}`;
  for (const [path, target] of Object.entries(manifest.exports)) {
    const { import: imported, ...required } = target;
    yield `package exports ${path} as ${JSON.stringify(imported ? required : target)}`;
    if (imported) yield `package exports ${path} to import as ${JSON.stringify(imported)}`;
  }
}

export function facts(dir) {
  return [...declaredFacts(resolve(dir, "dist/index.d.ts")), ...runtimeFacts(resolve(dir))];
}

if (process.argv[1] === fileURLToPath(import.meta.url)) console.log(facts(process.argv[2]).join("\n"));
