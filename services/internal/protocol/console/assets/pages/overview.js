// @ts-check

import { call, hasCode } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { href } from "../lib/router.js";
import { empty, header, load, loading } from "../lib/ui.js";
import { cost } from "./overview/cost.js";
import { health } from "./overview/health.js";
import { traffic } from "./overview/traffic.js";

/** @param {import("../lib/router.js").Page} page */
export default async function overview({ root, signal }) {
  fill(root, header("Overview"), loading());
  // This call needs the same verb as all the others, but neither the catalog nor another broker.
  const denied = await call("UsageService/GetBucketRequests", { local: true }, signal).then(() => false, (error) => hasCode(error, "permission_denied"));
  signal.throwIfAborted();
  if (denied) {
    fill(root, header("Overview"), empty("Your token does not allow this",
      ["The overview needs a token with the scope ", h("code", {}, "cluster:*"), "."], h("a", { href: href("streams") }, "Go to your streams")));
    return;
  }
  const { charts, busiest } = traffic(signal);
  fill(root, header("Overview"), load(signal, () => health(signal), { every: 5000 }), charts, h("div", { class: "columns" }, busiest, cost(signal)));
}
