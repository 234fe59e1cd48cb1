// A rule as its form holds it, and the way from and to the API's JSON. A clause has the fields of all its kinds.
import { canConfirm, isColour, isVirtual, optionsOf } from './traits.js'

/**
 * @typedef {import('./traits.js').Point} Point
 * @typedef {(device: string, point: string) => Point | undefined} FindPoint
 * @typedef {{ key: number, kind: string, prefers?: (point: Point) => boolean, device: string, point: string,
 *   test: string, value: any, isLost: boolean, duration: number, members: Condition[], at: string, direction: number,
 *   offset: number, after: string, before: string, days: string[] }} Condition
 * @typedef {ReturnType<typeof actionDraft>} Action
 * @typedef {object} Draft
 * @property {string} [title]
 * @property {Condition} when
 * @property {Condition[]} orWhen Further triggers.
 * @property {Condition[]} conditions
 * @property {Action[]} actions
 * @property {?boolean} keep Null until it is chosen.
 * @property {boolean} restore
 * @property {number} linger
 * @property {boolean} priority
 * @property {Condition} until The time at which a rule that begins at a time of day restores.
 * @property {number} [interval] The shortest time between runs. Undefined stands for the API's default.
 * @property {boolean} paused
 * @property {?Condition} back Tells when a second rule does the opposite.
 * @property {boolean} failsSafely True if that second rule also acts when the sensor is lost.
 */

export const INTERVAL_DEFAULT = 1000
export const DAYS = ['mon', 'tue', 'wed', 'thu', 'fri', 'sat', 'sun']
const KEPT_COMPONENTS = ['switch', 'light', 'climate', 'water_heater', 'fan', 'humidifier']
// Some devices describe these as switches.
const MOVING = /(^|[^a-z])(valve|lock|gate|door)([^a-z]|$)/i

let keys = 0

export const testOf = condition => ['above', 'below', 'is'].find(test => test in condition)
export const actionsOf = rule => [rule.then].flat()
/** Returns the conditions of a rule of the API, with each `any` replaced by its members. @returns {any[]} */
export const conditionsOf = rule => [rule.when, rule.if ?? []].flat().flatMap(it => it.any ?? [it])
/** @param {string} [time] */
export const isSolar = time => time === 'sunrise' || time === 'sunset'

/** @param {Record<string, any>} json */
function conditionKind(json) {
  if (json.any) return 'any'
  if ('lost' in json) return 'lost'
  if (json.at) return 'moment'
  return json.after || json.before || json.days ? 'window' : 'point'
}

/** @param {Record<string, any>} json A condition of the API, or a part of one. @returns {Condition} */
export function conditionDraft(json = {}) {
  const { device = '', point = '', at = '07:00', offset = 0, days = DAYS, prefers } = json
  const kind = conditionKind(json)
  const { after = '', before = '' } = kind === 'window' ? json : { after: '18:00', before: '23:00' }
  const test = testOf(json) ?? 'is'
  return {
    key: keys++, kind, prefers, device, point, test, value: json[test], duration: json.for ?? 0,
    isLost: json.lost ?? true, members: (json.any ?? []).map(conditionDraft),
    at, direction: Math.sign(offset), offset: Math.abs(offset), after, before, days: [...days],
  }
}

/** @param {Record<string, any>} json An action of the API, or a part of one. */
export function actionDraft(json = {}) {
  const { device = '', point = '', scene = '', notify = '', channel = '', step = 10, prefers, suggest } = json
  const kind = ['scene', 'notify', 'step'].find(it => it in json) ?? 'set'
  return {
    key: keys++, kind, prefers, suggest, device, point, value: json.toggle ? null : json.value, scene, notify, channel,
    direction: step < 0 ? -1 : 1, amount: Math.abs(step),
  }
}

/** @returns {Draft} */
export function ruleDraft(rule) {
  const [when, ...orWhen] = [rule.when].flat().map(conditionDraft)
  return {
    title: rule.title,
    when,
    orWhen,
    conditions: (rule.if ?? []).map(conditionDraft),
    actions: actionsOf(rule).map(actionDraft),
    keep: Boolean(rule.keep),
    restore: Boolean(rule.restore),
    linger: rule.linger ?? 0,
    priority: Boolean(rule.priority),
    until: conditionDraft({ at: '23:00' }),
    interval: rule.min_interval,
    paused: Boolean(rule.paused),
    back: null,
    failsSafely: false,
  }
}

/** @param {Condition} condition @returns {Record<string, any>} */
function conditionJson(condition) {
  const { kind, device, point, test, value, duration, at, direction, offset, after, before, days } = condition
  const held = duration ? { for: duration } : {}
  if (kind === 'point') return { device, point, [test]: value, ...held }
  if (kind === 'lost') return { device, point, lost: condition.isLost, ...held }
  if (kind === 'any') return { any: condition.members.map(conditionJson), ...held }

  const times = kind === 'moment'
    ? { at, ...(direction * offset && { offset: direction * offset }) }
    : { ...(after && { after }), ...(before && { before }) }
  const needsDays = days.length < DAYS.length || !Object.keys(times).length
  return { ...times, ...(needsDays && { days: DAYS.filter(day => days.includes(day)) }) }
}

/** @param {Action} action */
export function actionJson({ kind, device, point, value, scene, notify, channel, direction, amount }) {
  if (kind === 'step') return { device, point, step: direction * amount }
  if (kind === 'scene') return { scene }
  if (kind === 'notify') return { notify, ...(channel && { channel }) }
  return value === null ? { device, point, toggle: true } : { device, point, value }
}

/** Tells whether a condition is a state, not an instant. @param {Condition} condition @param {FindPoint} find */
export function lasts({ kind, device, point, members }, find) {
  if (kind === 'any') return members.every(member => lasts(member, find))
  return kind !== 'moment' && (kind !== 'point' || find(device, point)?.type !== 'event')
}

/**
 * Tells whether the API allows `keep`, and whether it is the default: a lock or a cover must not move unexpectedly.
 * @param {Draft} draft @param {{ name: string, set: any[] }[]} scenes @param {FindPoint} find
 */
export function keeping({ when, orWhen, actions }, scenes, find) {
  const targets = actions.filter(action => action.kind !== 'notify')
    .flatMap(action => action.kind === 'scene' ? scenes.find(it => it.name === action.scene)?.set ?? [] : [action])
  const points = targets.map(it => find(it.device, it.point)).filter(Boolean)
  const hasGoals = targets.every(it => it.value !== null && it.kind !== 'step')
  const isAllowed = !orWhen.length && lasts(when, find) && hasGoals && points.every(canConfirm)
  const isHarmless = points.every(({ component, device, id, name }) => isVirtual(device) ||
    (KEPT_COMPONENTS.includes(component) && !(component === 'switch' && MOVING.test(`${id} ${name}`))))
  return { isAllowed, isHarmless, isDefault: isHarmless && points.length > 0 }
}

/** @param {Draft} draft @param {boolean} keep */
export function ruleJson(draft, keep) {
  const { title, when, orWhen, conditions, actions, restore, linger, priority, interval, paused } = draft
  return {
    ...(title && { title }),
    when: orWhen.length ? [when, ...orWhen].map(conditionJson) : conditionJson(when),
    ...(conditions.length && { if: conditions.map(conditionJson) }),
    // biome-ignore lint/suspicious/noThenProperty: the API's name, and never a function
    then: actions.length === 1 ? actionJson(actions[0]) : actions.map(actionJson),
    ...(keep && { keep }),
    ...(keep && restore && { restore, ...(linger && { linger }), ...(priority && { priority }) }),
    ...(!keep && interval !== undefined && { min_interval: interval }),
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
