// Prints the exported names of the TypeScript SDK, with their members, options and results, as a JSON object.
//
// usage: exported_names.mjs SDK_FOLDER INSTALLED_SDK_FOLDER

import { createRequire } from "node:module";
import { resolve } from "node:path";

const [source, installed] = [resolve(process.argv[2], "src"), resolve(process.argv[3], "package.json")];
const ts = createRequire(installed)("typescript");
const options = { strict: true, target: ts.ScriptTarget.ES2022, module: ts.ModuleKind.Preserve, types: [] };
const host = ts.createCompilerHost(options);
host.resolveModuleNameLiterals = (imports, file) =>
  imports.map(({ text }) => ts.resolveModuleName(text, text.startsWith(".") ? file : installed, options, host));
const program = ts.createProgram([`${source}/index.ts`], options, host);
const checker = program.getTypeChecker();
const names = {};

const isPublic = (node) =>
  node.getSourceFile().fileName.startsWith(source) && !(ts.getCombinedModifierFlags(node) & ts.ModifierFlags.NonPublicAccessibilityModifier);

function add(path, type, depth) {
  names[path] = "exported";
  for (const part of type.isUnion() ? type.types : [type]) {
    if (!(part.flags & (ts.TypeFlags.Object | ts.TypeFlags.Intersection))) {
      names[`${path}: ${checker.typeToString(part)}`] = "a possible type";
    } else if (depth > 0) {
      for (const member of part.getProperties()) {
        const name = checker.symbolToString(member);
        if (!/^(#|prototype$)/.test(name) && (member.declarations ?? []).every(isPublic)) add(`${path}.${name}`, checker.getTypeOfSymbol(member), depth - 1);
      }
      for (const call of part.getCallSignatures()) {
        names[`${path}()`] = `a call that requires ${call.minArgumentCount} arguments`;
        call.parameters.forEach((parameter, i) => add(`${path}(${i})`, checker.getTypeOfSymbol(parameter), depth - 1));
        add(`${path}().result`, checker.getAwaitedType(call.getReturnType()), depth - 1);
      }
    }
  }
}

for (const exported of checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(`${source}/index.ts`)))) {
  const symbol = exported.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
  const path = `varve.${exported.name}`;
  if (!exported.declarations.some(ts.isTypeOnlyExportDeclaration)) names[`${path} at run time`] = "a value";
  // Three levels reach the options of a method.
  add(path, symbol.flags & ts.SymbolFlags.Type ? checker.getDeclaredTypeOfSymbol(symbol) : checker.getTypeOfSymbol(symbol), 3);
}
console.log(JSON.stringify(names));
