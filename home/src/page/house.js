// The devices, kept current by the event stream. Ids come from devices, so they are only ever keys of Maps.
import { reactive, ref, shallowReactive, shallowRef, watch } from './vendor/vue.js'
import { split } from './parts.js'
import { open, refreshSession, request, session, sleep } from './api.js'
import { clearCommands, resolveUnknown, takeCommand } from './commands.js'

// The server sends a comment every 15 s.
const SILENCE_MAX = 35_000
const SESSION_INTERVAL = 5000
const RETRY_MAX = 5000

// `state` is connecting, live or lost.
export const link = reactive({ state: 'connecting', problem: '', isLoaded: false })
export const skipped = shallowRef([])

// By id: { id, name, room, points, words }. A report replaces only `points`, so lists are not sorted again.
export const devices = shallowReactive(new Map())
// Counts the changes of anything but values, for lists that do not depend on values.
export const layoutVersion = ref(0)

export function takeDevice({ id, name, room, points }) {
  const list = Object.entries(points).map(([id, point]) => ({ ...point, id }))
  if (!list.length) return removeDevice(id)
  const words = [name, room, id, ...list.map(point => point.name)].join('\n').toLowerCase()
  const fields = { id, name: name || id, room: room ?? '', points: new Map(list.map(it => [it.id, it])), words }
  const known = devices.get(id)
  if (known?.words !== words || known.room !== fields.room || known.name !== fields.name) layoutVersion.value++
  if (known) Object.assign(known, fields)
  else devices.set(id, shallowReactive(fields))
}

export function removeDevice(id) {
  if (devices.delete(id)) layoutVersion.value++
}

export const findPoint = (device, point) => devices.get(device)?.points.get(point)

export const compare = new Intl.Collator(undefined, { numeric: true }).compare

export function sortedDevices() {
  void layoutVersion.value
  return [...devices.values()].sort((a, b) => compare(a.name, b.name) || compare(a.id, b.id))
}

export async function refreshSkipped() {
  skipped.value = (await request('GET', 'devices')).skipped
}

// The stream does not name the devices that were removed before it began. The list does, but may be older.
async function reconcile(streamed, signal) {
  const list = await request('GET', 'devices', undefined, SILENCE_MAX)
  signal.throwIfAborted()
  const listed = new Set(list.devices.map(device => device.id))
  for (const id of devices.keys()) if (!listed.has(id) && !streamed.has(id)) removeDevice(id)
  for (const device of list.devices) if (!streamed.has(device.id)) takeDevice(device)
  skipped.value = list.skipped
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
  layoutVersion.value++
  skipped.value = []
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
