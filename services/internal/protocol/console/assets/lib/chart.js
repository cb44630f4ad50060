// @ts-check
// A line chart of the last few minutes.

import { fill, h, svg } from "./dom.js";
import { absent, duration, time } from "./format.js";

/** @typedef {{time: number, values: (number | undefined)[]}} Point One value for each series. */

const minSpan = 60000;
const maxGap = 10000;

/**
 * Returns a chart. Its method draw replaces the points, which must be in the order of time.
 * @param {string} label
 * @param {string[]} series The names of one or two series.
 * @param {(value: number) => string} format
 * @param {number} [base] The factor between units, so that the axis ends at a round value.
 */
export function chart(label, series, format, base = 1000) {
  const legend = h("figcaption", {});
  const axis = h("div", { class: "chart-y", "aria-hidden": "true" });
  const times = h("div", { class: "chart-x", "aria-hidden": "true" });
  const plot = svg("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", "aria-label": label });
  /** @type {Point[]} */
  let points = [];
  /** @type {number | undefined} Where the pointer is, from 0 to 100. */
  let pointer;

  function draw(latest = points) {
    points = latest;
    const end = points.at(-1)?.time ?? 0;
    const span = Math.max(minSpan, end - (points[0]?.time ?? 0));
    const highest = Math.max(0, ...points.flatMap((p) => p.values.map((v) => v ?? 0)));
    const top = roundUp(highest || 1, base);
    const x = (/** @type {Point} */ p) => 100 - ((end - p.time) / span) * 100;
    const at = pointer;
    const chosen = at === undefined ? points.at(-1) : points.toSorted((a, b) => Math.abs(x(a) - at) - Math.abs(x(b) - at))[0];
    fill(plot,
      svg("path", { class: "grid", d: "M0 0H100M0 50H100M0 100H100" }),
      series.map((_, i) => runs(points, i).map((run) => {
        const line = `M${run.map((p) => `${x(p)} ${100 - ((p.values[i] ?? 0) / top) * 100}`).join("L")}h0`;
        return svg("g", { class: `series-${i}` }, i === 0 && svg("path", { class: "area", d: `${line}V100H${x(run[0])}Z` }), svg("path", { class: "line", d: line }));
      })),
      at !== undefined && chosen && svg("path", { class: "cursor", d: `M${x(chosen)} 0V100` }));
    fill(axis, [top, top / 2, 0].map((v) => h("span", {}, highest > 0 || v === 0 ? format(v) : "")));
    fill(times, h("span", {}, `${duration(span / 1000)} ago`), h("span", {}, at !== undefined && chosen ? time(chosen.time).slice(11) : "now"));
    fill(legend, series.map((name, i) => {
      const value = chosen?.values[i];
      return h("span", { class: `key series-${i}` }, `${name} `, h("strong", {}, value === undefined ? absent : format(value)));
    }));
  }

  plot.addEventListener("pointermove", (event) => {
    const box = plot.getBoundingClientRect();
    pointer = ((event.clientX - box.left) / box.width) * 100;
    draw();
  });
  plot.addEventListener("pointerleave", () => {
    pointer = undefined;
    draw();
  });
  draw();
  return Object.assign(h("figure", { class: "chart" }, legend, axis, plot, times), { draw });
}

/** Splits a series where values are missing or nothing was measured. @param {Point[]} points @param {number} i */
function runs(points, i) {
  /** @type {Point[][]} */
  const out = [];
  for (const [n, p] of points.entries()) {
    if (p.values[i] === undefined) continue;
    const before = points[n - 1];
    if (before?.values[i] === undefined || p.time - before.time > maxGap) out.push([]);
    out[out.length - 1].push(p);
  }
  return out;
}

/** @param {number} value @param {number} base */
function roundUp(value, base) {
  const unit = base ** Math.max(0, Math.floor(Math.log(value) / Math.log(base)));
  const power = unit * 10 ** Math.floor(Math.log10(value / unit));
  return Math.min(power * ([1, 2, 3, 4, 6, 8].find((step) => power * step >= value) ?? 10), unit * base);
}
