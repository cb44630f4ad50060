// @ts-check
// The parts that pages are made of.

import { hasCode } from "./api.js";
import { fill, h, nodes, uniqueId } from "./dom.js";
import { absent, ago, sentence, time } from "./format.js";

/** @typedef {import("./dom.js").Child} Child */
/** @typedef {"good" | "warn" | "bad" | "info" | "plain"} Tone */

/**
 * Returns the heading of a page, and sets the document's title.
 * @param {string} title
 * @param {{parent?: [label: string, href: string], summary?: Child, actions?: Child}} [options]
 */
export function header(title, { parent, summary, actions } = {}) {
  document.title = `${title} · Varve`;
  return h("header", { class: "page-header" },
    h("div", {},
      parent && h("nav", { class: "crumbs", "aria-label": "Breadcrumb" }, h("a", { href: parent[1] }, parent[0])),
      h("h1", {}, title),
      summary && h("p", { class: "muted" }, summary)),
    actions && h("div", { class: "actions" }, actions));
}

/** Returns a region that is named by its title. @param {string} title @param {Child} body @param {Child} [actions] */
export function card(title, body, actions) {
  const id = uniqueId();
  return h("section", { class: "card", "aria-labelledby": id },
    h("div", { class: "card-header" }, h("h2", { id }, title), actions && h("div", { class: "actions" }, actions)), body);
}

/**
 * Returns a button. It ignores clicks while its action runs, and reports the action's failure.
 * @param {string} label
 * @param {() => unknown} action
 * @param {{kind?: "primary" | "danger" | "small" | "small danger", name?: string, disabled?: boolean, single?: boolean}} [options]
 *   name replaces the label as the accessible name. single ignores the second half of a double click,
 *   which can hit the button that has taken the place of the one that was meant.
 */
export function button(label, action, { kind, name, disabled, single } = {}) {
  const element = h("button", { type: "button", class: kind, "aria-label": name, disabled, onclick: async (event) => {
    if (element.ariaBusy || (single && event.detail > 1)) return;
    element.ariaBusy = "true";
    try {
      await action();
    } catch (error) {
      if (!isAbort(error)) toast(describe(error), "bad");
    } finally {
      element.ariaBusy = null;
    }
  } }, label);
  return element;
}

/** @param {string} label @param {Tone} [tone] */
export function badge(label, tone = "plain") {
  return h("span", { class: `badge ${tone}` }, label);
}

/** @param {Tone} tone @param {Child[]} children */
export function notice(tone, ...children) {
  return h("div", { class: `notice ${tone}` }, ...children);
}

/** Returns a list of labelled values. @param {([label: string, value: Child] | false | undefined)[]} entries */
export function facts(entries) {
  return h("dl", { class: "facts" }, entries.map((e) => e && h("div", {}, h("dt", {}, e[0]), h("dd", {}, e[1] ?? absent))));
}

/** Returns a row of large figures. @param {[label: string, value: Child, note?: Child][]} entries */
export function figures(entries) {
  return h("dl", { class: "figures" }, entries.map(([label, value, note]) =>
    h("div", {}, h("dt", {}, label), h("dd", {}, value), note && h("dd", { class: "note" }, note))));
}

/** Returns links to the views of one object. @param {[label: string, href: string][]} links @param {string} active The label of the current view. */
export function tabs(links, active) {
  return h("nav", { class: "tabs", "aria-label": "Views" },
    links.map(([label, href]) => h("a", { href, "aria-current": label === active && "page" }, label)));
}

/** Shows a timestamp relative to now, with the exact time as a tooltip. @param {string | undefined} t */
export function when(t) {
  return t ? h("time", { datetime: t, title: time(t) }, ago(t)) : absent;
}

/** Says that there is nothing to show, and what to do. @param {string} title @param {Child[]} advice */
export function empty(title, ...advice) {
  return h("div", { class: "empty" }, h("p", { class: "empty-title" }, title), advice.map((a) => a && h("div", {}, a)));
}

/** Shows a shell command. @param {string} text */
export function command(text) {
  return h("code", { class: "command" }, text);
}

export function loading() {
  return h("p", { class: "loading", role: "status" }, "Loading…");
}

/** Shows an error in place of content. @param {unknown} error @param {() => unknown} [retry] */
export function failure(error, retry) {
  if (hasCode(error, "permission_denied")) return empty("Your token does not allow this", describe(error));
  return h("div", { class: "notice bad failure", role: "alert" }, h("span", {}, describe(error)), retry && button("Try again", retry, { kind: "small" }));
}

/** Shows a message for a few seconds. @param {string} message @param {Tone} [tone] */
export function toast(message, tone = "good") {
  const element = h("div", { class: `notice ${tone}`, role: tone === "bad" && "alert" }, message);
  document.getElementById("toasts")?.append(element);
  setTimeout(() => element.remove(), tone === "good" ? 4000 : 10000);
}

/** @param {unknown} error */
export function describe(error) {
  return sentence(error instanceof Error ? error.message : String(error));
}

/** @param {unknown} error */
export function isAbort(error) {
  return error instanceof DOMException && error.name === "AbortError";
}

/** Waits for a time, and then until the tab is visible. It rejects when the signal aborts. @param {number} ms @param {AbortSignal} signal */
export async function pause(ms, signal) {
  do {
    await new Promise((resolve) => setTimeout(resolve, document.hidden ? Math.max(ms, 500) : ms));
    signal.throwIfAborted();
  } while (document.hidden);
}

/** Returns the text of the statuses and alerts in an element. @param {Element} element */
function verdicts(element) {
  return Array.from(element.querySelectorAll("[role=status], [role=alert]"), (e) => e.textContent).join("\n");
}

/**
 * Returns an element that shows the result of render, or its progress or failure. With `every`, it
 * renders again that many milliseconds after each result. While the user works inside it, it keeps
 * its content and says how old that is, unless a status or an alert has changed.
 * @param {AbortSignal} signal
 * @param {() => Promise<Child>} render
 * @param {{every?: number}} [options]
 * @returns {HTMLElement & {refresh: () => Promise<void>}}
 */
export function load(signal, render, { every } = {}) {
  const element = h("div", { class: "stack" }, loading());
  let latest = 0;
  let denied = false;
  let shownAt = new Date();
  const inUse = () => element.querySelector(":focus-visible, :active") || document.querySelector("dialog[open]") ||
    (getSelection()?.type === "Range" && element.contains(getSelection()?.anchorNode ?? null));

  async function update(background = false) {
    const run = background ? latest : ++latest; // A poll may be dropped, so it must not supersede a refresh.
    const content = await render().catch((error) => {
      denied = hasCode(error, "permission_denied", "unauthenticated");
      return failure(error, () => update());
    });
    if (run !== latest || signal.aborted) return;
    if (background && inUse()) {
      const next = h("div", {}, nodes(content).map((node) => (typeof node === "string" ? node : node.cloneNode(true))));
      if (next.textContent === element.textContent) return;
      element.dataset.paused = `Updates are paused while you work here. This is from ${shownAt.toLocaleTimeString()}.`;
      if (verdicts(next) === verdicts(element)) return;
    }
    delete element.dataset.paused;
    shownAt = new Date();
    const scrolled = Array.from(element.querySelectorAll(".scroll"), (e) => e.scrollLeft);
    fill(element, content);
    element.querySelectorAll(".scroll").forEach((e, i) => scrolled[i] && e.scrollTo(scrolled[i], 0));
  }

  (async () => {
    await update();
    while (every && !denied) {
      await pause(every, signal);
      if (!element.isConnected) return;
      await update(true);
    }
  })().catch((error) => isAbort(error) || reportError(error));
  return Object.assign(element, { refresh: () => update() });
}
