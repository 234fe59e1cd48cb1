// Titles of rules, scenes and virtual points. People type a title in any language, and never see the name that the
// API uses as an id.
import { ref } from './vendor/vue.js'
import { request } from './api.js'
import { fieldError } from './forms.js'
import { entryTitle, nameOf } from './texts.js'

/** @typedef {{ name: string, title?: string }} Entry */

// Leaves room within the API's 64 characters for a number, and for the suffix of a part.
const STEM_LENGTH_MAX = 48
// A form may save several rules, whose names are that of the first with one of these suffixes.
const PART_SUFFIX = /-(end(-\d+)?|start|down)$/

/** @param {string} a @param {string} b */
const isSameTitle = (a, b) => a.toLowerCase() === b.toLowerCase()

/** Returns whether two names are, or could become, parts of one rule. @param {string} a @param {string} b */
function areRelated(a, b) {
  const stemsOf = name => [name, name.replace(PART_SUFFIX, '')]
  return stemsOf(a).some(stem => stemsOf(b).includes(stem))
}

/** @param {string} title @param {string} fallback @param {string[]} taken */
function freeName(title, fallback, taken) {
  const stem = nameOf(title).slice(0, STEM_LENGTH_MAX) || fallback
  for (let number = 1; ; number++) {
    const name = number === 1 ? stem : `${stem}_${number}`
    if (!taken.some(other => areRelated(name, other))) return name
  }
}

/**
 * Holds the title of a form's entry. `claim` returns the `name` and `title` to save it with. It returns the same name
 * until `release` is called, so that saving again after a lost response doubles nothing.
 * @param {{ noun: string, path?: string, entry?: Entry, suggestion?: string }} options `entry` is the edited one.
 */
export function useNaming({ noun, path = `${noun}s`, entry, suggestion = '' }) {
  const title = ref(entry ? entryTitle(entry) : suggestion)
  let claimed = entry?.name

  /** @param {string[]} reserved Further names to avoid. @returns {Promise<Entry>} */
  async function claim(reserved = []) {
    const wanted = title.value.trim()
    if (entry && title.value === entryTitle(entry)) return { name: entry.name, title: entry.title }
    if (!wanted) throw fieldError('title', 'write a name')

    /** @type {Entry[]} */
    const entries = await request('GET', path)
    const others = entries.filter(other => !claimed || !areRelated(other.name, claimed))
    const namesake = others.map(entryTitle).find(other => isSameTitle(other, wanted))
    if (namesake) throw fieldError('title', `there is a ${noun} “${namesake}” already: choose another name`)

    claimed ??= freeName(wanted, nameOf(noun), [...entries.map(other => other.name), ...reserved])
    return { name: claimed, title: wanted }
  }

  const release = () => { claimed = entry?.name }
  return { title, claim, release }
}
