import assert from "node:assert/strict";
import { test } from "node:test";
import { all, fixture } from "./setup.js";

test("a folder has its streams and folders", async () => {
  const { client, stream } = fixture();
  const folder = `${stream.name}/`;
  for (const name of ["a", "a/1", "a/2", "b/c/1"]) await client.stream(folder + name).create();
  const entries = await all(client.listFolder(folder));
  assert.deepEqual(entries.map((entry) => [entry.name, entry.stream?.name]), [
    [`${folder}a`, `${folder}a`], [`${folder}a/`, undefined], [`${folder}b/`, undefined],
  ]);
  assert.equal(JSON.parse(JSON.stringify(entries[0])).stream.name, `${folder}a`);
  assert.deepEqual((await all(client.listFolder(entries[2].name))).map((entry) => entry.name), [`${folder}b/c/`]);
  assert.ok((await all(client.listFolder())).some((entry) => entry.name === `${folder.split("/")[0]}/`));
});
