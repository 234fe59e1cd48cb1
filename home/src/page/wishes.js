// Starting points for rules. `prefers` tells which points a form suggests.
import { DAYS, ruleDraft } from './drafts.js'
import { APPLIANCE, DIMMER, LIMITS } from './recipes.js'
import { MINUTE } from './texts.js'
import { PRESENCE, isColour, isSetPoint, isWindow, meaningOf } from './traits.js'

/**
 * @typedef {import('./traits.js').Point} Point
 * @typedef {object} Wish Its clauses are parts of the API's JSON.
 * @property {string} id
 * @property {string} title
 * @property {string} text
 * @property {string} [href] Leads to the form of something that is no rule.
 * @property {import('./recipes.js').Recipe} [recipe] Has a form of its own, and needs no clauses.
 * @property {number[]} [limits] For the recipe with two limits.
 * @property {import('./virtual-form.js').Preset & { text: string }} [subject] The virtual point that `when` tests.
 * @property {Record<string, any>} [when]
 * @property {Record<string, any>} [condition]
 * @property {Record<string, any>} [action]
 * @property {{ restore?: boolean, linger?: number, priority?: boolean }} [options]
 */

/** @param {string} type @param {string[]} classes @returns {(point: Point) => boolean} */
const sensor = (type, ...classes) => point => point.type === type && !point.category &&
  classes.includes(meaningOf(point))
/** @param {string} component @returns {(point: Point) => boolean} */
const onOff = component => point => point.type === 'bool' && !point.category && point.component === component

const RARE_PRESS = /double|triple|quad|many|hold|long|release/
const press = { prefers: point => point.type === 'event' && !RARE_PRESS.test(point.id) }
const lightOn = { value: true, prefers: onOff('light') }

/** Returns the value that stops a heater: off, or a set-point that only keeps frost away. @param {Point} point */
function heatingOff(point) {
  if (isSetPoint(point)) return point.min ?? (point.unit === '°F' ? 45 : 7)
  return point.type === 'bool' ? false : point.options?.find(option => option === 'off')
}

/** @type {Wish[]} */
export const WISHES = [
  {
    id: 'button', title: 'Button', text: 'Each press turns a lamp on or off.',
    when: press, action: { toggle: true, prefers: onOff('light') },
  },
  {
    id: 'dimmer', title: 'Dimmer', text: 'Two buttons of a remote make a lamp brighter and darker.',
    recipe: DIMMER,
  },
  {
    id: 'motion', title: 'Motion light', text: 'On when someone comes in the dark, and off a while later.',
    when: { is: true, prefers: sensor('bool', ...PRESENCE) }, action: lightOn,
    options: { restore: true, linger: 5 * MINUTE },
    condition: { after: 'sunset', before: 'sunrise', below: 20, prefers: sensor('number', 'illuminance') },
  },
  {
    id: 'thermostat', title: 'Thermostat', text: 'Heaters keep a room warm, with a dial and a plan for the week.',
    href: '#/thermostats/new',
  },
  {
    id: 'guard', title: 'Guard', text: 'Water stays closed during a leak, or a heater never runs for too long.',
    href: '#/safety/new',
  },
  {
    id: 'window', title: 'Open window', text: 'The heating is off while any window of a room is open.',
    options: { restore: true, priority: true },
    when: { any: [{ is: true, prefers: isWindow }], prefers: isWindow },
    action: { value: false, prefers: point => isSetPoint(point) || onOff('switch')(point), suggest: heatingOff },
  },
  {
    id: 'fan', title: 'Humidity fan', text: 'A fan runs while one room is more humid than another.',
    subject: {
      text: 'First choose the two sensors. Their difference becomes a value of its own, with a chart.',
      title: 'Humidity difference', kinds: ['difference'], prefers: sensor('number', 'humidity'),
      legends: ['The humid room', 'Compared with'],
    },
    recipe: LIMITS, limits: [10, 5],
  },
  {
    id: 'limits', title: 'Two limits', text: 'A pump, a cooler or a humidifier goes on at one, and off at the other.',
    recipe: LIMITS,
  },
  {
    id: 'mode', title: 'Follow a mode', text: 'Devices change while you are away, and return afterwards.',
    options: { restore: true },
    subject: {
      text: 'First choose the switch or mode to follow. It stands among your devices, where everyone can set it.',
      title: 'Away', kinds: ['switch', 'mode'],
    },
    when: { is: true }, action: { value: false, prefers: onOff('light') },
  },
  {
    id: 'mirror', title: 'Follow a value', text: 'One device takes over the value of another.',
    when: { changes: true }, action: { from: {} },
  },
  {
    id: 'appliance', title: 'Appliance finished', text: 'One message when the washer has run and gone idle.',
    recipe: APPLIANCE,
  },
  {
    id: 'schedule', title: 'Schedule', text: 'At a time of day, on the days that you choose.',
    when: { at: '07:00', days: DAYS.slice(0, 5) }, action: { value: true },
  },
  { id: 'sunset', title: 'Sunset', text: 'A lamp goes on as the sun sets.', when: { at: 'sunset' }, action: lightOn },
  {
    id: 'scene', title: 'Scene button', text: 'One press sets several devices.',
    when: press, action: { scene: '' },
  },
  {
    id: 'colour', title: 'Colour', text: 'A lamp changes its colour when something happens.',
    when: {}, action: { prefers: isColour },
  },
  {
    id: 'leak', title: 'Leak message', text: 'Your own message when a sensor finds water.',
    when: { is: true, prefers: sensor('bool', 'moisture') }, action: { notify: 'Water is leaking.' },
  },
  {
    id: 'battery', title: 'Low battery', text: 'A reminder at the level that you choose.',
    when: { below: 25, prefers: point => point.class === 'battery' }, action: { notify: 'Replace the battery.' },
  },
  { id: 'own', title: 'My own rule', text: 'Start with an empty form.', when: {}, action: {} },
]

/** Returns the trigger of a wish, on its virtual point if it has one. @param {Wish} wish @param {Point} [subject] */
function triggerOf({ when }, subject) {
  if (!subject) return when
  // The first choice of a mode is its ordinary state, in which nothing needs to change.
  const choice = subject.options?.length ? { is: subject.options[1] ?? subject.options[0] } : {}
  return { ...when, ...choice, device: subject.device, point: subject.id }
}

/** @param {Wish} wish @param {Point} [subject] @returns {import('./drafts.js').Draft} */
export function wishDraft(wish, subject) {
  const { condition, action, options } = wish
  // biome-ignore lint/suspicious/noThenProperty: the API's name, and never a function
  const rule = { when: triggerOf(wish, subject), if: condition && [condition], then: action, ...options }
  return { ...ruleDraft(rule), keep: null }
}
