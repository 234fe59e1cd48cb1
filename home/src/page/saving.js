// Saves what the user of a form has changed, and nothing else. A change that somebody else has made meanwhile is shown
// as a conflict, and saving again adds the user's changes to it.
import { reactive, watch } from './vendor/vue.js'
import { request } from './api.js'

/**
 * @typedef {Record<string, any>} Entry
 * @typedef {object} Change
 * @property {string} route The route of a list, such as `rules`, or of a single setting, such as `place`.
 * @property {string} [name] The entry of that list.
 * @property {Entry} wanted
 * @property {Entry} [previous] What the form was opened with. A new entry has none.
 * @property {(field: string) => string} [rename] Turns the field in the server's error into that of the form.
 */

const UNFINISHED = 'A part of this may have been saved. Save again to complete it.'

/** Returns a text that is equal for equal JSON, whatever the order of its fields. @param {any} json */
const textOf = json => JSON.stringify(json ?? null, (_, value) =>
  value && typeof value === 'object' && !Array.isArray(value)
    ? Object.fromEntries(Object.keys(value).sort().map(field => [field, value[field]]))
    : value)

/** @param {Entry} [previous] @param {Entry} [current] */
function conflict(previous, current) {
  if (!current) return new Error('Someone has deleted this meanwhile. Nothing was saved. Save again to make it anew.')

  const verb = previous?.paused === current.paused ? 'changed' : current.paused ? 'paused' : 'resumed'
  return new Error(`Someone has ${verb} this meanwhile. Nothing was saved. Save again to add your changes to theirs.`)
}

/** Deletes an entry, which an earlier try may have deleted already. @param {string} path */
export const removeEntry = path => request('DELETE', path).catch(error => {
  if (error.status !== 404) throw error
})

/** Adds the change's path, and what is stored there now. @param {Change} change */
async function withCurrent(change) {
  const { route, name } = change
  const stored = await request('GET', route)
  const current = name ? stored.find(entry => entry.name === name) : stored
  return { ...change, path: name ? `${route}/${encodeURIComponent(name)}` : route, current }
}

/**
 * Returns `current` with the fields in which `wanted` differs from any of the form's earlier states.
 * @param {Entry} current @param {Entry} wanted @param {Entry[]} earlier
 */
function merged(current, wanted, earlier) {
  const isChanged = field => earlier.some(state => textOf(state[field]) !== textOf(wanted[field]))
  const fields = Object.keys({ ...current, ...wanted })
  return Object.fromEntries(fields.map(field => [field, isChanged(field) ? wanted[field] : current[field]]))
}

/** Returns whether all steps could be undone. @param {{ path: string, current?: Entry }[]} steps */
async function undoAll(steps) {
  try {
    for (const { path, current } of steps.toReversed()) {
      await (current ? request('PUT', path, current) : removeEntry(path))
    }
    return true
  } catch {
    return false
  }
}

/**
 * Returns the function that saves a form's changes in order. The API has no transactions, so a refusal is undone step
 * by step. Put first what is harmless without the rest: after a lost response nothing is undone, because that request
 * may still take effect.
 * @param {{ release: () => void }} [naming] Its name is released if nothing has been saved under it.
 * @returns {(...changes: Change[]) => Promise<void>}
 */
export function useSaving(naming) {
  /** @type {Map<string, string>} By path, the state that has been shown as a conflict. */
  const shown = new Map()
  /** @type {Map<string, Entry>} By path, what an unfinished try may have stored. That is no conflict. */
  const leftovers = new Map()

  return async (...changes) => {
    const steps = await Promise.all(changes.map(withCurrent))
    const stale = steps.filter(({ path, previous, current }) =>
      !leftovers.has(path) && textOf(current) !== (shown.get(path) ?? textOf(previous)))
    for (const { path, current } of stale) shown.set(path, textOf(current))
    if (stale.length) throw conflict(stale[0].previous, stale[0].current)

    for (const [index, { path, wanted, previous, current, rename }] of steps.entries()) {
      const earlier = [previous, leftovers.get(path) ?? previous]
      try {
        await request('PUT', path, previous && current ? merged(current, wanted, earlier) : wanted)
      } catch (error) {
        if (error.status < 500 && await undoAll(steps.slice(0, index))) {
          if (!leftovers.size) naming?.release()
          throw Object.assign(error, { field: rename?.(error.field ?? '') ?? error.field })
        }

        for (const step of steps.slice(0, index + 1)) leftovers.set(step.path, step.wanted)
        throw steps.length > 1 ? new Error(`${error.message} ${UNFINISHED}`) : error
      }
    }
    shown.clear()
    leftovers.clear()
  }
}

/**
 * The draft of settings that the event stream keeps current. A field follows them until the user edits it.
 * @param {() => Entry} stored Returns plain values.
 * @param {(changed: Entry) => Promise<any>} patch Saves the edited fields.
 */
export function usePatching(stored, patch) {
  const base = stored()
  const draft = reactive({ ...base })
  const fields = Object.keys(base)
  const isEdited = field => draft[field] !== base[field]
  const follow = field => { draft[field] = base[field] = stored()[field] }
  watch(stored, () => fields.filter(field => !isEdited(field)).forEach(follow))

  async function save() {
    const edited = fields.filter(isEdited)
    if (edited.some(field => ![base[field], draft[field]].includes(stored()[field]))) {
      Object.assign(base, stored())
      throw conflict(base, base)
    }

    if (edited.length) await patch(Object.fromEntries(edited.map(field => [field, draft[field]])))
    fields.forEach(follow)
  }
  return { draft, save }
}
