import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { test } from "node:test";
import * as varve from "varve";
import { startServer } from "varve/testing";

test("npm installs the unbuilt folder, with types for CommonJS and ES modules", (t) => {
  const root = mkdtempSync(join(tmpdir(), "varve-"));
  t.after(() => rmSync(root, { recursive: true }));
  cpSync(".", join(root, "sdk"), { recursive: true, filter: (path) => !/(^|\/)(node_modules|dist)$/.test(path) });
  const cwd = join(root, "app");
  const run = (program, ...args) => execFileSync(program, args, { cwd, encoding: "utf8" });
  const source = `import { Reject } from "varve"; import { createJob } from "varve/testing"; console.log(new Reject(createJob("ok").text()).message);`;
  mkdirSync(cwd);
  for (const [name, text] of [["package.json", "{}"], ["a.cts", source], ["a.mts", source]]) writeFileSync(join(cwd, name), text);
  run("npm", "install", "--prefix", ".", "--prefer-offline", "--no-audit", "--omit=dev", "../sdk");
  run(resolve("node_modules/.bin/tsc"), "--strict", "--skipLibCheck", "--module", "node16", "a.cts", "a.mts");
  for (const name of ["a.cjs", "a.mjs"]) assert.equal(run("node", name), "ok\n");
});

test("both builds recognize each other's errors", () => {
  const required = createRequire(import.meta.url)("varve");
  for (const name of ["Reject", "RetryAfter", "VarveError"]) {
    assert.notEqual(required[name], varve[name]);
    assert.ok(new required[name]() instanceof varve[name], name);
    assert.ok(!(new varve[name]() instanceof class extends varve[name] {}), `a subclass of ${name}`);
  }
});

test("a server that does not start says why", async () => {
  await assert.rejects(startServer({ binary: "./absent" }), /set VARVE_BINARY/);
  await assert.rejects(startServer({ args: ["--absent"] }), /--absent/);
});
