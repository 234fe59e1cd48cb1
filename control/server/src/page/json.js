// Compares and merges JSON values.

const isTable = value => value instanceof Object && !Array.isArray(value)
const keysOf = (...tables) => [...new Set(tables.flatMap(Object.keys))]

/** Returns a text that does not depend on the order of keys. Like all JSON, it leaves out symbols. */
export const canonical = json => JSON.stringify(json, (_, value) =>
  isTable(value) ? Object.fromEntries(Object.entries(value).sort(([a], [b]) => a < b ? -1 : 1)) : value)

export const isSame = (one, other) => canonical(one) === canonical(other)

/** Returns the entries of a table that differ from those `before`, with null for those that are gone. */
export const changedEntries = (before, after) => Object.fromEntries(
  keysOf(before, after).filter(key => !isSame(before[key], after[key])).map(key => [key, after[key] ?? null]))

/** Returns `theirs` with the changes that lead from `base` to `mine`. A list changes as a whole. */
export function merge(base, mine, theirs) {
  if (isSame(base, mine)) return theirs
  if (![base, mine, theirs].every(isTable)) return mine

  const entries = keysOf(theirs, mine).map(key => [key, merge(base[key], mine[key], theirs[key])])
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined))
}

/**
 * Returns the changes that lead from `base` to `theirs`. One `isContested` if `merge` would overwrite it.
 * @returns {{ name: string, value: unknown, isContested: boolean }[]}
 */
export function theirChanges(base, mine, theirs, name = '') {
  if (isSame(base, theirs)) return []
  if ([base, mine, theirs].every(isTable)) {
    return keysOf(base, theirs).flatMap(key => theirChanges(base[key], mine[key], theirs[key], key))
  }
  return [{ name, value: theirs, isContested: !isSame(merge(base, mine, theirs), theirs) }]
}
