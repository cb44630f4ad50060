// @ts-check
// The list of streams. The server searches by prefix and returns one page at a time.

import { call } from "../../lib/api.js";
import { fill, h } from "../../lib/dom.js";
import { search } from "../../lib/form.js";
import { count, size } from "../../lib/format.js";
import { href, remember } from "../../lib/router.js";
import { pagedTable } from "../../lib/table.js";
import { badge, button, command, empty, header, tabs, when } from "../../lib/ui.js";
import { createStream } from "./edit.js";
import { retention } from "./fields.js";

/** @typedef {import("./stats.js").Stats} Stats */

const pageSize = 25;
const searchedNamespaces = 20;

/** @type {import("../../lib/table.js").Column<Stats>[]} */
const columns = [
  { title: "Name", cell: ({ stream, contents }) => [
    h("a", { href: href("streams", { stream: stream.name }) }, stream.name),
    stream.effective?.compact && badge("compacted", "info"),
    contents.unknownReason && h("div", { class: "note" }, contents.unknownReason)] },
  { title: "Shards", numeric: true, optional: true, cell: (s) => s.stream.shards },
  { title: "Records", numeric: true, cell: (s) => count(s.contents.records) },
  { title: "Size", numeric: true, cell: (s) => size(s.contents.bytes) },
  { title: "Last append", optional: true, cell: (s) => when(s.contents.lastAppendTime) },
  { title: "Retention", optional: true, cell: (s) => retention(s.stream.effective) },
];

/** @param {"Streams" | "Namespaces"} active */
export function listTabs(active) {
  return tabs([["All streams", href("streams")], ["Namespaces", href("streams", { view: "namespaces" })]], active === "Streams" ? "All streams" : active);
}

/** @param {import("../../lib/router.js").Page} page */
export function list({ root, params, signal }) {
  const results = h("div", { class: "stack" });
  let searching = new AbortController();

  function show(/** @type {string} */ text) {
    const prefix = text.trim();
    remember("streams", { q: prefix });
    searching.abort();
    searching = new AbortController();
    const until = AbortSignal.any([signal, searching.signal]);
    fill(results, pagedTable(until, {
      label: "Streams",
      columns,
      fetch: (token) => find(prefix, token, until),
      none: prefix
        ? empty("No stream matches", "The search matches the beginning of namespace/name, and is case-sensitive.")
        : empty("No streams yet", "Create one here, or append to one from a terminal:", command("echo hello | varve append demo/first")),
    }));
  }

  const input = search("Search by prefix", params.get("q") ?? "", show);
  fill(root,
    header("Streams", { actions: button("Create stream", () => createStream(/^[^/]+\//.exec(input.value)?.[0]), { kind: "primary" }) }),
    listTabs("Streams"), h("div", { class: "toolbar" }, input), results);
  show(input.value);
}

/**
 * Returns a page of the streams whose full name begins with a prefix. If there is none, it looks
 * for the prefix within each namespace, provided that there are few.
 * @param {string} prefix
 * @param {string} pageToken
 * @param {AbortSignal} signal
 * @returns {Promise<{rows: Stats[], next: string | undefined}>}
 */
async function find(prefix, pageToken, signal) {
  if (!/^[\w.:@=+/-]*$/.test(prefix)) return { rows: [], next: undefined };
  const page = (/** @type {object} */ request) => call("StatsService/ListStreamStats", { prefix, pageSize, pageToken, ...request }, signal);
  const direct = await page({});
  if (direct.streams || !prefix) return { rows: direct.streams ?? [], next: direct.nextPageToken };

  const { namespaces = [], nextPageToken: tooMany } = await call("CatalogService/ListNamespaces", { pageSize: searchedNamespaces }, signal);
  /** @type {Stats[]} */
  const rows = [];
  const resume = pageToken.split("/")[0];
  for (const { name } of tooMany ? [] : namespaces) {
    if (name < resume) continue;
    const part = await page({ prefix: `${name}/${prefix}`, pageToken: name === resume ? pageToken : "" });
    rows.push(...(part.streams ?? []));
    if (part.nextPageToken || rows.length > pageSize) {
      rows.splice(pageSize);
      return { rows, next: rows[rows.length - 1].stream.name };
    }
  }
  return { rows, next: undefined };
}
