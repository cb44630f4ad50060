// @ts-check
// Charts of throughput and latency. Brokers keep no history, so the page measures while it is open.

import { call } from "../../lib/api.js";
import { chart } from "../../lib/chart.js";
import { fill, h } from "../../lib/dom.js";
import { absent, compact, duration, seconds, size } from "../../lib/format.js";
import { href } from "../../lib/router.js";
import { table } from "../../lib/table.js";
import { card, command, describe, empty, isAbort, loading, notice, pause } from "../../lib/ui.js";

/** @typedef {{readBytesPerSecond?: number, logUsedBytes?: string, logLimitBytes?: string, diskFreeBytes?: string}} Load */
/** @typedef {{name: string, recordsPerSecond?: number, bytesPerSecond?: number, unknownReason?: string, load?: Load}} Rate */
/** @typedef {{max: string, batches: string}} LatencyRange */
/** @typedef {{time: number, records: number, bytes: number, read: number, p50?: number, p99?: number}} Sample */

const period = 2000;
const keep = 5 * 60000;
const firstLatencyBound = 125e-6;

/** @type {Sample[]} They are kept while the user visits other pages. */
let samples = [];

/** @param {AbortSignal} signal */
export function traffic(signal) {
  const records = chart("Records appended per second", ["Records"], (n) => `${compact(n)}/s`);
  const bytes = chart("Bytes appended and read per second", ["Appended", "Read"], (n) => `${size(n)}/s`, 1024);
  const latency = chart("Append latency", ["p50", "p99"], duration);
  const trouble = h("div", { class: "stack" });
  const streams = h("div", { class: "stack" }, loading());
  const brokers = h("div", { class: "stack" }, loading());

  function draw() {
    samples = samples.filter((s) => s.time > Date.now() - keep);
    records.draw(samples.map((s) => ({ time: s.time, values: [s.records] })));
    bytes.draw(samples.map((s) => ({ time: s.time, values: [s.bytes, s.read] })));
    latency.draw(samples.map((s) => ({ time: s.time, values: [s.p50, s.p99] })));
  }

  async function measure() {
    /** @type {{brokers: Rate[], streams?: Rate[], latency?: LatencyRange[]}} */
    const rates = await call("StatsService/MeasureRates", { period: `${period / 1000}s`, limit: 6 }, signal);
    const sum = (/** @type {"recordsPerSecond" | "bytesPerSecond"} */ key) => rates.brokers.reduce((total, b) => total + (b[key] ?? 0), 0);
    const read = rates.brokers.reduce((total, b) => total + (b.load?.readBytesPerSecond ?? 0), 0);
    samples.push({ time: Date.now(), read, records: sum("recordsPerSecond"), bytes: sum("bytesPerSecond"), p50: quantile(rates.latency, 0.5), p99: quantile(rates.latency, 0.99) });
    draw();
    fill(trouble, rates.brokers.map((b) => b.unknownReason && notice("warn", `The charts lack broker ${b.name}: ${b.unknownReason}`)));
    fill(brokers, loads(rates.brokers));
    if (!streams.querySelector(":focus-visible, :active")) fill(streams, busiest(rates.streams ?? []));
  }

  (async () => {
    for (;;) {
      const delay = await measure().then(() => 0, (error) => {
        fill(trouble, notice("warn", `The charts are not being updated. ${describe(error)}`));
        for (const part of [streams, brokers]) fill(part, empty("Not measured"));
        return period;
      });
      await pause(delay, signal);
    }
  })().catch((error) => isAbort(error) || reportError(error));

  draw();
  return {
    charts: [trouble, h("div", { class: "charts" }, card("Appends", records), card("Throughput", bytes), card("Append latency", latency)), card("Load and disks", brokers)],
    busiest: card("Busiest streams", streams),
  };
}

/** @param {Rate[]} rates */
function busiest(rates) {
  return table("Busiest streams", [
    { title: "Stream", cell: (r) => h("a", { href: href("streams", { stream: r.name }) }, r.name) },
    { title: "Records/s", numeric: true, cell: (r) => compact(r.recordsPerSecond) },
    { title: "Bytes/s", numeric: true, cell: (r) => size(r.bytesPerSecond) },
  ], rates, empty("No appends right now", command("echo hello | varve append demo/first")));
}

/** @param {Rate[]} rates */
function loads(rates) {
  return table("Load and disks", [
    { title: "Broker", cell: (r) => r.name },
    { title: "Appended/s", numeric: true, optional: true, cell: (r) => size(r.bytesPerSecond) },
    { title: "Read/s", numeric: true, optional: true, cell: ({ load }) => (load ? size(load.readBytesPerSecond ?? 0) : absent) },
    { title: "Log in use", numeric: true, cell: ({ load }) => (load ? `${size(load.logUsedBytes ?? 0)} of ${size(load.logLimitBytes ?? 0)}` : absent) },
    { title: "Disk free", numeric: true, cell: ({ load }) => size(load?.diskFreeBytes) },
  ], rates);
}

/** Estimates a quantile in seconds by interpolating within its range. @param {LatencyRange[] | undefined} ranges @param {number} q */
function quantile(ranges = [], q = 0.5) {
  let rank = q * ranges.reduce((total, r) => total + Number(r.batches), 0);
  for (const r of ranges) {
    const max = seconds(r.max);
    const min = max > firstLatencyBound ? max / 2 : 0;
    if (rank <= Number(r.batches)) return min + ((max - min) * rank) / Number(r.batches);
    rank -= Number(r.batches);
  }
  return undefined;
}
