// @ts-check

import { call } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { absent, duration, time } from "../../lib/format.js";
import { href } from "../../lib/router.js";
import { table } from "../../lib/table.js";
import { badge, button, card, facts } from "../../lib/ui.js";
import { editStream } from "./edit.js";
import { describeSettings } from "./fields.js";

/** @param {import("../../lib/router.js").Page} page @param {import("./stats.js").Stream} stream */
export function settings({ reload }, stream) {
  const namespace = stream.name.split("/")[0];
  async function edit() {
    const current = await call("CatalogService/GetStream", { stream: stream.name }); // The page may be old.
    if (await editStream({ ...current.stream, incarnation: stream.incarnation })) reload();
  }
  return [
    card("Stream", facts([
      ["Namespace", h("a", { href: href("streams", { q: `^${namespace}/` }) }, namespace)],
      ["Created", time(stream.createTime)],
      ["Incarnation", stream.incarnation],
      ["Compacted", stream.effective?.compact ? "yes" : "no"],
      ["Closed", stream.closed ? "yes" : "no"],
      !!stream.contentType && ["Content type", stream.contentType],
      !!stream.ttl && ["Deleted when unused for", duration(stream.ttl)],
      !!stream.expireTime && ["Deleted at", time(stream.expireTime)],
    ])),
    card("Settings", table("Settings", [
      { title: "Setting", cell: (s) => s.label },
      { title: "Value", cell: (s) => s.effective || absent },
      { title: "Source", cell: (s) => (s.own ? badge("this stream", "info") : h("span", { class: "muted" }, "inherited")) },
      { title: "Meaning", optional: true, cell: (s) => h("span", { class: "muted" }, s.hint) },
    ], describeSettings(stream.settings, stream.effective)),
    button("Edit settings", edit, { kind: "small" })),
  ];
}
