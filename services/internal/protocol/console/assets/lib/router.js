// @ts-check
// Locations have the form #/section?name=value. Names of streams and groups are always parameters.

/** @typedef {Record<string, string | number | bigint | null | undefined>} Parameters */

/**
 * What a page's module is called with.
 * @typedef {object} Page
 * @property {HTMLElement} root The element to fill.
 * @property {URLSearchParams} params
 * @property {AbortSignal} signal Aborted when the user leaves the page.
 * @property {() => void} reload Builds the page again.
 */

let entered = "";

/** Returns the location of a page. Empty parameters are left out. @param {string} section @param {Parameters} [params] */
export function href(section, params = {}) {
  const query = new URLSearchParams();
  for (const [name, value] of Object.entries(params)) if (value != null && value !== "") query.set(name, String(value));
  const text = query.toString().replaceAll("%2F", "/");
  return `#/${section}${text && "?"}${text}`;
}

/** Opens a page, even if it is the current one. @param {string} section @param {Parameters} [params] */
export function go(section, params) {
  const target = href(section, params);
  if (location.hash === target) dispatchEvent(new HashChangeEvent("hashchange"));
  else location.hash = target;
}

/** Changes the location without building the page again. @param {string} section @param {Parameters} [params] */
export function remember(section, params) {
  if (location.hash !== entered) return; // The user has left, and the next page is about to open.
  history.replaceState(null, "", href(section, params));
  entered = location.hash;
}

/** Returns the location of the page that is to be shown now. */
export function enter() {
  entered = location.hash;
  const [, section = "", query = ""] = /^#\/([^?]*)\??(.*)$/.exec(location.hash) ?? [];
  return { section, params: new URLSearchParams(query) };
}
