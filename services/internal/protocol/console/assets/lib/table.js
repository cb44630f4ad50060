// @ts-check

import { h } from "./dom.js";
import { button, load } from "./ui.js";

/** @typedef {import("./dom.js").Child} Child */

/**
 * @template T
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: T) => Child} cell
 * @property {boolean} [numeric] Align to the right.
 * @property {boolean} [optional] Hide on a narrow screen.
 * @property {boolean} [actions] The column holds buttons, and its title is not shown.
 */

/**
 * Returns a table, or `none` if there are no rows.
 * @template T
 * @param {string} label The accessible name.
 * @param {Column<T>[]} columns
 * @param {T[]} rows
 * @param {Child} [none]
 * @returns {Child}
 */
export function table(label, columns, rows, none) {
  if (rows.length === 0 && none) return none;
  const classes = columns.map((c) => [c.numeric && "numeric", c.optional && "optional", c.actions && "row-actions"].filter(Boolean).join(" ") || undefined);
  return h("div", { class: "scroll" }, h("table", { "aria-label": label },
    h("thead", {}, h("tr", {}, columns.map((c, i) => h("th", { scope: "col", class: classes[i] }, h("span", { class: c.actions && "unseen" }, c.title))))),
    h("tbody", {}, rows.map((row) => h("tr", {}, columns.map((c, i) => h("td", { class: classes[i] }, c.cell(row))))))));
}

/**
 * Returns a table that shows one page of a list at a time.
 * @template T
 * @param {AbortSignal} signal
 * @param {object} options
 * @param {string} options.label
 * @param {Column<T>[]} options.columns
 * @param {(token: string) => Promise<{rows: T[] | undefined, next: string | undefined}>} options.fetch The first page has the token "".
 * @param {Child} options.none Shown if the list is empty.
 * @param {number} [options.every] As for load.
 */
export function pagedTable(signal, { label, columns, fetch, none, every }) {
  const tokens = [""];
  const element = load(signal, async () => {
    const shown = tokens.length;
    let { rows, next } = await fetch(tokens[shown - 1]);
    // A page is empty if the caller's token may see none of its rows, or a search has found none yet.
    while (!rows?.length && next) ({ rows, next } = await fetch(next));
    const turn = async (/** @type {string | undefined} */ token) => {
      tokens.splice(token ? shown : shown - 1, Infinity, ...(token ? [token] : []));
      await element.refresh();
      const buttons = [...element.querySelectorAll(".pager button:enabled")];
      /** @type {HTMLElement | undefined} */ (buttons.at(token ? -1 : 0))?.focus();
    };
    return [
      table(label, columns, rows ?? [], shown === 1 && none),
      (shown > 1 || Boolean(next)) && h("nav", { class: "pager", "aria-label": `Pages of ${label}` },
        h("span", { class: "muted" }, `Page ${shown}`),
        button("Previous", () => turn(undefined), { kind: "small", disabled: shown === 1 }),
        button("Next", () => turn(next), { kind: "small", disabled: !next })),
    ];
  }, { every });
  return element;
}
