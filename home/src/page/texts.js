// Texts for people. Times are in the browser's time zone.
import { now } from './api.js'

export const [MINUTE, HOUR, DAY] = [60_000, 3_600_000, 86_400_000]

export const count = (number, noun) => `${number.toLocaleString('en')} ${noun}${number === 1 ? '' : 's'}`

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
export const clock = dateFormat(TIME)
export const moment = dateFormat({ ...DATE, ...TIME })
export const exactMoment = dateFormat({ ...DATE, ...TIME, second: '2-digit' })

const fixed = new Intl.NumberFormat(undefined, { maximumFractionDigits: 3 }).format
export const numberText = number =>
  number && (Math.abs(number) >= 1e12 || Math.abs(number) < 0.001) ? number.toExponential(2) : fixed(number)

// The words for false and true.
export function boolWords(point) {
  if (point?.id.startsWith('lock.')) return ['Unlocked', 'Locked']
  return point?.id.startsWith('binary_sensor.') ? ['No', 'Yes'] : ['Off', 'On']
}

const shorten = unit => unit.replace(/^(.{16}).+/su, '$1…')

// The point is undefined if it no longer exists.
export function valueText(point, value) {
  if (value === null || value === undefined) return 'Unknown'
  if (typeof value === 'boolean') return point?.type === 'event' ? 'Triggered' : boolWords(point)[Number(value)]
  if (typeof value === 'number') return numberText(value) + (point?.unit ? `\u00a0${shorten(point.unit)}` : '')
  return value === '' ? '(empty)' : value
}

// Returns a test of whether a text in lower case has all words of a search.
export function matcher(search) {
  const words = search.toLowerCase().split(/\s+/)
  return text => words.every(word => text.includes(word))
}

export const deviceLink = id => `#/devices/${encodeURIComponent(id)}`
