// @ts-check
// Lists objects that the API can find only through their streams, such as queues and tables.

import { call, hasCode } from "./api.js";
import { fill, h } from "./dom.js";
import { search } from "./form.js";
import { plural } from "./format.js";
import { remember } from "./router.js";
import { table } from "./table.js";
import { button, empty, failure, loading } from "./ui.js";

/** @typedef {import("./dom.js").Child} Child */

/**
 * @template T
 * @typedef {object} Scan
 * @property {string} section The page that shows the list.
 * @property {string} label
 * @property {import("./table.js").Column<T>[]} columns
 * @property {string} method The call that lists the streams to examine. It takes the fields of a ListStreamsRequest.
 * @property {(stream: any) => T[] | Promise<T[]>} examine Returns the rows of one of the `streams` in its response.
 * @property {number} batch How many streams to examine at once.
 * @property {Child} none Shown if no stream has a row.
 */

// A scan pauses at these limits, so that its cost does not depend on the size of the cluster.
// A namespace takes at least one request, however few streams it has.
const rowsPerStep = 50;
const fullBatchesPerStep = 20;
const requestsPerStep = 100;

/**
 * Returns a search field for the names of streams, and a table of what these streams hold.
 * @template T
 * @param {import("./router.js").Page} page
 * @param {Scan<T>} scan
 */
export function scannedTable({ params, signal }, scan) {
  const results = h("div", { class: "stack" });
  const noMatch = empty(`No ${scan.label.toLowerCase()} match`, "The search matches the beginning of the stream's name, with or without its namespace.");
  let superseded = new AbortController();
  const start = (/** @type {string} */ prefix) => {
    superseded.abort();
    superseded = new AbortController();
    fill(results, runScan(prefix, { ...scan, none: prefix ? noMatch : scan.none }, AbortSignal.any([signal, superseded.signal])));
  };
  const first = params.get("prefix") ?? "";
  start(first);
  return [h("div", { class: "toolbar" }, search("Stream name begins with", first, (prefix) => {
    remember(scan.section, { prefix });
    start(prefix.trim());
  })), results];
}

/**
 * Returns a table of what the streams with a prefix hold.
 * @template T
 * @param {string} prefix
 * @param {Scan<T>} scan
 * @param {AbortSignal} signal
 */
export function runScan(prefix, { label, columns, method, examine, batch, none }, signal) {
  const found = h("div", { class: "stack", tabindex: -1 });
  const footer = h("div", { class: "stack" });
  /** @type {T[]} */
  let rows = [];
  let examined = 0;
  let batches = streamBatches(method, prefix, batch, signal);

  async function step() {
    fill(footer, loading());
    try {
      const [maxRows, maxStreams] = [rows.length + rowsPerStep, examined + fullBatchesPerStep * batch];
      for (let i = 0; i < requestsPerStep && rows.length < maxRows && examined < maxStreams; i++) {
        const { done, value } = await batches.next();
        if (done) {
          fill(footer, rows.length === 0 && none);
          return;
        }
        const more = (await Promise.all(value.map(examine))).flat();
        signal.throwIfAborted();
        examined += value.length;
        rows.push(...more);
        if (more.length > 0) fill(found, table(label, columns, rows));
      }
      fill(footer, h("div", { class: "pager" },
        h("span", { class: "muted" }, `Found ${rows.length} in the first ${plural(examined, "stream")}.`), button("Search further", proceed, { kind: "small" })));
    } catch (error) {
      if (!signal.aborted) fill(footer, failure(error, restart));
    }
  }

  function proceed() {
    found.focus({ preventScroll: true }); // The button that has the focus is about to be removed.
    return step();
  }

  function restart() {
    [rows, examined, batches] = [[], 0, streamBatches(method, prefix, batch, signal)];
    fill(found);
    return proceed();
  }

  void step();
  return [found, footer];
}

/**
 * Yields the streams whose names begin with a prefix, one response at a time. A prefix with a
 * slash begins with a namespace. Any other applies to the names within every namespace.
 * @param {string} method
 * @param {string} text
 * @param {number} pageSize
 * @param {AbortSignal} signal
 * @returns {AsyncGenerator<any[], void>}
 */
async function* streamBatches(method, text, pageSize, signal) {
  const slash = text.indexOf("/");
  const [only, prefix] = [text.slice(0, Math.max(slash, 0)), text.slice(slash + 1)];
  for await (const { namespaces = [] } of pages("CatalogService/ListNamespaces", { prefix: only }, signal)) {
    for (const { name: namespace } of namespaces) {
      if (only && namespace !== only) return; // Names are sorted, so an exact match comes first.
      try {
        for await (const { streams = [] } of pages(method, { namespace, prefix, pageSize }, signal)) yield streams;
      } catch (error) {
        if (!hasCode(error, "not_found")) throw error; // The namespace may have been deleted since it was listed.
      }
    }
  }
}

/** Yields every response of a list. @param {string} method @param {object} request @param {AbortSignal} signal */
export async function* pages(method, request, signal) {
  let pageToken = "";
  do {
    const response = await call(method, { ...request, pageToken }, signal);
    yield response;
    pageToken = response.nextPageToken;
  } while (pageToken);
}
