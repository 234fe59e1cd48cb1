// Texts for people. Times are in the browser's time zone.
import { now } from './api.js'
import { isColour, isThermostat, meaningOf } from './traits.js'

export const [MINUTE, HOUR, DAY] = [60_000, 3_600_000, 86_400_000]

export const count = (number, noun) => `${number.toLocaleString('en')} ${noun}${number === 1 ? '' : 's'}`

export const TIME_UNITS = Object.entries({ second: 1000, minute: MINUTE, hour: HOUR, day: DAY })
  .map(([name, length]) => ({ name, length }))
// The largest unit in which a duration is whole. An empty field begins with minutes.
export const unitOf = duration => TIME_UNITS.findLast(it => (duration || MINUTE) % it.length === 0) ?? TIME_UNITS[0]
export const durationText = duration => count(duration / unitOf(duration).length, unitOf(duration).name)

// The API's name `hall-light` is “Hall light” for people.
export const titleOf = name => (name.replace(/[-_]+/g, ' ').trim() || name).replace(/^./, first => first.toUpperCase())
/** @param {{ name: string, title?: string }} entry A rule, a scene, a channel or a virtual point. */
export const entryTitle = entry => entry.title || titleOf(entry.name)
export const nameOf = title => title.normalize('NFKD').toLowerCase().replaceAll('ß', 'ss').replace(/[\p{M}'’]/gu, '')
  .replace(/[^a-z0-9]+/g, '-').replace(/^-|-$/g, '')

export function ago(at) {
  const age = now.value - at
  if (age < 5000) return 'just now'
  if (age < MINUTE) return `${Math.floor(age / 1000)} s ago`
  if (age < HOUR) return `${Math.floor(age / MINUTE)} min ago`
  return age < 2 * DAY ? `${Math.floor(age / HOUR)} h ago` : `${Math.floor(age / DAY)} days ago`
}

const dateFormat = options => new Intl.DateTimeFormat(undefined, options).format
const [DATE, TIME] = [{ month: 'short', day: 'numeric' }, { hour: 'numeric', minute: '2-digit' }]
export const day = dateFormat(DATE)
// The steps of a year's chart are days of UTC.
export const date = dateFormat({ ...DATE, year: 'numeric', timeZone: 'UTC' })
export const monthName = month => dateFormat({ month: 'short', timeZone: 'UTC' })(Date.UTC(2000, month - 1))
export const clock = dateFormat(TIME)
export const moment = dateFormat({ ...DATE, ...TIME })
export const exactMoment = dateFormat({ ...DATE, ...TIME, second: '2-digit' })

const fixed = new Intl.NumberFormat(undefined, { maximumFractionDigits: 3 }).format
export const numberText = number =>
  number && (Math.abs(number) >= 1e12 || Math.abs(number) < 0.001) ? number.toExponential(2) : fixed(number)

export const COLOURS = new Map([
  ['#ffffff', 'White'], ['#ffff00', 'Yellow'], ['#ff8000', 'Orange'], ['#ff0000', 'Red'], ['#ff0080', 'Pink'],
  ['#8000ff', 'Purple'], ['#0000ff', 'Blue'], ['#00ffff', 'Turquoise'], ['#00ff00', 'Green'],
])

const [OPENING, UPDATE] = [['Closed', 'Open'], ['Up to date', 'Update available']]
const COMPONENT_WORDS = new Map(Object.entries({
  lock: ['Unlocked', 'Locked'], valve: OPENING, update: UPDATE, binary_sensor: ['No', 'Yes'],
}))
const CLASS_WORDS = new Map(Object.entries({
  door: OPENING, garage_door: OPENING, window: OPENING, opening: OPENING, update: UPDATE,
  moisture: ['Dry', 'Leak'], smoke: ['No smoke', 'Smoke'], gas: ['No gas', 'Gas'],
  carbon_monoxide: ['Clear', 'Carbon monoxide'], safety: ['Safe', 'Unsafe'], problem: ['OK', 'Problem'],
  tamper: ['OK', 'Tampered'], jammed: ['No', 'Jammed'], heat: ['Normal', 'Hot'], cold: ['Normal', 'Cold'],
  motion: ['No motion', 'Motion'], occupancy: ['Clear', 'Occupied'], presence: ['Away', 'Present'],
  moving: ['Still', 'Moving'], vibration: ['Still', 'Vibration'], sound: ['Quiet', 'Sound'], light: ['Dark', 'Light'],
  battery: ['OK', 'Low'], battery_charging: ['Not charging', 'Charging'], connectivity: ['Disconnected', 'Connected'],
  plug: ['Unplugged', 'Plugged in'], power: ['No power', 'Power'], running: ['Not running', 'Running'],
  // A sensor of this class is on while the lock is open.
  lock: ['Locked', 'Unlocked'],
}))

// The words for false and true. The class of a valve names what flows through it.
export function boolWords(point) {
  const isSensor = point && !point.writable && point.component !== 'valve'
  return (isSensor && CLASS_WORDS.get(meaningOf(point))) || COMPONENT_WORDS.get(point?.component) || ['Off', 'On']
}

const THERMOSTAT_ACTIONS = new Map(Object.entries({
  idle: 'Warm enough', window: 'Window open', lost: 'Thermometer lost', paused: 'Turned off by hand',
  guarded: 'Kept off by a guard',
}))

const shorten = unit => unit.replace(/^(.{16}).+/su, '$1…')

// The point is undefined if it no longer exists.
export function valueText(point, value) {
  if (value === null || value === undefined) return 'Unknown'
  if (typeof value === 'boolean') return point?.type === 'event' ? 'Triggered' : boolWords(point)[Number(value)]
  if (point?.class === 'position' && (value === 0 || value === 100)) return OPENING[value / 100]
  if (typeof value === 'number') return numberText(value) + (point?.unit ? `\u00a0${shorten(point.unit)}` : '')
  if (value === '') return '(empty)'
  if (isColour(point)) return COLOURS.get(value) ?? value
  if (point?.device && isThermostat(point) && THERMOSTAT_ACTIONS.has(value)) return THERMOSTAT_ACTIONS.get(value)
  const isKeyword = point?.type === 'action' || ['climate', 'cover', 'valve', 'fan'].includes(point?.component)
  return isKeyword && /^[a-z_]+$/.test(value) ? titleOf(value) : value
}

// A cover's safe value is its action, which stands for the state that it leads to.
export const safeValueText = (point, value) => value === 'close' ? 'Closed' : valueText(point, value)

export function alertText(point) {
  const text = valueText(point, point.value)
  if (point.alert === 'battery') return `Battery ${point.type === 'number' ? text : 'low'}`
  return ['problem', 'safety'].includes(meaningOf(point)) && point.name !== text ? `${text}: ${point.name}` : text
}

// Returns a test of whether a text in lower case has all words of a search.
export function matcher(search) {
  const words = search.toLowerCase().split(/\s+/)
  return text => words.every(word => text.includes(word))
}

export const deviceLink = id => `#/devices/${encodeURIComponent(id)}`
