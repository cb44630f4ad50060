import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { fixture, server } from "./setup.js";

test("a namespace can require group scopes", async () => {
  const namespace = randomUUID();
  await fixture().client.createNamespace(namespace, { requireGroupScopes: true });
  const response = await globalThis.fetch(`http://${server.address.replace("http://", "")}/varve.v1.CatalogService/GetNamespace`, {
    method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify({ namespace }),
  });
  assert.equal((await response.json()).namespace.settings.requireGroupScopes, true);
});
