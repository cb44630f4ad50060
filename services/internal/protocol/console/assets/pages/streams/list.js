// @ts-check
// The list of streams. The server searches the names and returns one page at a time.

import { call } from "../../lib/api.js";
import { fill, h } from "../../lib/dom.js";
import { search } from "../../lib/form.js";
import { count, duration, size } from "../../lib/format.js";
import { unlessHidden } from "../../lib/rights.js";
import { href, remember } from "../../lib/router.js";
import { pagedTable } from "../../lib/table.js";
import { badge, button, command, empty, header, tabs, when } from "../../lib/ui.js";
import { createStream } from "./edit.js";
import { createFeed } from "./feed.js";
import { retention } from "./fields.js";
import { deleteByPrefix } from "./prefix.js";

/** @typedef {import("./stats.js").Stats} Stats */

const pageSize = 25;

/** Returns a link to a stream, with its badges. @param {Stats} stats @param {string} text */
export function nameCell({ stream, contents }, text) {
  return [
    h("a", { href: href("streams", { stream: stream.name }) }, text),
    stream.effective?.compact && badge("compacted", "info"),
    stream.feed && badge("feed", "info"),
    contents.unknownReason && h("div", { class: "note" }, contents.unknownReason),
  ];
}

/** @type {import("../../lib/table.js").Column<Stats>[]} */
export const columns = [
  { title: "Name", cell: (s) => nameCell(s, s.stream.name) },
  { title: "Shards", numeric: true, optional: true, cell: (s) => s.stream.shards },
  { title: "Records", numeric: true, cell: (s) => count(s.contents.records) },
  { title: "Size", numeric: true, cell: (s) => size(s.contents.bytes) },
  { title: "Last append", optional: true, cell: (s) => when(s.contents.lastAppendTime) },
  { title: "Retention", optional: true, cell: (s) => retention(s.stream.effective) },
  { title: "Expires", optional: true, cell: ({ stream }) => (stream.ttl ? `${duration(stream.ttl)} after last use` : stream.expireTime ? when(stream.expireTime) : "never") },
];

/** @param {"Streams" | "Folders" | "Namespaces"} active */
export function listTabs(active) {
  return tabs([
    ["All streams", href("streams")],
    ["Folders", href("streams", { view: "folders" })],
    ["Namespaces", href("streams", { view: "namespaces" })],
  ], active === "Streams" ? "All streams" : active);
}

/** @param {import("../../lib/router.js").Page} page */
export function list({ root, params, signal }) {
  const results = h("div", { class: "stack" });
  let searching = new AbortController();

  function show(/** @type {string} */ text) {
    const contains = text.trim();
    const filter = contains.startsWith("^") ? { prefix: contains.slice(1) } : { contains };
    remember("streams", { q: contains });
    searching.abort();
    searching = new AbortController();
    const until = AbortSignal.any([signal, searching.signal]);
    fill(results, pagedTable(until, {
      label: "Streams",
      columns,
      async fetch(pageToken) {
        const page = await call("StatsService/ListStreamStats", { ...filter, pageSize, pageToken }, until);
        return { rows: page.streams, next: page.nextPageToken };
      },
      none: unlessHidden("streams", contains
        ? empty("No stream matches", "The search matches any part of namespace/name, or its beginning after a ^.")
        : empty("No streams yet", "Create one here, or append to one from a terminal:", command("echo hello | varve append demo/first"))),
    }));
  }

  const input = search("Search by name", params.get("q") ?? "", show);
  const namespace = () => /[^^/]+\//.exec(input.value)?.[0];
  const prefix = () => /^\^(.*)/.exec(input.value.trim())?.[1] ?? "";
  fill(root,
    header("Streams", { actions: [
      button("Delete by prefix", () => deleteByPrefix(prefix(), () => signal.aborted || show(input.value)), { kind: "danger" }),
      button("Create feed", () => createFeed(namespace())),
      button("Create stream", () => createStream(namespace()), { kind: "primary" }),
    ] }),
    listTabs("Streams"), h("div", { class: "toolbar" }, input), results);
  show(input.value);
}
