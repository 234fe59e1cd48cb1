// Tells which commands open the home to the street, so that the page asks before it sends them.
import { findPoint, pointTitle } from './house.js'
import { isAccessory } from './traits.js'

/** @typedef {import('./traits.js').Point} Point */

const ENTRANCE_CLASSES = ['garage', 'gate', 'door']
// Relays and buttons drive many gates, and only their names say so.
const ENTRANCE_WORDS = /\b(garage ?door|gate|door ?(opener|strike|buzzer)|unlatch|unlock)\b/i

/** @param {Point} point @param {any} value */
function opens(point, value) {
  const { device, id, component, type } = point
  if (component === 'lock') return value === false && !isAccessory(point)
  if (point.category) return false

  const title = pointTitle(device, id)
  if (component === 'switch' || component === 'button') return Boolean(value) && ENTRANCE_WORDS.test(title)
  if (component !== 'cover') return false

  // A cover's position has a class of its own, so the kind of cover comes from its main point.
  const cover = findPoint(device, id.split('.').slice(0, 2).join('.'))
  const isEntrance = ENTRANCE_CLASSES.includes(cover?.class) || ENTRANCE_WORDS.test(title) || /\bgarage\b/i.test(title)
  return isEntrance && (type === 'number' ? value > (point.value ?? 0) : value === 'open')
}

/**
 * Returns the question to ask before these values are set, if one of them unlocks or opens an entrance.
 * @param {{ device: string, point: string, value: any }[]} targets
 * @returns {{ label: string, question: string } | undefined}
 */
export function entranceQuestion(targets) {
  const points = targets.flatMap(({ device, point: id, value }) => {
    const point = findPoint(device, id)
    return point && opens(point, value) ? [point] : []
  })
  if (!points.length) return undefined

  const label = points.every(point => point.component === 'lock') ? 'Unlock' : 'Open'
  return { label, question: `${label} ${points.map(point => pointTitle(point.device, point.id)).join(' and ')}?` }
}
