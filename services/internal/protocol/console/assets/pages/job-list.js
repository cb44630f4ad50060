// @ts-check
// Lists the unfinished jobs of a queue, to show why a key makes no progress.

import { call } from "../lib/api.js";
import { encode, preview, visible } from "../lib/bytes.js";
import { fill, h } from "../lib/dom.js";
import { search, showDialog } from "../lib/form.js";
import { absent, count, headline } from "../lib/format.js";
import { total } from "../lib/progress.js";
import { href, remember } from "../lib/router.js";
import { pagedTable } from "../lib/table.js";
import { badge, button, card, empty, toast, when } from "../lib/ui.js";
import { canCancel, confirmCancel, stateOf } from "./job.js";

/** @typedef {import("./queues.js").Queue} Queue */
/** @typedef {{shard: string, offset: string, key?: string, status: any}} Job */

const pageSize = 25;

/** @type {Record<string, import("../lib/ui.js").Tone>} */
const tones = { running: "info", retrying: "bad", blocked: "warn", dead: "bad" };

const positionOf = (/** @type {Job} */ job) => `${job.shard}:${job.offset}`;

/** Reports whether a job is running or waits after an attempt. A job that waits for the time in its header has had none. @param {any[]} parts */
function hasStartedJobs(parts) {
  return total(parts, "leased") > 0n || total(parts, "delayed") > total(parts, "scheduled");
}

/**
 * Returns the card that lists, retries and cancels jobs.
 * @param {import("../lib/router.js").Page} page
 * @param {Queue} queue
 * @param {() => any[]} parts Returns the parts of the queue's latest description.
 * @param {() => Promise<void>} changed Describes the queue again.
 */
export function jobList({ params, signal }, queue, parts, changed) {
  const results = h("div", { class: "stack" });
  let searching = new AbortController();
  /** @type {ReturnType<typeof pagedTable>} */
  let list;

  async function refresh() {
    await changed(); // The description decides whether the list asks the server.
    await list.refresh();
  }

  /** @param {Job} job */
  async function retry(job) {
    const state = stateOf((await call("BacklogService/RetryJob", { ...queue, shard: job.shard, offset: job.offset })).job);
    if (state === "waiting" || state === "running") toast(`Job ${positionOf(job)} is ${state === "waiting" ? "due now" : "running"}.`);
    else toast(`The job waits for no retry: it is ${state}.`, "bad");
    await refresh();
  }

  /** @param {Job} job */
  const cancel = ({ shard, offset }) => confirmCancel(queue, { shard, offset }, refresh);

  /** @param {Job} job */
  const actions = (job) => [
    ["retrying", "delayed"].includes(stateOf(job.status)) &&
      button("Retry now", () => retry(job), { kind: "small", name: `Retry now: job ${positionOf(job)}`, single: true }),
    canCancel(job.status) && button("Cancel", () => cancel(job), { kind: "small danger", name: `Cancel job ${positionOf(job)}` }),
  ];

  function show(/** @type {string} */ key) {
    remember("queues", { stream: queue.stream, group: queue.group, key });
    searching.abort();
    searching = new AbortController();
    const until = AbortSignal.any([signal, searching.signal]);
    list = pagedTable(until, {
      label: "Unfinished jobs",
      columns: [...columns(queue.stream), { title: "Actions", actions: true, cell: actions }],
      async fetch(pageToken) {
        // ListJobs wakes the shards and reads records, so an open page must not call it for an idle queue.
        if (!key && !hasStartedJobs(parts())) return { rows: [], next: undefined };
        const { jobs = [], nextPageToken } = await call("BacklogService/ListJobs", { ...queue, key: encode(key), pageSize, pageToken }, until);
        return { rows: jobs.map((/** @type {any} */ job) => ({ shard: "0", offset: "0", ...job })), next: nextPageToken };
      },
      none: key
        ? empty("This key has no unfinished jobs or dead letters", "The key must match exactly. In a feed, it is the source's namespace/name.")
        : empty("No job is running, retrying or postponed", "Search by key to see also the jobs that wait for a worker or for their delay, and the dead letters."),
      every: 5000,
    });
    fill(results, list);
  }

  const input = search("Search by key", params.get("key") ?? "", show);
  show(input.value);
  return card("Unfinished jobs", results, input);
}

/** @param {string} stream @returns {import("../lib/table.js").Column<Job>[]} */
function columns(stream) {
  return [
    { title: "Key", cell: (job) => h("div", { class: "elastic job-key" }, job.key ? preview(job.key) : absent) },
    { title: "Position", optional: true, cell: (job) => h("a", { href: href("streams", { stream, shard: job.shard, offset: job.offset }) }, positionOf(job)) },
    { title: "State", cell: ({ status }) => [badge(stateOf(status), tones[stateOf(status)]), status.redriven && badge("redriven")] },
    { title: "Failures", numeric: true, optional: true, cell: ({ status }) => count(status.failures ?? 0) },
    { title: "Time", optional: true, cell: ({ status }) => h("span", { class: "name" }, startOrDue(status)) },
    { title: "Last error", cell: lastError },
  ];
}

/** @param {any} status */
function startOrDue({ startTime, dueTime }) {
  if (startTime) return ["started ", when(startTime)];
  return dueTime ? ["due ", when(dueTime)] : absent;
}

/** Shows one line of the error, which opens all of it. @param {Job} job */
function lastError(job) {
  const { reason } = job.status;
  if (!reason) return absent;
  const open = () => showDialog(`Last error of job ${positionOf(job)}`, h("pre", { class: "value", tabindex: 0 }, visible(reason)));
  return h("div", { class: "elastic" }, h("button", { type: "button", class: "preview link", onclick: open }, visible(headline(reason))));
}
