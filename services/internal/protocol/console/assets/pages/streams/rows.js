// @ts-check
// The table of records. A row opens to show the whole record.

import { decode, download, preview, text, view, visible } from "../../lib/bytes.js";
import { h } from "../../lib/dom.js";
import { size, time } from "../../lib/format.js";
import { href } from "../../lib/router.js";
import { table } from "../../lib/table.js";
import { button, facts, toast } from "../../lib/ui.js";

/** @typedef {import("./reader.js").StoredRecord} StoredRecord */

const maxHeaders = 200;

/** @param {import("./stats.js").Stream} stream @param {StoredRecord[]} records */
export function recordTable(stream, records) {
  const columns = [["Offset", "offset"], ["Shard", "shard"], ["Appended", "appended"], ["Key", "record-key"], ["Value", ""]];

  function row(/** @type {StoredRecord} */ r) {
    /** @type {HTMLElement | undefined} */
    let opened;
    const toggle = h("button", { type: "button", class: "disclosure", "aria-expanded": "false", "aria-label": `Record ${r.offset} of shard ${r.shard}` }, r.offset);
    const cells = [toggle, r.shard, time(r.appendTime, true), preview(r.key), preview(r.value)];
    const element = h("tr", { class: "record", onclick() {
      if (getSelection()?.type === "Range" && element.contains(getSelection()?.anchorNode ?? null)) return;
      opened?.remove();
      opened = opened ? undefined : h("tr", { class: "opened" }, h("td", { colspan: columns.length }, details(stream, r)));
      if (opened) element.after(opened);
      toggle.ariaExpanded = String(Boolean(opened));
    } }, cells.map((cell, i) => h("td", { class: columns[i][1] }, cell)));
    return element;
  }

  return h("div", { class: "scroll" }, h("table", { class: "records", "aria-label": "Records" },
    h("thead", {}, h("tr", {}, columns.map(([title, name]) => h("th", { scope: "col", class: name }, title)))),
    h("tbody", {}, records.map(row))));
}

/** @param {import("./stats.js").Stream} stream @param {StoredRecord} r */
function details(stream, r) {
  const { value, headers = [] } = r;
  const copy = async (/** @type {string} */ base64) => {
    const plain = text(base64);
    await navigator.clipboard.writeText(plain ?? base64);
    toast(plain === undefined ? "Copied the value as base64." : "Copied the value.");
  };
  return h("div", { class: "record-details", role: "group", "aria-label": `Details of record ${r.offset}` },
    h("div", { class: "part" }, h("h3", {}, "Value"), view(value),
      h("div", { class: "actions" },
        value && isSecureContext && button("Copy", () => copy(value), { kind: "small" }),
        value && button("Download", () => download(value, `${stream.name}-${r.shard}-${r.offset}.bin`), { kind: "small" }),
        h("a", { href: href("streams", { stream: stream.name, shard: r.shard, offset: r.offset }) }, "Read from here"))),
    h("div", { class: "part" },
      h("h3", {}, "Key"), view(r.key),
      h("h3", {}, "Headers"),
      table("Headers", [
        { title: "Name", cell: (header) => h("code", {}, visible(header.key ?? "")) },
        { title: "Value", cell: (header) => view(header.value) },
      ], headers.slice(0, maxHeaders), h("span", { class: "muted placeholder" }, "none")),
      headers.length > maxHeaders && h("p", { class: "note" }, `${headers.length - maxHeaders} more are not shown.`),
      facts([
        ["Shard", r.shard],
        ["Value size", size(decode(value ?? "").length)],
        ["Appended", time(r.appendTime, true)],
        ["Created", time(r.createTime, true)],
      ])));
}
