// Waits until every broker knows of all the others, so that new shards get three replicas.

import assert from "node:assert/strict";
import { brokers, call, eventually } from "../cluster.mjs";

for (const broker of brokers) {
  await eventually(async () => {
    const status = await call("ClusterService/ClusterStatus", {}, { broker });
    assert.equal(status.brokers.length, brokers.length, "number of registered brokers");
    assert.ok(status.controller, "the cluster has a controller");
  });
}
