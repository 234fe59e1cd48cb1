// Saves a form that takes several requests. The API has no transactions, so a refusal is undone step by step.
import { request } from './api.js'

/**
 * A change that can be repeated without harm. `rename` turns the field in the server's error into that of the form.
 * @typedef {{ apply: () => Promise<any>, undo: () => Promise<any>, rename?: (field: string) => string }} Step
 */

const UNFINISHED = 'A part of this may have been saved. Save again to complete it.'

/** Deletes an entry, which an earlier try may have deleted already. @param {string} path */
export const removeEntry = path => request('DELETE', path).catch(error => {
  if (error.status !== 404) throw error
})

/**
 * Returns the step that replaces an entry of the settings. Either state may be undefined, which means no entry.
 * @param {string} path @param {?object} wanted @param {?object} [previous] @returns {Step}
 */
export function replacing(path, wanted, previous) {
  const write = entry => entry ? request('PUT', path, entry) : removeEntry(path)
  return { apply: () => write(wanted), undo: () => write(previous) }
}

/** Returns whether all steps could be undone. @param {Step[]} steps */
async function undoAll(steps) {
  try {
    for (const step of steps.toReversed()) await step.undo()
    return true
  } catch {
    return false
  }
}

/**
 * Returns the function that applies a form's steps in order. Put first what is harmless without the rest: after a lost
 * response nothing is undone, because that request may still take effect.
 * @param {{ release: () => void }} naming Its name is released if nothing has been saved under it.
 * @returns {(steps: Step[]) => Promise<void>}
 */
export function useSteps(naming) {
  let mayHaveLeftovers = false

  return async steps => {
    for (const [index, step] of steps.entries()) {
      try {
        await step.apply()
      } catch (error) {
        if (error.status < 500 && await undoAll(steps.slice(0, index))) {
          if (!mayHaveLeftovers) naming.release()
          throw Object.assign(error, { field: step.rename?.(error.field ?? '') ?? error.field })
        }

        mayHaveLeftovers = true
        throw steps.length > 1 ? new Error(`${error.message} ${UNFINISHED}`) : error
      }
    }
  }
}
