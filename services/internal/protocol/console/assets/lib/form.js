// @ts-check
// Form fields and dialogs.

import { fill, h, uniqueId } from "./dom.js";
import { button, describe, notice, toast } from "./ui.js";

/** @typedef {import("./dom.js").Child} Child */

/**
 * @typedef {object} Field
 * @property {string} name The key in the submitted values.
 * @property {string} label
 * @property {"text" | "password" | "textarea" | "checkbox" | "select" | "datetime-local"} [type]
 * @property {string | boolean} [value]
 * @property {[value: string, label: string][]} [options] The choices of a select.
 * @property {string} [placeholder]
 * @property {string} [hint]
 * @property {boolean} [required]
 * @property {boolean} [half] Take half of a dialog's width.
 * @property {(text: string) => unknown} [parse] Converts the text, or throws an Error for the user.
 */

/**
 * Returns a labelled control. Its method read returns a boolean for a checkbox, undefined for an
 * empty field, and otherwise the parsed text. If the text is invalid, read shows why and throws.
 * @param {Field} f
 */
export function field(f) {
  const id = uniqueId();
  const common = { id, name: f.name, "aria-required": f.required && "true", "aria-describedby": `${id}-note` };
  const typed = { ...common, placeholder: f.placeholder, autocomplete: "off", autocapitalize: "off", spellcheck: "false" };
  const control = f.type === "select" ? h("select", common, f.options?.map(([value, label]) => h("option", { value }, label)))
    : f.type === "textarea" ? h("textarea", { ...typed, rows: 5 })
    : h("input", { ...typed, type: f.type ?? "text", checked: f.value === true, step: f.type === "datetime-local" && 1 });
  if (typeof f.value === "string") control.value = f.value;
  const note = h("small", { id: `${id}-note` }, f.hint);
  const mark = (/** @type {string} */ problem) => {
    control.ariaInvalid = problem ? "true" : null;
    fill(note, problem || f.hint);
  };
  control.addEventListener("input", () => mark(""));

  /** @returns {any} */
  function read() {
    if (f.type === "checkbox") return /** @type {HTMLInputElement} */ (control).checked;
    try {
      if (control.value === "" && f.required) throw new Error("This field is required.");
      return control.value === "" ? undefined : f.parse ? f.parse(control.value) : control.value;
    } catch (error) {
      mark(describe(error));
      control.closest("details")?.setAttribute("open", "");
      control.focus();
      throw new InvalidField();
    }
  }

  const element = h("div", { class: `field ${f.type ?? "text"}${f.half ? " half" : ""}` }, h("label", { for: id }, f.label), control, note);
  return Object.assign(element, { control, read, key: f.name });
}

/** The error of a field that already shows what is wrong with it. */
export class InvalidField extends Error {}

/**
 * Returns a search field that reports its text shortly after the user stops typing.
 * @param {string} label
 * @param {string} value
 * @param {(text: string) => unknown} changed
 */
export function search(label, value, changed) {
  let timer = 0;
  const input = h("input", { type: "search", "aria-label": label, placeholder: label, value, spellcheck: "false", autocapitalize: "off", oninput: () => {
    clearTimeout(timer);
    timer = setTimeout(() => input.isConnected && changed(input.value), 200);
  } });
  return input;
}

/**
 * Opens a modal dialog that shows content until the user closes it.
 * @param {string} title
 * @param {Child} body
 * @returns {Promise<void>}
 */
export function showDialog(title, body) {
  const close = h("button", { type: "button", autofocus: true, onclick: () => dialog.close() }, "Close");
  const dialog = open(title, h("div", { class: "stack" }, body, h("div", { class: "actions" }, close)));
  dialog.classList.add("wide");
  dialog.scrollTop = 0; // The focus on the last button has scrolled a long dialog to its end.
  return new Promise((resolve) => dialog.addEventListener("close", () => resolve()));
}

/** Shows a secret with a button that copies it. @param {string} title @param {string} warning @param {string} secret */
export function showSecret(title, warning, secret) {
  const text = h("pre", { class: "value secret", tabindex: 0 }, secret);
  const status = h("span", { class: "muted", role: "status" });
  async function copy() {
    getSelection()?.selectAllChildren(text);
    try {
      await navigator.clipboard.writeText(secret);
      fill(status, "Copied.");
    } catch { // The browser has refused, or offers no clipboard to a page without TLS.
      fill(status, "The secret is selected. Copy it with the keyboard.");
    }
  }
  return showDialog(title, [
    notice("warn", warning),
    text,
    h("div", { class: "actions" }, button("Copy", copy), status),
  ]);
}

/**
 * Opens a form in a modal dialog. If submit fails, the dialog shows the error and stays open.
 * @param {object} options
 * @param {string} options.title
 * @param {Child} [options.intro]
 * @param {Field[]} [options.fields]
 * @param {Field[]} [options.advanced] Fields that are folded away at first.
 * @param {string} options.action The label of the submit button.
 * @param {boolean} [options.danger]
 * @param {(values: Record<string, any>) => Promise<unknown>} options.submit
 * @returns {Promise<boolean>} Whether submit succeeded.
 */
export function formDialog({ title, intro, fields = [], advanced = [], action, danger, submit }) {
  const [shown, folded] = [fields.map(field), advanced.map(field)];
  const problem = h("div", { class: "stack" });
  // A double click must neither confirm the dialog that it has opened, nor repeat a request that has failed.
  const send = h("button", { type: "submit", class: danger ? "primary danger" : "primary", onclick: (event) => event.detail > 1 && event.preventDefault() }, action);
  const cancel = h("button", { type: "button", autofocus: fields.length === 0, onclick: () => dialog.close() }, "Cancel");
  const form = h("form", { class: "stack", novalidate: true, onsubmit: async (event) => {
    event.preventDefault();
    if (send.ariaBusy) return;
    send.ariaBusy = "true";
    fill(problem);
    try {
      await submit(Object.fromEntries([...shown, ...folded].map((f) => [f.key, f.read()])));
      dialog.close("done");
    } catch (error) {
      if (!dialog.open) toast(describe(error), "bad");
      else if (!(error instanceof InvalidField)) fill(problem, h("div", { class: "notice bad", role: "alert" }, withLabels(describe(error), [...fields, ...advanced])));
    } finally {
      send.ariaBusy = null;
    }
  } },
  intro && h("div", {}, intro),
  shown.length > 0 && h("div", { class: "fields" }, shown),
  folded.length > 0 && h("details", {}, h("summary", {}, "More settings"), h("div", { class: "fields" }, folded)),
  problem,
  h("div", { class: "actions" }, cancel, send));
  const dialog = open(title, form);
  return new Promise((resolve) => dialog.addEventListener("close", () => resolve(dialog.returnValue === "done")));
}

/**
 * Asks before an action that cannot be undone.
 * @param {object} options
 * @param {string} options.title
 * @param {Child} options.message
 * @param {string} options.action The label of the button.
 * @param {string} [options.typed] A name that the user must type.
 * @param {Field[]} [options.choices] Further fields.
 * @param {(values: Record<string, any>) => Promise<unknown>} options.submit
 */
export function confirmDialog({ title, message, action, typed, choices = [], submit }) {
  const parse = (/** @type {string} */ text) => {
    if (text !== typed) throw new Error(`Type ${typed} exactly.`);
  };
  const fields = typed ? [{ name: "typed", label: "Type the name to confirm", hint: typed, required: true, parse }] : [];
  return formDialog({ title, intro: message, fields: [...fields, ...choices], action, danger: true, submit });
}

/** Replaces the API's names of fields in a message, such as retention_age, with their labels. @param {string} message @param {Field[]} fields */
function withLabels(message, fields) {
  return message.replace(/(?<=^| )[a-z]+(_[a-z]+)+(?= )/g, (word) =>
    fields.find((f) => f.name.toLowerCase() === word.replaceAll("_", ""))?.label ?? word);
}

/** @param {string} title @param {Child} body */
function open(title, body) {
  const id = uniqueId();
  const dialog = h("dialog", { "aria-labelledby": id }, h("h2", { id }, title), body);
  dialog.addEventListener("close", () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}
