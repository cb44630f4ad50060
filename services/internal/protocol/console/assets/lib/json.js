// @ts-check

/** @typedef {{text: string, kind?: "key" | "string" | "number" | "literal"}} Token */

const maxDepth = 64;
const maxTokens = 50000;

/**
 * Splits a JSON object or array into indented tokens. It works on the source text, because parsing
 * would round large numbers and drop repeated keys. It returns undefined for other text, and for
 * JSON that is too deep or too long to be read in this form.
 * @param {string} source
 * @returns {Token[] | undefined}
 */
export function indentJson(source) {
  if (!/^\s*[[{]/.test(source)) return undefined;
  try {
    JSON.parse(source);
  } catch {
    return undefined;
  }
  const parts = source.match(/"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[[\]{}:,]|[^\s[\]{}:,]+/g) ?? [];
  if (parts.length > maxTokens) return undefined;
  /** @type {Token[]} */
  const tokens = [];
  let depth = 0;
  const newline = () => "\n" + "  ".repeat(depth);
  for (const [i, text] of parts.entries()) {
    if (text === "{" || text === "[") {
      if (++depth > maxDepth) return undefined;
      tokens.push({ text: text + newline() });
    } else if (text === "}" || text === "]") {
      depth--;
      tokens.push({ text: newline() + text });
    } else if (text === ",") tokens.push({ text: text + newline() });
    else if (text === ":") tokens.push({ text: ": " });
    else if (text[0] === "{" || text[0] === "[") tokens.push({ text: text.replace(/\s/g, "") });
    else if (text[0] === '"') tokens.push({ text, kind: parts[i + 1] === ":" ? "key" : "string" });
    else tokens.push({ text, kind: /^[tfn]/.test(text) ? "literal" : "number" });
  }
  return tokens;
}
