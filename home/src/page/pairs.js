// A rule that switches back is several rules of the API: NAME, NAME-end, and NAME-end-2 and so on for its periods
// and for a lost sensor.
import { DAYS, conditionDraft, isSolar, ruleDraft, ruleJson, ruleText } from './drafts.js'
import { recognise } from './recipes.js'

/**
 * @typedef {import('./drafts.js').Draft} Draft
 * @typedef {import('./drafts.js').Condition} Condition
 */

const [MIDNIGHT, NOON] = ['00:00', '12:00']

/** @param {string} name @param {number} index */
export const partName = (name, index) => [name, `${name}-end`][index] ?? `${name}-end-${index}`

/** Agrees with `Window::ends_next_day` of the server. @param {string} start @param {string} end */
function endsNextDay(start, end) {
  if (isSolar(end)) return end === 'sunrise' && (isSolar(start) ? start === 'sunset' : start >= NOON)
  return isSolar(start) ? end < (start === 'sunset' ? NOON : '03:00') : end <= start
}

/** Friday's night ends on Saturday. @param {string} start @param {string} end @param {string[]} days */
const endDays = (start, end, days) =>
  endsNextDay(start, end) ? days.map(day => DAYS[(DAYS.indexOf(day) + 1) % DAYS.length]) : days

/** Returns the period that follows one, unless that never ends. @param {Condition} period @returns {Condition[]} */
function following({ after, before, days }) {
  const [start, end] = [after || MIDNIGHT, before || MIDNIGHT]
  const otherDays = DAYS.filter(day => !days.includes(day))
  if (start === end) return otherDays.length ? [conditionDraft({ days: otherDays })] : []
  // The API reads “from 23:00 until sunset” as one day's, which is empty. Such a period ends earlier instead.
  const reachesStart = endsNextDay(start, end) !== endsNextDay(end, start)
  const until = reachesStart ? start : start === 'sunset' && end !== NOON ? NOON : ''
  return [conditionDraft({ after: end, before: until, days: endDays(start, end, days) })]
}

/** @param {import('./drafts.js').Action} action */
const isSwitching = action => action.kind === 'set' && typeof action.value === 'boolean'

/** @param {Draft} draft @param {import('./drafts.js').FindPoint} find */
export function canSwitchBack({ when, orWhen, actions }, find) {
  if (orWhen.length || when.kind === 'any' || when.kind === 'lost') return false
  const isState = typeof when.value === 'boolean' && find(when.device, when.point)?.type !== 'event'
  return actions.some(isSwitching) && (when.kind !== 'point' || when.test !== 'is' || isState)
}

/** Tells whether a rule begins above or below a limit, as a thermostat does. @param {Draft} draft */
export const hasLimit = ({ when }) => when.kind === 'point' && when.test !== 'is'

/** @param {Draft} draft @param {boolean} value */
export const switchesAllTo = (draft, value) => draft.actions.filter(isSwitching).every(it => it.value === value)

/** A lost sensor may only ever turn things off, so one of the limits must turn all off. @param {Draft} draft */
export const canFailSafely = draft =>
  Boolean(draft.back) && hasLimit(draft) && (switchesAllTo(draft, true) || switchesAllTo(draft, false))

/**
 * Returns the draft with a trigger that can be kept, if there is one of the same meaning: two moments become a period,
 * and several tests become one `any`. A period has no offsets, and the members of an `any` have no durations.
 * @param {Draft} draft @returns {Draft}
 */
export function lasting(draft) {
  const { when, orWhen } = draft
  if (orWhen.length) {
    const triggers = [when, ...orWhen]
    const durationOf = it => it.kind === 'window' ? 0 : it.duration
    if (triggers.some(it => it.kind === 'moment' || durationOf(it) !== durationOf(when))) return draft

    const members = triggers.flatMap(it => it.kind === 'any' ? it.members : [{ ...it, duration: 0 }])
    return { ...draft, when: { ...when, kind: 'any', members, duration: durationOf(when) }, orWhen: [] }
  }

  const end = draft.restore ? draft.until : draft.back
  if (when.kind !== 'moment' || !end || when.direction || end.direction) return draft
  return { ...draft, when: { ...when, kind: 'window', after: when.at, before: end.at } }
}

/** Returns the conditions at which a rule switches back. @param {Draft} draft @returns {Condition[]} */
export function endsOf({ when, conditions, back }) {
  const { kind, device, point, test, value } = when
  if (!back) return []
  if (kind === 'window') return following(when)
  if (kind === 'moment') return [{ ...back, kind, days: endDays(when.at, back.at, when.days) }]
  if (test === 'is') return [{ ...back, kind, device, point, test, value: !value }]
  // A room may never get warm, so a thermostat also goes off at the end of its period.
  const periods = conditions.filter(it => it.kind === 'window').flatMap(following)
  return [{ ...back, kind, device, point, test: test === 'above' ? 'below' : 'above' }, ...periods]
}

/**
 * Returns a draft for each rule of the API. The ends have no further conditions: a lamp must go off although it lights
 * the room.
 * @param {Draft} draft @param {boolean} keep @returns {Draft[]}
 */
export function partsOf(draft, keep) {
  const first = keep ? lasting(draft) : draft
  const actions = draft.actions.filter(isSwitching).map(action => ({ ...action, value: !action.value }))
  const [end, ...periods] = endsOf(first).map(when => ({ ...first, when, conditions: [], actions }))
  if (!end) return [first]
  if (!draft.failsSafely || !canFailSafely(draft)) return [first, end, ...periods]

  const { device, point } = first.when
  const lost = isLost => conditionDraft({ device, point, lost: isLost })
  // This condition makes a rule that turns on begin again when the sensor returns, and the room is still cold.
  const unlessLost = part => ({ ...part, conditions: [...part.conditions, lost(false)] })

  if (switchesAllTo(draft, false)) {
    // The loss gets a rule of its own, because the first one's conditions and messages are not meant for it.
    const onLoss = { ...end, when: lost(true), actions: draft.actions.filter(isSwitching) }
    return [first, ...[end, ...periods].map(unlessLost), onLoss]
  }

  const members = [{ ...end.when, duration: 0 }, lost(true)]
  return [unlessLost(first), { ...end, when: { ...end.when, kind: 'any', members } }, ...periods]
}

/** @param {any[]} parts Rules of the API that belong together. @returns {Draft} */
export function joinedDraft([rule, end]) {
  const draft = ruleDraft(rule)
  if (!end) return draft

  const { when: back, conditions } = ruleDraft(end)
  if (back.kind !== 'any') return { ...draft, back, failsSafely: conditions.some(it => it.kind === 'lost') }

  const limit = { ...back.members[0], duration: back.duration }
  return { ...draft, conditions: draft.conditions.slice(0, -1), back: limit, failsSafely: true }
}

/**
 * Returns the rules that begin with this one and switch it back, or else only the rule itself.
 * @param {any} rule @param {(name: string) => any} findRule @param {import('./drafts.js').FindPoint} find
 */
function pairOf(rule, findRule, find) {
  const draft = joinedDraft([rule, findRule(partName(rule.name, 1))])
  if (draft.restore || !canSwitchBack(draft, find)) return [rule]

  const wanted = partsOf(draft, draft.keep).map(part => JSON.stringify(ruleJson(part, draft.keep)))
  const parts = wanted.map((_, index) => findRule(partName(rule.name, index)))
  return parts.every((part, index) => part && ruleText(part) === wanted[index]) ? parts : [rule]
}

/** @typedef {{ parts: any[], recipe?: import('./recipes.js').Recipe }} Group */

/**
 * Groups rules that are exactly what a form would write. Any other rule stands alone, so that editing loses nothing.
 * @param {any[]} rules @param {import('./drafts.js').FindPoint} find @returns {Group[]}
 */
export function grouped(rules, find) {
  const rest = new Map(rules.map(rule => [rule.name, rule]))
  const findRule = name => rest.get(name)

  return [...rest.keys()].sort().flatMap(name => {
    const rule = findRule(name)
    if (!rule) return []

    const group = recognise(rule, findRule) ?? { parts: pairOf(rule, findRule, find) }
    for (const part of group.parts) rest.delete(part.name)
    return [group]
  })
}
