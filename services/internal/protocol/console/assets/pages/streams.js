// @ts-check

import { call, hasCode } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { href } from "../lib/router.js";
import { button, empty, header, loading, notice, tabs } from "../lib/ui.js";
import { deleteStream } from "./streams/edit.js";
import { feedCard } from "./streams/feed.js";
import { folders } from "./streams/folders.js";
import { list } from "./streams/list.js";
import { namespaces } from "./streams/namespaces.js";
import { records } from "./streams/records.js";
import { settings } from "./streams/settings.js";
import { shards } from "./streams/shards.js";
import { holdNotices, summary } from "./streams/stats.js";

/** @param {import("../lib/router.js").Page} page */
export default async function streams(page) {
  const name = page.params.get("stream");
  const view = page.params.get("view");
  if (!name && view === "folders") return folders(page);
  if (!name) return view === "namespaces" ? namespaces(page) : list(page);

  /** @type {[string, string]} */
  const parent = ["Streams", href("streams")];
  fill(page.root, header(name, { parent }), loading());
  /** @type {import("./streams/stats.js").Stats} */
  let stats;
  try {
    ({ stats } = await call("StatsService/GetStreamStats", { stream: name }, page.signal));
  } catch (error) {
    if (!hasCode(error, "not_found")) throw error;
    return fill(page.root, header(name, { parent }), empty("This stream does not exist", "It may have been deleted.", h("a", { href: href("streams") }, "Show all streams")));
  }
  const stream = stats.stream.name;
  const line = h("span", {}, summary(stats));
  const holds = h("div", { class: "stack" }, holdNotices(stats));
  const updated = (/** @type {typeof stats} */ latest) => {
    fill(line, summary(latest));
    fill(holds, holdNotices(latest));
  };
  /** @type {[string, string][]} */
  const links = [
    ["Records", href("streams", { stream })],
    ["Shards", href("streams", { stream, view: "shards" })],
    ["Settings", href("streams", { stream, view: "settings" })],
  ];
  const related = h("span", { class: "related" },
    h("a", { href: href("groups", { stream }) }, "View groups"),
    h("a", { href: href("queues", { stream }) }, "View queues"),
    stats.stream.effective?.compact && h("a", { href: href("tables", { stream }) }, "View keys"));
  fill(page.root,
    header(stream, { parent, summary: line, actions: [related, button("Delete stream", () => deleteStream(stats), { kind: "danger" })] }),
    holds,
    stats.stream.feed && feedCard(stats.stream, page.signal),
    !!stats.stream.copying && notice("info", "This stream is being copied from Kafka. Its records can be read after ", h("code", {}, "varve migrate promote"), "."),
    view === "shards" ? [tabs(links, "Shards"), shards(page, stats, updated)]
    : view === "settings" ? [tabs(links, "Settings"), settings(page, stats.stream)]
    : [tabs(links, "Records"), !stats.stream.copying && records(page, stats, updated)]);
}
