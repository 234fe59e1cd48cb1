// A rule as its form holds it, and the way from and to the API's JSON. A clause has the fields of all its kinds.
import { canConfirm, isColour, isThermometer, isVirtual, optionsOf } from './traits.js'

/**
 * @typedef {import('./traits.js').Point} Point
 * @typedef {(device: string, point: string) => Point | undefined} FindPoint
 * @typedef {{ key: number, kind: string, prefers?: (point: Point) => boolean, device: string, point: string,
 *   test: string, value: any, isLost: boolean, duration: number, members: Condition[], at: string, direction: number,
 *   offset: number, after: string, before: string, days: string[], months: number[], alarm: string }} Condition
 * @typedef {ReturnType<typeof actionDraft>} Action
 * @typedef {object} Draft
 * @property {string} [title]
 * @property {Condition[]} triggers
 * @property {Condition[]} conditions
 * @property {Action[]} actions
 * @property {?boolean} keep Null until it is chosen.
 * @property {boolean} restore
 * @property {number} linger
 * @property {boolean} priority
 * @property {Condition} until The time at which a rule that begins at a time of day restores.
 * @property {number} [interval] The shortest time between runs. Undefined stands for the API's default.
 * @property {boolean} paused
 * @property {any} [safe] Undefined leaves the safe value to the module.
 */

export const INTERVAL_DEFAULT = 1000
export const DAYS = ['mon', 'tue', 'wed', 'thu', 'fri', 'sat', 'sun']
export const MONTHS = Array.from({ length: 12 }, (_, index) => index + 1)
const KEPT_COMPONENTS = ['switch', 'light', 'climate', 'water_heater', 'fan', 'humidifier', 'valve']
// Some devices describe these as switches.
const MOVING = /(^|[^a-z])(lock|gate|door)([^a-z]|$)/i

let keys = 0

export const testOf = condition => ['above', 'below', 'is'].find(test => test in condition)
export const actionsOf = rule => [rule.then].flat()
/** @param {string} [time] */
export const isSolar = time => time === 'sunrise' || time === 'sunset'

/** @param {Record<string, any>} json */
function conditionKind(json) {
  if (json.any) return 'any'
  if ('lost' in json) return 'lost'
  if (json.changes) return 'changes'
  if (json.alarm) return 'alarm'
  if (json.at) return 'moment'
  return json.after || json.before || json.days || json.months ? 'window' : 'point'
}

/** @param {Record<string, any>} json A condition of the API, or a part of one. @returns {Condition} */
export function conditionDraft(json = {}) {
  const { device = '', point = '', at = '07:00', offset = 0, days = DAYS, months = MONTHS, prefers } = json
  const kind = conditionKind(json)
  const { after = '', before = '' } = kind === 'window' ? json : { after: '18:00', before: '23:00' }
  const test = testOf(json) ?? 'is'
  return {
    key: keys++, kind, prefers, device, point, test, value: json[test], duration: json.for ?? 0,
    isLost: json.lost ?? true, members: (json.any ?? []).map(conditionDraft), alarm: json.alarm ?? 'smoke',
    at, direction: Math.sign(offset), offset: Math.abs(offset), after, before, days: [...days], months: [...months],
  }
}

/** @param {Record<string, any>} json An action of the API, or a part of one. */
export function actionDraft(json = {}) {
  const { device = '', point = '', scene = '', notify = '', channel = '', step = 10, prefers, suggest } = json
  const kind = ['scene', 'notify', 'step', 'from'].find(it => it in json) ?? 'set'
  return {
    key: keys++, kind, prefers, suggest, device, point, value: json.toggle ? null : json.value, scene, notify, channel,
    direction: step < 0 ? -1 : 1, amount: Math.abs(step), from: { device: '', point: '', ...json.from },
  }
}

/** @returns {Draft} */
export function ruleDraft(rule) {
  return {
    title: rule.title,
    triggers: [rule.when].flat().map(conditionDraft),
    conditions: (rule.if ?? []).map(conditionDraft),
    actions: actionsOf(rule).map(actionDraft),
    keep: Boolean(rule.keep),
    restore: Boolean(rule.restore),
    linger: rule.linger ?? 0,
    priority: Boolean(rule.priority),
    until: conditionDraft({ at: '23:00' }),
    interval: rule.min_interval,
    paused: Boolean(rule.paused),
    safe: rule.safe,
  }
}

/** @param {Condition} condition @returns {Record<string, any>} */
export function conditionJson(condition) {
  const { kind, device, point, test, value, duration, at, direction, offset, after, before, days, months } = condition
  const held = duration ? { for: duration } : {}
  if (kind === 'point') return { device, point, [test]: value, ...held }
  if (kind === 'lost') return { device, point, lost: condition.isLost, ...held }
  if (kind === 'changes') return { device, point, changes: true }
  if (kind === 'alarm') return { alarm: condition.alarm }
  if (kind === 'any') return { any: condition.members.map(conditionJson), ...held }

  const times = kind === 'moment'
    ? { at, ...(direction * offset && { offset: direction * offset }) }
    : { ...(after && { after }), ...(before && { before }), ...(months.length < MONTHS.length && { months }) }
  const needsDays = days.length < DAYS.length || !Object.keys(times).length
  return { ...times, ...(needsDays && { days: DAYS.filter(day => days.includes(day)) }) }
}

/** @param {Action} action */
export function actionJson({ kind, device, point, value, scene, notify, channel, direction, amount, from }) {
  if (kind === 'from') return { device, point, from: { ...from } }
  if (kind === 'step') return { device, point, step: direction * amount }
  if (kind === 'scene') return { scene }
  if (kind === 'notify') return { notify, ...(channel && { channel }) }
  return value === null ? { device, point, toggle: true } : { device, point, value }
}

/** @param {any} clause A condition or an action. @param {FindPoint} find @returns {boolean} */
export function isComplete(clause, find) {
  const point = find(clause.device, clause.point)
  switch (clause.kind) {
    case 'any': return clause.members.every(member => isComplete(member, find))
    case 'lost': case 'changes': return Boolean(point)
    case 'step': return Boolean(point && clause.amount)
    case 'from': return Boolean(point && clause.from.device)
    case 'point': case 'set': return Boolean(point) && (point.type !== 'number' || typeof clause.value === 'number')
    default: return clause[clause.kind] !== ''
  }
}

/** Returns the times of day that conditions name. @param {Condition[]} conditions @returns {string[]} */
export const timesOf = conditions => conditions.flatMap(({ kind, at, after, before, members }) =>
  ({ moment: [at], window: [after, before], any: timesOf(members) })[kind] ?? [])

/**
 * Returns the actions that set points, with each scene replaced by its values.
 * @param {Action[]} actions @param {{ name: string, set: any[] }[]} scenes @returns {any[]}
 */
export const targetsOf = (actions, scenes) => actions.filter(action => action.kind !== 'notify')
  .flatMap(action => action.kind === 'scene' ? scenes.find(it => it.name === action.scene)?.set ?? [] : [action])

/** Tells whether a condition is a state, not an instant. @param {Condition} condition @param {FindPoint} find */
function lasts({ kind, device, point, members }, find) {
  if (kind === 'any') return members.every(member => lasts(member, find))
  return kind === 'point' ? find(device, point)?.type !== 'event' : kind !== 'moment' && kind !== 'changes'
}

/**
 * Returns the draft with a trigger that can be kept, if there is one of the same meaning: two moments become a period,
 * and several tests become one `any`. A period has no offsets, and the members of an `any` have no durations.
 * @param {Draft} draft @returns {Draft}
 */
function lasting(draft) {
  const { triggers, triggers: [first], restore, until } = draft
  if (triggers.length > 1) {
    const durationOf = it => it.kind === 'window' ? 0 : it.duration
    if (triggers.some(it => it.kind === 'moment' || durationOf(it) !== durationOf(first))) return draft

    const members = triggers.flatMap(it => it.kind === 'any' ? it.members : [{ ...it, duration: 0 }])
    return { ...draft, triggers: [{ ...first, kind: 'any', members, duration: durationOf(first) }] }
  }

  if (first.kind !== 'moment' || !restore || first.direction || until.direction) return draft
  return { ...draft, triggers: [{ ...first, kind: 'window', after: first.at, before: until.at, months: MONTHS }] }
}

/** Tells whether a condition is an alarm or a limit of temperature. @param {Condition} it @param {FindPoint} find */
function isDanger({ kind, test, device, point, value, members }, find) {
  if (kind === 'any') return members.every(member => isDanger(member, find))
  const sensor = kind === 'point' && find(device, point)
  return Boolean(sensor) && (test === 'is' ? value === true && Boolean(sensor.alarm) : isThermometer(sensor))
}

/**
 * Tells whether the API allows `keep`, and whether it is the default: a lock or a cover must not move unexpectedly.
 * A protective rule turns off or closes at a danger, and the module keeps trying that in any case.
 * @param {Draft} draft @param {{ name: string, set: any[] }[]} scenes @param {FindPoint} find
 */
export function keeping(draft, scenes, find) {
  const { triggers, actions } = lasting(draft)
  const targets = targetsOf(actions, scenes)
  const points = targets.map(it => find(it.device, it.point)).filter(Boolean)
  const hasGoals = targets.every(it => it.value !== null && (it.kind ?? 'set') === 'set')
  const isAllowed = triggers.length === 1 && lasts(triggers[0], find) && hasGoals && points.every(canConfirm)
  const isHarmless = points.every(({ component, device, id, name }) => isVirtual(device) ||
    (KEPT_COMPONENTS.includes(component) && !(component === 'switch' && MOVING.test(`${id} ${name}`))))
  // Keeping would merge several triggers into one, so it is not their default.
  const isDefault = isHarmless && points.length > 0 && draft.triggers.length === 1

  const isProtective = isHarmless && points.length > 0 && triggers.every(it => isDanger(it, find)) &&
    targets.every(it => [false, 'off'].includes(it.value)) &&
    points.every(point => !['light', 'fan'].includes(point.component) && !isVirtual(point.device))
  return { isAllowed, isHarmless, isDefault, isProtective }
}

/** @param {Draft} draft @param {boolean} keep */
export function ruleJson(draft, keep) {
  const { title, triggers, conditions, actions, restore, linger, priority, interval, safe, paused } =
    keep ? lasting(draft) : draft
  return {
    ...(title && { title }),
    when: triggers.length === 1 ? conditionJson(triggers[0]) : triggers.map(conditionJson),
    ...(conditions.length && { if: conditions.map(conditionJson) }),
    // biome-ignore lint/suspicious/noThenProperty: the API's name, and never a function
    then: actions.length === 1 ? actionJson(actions[0]) : actions.map(actionJson),
    ...(keep && { keep }),
    ...(keep && restore && { restore, ...(linger && { linger }), ...(priority && { priority }) }),
    ...(!keep && interval !== undefined && { min_interval: interval }),
    ...(safe !== undefined && { safe }),
    ...(paused && { paused }),
  }
}

/** Returns a text that is equal for rules of the API that differ only in their names. */
export const ruleText = rule => JSON.stringify(ruleJson(ruleDraft(rule), Boolean(rule.keep)))

/** @param {Point} point */
export const firstValue = point =>
  ['bool', 'event'].includes(point.type) || (isColour(point) ? '#ff8000' : optionsOf(point)[0] ?? '')

/** Gives a condition another point, and keeps what still fits. @param {Condition} condition @param {Point} point */
export function watchPoint(condition, point) {
  const isNumber = point.type === 'number'
  const fits = isNumber ? condition.test !== 'is' : point.type === 'bool' && typeof condition.value === 'boolean'
  if (!fits) Object.assign(condition, { test: isNumber ? 'above' : 'is', value: firstValue(point) })
  Object.assign(condition, { device: point.device, point: point.id }, point.type === 'event' && { duration: 0 })
}

/** Gives an action another point, and keeps what still fits. @param {Action} action @param {Point} point */
export function setPoint(action, point) {
  const fits = point.type === 'bool' && (action.value === null ? canConfirm(point) : typeof action.value === 'boolean')
  if (!fits) action.value = action.suggest?.(point) ?? firstValue(point)
  Object.assign(action, { device: point.device, point: point.id })
}
