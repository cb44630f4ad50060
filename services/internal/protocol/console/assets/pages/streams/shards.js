// @ts-check
// The shards of a stream, and where their records are.

import { call, hasCode } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { absent, count, size } from "../../lib/format.js";
import { href } from "../../lib/router.js";
import { pagedTable } from "../../lib/table.js";
import { badge, button, card, describe } from "../../lib/ui.js";
import { addShards } from "./edit.js";
import { refreshStats } from "./stats.js";

/** @typedef {import("./stats.js").Stats} Stats */
/** @typedef {import("./stats.js").ShardStats & {description?: any, error?: unknown}} Row */

// Describing a shard reads its manifest from the bucket, so pages are short and are not polled.
const pageSize = 16;

/** @param {import("../../lib/router.js").Page} page @param {Stats} stats @param {(latest: Stats) => void} updated */
export function shards({ signal, reload }, { stream }, updated) {
  const note = h("p", { class: "note", hidden: true }, "Replicas and the extent of the archive are shown only to a token with the scope ", h("code", {}, "cluster:*"), ".");

  /** @param {import("./stats.js").ShardStats} shard @returns {Promise<Row>} */
  async function withDescription(shard) {
    if (!note.hidden) return shard;
    try {
      return { ...shard, description: await call("ClusterService/DescribeShard", { stream: stream.name, incarnation: stream.incarnation, shard: shard.shard }, signal) };
    } catch (error) {
      if (!hasCode(error, "permission_denied")) return { ...shard, error };
      note.hidden = false;
      return shard;
    }
  }

  /** @type {import("../../lib/table.js").Column<Row>[]} */
  const columns = [
    { title: "Shard", cell: ({ shard = 0 }) => h("a", { class: "short", href: href("streams", { stream: stream.name, shard }), "aria-label": `Records of shard ${shard}` }, shard) },
    { title: "State", cell: state },
    { title: "Offsets", cell: offsets },
    { title: "Records", numeric: true, optional: true, cell: (r) => count(r.contents.records) },
    { title: "Size", numeric: true, optional: true, cell: (r) => size(r.contents.bytes) },
    { title: "Leader", optional: true, cell: (r) => h("span", { class: "name" }, r.description?.leader?.broker ?? absent) },
    { title: "Replicas", optional: true, cell: replicas },
  ];
  const list = pagedTable(signal, {
    label: "Shards",
    columns,
    none: undefined,
    async fetch(token) {
      const latest = await refreshStats(stream, signal);
      updated(latest);
      const end = Number(token) + pageSize;
      const [first, ...rest] = latest.shards.slice(Number(token), end);
      // The first call finds out whether the token allows the others.
      const rows = [await withDescription(first), ...(await Promise.all(rest.map(withDescription)))];
      return { rows, next: end < latest.shards.length ? String(end) : undefined };
    },
  });
  return card("Shards", [
    h("p", { class: "legend" }, h("span", { class: "key bucket" }, "In the bucket"), h("span", { class: "key log" }, "Only in the log")), list, note,
  ], [
    button("Refresh", list.refresh, { kind: "small" }),
    !stream.effective?.compact && !stream.feed && button("Add shards", async () => (await addShards(stream)) && reload(), { kind: "small" }),
  ]);
}

/** @param {Row} row */
function state({ description: d, hibernating, contents }) {
  if (hibernating) return badge("hibernating");
  if (d?.state === "created") return badge("unused");
  if (d?.missing) return 2 * d.missing.length >= d.members.length ? badge("offline", "bad") : badge("under-replicated", "warn");
  if (contents.unknownReason) return badge("unknown", "warn");
  return badge(d ? "active" : "available", "good");
}

/** @param {Row} row */
function replicas({ description: d }) {
  /** @type {Map<string, string>} */
  const faults = new Map(d?.missing?.map((/** @type {any} */ m) => [m.member.broker, m.reason]));
  if (!d?.members) return absent;
  return [
    h("div", { class: "badges" }, d.members.map((/** @type {{broker: string}} */ { broker }) => badge(broker, faults.has(broker) ? "bad" : "plain"))),
    [...faults].map(([broker, reason]) => h("div", { class: "note" }, `${broker}: ${reason}`)),
  ];
}

/** @param {Row} row */
function offsets({ firstOffset, nextOffset, hibernating, contents, description, error }) {
  if (firstOffset === undefined || nextOffset === undefined) return h("span", { class: "note" }, describe(contents.unknownReason));
  const [first, next] = [BigInt(firstOffset), BigInt(nextOffset)];
  if (first === next) return h("span", { class: "muted" }, `No records; the next offset is ${count(next)}`);
  const range = (/** @type {bigint} */ from, /** @type {bigint} */ to) => `${count(from)} to ${count(to - 1n)}`;
  if (!description && !hibernating) return [range(first, next), error !== undefined && h("div", { class: "note" }, describe(error))];

  // The two calls saw the shard at different times.
  const archived = hibernating ? next : BigInt(description.archive?.nextOffset ?? 0);
  const split = archived < first ? first : archived > next ? next : archived;
  const parts = [{ where: "bucket", from: first, to: split }, { where: "log", from: split, to: next }].filter((p) => p.to > p.from);
  return h("div", { class: "offsets", role: "img", "aria-label": parts.map((p) => `${range(p.from, p.to)} in the ${p.where}`).join(", ") },
    h("div", { class: "bar" }, parts.map((p) => {
      const part = h("span", { class: p.where });
      part.style.flexGrow = String(1n + ((p.to - p.from) * 1000n) / (next - first));
      return part;
    })),
    h("div", { class: "ranges note" }, parts.map((p) => h("span", {}, `${p.where}: ${range(p.from, p.to)}`))));
}
