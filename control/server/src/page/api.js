// The login, the connection to the server, and what happens there.
import { computed, onUnmounted, reactive, ref } from './vendor/vue.js'
import { access, call, split } from './parts.js'
import { explain } from './flags.js'

// Other applications, and other servers, may have other paths of the same origin.
const LOGIN = `hearsay ${location.pathname}`

export const session = reactive({ ...JSON.parse(sessionStorage.getItem(LOGIN)), isSilent: false, problem: '' })
Object.assign(access, { token: session.token, silent: 'The server does not answer.', refused: '' })

// The time of the server, for texts such as "3 min ago". The clock of this machine may be wrong.
export const now = ref(Date.now())
let ahead = 0
setInterval(() => { now.value = Date.now() + ahead }, 1000)

// Returns whether a proxy responded in place of the server. The server's own 503 has an explanation.
export const isFromProxy = ({ status, message }) =>
  status === 502 || status === 504 || status === 503 && /^(Service .*Unavailable)?$/i.test(message)

// The server's warnings about the last change. They outlast its view, but not the next change, which may mend them.
export const warnings = reactive(new Set())

// The header has percent-encoded texts, which the browser joins with commas.
function keepWarnings(response) {
  const texts = response.headers.get('hearsay-warning')?.split(',') ?? []
  warnings.clear()
  for (const text of texts) warnings.add(explain(decodeURIComponent(text.trim())))
}

// The idempotency keys of the changes that have not succeeded. To repeat one after a lost response starts nothing new.
const keys = new Map()
addEventListener('hashchange', () => keys.clear())

function keyFor(request) {
  // Browsers have `crypto.randomUUID` only with HTTPS or on localhost.
  if (!keys.has(request)) keys.set(request, crypto.getRandomValues(new Uint32Array(4)).join('-'))
  return keys.get(request)
}

// The functions that reload the open views.
const listeners = new Set()
const tell = event => listeners.forEach(listener => listener(event))

export async function ask(method, path, body, { signal = undefined } = {}) {
  const isChange = method !== 'GET' && !path.includes('dry_run=true')
  const request = JSON.stringify([method, path, body])
  try {
    const headers = isChange && { 'Idempotency-Key': keyFor(request) }
    const response = await call(method, path, body, undefined, { signal, ...headers })
    keys.delete(request)
    session.isSilent = false
    ahead = Date.parse(response.headers.get('date')) - Date.now() || 0
    // Views repeat their readings and dry runs, so a warning about those could not be dismissed.
    if (isChange) keepWarnings(response)
    return response
  } catch (cause) {
    const error = isFromProxy(cause) ? new Error(access.silent) : cause
    error.message = explain(error.message) || `The response has the status ${error.status}.`
    if (!error.status && !signal?.aborted) session.isSilent = true
    if (!error.status && isChange && session.token) error.message += ' It is unknown whether this was done.'
    if (error.status === 401 && session.token) leave('Your login has ended. Log in again.')
    throw error
  } finally {
    // Views show what the server has, and not what a request was meant to do.
    if (isChange && session.token) tell()
  }
}

export const get = async path => (await ask('GET', path)).json()
export const send = async (method, path, body, more) => (await ask(method, path, body, more)).json()

export async function enter(name, password) {
  const { token } = await send('POST', 'api/login', { name, password })
  sessionStorage.setItem(LOGIN, JSON.stringify({ name, token }))
  Object.assign(session, { name, token, problem: '' })
  access.token = token
}

// Forgets the login in this browser.
export function leave(problem = '') {
  warnings.clear()
  sessionStorage.removeItem(LOGIN)
  Object.assign(session, { name: undefined, token: undefined, problem })
  access.token = undefined
}

// Ends the login at the server too. The browser forgets it at once, so that a silent server keeps nobody logged in.
export async function logOut() {
  const ending = ask('POST', 'api/logout')
  leave()
  location.hash = ''

  try {
    await ending
  } catch (error) {
    if (error.status === 401) return
    session.problem = `This browser has forgotten the login, but its token may still be valid. ${error.message}`
  }
}

export const sleep = time => new Promise(resolve => setTimeout(resolve, time))

// Browsers have six connections for a server, which all tabs share. So a hidden tab keeps no stream.
let visit = new AbortController()
document.addEventListener('visibilitychange', () => {
  if (document.hidden) visit.abort()
  else visit = new AbortController()
})

// Opens a stream again and again, until it has come to its end or `signal` ends it.
export async function follow(signal, open) {
  while (!signal.aborted) {
    try {
      if (!document.hidden && await open(AbortSignal.any([signal, visit.signal]))) return
    } catch (error) {
      if (error.status && error.status < 500) throw error
    }
    await sleep(1000)
  }
}

// Milliseconds without a line after which a connection counts as lost. The server sends a heartbeat every 10 s.
const SILENCE = 35_000

// Passes each value of an NDJSON stream with heartbeats to `take`, until the response ends.
export async function readLines(path, signal, take, onOpen = () => {}) {
  const lost = new AbortController()
  let heardAt = performance.now()
  const timer = setInterval(() => {
    if (performance.now() - heardAt < SILENCE) return
    session.isSilent = true
    lost.abort()
  }, 1000)
  try {
    const response = await ask('GET', path, undefined, { signal: AbortSignal.any([signal, lost.signal]) })
    onOpen()
    await split(response, '\n', line => {
      heardAt = performance.now()
      if (line) take(JSON.parse(line))
    })
  } finally {
    clearInterval(timer)
    lost.abort()
  }
}

const substitutes = ref(0)
export const needsEvents = computed(() => !substitutes.value)

// Runs a stream in place of that of the events, which saves a connection and two events for each task.
export async function withoutEvents(run) {
  substitutes.value++
  try {
    await run()
  } finally {
    substitutes.value--
  }
}

// Follows the events for as long as somebody is logged in.
export async function followEvents(signal) {
  let last
  await follow(signal, async signal => {
    const from = last === undefined ? 'limit=1' : `after=${last}`
    const take = event => {
      last = event.id
      tell(event)
    }
    // Something may have been missed before the stream opens.
    await readLines(`api/events?follow=true&heartbeat=true&${from}`, signal, take, tell)
  })
}

// Loads something for a view: now, after each change from this page, after each event that concerns it, and every 10 s.
// Returns the problem, if there is one.
export function live(load, concerns = _event => true) {
  const problem = ref('')
  let [isBusy, isOld] = [false, false]
  async function refresh(event = undefined) {
    if (event && !concerns(event) || document.hidden) return
    isOld = true
    if (isBusy) return
    isBusy = true
    while (isOld && listeners.has(refresh)) {
      isOld = false
      try {
        await load()
        problem.value = ''
      } catch (error) {
        // The page tells by itself that the server does not answer.
        problem.value = error.status ? error.message : ''
      }
      await sleep(300)
    }
    isBusy = false
  }
  listeners.add(refresh)
  const timer = setInterval(refresh, 10_000)
  onUnmounted(() => {
    listeners.delete(refresh)
    clearInterval(timer)
  })
  refresh()
  return { problem, refresh }
}
