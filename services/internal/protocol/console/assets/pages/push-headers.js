// @ts-check
// The fields of a push's own headers. Their values are secrets, so no message quotes what the user has typed.

/** @param {string[]} names The headers that the push has now. @returns {import("../lib/form.js").Field[]} */
export function headerFields(names) {
  /** @type {import("../lib/form.js").Field} */
  const headers = {
    name: "headers", label: "Headers", type: "textarea", placeholder: "Authorization: Bearer TOKEN", parse: parseHeaders,
    hint: "One Name: value on each line. The values are never shown again.",
  };
  if (names.length === 0) return [headers];
  return [
    { ...headers, hint: `${headers.hint} They replace all present headers (${names.join(", ")}). An empty field keeps those.` },
    { name: "removeHeaders", label: "Remove all headers", type: "checkbox" },
  ];
}

/**
 * Returns ConfigurePushRequest.headers, which is absent if the headers stay as they are.
 * @param {Record<string, string> | undefined} values
 * @param {boolean | undefined} remove
 */
export function changedHeaders(values, remove) {
  if (values && remove) throw new Error("Either enter headers or remove them all.");
  return values || remove ? { values } : undefined;
}

/** @param {string} text */
function parseHeaders(text) {
  /** @type {Map<string, [name: string, value: string]>} */
  const headers = new Map();
  for (const [i, line] of text.split("\n").entries()) {
    if (!line.trim()) continue;
    const colon = line.indexOf(":");
    if (colon < 0) throw new Error(`Line ${i + 1} is not valid: write it as Name: value.`);
    const name = line.slice(0, colon).trim();
    if (headers.has(name.toLowerCase())) throw new Error(`Line ${i + 1} repeats an earlier name: join the values with commas.`);
    headers.set(name.toLowerCase(), [name, line.slice(colon + 1).trim()]);
  }
  return headers.size > 0 ? Object.fromEntries(headers.values()) : undefined;
}
