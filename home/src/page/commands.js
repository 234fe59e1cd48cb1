// Sends commands, and follows them to their result.
import { reactive, shallowReactive, shallowRef } from './vendor/vue.js'
import { request, sentence, serverTime, session, sleep } from './api.js'
import { canConfirm } from './traits.js'

export const LIFETIME = 10_000
// Time after the expiry for the result to arrive.
const GRACE = 3000
const REQUEST_TIMEOUT = 4000
const POLL_INTERVAL = 1500
export const CONFIRMATION_SHOWN = 4000
const RECENT_MAX = 100
// The states before a result, in their order.
const STAGES = ['sending', 'accepted', 'sent', 'unknown']

// This page's latest command for each point. Beside the server's states there are sending and rejected (an HTTP error).
// The page sets unknown too, if no result arrives.
export const attempts = shallowReactive(new Map())
// Commands of all keys and rules, newest first.
export const recent = shallowRef([])

// By point, the latest request that hands a command to the server.
const handovers = new Map()

export const pointKey = (device, point) => JSON.stringify([device, point])
const stage = state => STAGES.includes(state) ? STAGES.indexOf(state) : STAGES.length
export const isPending = attempt => stage(attempt?.state) < stage('unknown')
export const isFailure = attempt => !isPending(attempt) && attempt.state !== 'confirmed' &&
  !(attempt.state === 'unconfirmed' && !attempt.canConfirm)

export const isFollowed = attempt => attempts.get(attempt.key) === attempt
export const dismiss = attempt => isFollowed(attempt) && attempts.delete(attempt.key)

export function clearCommands() {
  attempts.clear()
  recent.value = []
}

// Responses and events arrive in any order, so a state never replaces a later one.
const advances = (known, state) => stage(state) > stage(known.state)

function remember(commands) {
  const byId = new Map(recent.value.map(command => [command.id, command]))
  for (const command of commands) {
    if (!byId.has(command.id) || advances(byId.get(command.id), command.state)) byId.set(command.id, command)
  }
  recent.value = [...byId.values()].sort((a, b) => b.at - a.at).slice(0, RECENT_MAX)
}

function settle({ id, device, point, state, reason = '', confirm_by = 0 }) {
  const attempt = attempts.get(pointKey(device, point))
  if (attempt?.id !== id) return
  attempt.deadline = Math.max(attempt.deadline, confirm_by)
  if (!advances(attempt, state)) return
  Object.assign(attempt, { state, reason: sentence(reason) })
  if (!isPending(attempt) && !isFailure(attempt)) setTimeout(() => dismiss(attempt), CONFIRMATION_SHOWN)
}

export function takeCommand(command) {
  remember([command])
  settle(command)
}

export async function refreshRecent() {
  remember(await request('GET', 'commands'))
}

// Asks for the results that were lost with the connection. These commands have expired, so 404 is final.
export function resolveUnknown() {
  for (const attempt of attempts.values()) {
    if (attempt.state !== 'unknown') continue
    request('GET', `commands/${attempt.id}`).then(takeCommand, error => {
      if (error.status !== 404 || attempt.state !== 'unknown') return
      attempt.reason = `It never reached the ${session.server}.`
    })
  }
}

// Requests can overtake each other, so each waits for the point's previous one. The last tap then arrives last.
function handOver(attempt, body) {
  const put = () => isFollowed(attempt) && request('PUT', `commands/${attempt.id}`, body, REQUEST_TIMEOUT)
  const handover = (handovers.get(attempt.key) ?? Promise.resolve()).then(put, put)
  handovers.set(attempt.key, handover)
  return handover
}

// Repeats the request until the server has it, then polls in case the stream is down. The id makes repeats harmless.
async function pursue(attempt) {
  const { id, device, point, value } = attempt
  const body = { device, point, value, expires_at: attempt.deadline }
  const isOpen = () => isFollowed(attempt) && isPending(attempt)
  while (isOpen() && serverTime() < attempt.deadline + GRACE) {
    try {
      const command = await (attempt.state === 'sending'
        ? handOver(attempt, body)
        : request('GET', `commands/${id}`, undefined, REQUEST_TIMEOUT))
      if (isFollowed(attempt)) takeCommand(command)
    } catch (error) {
      // 502 and 504 come from a proxy or a gateway, which may have passed the request on.
      const isRejected = error.status && ![502, 504].includes(error.status) && attempt.state === 'sending'
      if (isRejected) Object.assign(attempt, { state: 'rejected', reason: error.message })
    }
    await sleep(isOpen() ? POLL_INTERVAL : 0)
  }
  if (isOpen()) Object.assign(attempt, { state: 'unknown', reason: 'The device may or may not have acted.' })
}

export const deliver = attempt =>
  pursue(Object.assign(attempt, { state: 'sending', reason: '', deadline: serverTime() + LIFETIME }))

// `crypto.randomUUID` is missing on origins without TLS.
export const randomId = () =>
  Array.from(crypto.getRandomValues(new Uint8Array(16)), byte => byte.toString(16).padStart(2, '0')).join('')

function begin({ id, device, point, value }, description) {
  const key = pointKey(device, point)
  // Many lamps run an effect without reporting it.
  const isConfirmable = !description || (canConfirm(description) && description.class !== 'effect') ||
    (description.hasPosition && value !== 'stop')
  attempts.set(key, reactive({ key, id, device, point, value, canConfirm: isConfirmable }))
  return attempts.get(key)
}

export function send(point, value) {
  const last = attempts.get(point.key)
  if (last?.value === value && isPending(last)) return
  // The same wish after a lost response is a retry, and must not act twice.
  if (last?.value === value && last.state === 'unknown') return deliver(last)
  deliver(begin({ id: randomId(), device: point.device, point: point.id, value }, point))
}

// Follows a command that the server has made for a scene.
export function adopt(command, point) {
  const attempt = Object.assign(begin(command, point), { state: 'accepted', deadline: command.expires_at })
  takeCommand(command)
  pursue(attempt)
  return attempt
}
