import assert from "node:assert/strict";
import { brokers, call, eventually, rootToken } from "../cluster.mjs";

export const auth = rootToken ? { Authorization: `Bearer ${rootToken}` } : {};

/** Returns the URL of a stream on a broker. */
export const urlOf = (name, broker = brokers[0]) => `${broker.url}/v1/stream/${name}`;

/** Sends a request that must get one of the statuses. */
export async function send(statuses, method, url, { headers, body } = {}) {
  const response = await fetch(url, { method, body, headers: { "Content-Type": "application/json", ...auth, ...headers } });
  const text = await response.text();
  assert.ok(statuses.includes(response.status), `${method} ${url}: status ${response.status} (${text}), want ${statuses}`);
  return response;
}

/** Creates the namespace "default", which creates no stream on first use, and waits until every broker takes appends. */
export async function prepare() {
  await eventually(() => call("CatalogService/CreateNamespace", { namespace: "default", requestId: "setup" }));
  for (const broker of brokers) {
    const url = urlOf(`setup-${broker.name}`, broker);
    await eventually(() => send([200, 201], "PUT", url, { body: "1" }));
  }
}
