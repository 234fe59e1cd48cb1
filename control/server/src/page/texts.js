// Texts for people.
import { now } from './api.js'
import { joinWords } from './words.js'

const units = [['d', 86400], ['h', 3600], ['min', 60], ['s', 1]]

// 90061 → "1 d 1 h"
export function span(seconds) {
  seconds = Math.max(0, Math.floor(seconds))
  const first = units.findIndex(([, length]) => seconds >= length)
  if (first < 0) return '0 s'
  const [[large, length], [small, rest] = ['', 1]] = units.slice(first)
  const count = Math.floor(seconds % length / rest)
  return `${Math.floor(seconds / length)} ${large}${small && count ? ` ${count} ${small}` : ''}`
}

export const ago = at => `${span((now.value - at) / 1000).split(' ').slice(0, 2).join(' ')} ago`

// All times are UTC, as in the messages of the server.
export const moment = at => new Date(at).toISOString().slice(0, 19).replace('T', ' ')
export const clock = at => moment(at).slice(moment(at).slice(0, 10) === moment(now.value).slice(0, 10) ? 11 : 5)

// Time from the start to the end, or until now.
export const took = ({ started_at, ended_at }) => started_at ? span(((ended_at ?? Math.max(now.value, started_at)) - started_at) / 1000) : ''

export function size(bytes) {
  const unit = bytes >= 1e9 ? ['GB', 1e9] : bytes >= 1e6 ? ['MB', 1e6] : bytes >= 1e3 ? ['kB', 1e3] : ['B', 1]
  const count = bytes / unit[1]
  return `${count >= 10 || unit[1] === 1 ? Math.round(count) : count.toFixed(1)} ${unit[0]}`
}

// A state in the words of the page.
export const word = ({ state }) => state === 'CANCELED' ? 'cancelled' : state.toLowerCase()

// The outcome of a task in the words of the page.
export const taskWord = state => state === 'PENDING' ? 'waiting' : word({ state })

export const counted = (count, noun) => `${count} ${noun}${count === 1 ? '' : 's'}`

// Returns the names in a field, between which people write commas or spaces.
export const splitList = text => text.split(/[\s,]+/).filter(Boolean)

export const isOpen = ({ state }) => state === 'PENDING' || state === 'RUNNING'

// A stage's action, as a line.
export function deed(action) {
  const { exec, file, reboot } = action
  if (file) return `${file.dry_run ? 'compare' : 'write'} ${file.to}`
  if (reboot) return 'restart the machine'
  const { command } = exec
  if (command.length === 3 && command[0] === 'sh' && command[1] === '-c') return command[2]
  return joinWords(command)
}

// The state of a host in a word, and since when.
export function presence({ connected, alive, seen_at }) {
  if (connected) return 'connected'
  if (!seen_at) return 'new, never connected'
  return `${alive === false ? 'dead' : 'away'}, seen ${ago(seen_at)}`
}

// Explains the field `clone` of a host.
export const cloneText = ({ kept, refused }) =>
  `A machine at ${refused} has the identity of the one at ${kept}, and is refused. Enrol the real one again.`

// The order that people expect of names: h2 before h10.
export const inOrder = new Intl.Collator('en', { numeric: true }).compare
export const byName = (one, other) => inOrder(one.name, other.name)

// All agents before release 0.1.4 report this number, so it does not say which release they are.
export const UNNUMBERED = '0.1.0'
export const agentVersion = reported => reported === UNNUMBERED ? '0.1.3 or older' : reported
