// The devices, kept current by the event stream. Ids come from devices, so they are only ever keys of Maps.
import { computed, reactive, shallowReactive, watch } from './vendor/vue.js'
import { split } from './parts.js'
import { open, refreshSession, request, session, sleep } from './api.js'
import { clearCommands, pointKey, resolveUnknown, takeCommand } from './commands.js'
import { cardPoints, compare, inferTraits, isVirtual } from './traits.js'

// The server sends a comment every 15 s.
const SILENCE_MAX = 35_000
const SESSION_INTERVAL = 5000
const RETRY_MAX = 5000

// `state` is connecting, live or lost.
export const link = reactive({ state: 'connecting', problem: '', isLoaded: false })

// A provider gives a suspended home no session, and says why.
export const isLockedOut = computed(() => /suspended/.test(link.problem))

// By id. A report changes only `points`, so lists are not sorted again.
const devices = shallowReactive(new Map())

const settingsOf = ({ id, name, room, confirm_within, favourite }) =>
  ({ name: name || id, room: room ?? '', confirmWithin: confirm_within ?? 0, isFavourite: Boolean(favourite) })

function takeDevice(device) {
  const { id, group } = device
  const list = Object.entries(device.points)
    .map(([point, fields]) => ({ ...fields, device: id, id: point, key: pointKey(id, point) }))
    .map(point => point.component ? point : { ...inferTraits(point), ...point })
  // A cover's action has no value, but its position or state shows whether it has moved.
  for (const point of list.filter(it => it.type === 'action' && it.component === 'cover')) {
    point.hasPosition = ['position', 'state'].some(part => device.points[`${point.id}.${part}`])
  }
  if (!list.length) return removeDevice(id)
  const fields = {
    id,
    ...settingsOf(device),
    groupId: group?.id,
    groupName: group?.name,
    points: new Map(list.map(point => [point.id, point])),
    words: [id, ...list.map(point => point.name)].join('\n'),
    isDead: Boolean(device.dead),
    hasAlert: list.some(point => point.alert),
  }
  if (devices.has(id)) Object.assign(devices.get(id), fields)
  else devices.set(id, shallowReactive(fields))
}

// Takes the response to a change. The stream may already have brought newer values.
export const takeSettings = device => Object.assign(devices.get(device.id) ?? {}, settingsOf(device))
export const removeDevice = id => devices.delete(id)
export const findPoint = (device, point) => devices.get(device)?.points.get(point)

/**
 * A physical device: the devices of one group, or a single one. It has the id of its first member.
 * @typedef {{ id: string, name: string, room: string, words: string, isFavourite: boolean, members: any[] }} Thing
 */

/** @returns {Thing} */
function thingFrom(members) {
  const [{ id, groupName }] = members.sort((a, b) => compare(a.id, b.id))
  // The owner renames a group by renaming its members, so the name of their majority counts.
  const names = members.map(member => member.name).sort()
  const middle = names[names.length >> 1]
  const name = names.filter(it => it === middle).length > names.length / 2 ? middle : groupName || middle
  const room = members.find(member => member.room)?.room ?? ''
  const words = [name, room, ...members.map(it => it.words)].join('\n').toLowerCase()
  return { id, name, room, members, words, isFavourite: members.some(member => member.isFavourite) }
}

// Sorted by name.
export const things = computed(() => {
  const groups = new Map()
  for (const device of devices.values()) {
    const key = device.groupId ?? device
    if (!groups.has(key)) groups.set(key, [])
    groups.get(key).push(device)
  }
  return [...groups.values()].map(thingFrom).sort((a, b) => compare(a.name, b.name) || compare(a.id, b.id))
})

const thingsByDevice = computed(() => new Map(things.value.flatMap(thing => thing.members.map(it => [it.id, thing]))))
export const thingOf = device => thingsByDevice.value.get(device)
export const pointsOf = thing => thing.members.flatMap(member => [...member.points.values()])

// In a group, the members with the main functions decide. Without a connection, no device is to blame.
export const isDead = thing => session.connected && thing.members.some(member => member.isDead) &&
  cardPoints(pointsOf(thing)).every(point => point.type === 'event' || devices.get(point.device)?.isDead)

// The names of a device and its point, or their ids if they no longer exist.
export function pointTitle(device, point) {
  const [whole, part] = [thingOf(device)?.name ?? device, findPoint(device, point)?.name ?? point]
  const isOnlyValue = isVirtual(device) && point === 'value'
  return isOnlyValue || [whole, 'Light', 'Switch', 'Lock', 'Cover'].includes(part) ? whole : `${whole} (${part})`
}

// The stream does not name the devices that were removed before it began. The list does, but may be older.
async function reconcile(streamed, signal) {
  const list = await request('GET', 'devices', undefined, SILENCE_MAX)
  signal.throwIfAborted()
  const listed = new Set(list.devices.map(device => device.id))
  for (const id of devices.keys()) if (!listed.has(id) && !streamed.has(id)) removeDevice(id)
  for (const device of list.devices) if (!streamed.has(device.id)) takeDevice(device)
  Object.assign(link, { state: 'live', problem: '', isLoaded: true })
  resolveUnknown()
}

function takeMessage(message, streamed) {
  const field = name => message.split('\n').find(line => line.startsWith(name))?.slice(name.length).trim()
  const event = field('event:')
  if (event === 'command') takeCommand(JSON.parse(field('data:')))
  if (event !== 'device') return
  const device = JSON.parse(field('data:'))
  streamed.add(device.id)
  takeDevice(device)
}

// Follows one stream until it ends or falls silent, or the server stops responding.
async function followOnce(connection) {
  const { signal } = connection
  const abort = () => connection.abort()
  let watchdog = setTimeout(abort, SILENCE_MAX)
  const poll = setInterval(() => refreshSession().catch(abort), SESSION_INTERVAL)
  try {
    await refreshSession()
    const response = await open('GET', 'stream', { accept: 'text/event-stream', signal })
    const streamed = new Set()
    reconcile(streamed, signal).catch(abort)
    await split(response, '\n\n', message => {
      clearTimeout(watchdog)
      watchdog = setTimeout(abort, SILENCE_MAX)
      takeMessage(message, streamed)
    })
  } finally {
    clearTimeout(watchdog)
    clearInterval(poll)
    abort()
  }
}

let connection = new AbortController()

// Starts anew. A hidden page has no stream: a home has few, and a sleeping phone loses its own without notice.
async function follow() {
  connection.abort()
  let mine = connection = new AbortController()
  if (link.state === 'live') link.state = 'connecting'
  for (let delay = 500; session.key && !document.hidden; delay = Math.min(2 * delay, RETRY_MAX)) {
    const problem = await followOnce(mine).catch(error => error.status && error.message)
    if (mine !== connection) return
    if (link.state === 'live') delay = 500
    Object.assign(link, { state: 'lost', problem: problem || '' })
    await sleep(delay)
    if (mine !== connection) return
    mine = connection = new AbortController()
  }
}

watch(() => session.key, () => {
  devices.clear()
  clearCommands()
  Object.assign(link, { state: 'connecting', problem: '', isLoaded: false })
  follow()
})

document.addEventListener('visibilitychange', follow)
addEventListener('online', follow)

// A computer can sleep with the page visible. Only a jump of its clock shows that.
let lastTick = Date.now()
setInterval(() => {
  if (Date.now() - lastTick > 15_000 && !document.hidden) follow()
  lastTick = Date.now()
}, 1000)
