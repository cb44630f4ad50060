// @ts-check
// The push of a queue, which sends its jobs to a URL in place of workers.

import { call, hasCode } from "../lib/api.js";
import { visible } from "../lib/bytes.js";
import { h } from "../lib/dom.js";
import { confirmDialog, formDialog, showSecret } from "../lib/form.js";
import { count, duration, exactDuration, parseCount, parseDuration, sentence, time } from "../lib/format.js";
import { button, card, facts, failure, notice, toast, when } from "../lib/ui.js";
import { changedHeaders, headerFields } from "./push-headers.js";

/** @typedef {import("./queues.js").Queue} Queue */

/** @param {Queue} queue @param {AbortSignal} signal @param {() => unknown} changed */
export async function pushCard(queue, signal, changed) {
  let state;
  try {
    state = await call("PushService/DescribePush", queue, signal);
  } catch (error) {
    return !hasCode(error, "not_found") && card("Push", failure(error));
  }
  const { push, pausedByRestore, overlapEndTime, lastError, lastErrorTime, lastSuccessTime, warnings = [] } = state;
  return card("Push", h("div", { class: "stack" },
    pausedByRestore && notice("warn", "A restore or an undelete has paused the push. Choose Resume only if this cluster is to call the URL."),
    warnings.map((/** @type {string} */ warning) => notice("warn", visible(sentence(warning)))),
    facts([
      ["URL", h("span", { class: "wrap" }, visible(push.url))], ["Concurrency", `${count(push.concurrency)} for each shard`], ["Call timeout", duration(push.timeout)],
      ["Headers", push.headerNames?.join(", ") ?? "none"], ["Content type", push.contentType || "chosen from each value"],
      ["Last success", when(lastSuccessTime)], ["Last error", when(lastErrorTime)],
      overlapEndTime && ["Previous secret signs until", time(overlapEndTime)],
    ]),
    lastError && h("pre", { class: "value", tabindex: 0 }, visible(lastError))), [
    button("Edit push", () => configurePush(queue, push).then(changed), { kind: "small" }),
    button("Rotate secret", () => rotateSecret(queue).then(changed), { kind: "small" }),
    button("Remove push", () => removePush(queue).then(changed), { kind: "small danger" }),
  ]);
}

/** Sends only the fields that the user has changed, because another client may have set the others since. @param {Queue} queue @param {any} [current] */
export function configurePush(queue, current = {}) {
  /** @type {import("../lib/form.js").Field[]} */
  const fields = [
    { name: "url", label: "URL", required: true, value: current.url, parse: (text) => text.trim(), hint: "The brokers' --push-allow must list its host." },
    { name: "concurrency", label: "Concurrency", half: true, placeholder: "16", value: String(current.concurrency ?? ""), parse: positive(parseCount), hint: "The most calls at once for each shard." },
    { name: "timeout", label: "Call timeout", half: true, placeholder: "30s", value: exactDuration(current.timeout), parse: positive(parseDuration), hint: "The longest time for one call." },
  ];
  return secretDialog({
    title: current.url ? "Edit push" : "Set up push",
    intro: "The brokers send each job to the URL as a signed POST, and workers get none. A 2xx status finishes the job.",
    fields: [
      ...fields.map((f) => ({ ...f, parse: (/** @type {string} */ text) => (text === f.value ? undefined : f.parse?.(text)) })),
      { name: "contentType", label: "Content type", placeholder: "chosen from each value", value: current.contentType, parse: (text) => text.trim(), hint: "The Content-Type of every call." },
      ...headerFields(current.headerNames ?? []),
    ],
    action: "Save",
  }, async ({ headers, removeHeaders, contentType = "", ...push }, secret) => {
    if (contentType !== (current.contentType ?? "")) push.contentType = contentType; // "" restores the default.
    const response = await call("PushService/ConfigurePush", { ...queue, push, secret, headers: changedHeaders(headers, removeHeaders) });
    for (const warning of response.warnings ?? []) toast(visible(sentence(warning)), "warn");
    return response;
  });
}

/** Refuses 0, which the server would take for "unchanged". @param {(text: string) => string} parse */
function positive(parse) {
  return (/** @type {string} */ text) => {
    if (parseFloat(parse(text)) === 0) throw new Error("Enter a value above 0.");
    return parse(text);
  };
}

/** @param {Queue} queue */
function rotateSecret(queue) {
  return secretDialog({
    title: "Rotate secret",
    fields: [{ name: "overlap", label: "Overlap", placeholder: "1d", parse: parseDuration, hint: "Calls are also signed with the previous secret for this long, 0s to 7d." }],
    action: "Rotate",
  }, ({ overlap }, secret) => call("PushService/RotatePushSecret", { ...queue, overlap, secret }));
}

/**
 * Opens a form whose request may set a secret, and then shows that. All attempts send the same one, so they can be repeated.
 * @param {Omit<Parameters<typeof formDialog>[0], "submit">} form
 * @param {(values: Record<string, any>, secret: string) => Promise<any>} send
 */
async function secretDialog(form, send) {
  const secret = `whsec_${btoa(String.fromCharCode(...crypto.getRandomValues(new Uint8Array(32))))}`;
  /** @type {any} */
  let request;
  await formDialog({ ...form, submit: (values) => (request = send(values, secret)) });
  const response = await request?.catch(() => undefined); // The user may have closed the dialog before the answer came.
  if (response?.secret) await showSecret("Signing secret", "Copy the secret for the receiver now. It is not shown again.", response.secret);
}

/** @param {Queue} queue */
function removePush(queue) {
  return confirmDialog({
    title: "Remove push", message: "This removes the URL, the headers and the secret. The queue and its jobs stay, for workers.", action: "Remove",
    submit: () => call("PushService/DeletePush", queue),
  });
}
