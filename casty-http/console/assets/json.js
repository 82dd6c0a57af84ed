// JSON that keeps its source text. `JSON.parse` rounds large integers and reorders numeric keys.

/**
 * The keys of `entries` are quoted names or indexes. Only objects and arrays have entries.
 * @typedef {{ text: string, entries?: Map<string | number, Json> }} Json
 */

/** Parses text that `JSON.parse` has accepted. @param {string} source */
export function parse(source) {
  const tokens = /"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{}]|[^\s,:[\]{}]+/g;
  const next = () => tokens.exec(source)?.[0] ?? ']';
  /** @param {string} first @returns {Json} */
  function value(first) {
    if (first !== '{' && first !== '[') return { text: first };
    const start = tokens.lastIndex - 1;
    const entries = new Map();
    for (let token = next(); token !== '}' && token !== ']'; token = next()) {
      if (first === '{') entries.set(token, value(next()));
      else entries.set(entries.size, value(token));
    }
    return { text: source.slice(start, tokens.lastIndex), entries };
  }
  return value(next());
}

/** Returns indented text. @param {Json} json @returns {string} */
export function print({ text, entries }, indent = '\n') {
  if (!entries?.size) return text;
  const inner = `${indent}  `;
  const lines = [...entries].map(([key, json]) => (typeof key === 'string' ? `${key}: ` : '') + print(json, inner));
  return text[0] + inner + lines.join(`,${inner}`) + indent + text.at(-1);
}

/** Returns the shown fields in the answer for an entity, as one object. @param {string} answer @returns {Json} */
export function shownFields(answer) {
  const entries = new Map();
  for (const field of parse(answer).entries?.get('"fields"')?.entries?.values() ?? []) {
    const [name, value] = ['"name"', '"value"'].map((key) => field.entries?.get(key));
    if (name && value) entries.set(JSON.stringify(JSON.parse(name.text)), value);
  }
  return { text: '{}', entries };
}

/** Parses a list of stuck work, and keeps each message as text. @param {string} answer @returns {StuckList} */
export function stuckList(answer) {
  const list = JSON.parse(answer);
  for (const [i, item] of parse(answer).entries?.get('"stuck"')?.entries ?? []) {
    list.stuck[i].content = item.entries?.get('"content"')?.text;
  }
  return list;
}

/** @typedef {RunDetails & { input?: Json, result?: Json }} RunWithValues */

/** Parses a run, and keeps the source text of its input and result. @param {string} answer @returns {RunWithValues} */
export function runWithValues(answer) {
  const { entries } = parse(answer);
  return { ...JSON.parse(answer), input: entries?.get('"input"'), result: entries?.get('"result"') };
}
