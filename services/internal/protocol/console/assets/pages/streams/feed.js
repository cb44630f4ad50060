// @ts-check
// Creates a feed, changes its patterns, and shows how far it is behind its sources.

import { call, requestId } from "../../lib/api.js";
import { callAsking } from "../../lib/confirm.js";
import { h } from "../../lib/dom.js";
import { formDialog } from "../../lib/form.js";
import { count, duration, plural, seconds } from "../../lib/format.js";
import { go } from "../../lib/router.js";
import { button, card, facts, load, notice, toast, when } from "../../lib/ui.js";
import { changedSettings, parseShards, settingFields } from "./fields.js";

/** @typedef {import("./stats.js").Stream} Stream */

/** @type {import("../../lib/form.js").Field} */
const patternsField = {
  name: "patterns", label: "Patterns", required: true, placeholder: "chat/*", parse: (text) => text.match(/[^\s,]+/g) ?? [],
  hint: "Names without the namespace, separated by spaces. A * matches any characters.",
};

/** @param {string} [prefix] */
export function createFeed(prefix) {
  const id = requestId();
  const [age, bytes] = settingFields();
  return formDialog({
    title: "Create feed",
    intro: "A feed is a stream into which the brokers copy the new records of all matching streams of its namespace.",
    fields: [
      { name: "name", label: "Name", required: true, value: prefix, placeholder: "namespace/name", parse: (text) => text.trim() },
      patternsField,
      { name: "shards", label: "Shards", placeholder: "the namespace's default", hint: "A feed cannot gain shards later.", parse: parseShards },
      { ...age, placeholder: "7d" },
      { ...bytes, placeholder: "unlimited" },
      { name: "values", label: "Copy values", type: "checkbox", value: true, hint: "Otherwise a copy has only the position and key of its original." },
    ],
    action: "Create",
    async submit({ name, patterns, shards, values, ...settings }) {
      const { stream } = await call("FeedService/CreateFeed", {
        stream: name, shards, feed: { patterns, omitValues: !values }, settings: changedSettings(settings), requestId: id,
      });
      reportSaved(stream, `Created ${stream.name}.`);
      go("streams", { stream: stream.name });
    },
  });
}

/** @param {Stream} feed */
function editPatterns({ name, incarnation, feed }) {
  return formDialog({
    title: "Edit patterns",
    intro: "A stream that begins to match is copied from now on. The copies of one that no longer matches stay.",
    fields: [{ ...patternsField, value: feed?.patterns.join(" ") }],
    action: "Save",
    async submit({ patterns }) {
      const { stream } = await callAsking("FeedPatternService/SetFeedPatterns", { stream: name, incarnation, patterns });
      reportSaved(stream, "Saved the patterns.");
    },
  });
}

/** Shows the message, or a warning if a pattern repeats the namespace. @param {Stream} stream @param {string} message */
function reportSaved(stream, message) {
  const namespace = namespaceOf(stream);
  const doubled = stream.feed?.patterns.find((p) => p.startsWith(namespace));
  if (doubled) toast(`A pattern does not include the namespace, so this feed copies ${namespace}${doubled}.`, "warn");
  else toast(message);
}

/** Returns the namespace with its slash. @param {{name: string}} stream */
function namespaceOf({ name }) {
  return name.slice(0, name.indexOf("/") + 1);
}

/** @param {any} lag @param {boolean} incomplete */
function lagText({ sources, records, age }, incomplete) {
  if (!sources && !records) return incomplete ? "unknown" : "none";
  const oldest = age ? `, the oldest for ${duration(Math.round(seconds(age)))}` : "";
  return `${incomplete ? "at least " : ""}${plural(records, "record")}${oldest}`;
}

/** @param {any} missed @param {boolean} incomplete */
function missedText({ deleted, removed }, incomplete) {
  if (!deleted && !removed) return incomplete ? "unknown" : "none";
  return `${incomplete ? "at least " : ""}${count(deleted ?? 0)} of deleted sources, ${count(removed ?? 0)} trimmed or compacted`;
}

/** @param {Stream} stream @param {AbortSignal} signal */
export function feedCard(stream, signal) {
  let feed = stream.feed;
  /** @returns {Promise<void>} */
  async function resume() {
    await call("FeedPatternService/SetFeedPatterns", { stream: stream.name, incarnation: stream.incarnation, paused: false });
    await body.refresh();
  }
  const body = load(signal, async () => {
    const { stream: latest, lag = {}, missed = {}, partial, paused } = await call("FeedService/DescribeFeed", { stream: stream.name }, signal);
    feed = latest?.feed ?? feed;
    return [
      paused && notice("warn", "The feed is paused, so it copies nothing. ", button("Resume", resume, { kind: "small" })),
      !paused && lag.error && notice("bad", `Copying fails: ${lag.error}`),
      facts([
        ["Sources", h("div", { class: "lines" }, feed?.patterns.map((p) => h("code", {}, namespaceOf(stream) + p)))],
        ["Values", feed?.omitValues ? "left out" : "copied"],
        ["Lag", lagText(lag, partial || lag.incomplete)],
        ["Missed records", missedText(missed, partial)],
        missed.lastSource && ["Last missed", [missed.lastSource, ", ", when(missed.lastTime)]],
      ]),
      (partial || lag.incomplete) && h("p", { class: "muted" }, "Not all sources could be counted, so the figures may be too low."),
    ];
  }, { every: 5000 });
  return card("Feed", body, button("Edit patterns", async () => (await editPatterns({ ...stream, feed })) && body.refresh(), { kind: "small" }));
}
