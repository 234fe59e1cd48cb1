// Determines the purpose of a point, and the points that stand for their device. Many settings have no category, so
// names count too.

/**
 * A point of the API, with its ids.
 * @typedef {{ device: string, id: string, key: string, name: string, type: string, writable: boolean, value: any,
 *   at: ?number, available: boolean, unit?: string, min?: number, max?: number, step?: number, options?: string[],
 *   component?: string, class?: string, category?: string, counter?: string, alert?: string, reports?: boolean,
 *   alarm?: string, same_as?: string, unlisted_option?: string, hasPosition?: boolean,
 *   custom?: { name?: string, type?: string, unit?: string, silence_max?: number, alarm?: string } }} Point
 */

const ROWS_USUAL = 4
const ROWS_MAX = 8
const BATTERY_LOW = 15
const VIRTUAL_PREFIX = 'virtual:'

export const DANGERS = ['moisture', 'smoke', 'gas', 'carbon_monoxide']
export const PRESENCE = ['motion', 'occupancy', 'presence']
const DETECTORS = [...DANGERS, ...PRESENCE, 'door', 'garage_door', 'window', 'opening', 'vibration', 'safety']
// In the order of their importance.
const MEASURES = ['power', 'carbon_dioxide', 'pm25', 'moisture', 'temperature', 'humidity', 'energy', 'gas', 'water',
  'illuminance']
const ACTUATORS = ['climate', 'water_heater', 'humidifier', 'lock', 'cover', 'valve', 'fan', 'light', 'siren']
// The further points of an actuator: those for a card, and the others.
const DAILY_PARTS = ['state', 'mode', 'temperature', 'target_temperature', 'brightness', 'position', 'percentage']
const RARE_PARTS = ['color', 'color_temp', 'effect', 'tilt', 'preset', 'fan_mode', 'action', 'oscillation', 'direction']

/** @param {string} words Patterns, separated by white space. */
const anyOf = words => new RegExp(`\\b(${words.trim().split(/\s+/).join('|')})\\b`)
const ACCESSORY = anyOf('child.?lock (key|keypad|button).?lock(out)? indicator backlight (status|onboard).(led|light)')
const SETTING = anyOf(`lock led auto (en|dis)abled? mode memory behaviou?r detection protection calibrat\\w+ invert\\w*
  revers\\w+ threshold limit sensitivity delay timeout interval countdown inching offset display beep buzzer mute test
  reset restart reboot identify permit bluetooth ota (over|under).?(current|voltage|power) temperature.breaker
  detach\\w* decoupl\\w+`)
const HOUSEKEEPING = anyOf('link.?quality rssi wi.?fi ssid uptime last.seen firmware (device|chip).temperature')
const CHANNEL = '( ?l?\\d{1,3}| (left|right|center|middle|top|bottom|usb)){0,2}'
const RELAY = new RegExp(`\\b(relay|outlet|socket)${CHANNEL}(,|$)`)
const BARE_RELAY = new RegExp(`^(switch|state|power|plug|channel|output|pump|heater|valve|lamp)?${CHANNEL}$`)

export const compare = new Intl.Collator(undefined, { numeric: true }).compare

/** @param {string} text */
const spaced = text => text.toLowerCase().replace(/[_.-]+/g, ' ')
/** @param {Point} point */
const objectOf = point => spaced(point.id.slice(point.id.indexOf('.') + 1).split('@')[0])
/** The owner's name for a point does not change its role. @param {Point} point */
const wordsOf = point => `${objectOf(point)}, ${point.custom?.name ? '' : spaced(point.name)}`

/** A device's own light may well be named “TV backlight”. @param {Point} point */
export const isAccessory = point => ACCESSORY.test(wordsOf(point)) && !/^light\.(light|\d+)\b/.test(point.id)

const CLASS_OF_WORD = new Map([
  ['target', 'target_temperature'], ['target_low', 'target_temperature'], ['target_high', 'target_temperature'],
  ['current', 'temperature'], ['flood', 'moisture'], ['water_leak', 'moisture'], ['devicepower', 'battery'],
  ['battery_low', 'battery'],
])
const CLASS_OF_UNIT = new Map([
  ['°C', 'temperature'], ['°F', 'temperature'], ['W', 'power'], ['kW', 'power'], ['Wh', 'energy'], ['kWh', 'energy'],
  ['lx', 'illuminance'], ['dBm', 'signal_strength'],
])

/**
 * Infers the traits of a point whose stored description has none.
 * @param {Point} point
 * @returns {Partial<Point>}
 */
export function inferTraits({ id, name, type, unit, writable, value }) {
  const [family, object, part] = id.split('.')
  const classOf = word => CLASS_OF_WORD.get(word) ?? word
  if (type === 'event') return { component: 'event' }
  if (writable || family === 'climate' || part === 'state' || part === 'position') {
    return { component: /^(rgb|cct)/.test(family) ? 'light' : family, class: classOf(part) }
  }
  // An entity without a name is named after its class.
  const known = type === 'bool' ? [...DETECTORS, 'battery'] : unit === '%' ? ['battery', 'humidity'] : []
  const words = [name.toLowerCase().replaceAll(' ', '_'), object, family].map(classOf)
  const kind = CLASS_OF_UNIT.get(unit) ?? words.find(word => known.includes(word))
  const isLow = kind === 'battery' && (value === true || (typeof value === 'number' && value <= BATTERY_LOW))
  return {
    component: type === 'bool' ? 'binary_sensor' : 'sensor',
    class: kind,
    counter: kind === 'energy' ? 'increasing' : undefined,
    alert: isLow ? 'battery' : value === true && DANGERS.includes(kind) ? 'alarm' : undefined,
  }
}

// In the order in which a device shows them.
const ROLES = ['actuator', 'relay', 'switch', 'detector', 'event', 'measure', 'part', 'reading', 'scene', 'control',
  'setting', 'diagnostic']

// These roles put all points of a thermostat on its card, with the dial first.
const THERMOSTAT_ROLES = { value: 'actuator', mode: 'relay', action: 'measure', temperature: 'measure' }

/** The role of a point by itself. @param {Point} point */
function roleOf(point) {
  const { category, component, class: kind, type, writable } = point
  if (isThermostat(point)) return THERMOSTAT_ROLES[point.id]
  // Any other virtual point is its device's only one, and a title such as “Guest mode” must not make it a setting.
  if (isVirtual(point.device)) return type === 'bool' && writable ? 'switch' : writable ? 'control' : 'reading'
  if (point.custom?.alarm && !writable) return 'detector'
  const words = wordsOf(point)
  if (category || component === 'update' || isAccessory(point)) return writable ? 'setting' : 'diagnostic'
  if (type === 'event') return 'event'
  if (ACTUATORS.includes(component)) {
    if (RARE_PARTS.includes(kind)) return 'part'
    if (DAILY_PARTS.includes(kind) || (writable && point.id.split('.').length === 2)) return 'actuator'
    if (writable) return 'part'
  }
  if (!writable) {
    const isAboutItself = ['battery', 'signal_strength', 'tamper', 'jammed', 'update'].includes(kind)
    if (isAboutItself || HOUSEKEEPING.test(words)) return 'diagnostic'
    if (type === 'bool') return DETECTORS.includes(kind) ? 'detector' : 'reading'
    return MEASURES.includes(kind) ? 'measure' : 'reading'
  }
  if (component === 'scene') return 'scene'
  if (type === 'bool' && (kind === 'outlet' || BARE_RELAY.test(objectOf(point)))) return 'relay'
  if (SETTING.test(words) || ['restart', 'identify', 'update'].includes(kind)) return 'setting'
  return type !== 'bool' ? 'control' : RELAY.test(words) ? 'relay' : 'switch'
}

/**
 * Sorts the points of a physical device. A control of no known purpose is a setting if there is a clearer function.
 * @param {Point[]} points
 */
function ranked(points) {
  const rows = points.map(point => ({ point, role: roleOf(point) }))
  const has = (...roles) => rows.some(row => roles.includes(row.role))
  // A sensor on a battery switches no load.
  const isBatterySensor = has('event', 'measure') && points.some(point => point.class === 'battery')
  const hasFunction = has('actuator', 'relay', 'detector') || isBatterySensor
  const extras = hasFunction ? ['switch', 'control'] : has('switch', 'event', 'measure', 'reading') ? ['control'] : []
  for (const row of rows) if (extras.includes(row.role)) row.role = 'setting'
  const rank = ({ point, role }) => 100 * ROLES.indexOf(role) + (role === 'measure' ? MEASURES.indexOf(point.class) : 0)
  return rows.sort((a, b) =>
    rank(a) - rank(b) || compare(a.point.device, b.point.device) || compare(a.point.id, b.point.id))
}

/** @param {ReturnType<typeof ranked>} rows @param {string[]} roles */
const withRoles = (rows, ...roles) => rows.filter(row => roles.includes(row.role)).map(row => row.point)

/** Divides the points of a physical device. @param {Point[]} points */
export function sections(points) {
  const rows = ranked(points)
  const [settings, diagnostics] = ['setting', 'diagnostic'].map(role => withRoles(rows, role))
  const controls = ['actuator', 'part']
  const others = ROLES.slice(0, ROLES.indexOf('setting')).filter(role => !controls.includes(role))
  return { main: [...withRoles(rows, ...controls), ...withRoles(rows, ...others)], settings, diagnostics }
}

/** Returns the points for the card of a physical device. None is a setting. @param {Point[]} points */
export function cardPoints(points) {
  const rows = ranked(points.filter(point => !point.same_as))
  const all = withRoles(rows, 'actuator', 'relay', 'switch', 'detector')
  // With many channels, their switches matter more than their sliders.
  const functions = all.length > ROWS_MAX ? all.filter(it => !['brightness', 'position'].includes(it.class)) : all
  const lastEvent = withRoles(rows, 'event').sort((a, b) => (b.at ?? 0) - (a.at ?? 0)).slice(0, 1)
  const measures = withRoles(rows, 'measure')
  const readings = withRoles(rows, 'reading').filter(point => point.value !== null)
  const sensors = [...lastEvent, ...measures, ...readings]
  const choices = [
    functions.length ? [...functions, ...measures.slice(0, 2)] : [...withRoles(rows, 'scene'), ...sensors],
    withRoles(rows, 'reading', 'control'),
  ]
  const length = Math.min(ROWS_MAX, Math.max(ROWS_USUAL, functions.length))
  const chosen = choices.find(list => list.length)?.slice(0, length) ?? []
  const alerting = points.filter(point => point.alert && (!point.writable || point.alarm) && !chosen.includes(point))
  return [...chosen, ...alerting]
}

/**
 * Returns the switches that count as settings only because their device has a clearer function.
 * @param {Point[]} points
 */
export const sideSwitches = points =>
  sections(points).settings.filter(point => roleOf(point) === 'switch' && !point.same_as).slice(0, ROWS_USUAL)

/**
 * Returns the one control for each function among the points of a card: a lamp's switch without its brightness, a
 * blind's buttons without its position, a thermostat's temperature without its mode.
 * @param {Point[]} points
 */
export function mainControls(points) {
  const rank = point => [point.type === 'bool', point.type === 'action', isSetPoint(point), true].indexOf(true)
  const functionOf = point =>
    JSON.stringify([point.device, ...isThermostat(point) ? [] : point.id.split('.').slice(0, 2)])

  const best = new Map()
  for (const point of points.filter(it => it.writable)) {
    const other = best.get(functionOf(point))
    if (!other || rank(point) < rank(other)) best.set(functionOf(point), point)
  }
  return [...best.values()]
}

/** @param {string} device The id of a device. */
export const isVirtual = device => device.startsWith(VIRTUAL_PREFIX)
/** Tells whether a point belongs to one of the module's own thermostats. @param {Point} point */
export const isThermostat = point => isVirtual(point.device) && point.component === 'climate'
/** Returns the ids under which a virtual point is among the devices. @param {string} name */
export const virtualId = name => ({ device: VIRTUAL_PREFIX + name, point: 'value' })
/**
 * Returns the options to offer. The one that the module adds by itself is left out, unless it is the `present` value.
 * @param {Point} point @param {any} [present]
 */
export const optionsOf = (point, present) =>
  (point.options ?? []).filter(option => option !== point.unlisted_option || option === present)
/** Returns what a sensor detects. The owner's choice of an alarm goes before its class. @param {Point} point */
export const meaningOf = point => point.alarm ?? point.class
/** @param {Point} point */
export const isThermometer = point => point.type === 'number' && !point.writable && ['°C', '°F'].includes(point.unit)
/** @param {Point} point */
export const isWindow = point =>
  point.type === 'bool' && !point.category && ['window', 'opening', 'door'].includes(meaningOf(point))
/** @param {Point} point */
export const isSetPoint = point => point.writable && point.class === 'target_temperature'
/** @param {Point} point */
export const canConfirm = point => point.type !== 'action' && point.reports !== false
/** @param {Point} [point] */
export const isColour = point => point?.class === 'color' && point.type === 'text'
