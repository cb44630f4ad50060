// @ts-check
// The monthly cost of the bucket, estimated as "varve cluster cost" does.

import { call } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { formDialog } from "../../lib/form.js";
import { compact, duration, plural, seconds, size } from "../../lib/format.js";
import { table } from "../../lib/table.js";
import { button, card, load } from "../../lib/ui.js";

const month = 30 * 86400;
const representative = 3600;
const pricesKey = "varve.prices";
const sizeLifetime = 10 * 60000;

/** The default prices are those of Amazon S3 Standard in us-east-1. */
const requestKinds = [
  { name: "put", label: "PUT", counters: ["puts"], price: 0.005 },
  { name: "list", label: "LIST", counters: ["lists"], price: 0.005 },
  { name: "get", label: "GET and HEAD", counters: ["gets", "heads"], price: 0.0004 },
  { name: "delete", label: "DELETE", counters: ["deletes"], price: 0 },
];
const storagePrice = 0.023;

/** Listing the bucket costs requests, so the result is kept while the user visits other pages. */
let stored = { bytes: 0, objects: 0, next: "", time: 0 };

/** @param {AbortSignal} signal */
export function cost(signal) {
  /** Adds the next part of the bucket to a partial result. */
  async function measure(from = { bytes: 0, objects: 0, next: "" }) {
    /** @type {{folders?: {bytes?: string, objects?: string}[], nextPageToken?: string}} */
    const { folders = [], nextPageToken = "" } = await call("UsageService/MeasureBucket", { pageToken: from.next }, signal);
    const add = (/** @type {"bytes" | "objects"} */ key) => folders.reduce((total, f) => total + Number(f[key] ?? 0), from[key]);
    stored = { bytes: add("bytes"), objects: add("objects"), next: nextPageToken, time: Date.now() };
  }

  async function measureRest() {
    while (stored.next) await measure(stored);
    await body.refresh();
  }

  const body = load(signal, async () => {
    if (Date.now() - stored.time > sizeLifetime) await measure();
    /** @type {{brokers: Record<string, string>[]}} */
    const { brokers } = await call("UsageService/GetBucketRequests", {}, signal);
    const counted = brokers.filter((b) => seconds(b.period) > 0);
    const shortest = Math.min(...counted.map((b) => seconds(b.period)));
    const projected = counted.length > 0 && shortest >= representative;
    const prices = savedPrices();
    const rows = [
      { label: "Storage", amount: `${stored.next ? "over " : ""}${size(stored.bytes)}`, cost: (stored.bytes / 2 ** 30) * (prices.storage ?? storagePrice) },
      ...(projected ? requestKinds : []).map((kind) => {
        const perMonth = counted.flatMap((b) => kind.counters.map((c) => (Number(b[c] ?? 0) * month) / seconds(b.period))).reduce((a, b) => a + b, 0);
        return { label: `${kind.label} requests`, amount: compact(Math.round(perMonth)), cost: (perMonth / 1000) * (prices[kind.name] ?? kind.price) };
      }),
    ];
    return [
      h("p", {}, h("strong", { class: "total" }, money(rows.reduce((total, r) => total + r.cost, 0))),
        h("span", { class: "muted" }, ` a month${projected ? "" : " for storage alone"}, at ${Object.keys(prices).length > 0 ? "your" : "Amazon S3 Standard"} prices`)),
      table("Bucket cost", [
        { title: "Item", cell: (r) => r.label },
        { title: "A month", numeric: true, cell: (r) => r.amount },
        { title: "Cost", numeric: true, cell: (r) => money(r.cost) },
      ], rows),
      h("p", { class: "note" },
        projected ? `Projected from the requests since each broker started (${duration(shortest)} or more ago), without data transfer. `
        : "The cost of requests is shown once every broker has run for an hour. ",
        brokers.map((b) => b.unknownReason && `Broker ${b.broker} did not report. `),
        stored.next && [`Only the first ${plural(stored.objects, "object")} are counted. `, button("Count the rest", measureRest, { kind: "small" })]),
    ];
  });
  return card("Bucket cost", body, button("Set prices", async () => (await editPrices()) && body.refresh(), { kind: "small" }));
}

/** @returns {Record<string, number | undefined>} */
function savedPrices() {
  return JSON.parse(localStorage.getItem(pricesKey) ?? "{}");
}

function editPrices() {
  const saved = savedPrices();
  const parse = (/** @type {string} */ text) => {
    if (!/^\d{1,9}(\.\d+)?$/.test(text.trim())) throw new Error("Enter a price such as 0.005.");
    return Number(text);
  };
  const items = [{ name: "storage", label: "1 GiB for a month", price: storagePrice }, ...requestKinds.map((k) => ({ ...k, label: `1,000 ${k.label} requests` }))];
  return formDialog({
    title: "Set prices",
    intro: "Enter your object store's prices in US dollars. They are saved in this browser.",
    fields: items.map(({ name, label, price }) => ({ name, label, parse, half: true, placeholder: String(price), value: saved[name]?.toFixed(9).replace(/\.?0+$/, "") })),
    action: "Save",
    submit: async (values) => localStorage.setItem(pricesKey, JSON.stringify(values)),
  });
}

/** @param {number} dollars */
function money(dollars) {
  return dollars.toLocaleString("en-US", { style: "currency", currency: "USD" });
}
