// @ts-check
// Browses and follows the records of a stream. The location holds the whole query.

import { fill, h } from "../../lib/dom.js";
import { field, InvalidField } from "../../lib/form.js";
import { count, parseCount, plural, time } from "../../lib/format.js";
import { remember } from "../../lib/router.js";
import { button, command, describe, empty, failure, isAbort, loading, notice, pause } from "../../lib/ui.js";
import { appendRecord, shardOptions } from "./append.js";
import { readPage, seek } from "./reader.js";
import { recordTable } from "./rows.js";
import { matcher, searchPage } from "./search.js";
import { refreshStats } from "./stats.js";

/** @typedef {import("./stats.js").Stats} Stats */
/** @typedef {import("./reader.js").Position} Position */
/** @typedef {import("./reader.js").Range} Range */
/** @typedef {import("./reader.js").StoredRecord} StoredRecord */
/** @typedef {{shard?: string, from?: "oldest", offset?: string, time?: string, filter?: string, field?: string}} Query Without a start, it asks for the newest records. */

const followInterval = 1000;
const followRows = 100;

/** @param {import("../../lib/router.js").Page} page @param {Stats} stats @param {(latest: Stats) => void} updated */
export function records({ params, signal }, { stream }, updated) {
  const results = h("div", { class: "stack" });
  let work = new AbortController();
  let following = false;

  /** Ends the previous query, and returns what the next one works with. @param {Query} query @param {boolean} live */
  function begin(query, live) {
    work.abort();
    work = new AbortController();
    following = live;
    fill(toggle, live ? "Stop following" : "Follow");
    remember("streams", { stream: stream.name, ...query });
    fill(results, loading());
    return { stream, query, results, updated, signal: AbortSignal.any([signal, work.signal]) };
  }

  function show(live = false) {
    const query = form.read();
    if (query) void (live ? follow : browse)(begin(query, live));
  }

  const form = queryForm(stream, params, show);
  const toggle = button("Follow", () => {
    if (following) {
      work.abort();
      following = false;
      fill(toggle, "Follow");
      results.querySelector(".live")?.replaceChildren("Stopped following.");
    } else {
      form.newest();
      show(true);
    }
  });
  const append = button("Append record", async () => {
    if (!(await appendRecord(stream, form.shard())) || following) return;
    form.newest();
    show();
  }, { kind: "primary" });
  queueMicrotask(show); // An invalid field takes the focus, so it must be in the document.
  return [h("div", { class: "query" }, form.element, h("div", { class: "actions" }, toggle, !stream.feed && append)), results];
}

/** @param {import("./stats.js").Stream} stream @param {URLSearchParams} params @param {() => void} submit */
function queryForm(stream, params, submit) {
  const given = Date.parse(params.get("time") ?? "");
  const start = field({ name: "start", label: "Start", type: "select", options: [["newest", "Newest"], ["oldest", "Oldest"], ["offset", "At an offset"], ["time", "At a time"]],
    value: params.has("offset") ? "offset" : given ? "time" : params.get("from") === "oldest" ? "oldest" : "newest" });
  const offset = field({ name: "offset", label: "Offset", required: true, value: params.get("offset") ?? "0", parse: parseCount });
  // The field shows whole seconds. While it is unchanged, the location's milliseconds apply.
  const at = field({ name: "time", label: "Time", type: "datetime-local", required: true, value: time(given || Date.now() - 3600000).replace(" ", "T"),
    parse: (t) => new Date(given && time(Date.parse(t)) === time(given) ? given : t).toISOString() });
  const options = shardOptions(stream);
  const shard = field({ name: "shard", label: "Shard", type: "select", options: [["", "All shards"], ...options], value: options.find(([n]) => n === params.get("shard"))?.[0] });
  const filter = field({ name: "filter", label: "Filter", placeholder: "Any text, or the JSON field's value", value: params.get("filter") ?? "" });
  const path = field({ name: "field", label: "JSON field", placeholder: "such as user.id", value: params.get("field") ?? "" });
  shard.hidden = stream.shards === 1;
  filter.classList.add("grow");

  function arrange() {
    offset.hidden = start.control.value !== "offset";
    at.hidden = start.control.value !== "time";
  }

  /** @returns {Query | undefined} */
  function read() {
    try {
      return {
        shard: shard.read(),
        from: start.control.value === "oldest" ? "oldest" : undefined,
        offset: offset.hidden ? undefined : offset.read(),
        time: at.hidden ? undefined : at.read(),
        filter: filter.read(),
        field: path.read(),
      };
    } catch (error) {
      if (error instanceof InvalidField) return undefined;
      throw error;
    }
  }

  for (const select of [start, shard]) {
    select.addEventListener("change", () => {
      arrange();
      submit();
    });
  }
  arrange();
  const element = h("form", { class: "toolbar", novalidate: true, "aria-label": "Query", onsubmit(event) {
    event.preventDefault();
    submit();
  } }, start, offset, at, shard, path, filter, h("button", { type: "submit" }, "Read"));
  return { element, read, shard: () => shard.control.value, newest() {
    start.control.value = "newest";
    arrange();
  } };
}

/** @typedef {import("./reader.js").Source & {query: Query, results: HTMLElement, updated: (latest: Stats) => void}} View */

/** Returns the offsets that the chosen shards hold now, and warnings about those that did not report. @param {View} view */
async function currentRanges({ stream, signal, query, updated }) {
  const stats = await refreshStats(stream, signal);
  updated(stats);
  /** @type {Range[]} */
  const ranges = [];
  const unknown = [];
  for (const { shard = 0, firstOffset, nextOffset, contents } of stats.shards) {
    if (query.shard && query.shard !== String(shard)) continue;
    if (firstOffset && nextOffset) ranges.push({ shard, first: BigInt(firstOffset), next: BigInt(nextOffset) });
    else unknown.push(`shard ${shard}: ${contents.unknownReason}`);
  }
  if (ranges.length === 0) throw new Error(unknown[0]);
  return { ranges, warning: unknown.length > 0 && notice("warn", `The records of ${plural(unknown.length, "shard")} are missing here. ${describe(unknown[0])}`) };
}

/**
 * Shows one page: the first of the query, or the one next to a position.
 * @param {View} view
 * @param {{from: Position, direction: "older" | "newer"}} [turn]
 */
async function browse(view, turn) {
  const { stream, query, results, signal } = view;
  const newestFirst = !query.from && !query.offset && !query.time;
  try {
    const { ranges, warning } = await currentRanges(view);
    const { offset } = query;
    const direction = turn?.direction ?? (newestFirst ? "older" : "newer");
    const from = turn?.from ?? (query.time ? await seek(view, ranges, query.time) : new Map(offset ? ranges.map((r) => [r.shard, BigInt(offset)]) : []));
    const searching = query.filter || query.field;
    const page = await (searching ? searchPage : readPage)(view, ranges, from, direction, matcher(query));
    signal.throwIfAborted();

    const pageButton = (/** @type {"older" | "newer"} */ to) => {
      const behind = ranges.some((r) => page.start.get(r.shard) !== (to === "older" ? r.first : r.next));
      const next = { from: to === direction ? page.end : page.start, direction: to };
      return button(to === "older" ? "Older" : "Newer", () => browse(view, next), { kind: "small", disabled: !(to === direction ? page.more : behind) });
    };
    const buttons = newestFirst ? [pageButton("newer"), pageButton("older")] : [pageButton("older"), pageButton("newer")];
    const rows = newestFirst === (direction === "older") ? page.records : page.records.toReversed();
    const order = newestFirst ? "newest first" : "oldest first";
    const stored = ranges.some((r) => r.next > r.first);
    fill(results, warning,
      stored && h("nav", { class: "pager", "aria-label": "Pages of Records" },
        h("span", { class: "muted", role: "status" }, searching ? `${count(rows.length)} of ${plural(page.searched, "record")} searched, ${order}` : `${plural(rows.length, "record")}, ${order}`), buttons),
      rows.length > 0 ? recordTable(stream, rows)
      : !stored && stream.feed ? empty("No records yet", "Append one to a stream that matches the patterns of this feed.")
      : !stored ? empty("No records yet", "Append one here, or from a terminal:", command(`echo hello | varve append ${stream.name}`))
      : page.searched > 0 ? empty("No record matches", page.more && `The search has stopped here. Choose ${direction === "older" ? "Older" : "Newer"} to continue it.`)
      : empty("No records from here on", ranges.length === 1 && `The shard has the offsets ${count(ranges[0].first)} to ${count(ranges[0].next - 1n)}.`));
    if (turn) buttons.filter((b) => !b.disabled).at(newestFirst === (direction === "older") ? -1 : 0)?.focus();
  } catch (error) {
    if (!signal.aborted) fill(results, failure(error, () => browse(view, turn)));
  }
}

/**
 * Shows new records as they arrive. It polls the stream's figures, which takes one request for any
 * number of shards and keeps none awake, and reads only the shards that have grown.
 * @param {View} view
 */
async function follow(view) {
  const { stream, query, results, signal } = view;
  const status = h("p", { class: "live muted", role: "status" });
  const body = h("div", { class: "stack" }, loading());
  const trouble = h("div", { class: "stack" });
  /** @type {Position} */
  const seen = new Map();
  /** @type {StoredRecord[]} */
  let shown = [];
  let skipped = false;
  const say = (/** @type {string} */ text) => status.textContent === text || fill(status, h("span", { class: "pulse" }), text);
  const inUse = () => body.querySelector("[aria-expanded=true], :focus-visible, :active");

  async function poll() {
    const { ranges, warning } = await currentRanges(view);
    const fresh = ranges.map((r) => {
      const from = seen.get(r.shard) ?? 0n;
      return from > r.first && from <= r.next ? { ...r, first: from } : r;
    });
    const page = await readPage(view, fresh, new Map(), "older", matcher(query));
    signal.throwIfAborted();
    fill(trouble, warning);
    if (inUse()) return;
    const first = seen.size === 0;
    for (const r of ranges) seen.set(r.shard, r.next);
    skipped ||= page.more && !first;
    // After a gap the earlier rows are dropped, so that the table has none.
    shown = [...page.records, ...(page.more ? [] : shown)].slice(0, followRows);
    if (first || page.records.length > 0) fill(body, shown.length > 0 ? recordTable(stream, shown) : empty("Waiting for records"));
  }

  fill(results, trouble, status, body);
  try {
    for (;;) {
      say(inUse() ? "Paused while a record is open or has the focus." : `Following, newest first.${skipped ? " Some records arrived too fast to be shown." : ""}`);
      if (!inUse()) await poll().catch((error) => signal.aborted || fill(trouble, failure(error)));
      await pause(followInterval, signal);
    }
  } catch (error) {
    if (!isAbort(error)) throw error;
  }
}
