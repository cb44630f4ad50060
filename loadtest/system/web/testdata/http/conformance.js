import { runConformanceTests } from "@durable-streams/server-conformance-tests";
import { beforeAll } from "vitest";
import { brokers, waitLimit } from "../cluster.mjs";
import { prepare } from "./setup.js";

const baseUrl = brokers[0].url;

beforeAll(async () => {
  await prepare();
  // Each request goes to the next broker, as behind a load balancer without sticky sessions.
  const direct = globalThis.fetch;
  let turn = 0;
  globalThis.fetch = (url, init) => {
    if (!String(url).startsWith(`${baseUrl}/`)) throw new Error(`the suite asked for ${url}, which is not on the cluster`);
    return direct(brokers[turn++ % brokers.length].url + String(url).slice(baseUrl.length), init);
  };
});

// The subscription tests must stay off: one of them gives the server an address outside this machine.
runConformanceTests({ baseUrl, longPollTimeoutMs: waitLimit, subscriptions: false });
