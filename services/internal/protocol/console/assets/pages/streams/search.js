// @ts-check
// Searches the records of a stream. The browser downloads them, so a search is an ordinary read to the brokers.

import { decode } from "../../lib/bytes.js";
import { fill, h } from "../../lib/dom.js";
import { count, plural } from "../../lib/format.js";
import { button, describe, toast } from "../../lib/ui.js";
import { maxPageWeight, pageSize, readPage } from "./reader.js";
import { recordTable } from "./rows.js";

/** @typedef {import("./reader.js").StoredRecord} StoredRecord */

/**
 * Returns a test for a text in any part of a record, ignoring case. With a field, such as
 * "user.id", the value must be JSON that has this field, and the field must equal the text.
 * @param {{filter?: string, field?: string}} query
 * @returns {(record: StoredRecord) => boolean}
 */
export function matcher({ filter, field }) {
  const decoder = new TextDecoder();
  const text = (/** @type {string | undefined} */ base64) => decoder.decode(decode(base64 ?? ""));
  if (field) return (r) => valuesAt(text(r.value), field).some((v) => !filter || ((v === null || typeof v !== "object") && String(v) === filter));
  if (!filter) return () => true;
  const wanted = filter.toLowerCase();
  const has = (/** @type {string | undefined} */ base64) => text(base64).toLowerCase().includes(wanted);
  return (r) => has(r.key) || has(r.value) || (r.headers ?? []).some((x) => x.key?.toLowerCase().includes(wanted) || has(x.value));
}

/**
 * Returns the values at a path. An array stands for each of its elements.
 * @param {string} json
 * @param {string} path
 * @returns {unknown[]}
 */
function valuesAt(json, path) {
  let values;
  try {
    // A number keeps its text, because a long id would be rounded.
    values = [JSON.parse(json, (_, value, /** @type {{source?: string}} */ context = {}) => (typeof value === "number" ? context.source ?? value : value))].flat();
  } catch {
    return [];
  }
  for (const name of path.split(".")) values = values.flatMap((v) => (v && typeof v === "object" && Object.hasOwn(v, name) ? v[name] : []));
  return values;
}

/**
 * Like readPage, but goes on until the page is full, the stream ends or the user stops it. It shows its progress meanwhile.
 * @param {import("./reader.js").Source & {results: HTMLElement}} view
 * @param {import("./reader.js").Range[]} ranges
 * @param {import("./reader.js").Position} from
 * @param {"older" | "newer"} direction
 * @param {(record: StoredRecord) => boolean} matches
 */
export async function searchPage(view, ranges, from, direction, matches) {
  const left = (/** @type {import("./reader.js").Position} */ at) => ranges.reduce((total, { shard, first, next }) =>
    total + Number(direction === "newer" ? next - (at.get(shard) ?? first) : (at.get(shard) ?? next) - first), 0);
  const stop = new AbortController();
  const bar = h("progress", { "aria-label": "Searched part of the stream" });
  const status = h("span", { class: "muted" }, "Searching");
  const found = h("div", { class: "stack" });
  view.signal.throwIfAborted();
  fill(view.results, h("div", { class: "pager" }, status, bar, button("Stop", () => stop.abort(new Error("The search was stopped.")), { kind: "small" })), found);

  const source = { stream: view.stream, signal: AbortSignal.any([view.signal, stop.signal]) };
  const page = await readPage(source, ranges, from, direction, matches);
  try {
    for (let shown = 0; page.more && page.records.length < pageSize && page.kept < maxPageWeight;) {
      bar.value = 1 - left(page.end) / left(page.start);
      fill(status, `Searched ${plural(page.searched, "record")}, and found ${count(page.records.length)}`);
      if (page.records.length > shown) fill(found, recordTable(view.stream, page.records));
      shown = page.records.length;
      const { records, kept, searched, end, more } = await readPage(source, ranges, page.end, direction, matches);
      Object.assign(page, { records: [...page.records, ...records], kept: page.kept + kept, searched: page.searched + searched, end, more });
    }
  } catch (error) { // The user can continue where the page ends.
    if (!source.signal.aborted) toast(`The search has stopped. ${describe(error)}`, "bad");
  }
  return page;
}
