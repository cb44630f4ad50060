// @ts-check
// The shell: navigation, the theme, signing in, and the life of a page.

import { call, hasCode } from "./lib/api.js";
import { provider, returnFromProvider, session, visitProvider } from "./lib/session.js";
import { fill, h, svg } from "./lib/dom.js";
import { field, InvalidField } from "./lib/form.js";
import { learnRights, watchToken } from "./lib/rights.js";
import { enter, href } from "./lib/router.js";
import { button, describe, empty, failure, header, loading } from "./lib/ui.js";

/** @typedef {{default: (page: import("./lib/router.js").Page) => unknown}} PageModule */

/** @type {{name: string, label: string, icon: string, module: () => Promise<PageModule>}[]} */
const sections = [
  { name: "overview", label: "Overview", icon: "M2 10h4l2-6 4 12 2-6h4", module: () => import("./pages/overview.js") },
  { name: "streams", label: "Streams", icon: "M3 5h14M3 10h14M3 15h9", module: () => import("./pages/streams.js") },
  { name: "groups", label: "Groups", icon: "M3 10h5m0 0 4-6h5m-9 6h9m-9 0 4 6h5", module: () => import("./pages/groups.js") },
  { name: "queues", label: "Queues", icon: "M3 11l2-7h10l2 7v5H3zm0 0h4l1 2h4l1-2h4", module: () => import("./pages/queues.js") },
  { name: "tables", label: "Tables", icon: "M3 4h14v12H3zm0 4h14M8 4v12", module: () => import("./pages/tables.js") },
  { name: "transactions", label: "Transactions", icon: "M3 7h14l-4-4m4 10H3l4 4", module: () => import("./pages/transactions.js") },
  { name: "brokers", label: "Brokers", icon: "M3 3h14v6H3zm0 8h14v6H3zm3-5h1m-1 8h1", module: () => import("./pages/brokers.js") },
  { name: "snapshots", label: "Snapshots", icon: "M10 3a7 7 0 1 0 .01 0zm0 3v4l3 2", module: () => import("./pages/snapshots.js") },
  { name: "tokens", label: "Tokens", icon: "M6.5 10a3.5 3.5 0 1 0 .01 0zM9 11l8-8m-3 3 2.5 2.5", module: () => import("./pages/tokens.js") },
];

const themeKey = "varve.theme";
const main = h("main", { tabindex: -1 });
const navigation = h("nav", { "aria-label": "Main" });
const account = h("div", { class: "account" });
const systemDark = matchMedia("(prefers-color-scheme: dark)");
const themeButton = button("", switchTheme, { kind: "small" });
let leave = new AbortController();

/** Ends the current page and returns the element for the next. */
function clear() {
  leave.abort();
  leave = new AbortController();
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
  const root = h("div", { class: "stack page" }, loading());
  fill(main, root);
  return root;
}

async function show() {
  const root = clear();
  const { signal } = leave;
  const { section: name, params } = enter();
  const section = sections.find((s) => s.name === (name || "overview"));
  fill(navigation, sections.map((s) => h("a", { href: href(s.name), "aria-current": s === section && "page" },
    svg("svg", { viewBox: "0 0 20 20", "aria-hidden": "true" }, svg("path", { d: s.icon })), s.label)));
  fill(account, themeButton, session.token() && button("Sign out", signOut, { kind: "small" }));
  if (!section) {
    fill(root, header("Page not found"), empty("The console has no such page", h("a", { href: href("overview") }, "Go to the overview")));
    return;
  }
  try {
    const [module] = await Promise.all([section.module(), learnRights()]);
    signal.throwIfAborted();
    await module.default({ root, params, signal, reload: show });
  } catch (error) {
    if (!signal.aborted) fill(root, header(section.label), failure(error, show));
  }
}

function signOut() {
  session.signOut();
  return show();
}

/** @param {unknown} [failed] The error of a sign-in at the provider. */
function askForToken(failed) {
  if (main.querySelector(".sign-in")) return;
  const expired = session.token() !== "";
  session.signOut();
  fill(account, themeButton);
  const token = field({ name: "token", label: "Token", type: "password", required: true, hint: "It is kept in this tab until you close it or sign out.", parse(text) {
    if (!/^[!-~]+$/.test(text.trim())) throw new Error("A token has only letters, digits and punctuation.");
    return text.trim();
  } });
  const problem = h("div", { class: "stack" });
  const complain = (/** @type {string} */ text) => fill(problem, h("div", { class: "notice bad", role: "alert" }, text));
  if (expired) complain("The token is no longer valid. It may have expired or been revoked.");
  if (failed) complain(describe(failed));
  void provider().then((name) => {
    if (name) token.before(button(`Continue with ${name}`, () => visitProvider().catch((error) => complain(describe(error))), { kind: "primary" }));
  });

  async function submit(/** @type {Event} */ event) {
    event.preventDefault();
    try {
      session.signIn(token.read());
      await call("CatalogService/ListNamespaces", { pageSize: 1 });
    } catch (error) {
      if (!hasCode(error, "permission_denied")) {
        session.signOut();
        if (!(error instanceof InvalidField)) complain(describe(error));
        return;
      }
    }
    await show();
  }

  fill(clear(), h("form", { class: "card stack sign-in", novalidate: true, onsubmit: submit },
    header("Sign in", { summary: ["This cluster needs a token. The first one is in the file ", h("code", {}, "root-token"), " in a broker's data directory."] }),
    token, problem, h("button", { type: "submit", class: "primary" }, "Sign in")));
  token.control.focus();
}

function isDark() {
  return (document.documentElement.dataset.theme ?? (systemDark.matches ? "dark" : "light")) === "dark";
}

function switchTheme() {
  document.documentElement.dataset.theme = isDark() ? "light" : "dark";
  localStorage.setItem(themeKey, document.documentElement.dataset.theme);
  labelTheme();
}

function labelTheme() {
  fill(themeButton, isDark() ? "Light theme" : "Dark theme");
}

/** Moves the focus to the page's search field when the user presses "/". @param {KeyboardEvent} event */
function shortcut(event) {
  const input = main.querySelector("input[type=search]");
  if (event.key !== "/" || event.ctrlKey || event.metaKey || !(input instanceof HTMLElement) || document.activeElement?.closest("input, textarea, select, dialog")) return;
  event.preventDefault();
  input.focus();
}

const theme = localStorage.getItem(themeKey);
if (theme) document.documentElement.dataset.theme = theme;
labelTheme();
systemDark.addEventListener("change", labelTheme);
fill(document.body,
  h("button", { type: "button", class: "skip", onclick: () => main.focus() }, "Skip to content"),
  h("header", { class: "sidebar" },
    h("a", { class: "brand", href: href("overview") }, h("img", { src: "console/icon.svg", alt: "" }), "Varve"), navigation, account),
  main,
  h("div", { id: "toasts", "aria-live": "polite" }));
session.addEventListener("refused", () => askForToken(session.failure()));
addEventListener("keydown", shortcut);
addEventListener("hashchange", () => {
  main.focus({ preventScroll: true });
  scrollTo(0, 0);
  void show();
});
void returnFromProvider().then(show, askForToken).then(watchToken);
