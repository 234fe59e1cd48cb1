// The answers to “What is plugged in?”, each with the guard that it proposes.
import { DAYS } from './drafts.js'
import { findPoint, pointsOf, thingOf, things } from './house.js'
import { virtuals } from './stored.js'
import { HOUR, MINUTE } from './texts.js'
import { isThermometer } from './traits.js'

/**
 * @typedef {import('./traits.js').Point} Point
 * @typedef {object} Appliance
 * @property {string} title
 * @property {string} purpose Follows the device's name in the guard's title.
 * @property {boolean} [isValve] True if it is also an answer for a valve.
 * @property {(point: Point) => Record<string, any>} guard Returns fields of the API's JSON. `safe` is off by default.
 */

/** Returns the thermometer of the thermostat that switches a heater, if one does. @param {Point} heater */
function thermostatSensor(heater) {
  const isHeater = ({ device, point }) => device === heater.device && point === heater.id
  const { sensor } = virtuals.data.find(entry => entry.thermostat?.heaters.some(isHeater))?.thermostat ?? {}
  return sensor && findPoint(sensor.device, sensor.point)
}

/** @param {Point} point */
function roomSensor(point) {
  const own = thingOf(point.device)
  // A plug measures the temperature of its own relay.
  const neighbours = things.value.filter(thing => own.room && thing.room === own.room && thing !== own)
  return neighbours.flatMap(pointsOf).find(it => isThermometer(it) && it.component === 'sensor' && !it.category)
}

/** Returns the condition that the heater's room is too warm, if a thermometer is known. @param {Point} heater */
function overheating(heater) {
  const sensor = thermostatSensor(heater) ?? roomSensor(heater)
  return sensor ? [{ device: sensor.device, point: sensor.id, above: sensor.unit === '°F' ? 79 : 26 }] : []
}

/** @type {Map<string, Appliance>} */
export const APPLIANCES = new Map(Object.entries({
  heater: {
    title: 'Heater', purpose: 'fire protection',
    guard: point =>
      ({ while: [{ alarm: 'smoke' }, ...overheating(point)], longest: 3 * HOUR, shortest_pause: 5 * MINUTE }),
  },
  iron: {
    title: 'Iron or hob', purpose: 'fire protection',
    guard: () => ({ while: [{ alarm: 'smoke' }], longest: 30 * MINUTE }),
  },
  water: {
    title: 'Water supply', purpose: 'leak protection', isValve: true,
    guard: () => ({ while: [{ alarm: 'moisture' }] }),
  },
  garden: {
    title: 'Garden valve or pump', purpose: 'watering limit', isValve: true,
    guard: () => ({ longest: HOUR }),
  },
  freezer: {
    title: 'Freezer or sump pump', purpose: 'always on',
    guard: () => ({ safe: true, while: [{ days: DAYS }] }),
  },
  other: { title: 'Something else', purpose: 'guard', isValve: true, guard: () => ({}) },
}))

/** Returns the answers that suit a point. @param {Point} point */
export const appliancesFor = point => [...APPLIANCES].filter(([id, { isValve }]) => {
  if (point.component === 'valve') return isValve
  return point.type === 'bool' || id === 'other' || (id === 'heater' && point.options?.includes('heat'))
})

/** @param {Point} point */
export const applianceQuestion = point => point.component === 'switch' ? 'What is plugged in?' : 'What is it for?'
