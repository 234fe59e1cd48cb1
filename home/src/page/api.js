// The key, the session, the server's clock, and requests. The server is a module or a provider.
import { computed, reactive, ref, watch } from './vendor/vue.js'
import { access, call } from './parts.js'

const STORED_KEY = 'hearsay-home-key'
const OPERATOR_KEY = 'hearsay-home-operator-key'
const TIMEOUT = 15_000

access.refused = 'This key is not valid. It may have expired or been revoked.'

const NO_SESSION = {
  name: '', role: '', connected: true, writable: true, uplink: null, suspended: false, isBorrowed: false,
  older_provider: false,
}

// `role` is empty until the server has accepted the key. `problem` says why the user was signed out.
// `isBorrowed` means that the browser has stored another key, which it keeps.
// `server` is a word for messages, and becomes module or provider with the first session.
export const session = reactive({ ...NO_SESSION, key: '', problem: '', server: 'server' })

export const isProvider = computed(() => session.server === 'provider')
// A module that has a provider changes no settings, except that it pauses rules and revokes keys.
export const isManaged = computed(() => !isProvider.value && session.uplink !== null)
export const canChangeSettings = computed(() => session.role === 'owner' && !isManaged.value)
// It does change guards and thermostats while its provider is too old for them.
export const canChangeGuards = computed(() =>
  canChangeSettings.value || (session.role === 'owner' && session.older_provider))

watch(() => session.server, server => { access.silent = `The ${server} does not respond.` }, { immediate: true })

// Browsers can forbid storage. The key then lasts as long as the tab.
function withStorage(use, kind = 'localStorage') {
  try {
    return use(window[kind])
  } catch {
    return null
  }
}

export const storedKey = () => withStorage(storage => storage.getItem(STORED_KEY)) ?? ''

// The operator's key can delete every home, so only its tab keeps it.
export const operatorKey = () => withStorage(storage => storage.getItem(OPERATOR_KEY), 'sessionStorage') ?? ''
export const keepOperatorKey = key => withStorage(storage => storage.setItem(OPERATOR_KEY, key), 'sessionStorage')

function useKey(key, problem = '') {
  access.token = key
  Object.assign(session, NO_SESSION, { key, problem })
}

// Takes a key, or a link that ends with one.
export function signIn(text) {
  const key = text.slice(text.lastIndexOf('#') + 1).trim()
  if (!/^[!-~]+$/.test(key)) useKey('', 'This is not a key. Paste the whole key or link.')
  else if (key !== session.key) useKey(key)
}

// A link with a bad key leaves the stored key alone.
export function signOut(problem = '') {
  if (storedKey() === session.key) withStorage(storage => storage.removeItem(STORED_KEY))
  useKey('', problem)
}

// Signing out applies to all tabs with that key.
addEventListener('storage', ({ key, oldValue, newValue }) => {
  if (key === STORED_KEY && !newValue && oldValue === session.key) useKey('')
})

// The server's time, never the browser's. The estimate can only lag, so an expiry computed from it is never too late.
let clockOffset = 0
export const serverTime = () => Math.floor(clockOffset + performance.now())
export const now = ref(0)
setInterval(() => { now.value = serverTime() }, 1000)

export function setServerTime(time) {
  clockOffset = time - performance.now()
  now.value = time
}

// The server's reasons begin in lower case and have no full stop.
export const sentence = text => text.replace(/^./, first => first.toUpperCase()).replace(/[^.]$/, '$&.')

export const sleep = milliseconds => new Promise(resolve => setTimeout(resolve, milliseconds))

// Returns the response. An error has a `status` if the server responded, and may have a `field` with its `detail`.
// 401 also signs out.
export async function open(method, path, { body = undefined, accept = undefined, signal }) {
  const key = session.key
  try {
    return await call(method, `api/${path}`, body, accept, { signal, 'Content-Type': 'application/json' })
  } catch (error) {
    if (error.status === 401 && key === session.key) signOut(error.message)
    Object.assign(error, /^(?<field>[a-z_]+(?:[.[].*?)?): (?<detail>.+)/s.exec(error.message)?.groups)
    error.message = sentence(error.message || `the request failed with status ${error.status}`)
    throw error
  }
}

// Returns the JSON of the response.
export async function request(method, path, body, timeout = TIMEOUT) {
  const response = await open(method, path, { body, signal: AbortSignal.timeout(timeout) })
  if (response.status === 204 || (response.status === 202 && method === 'POST')) return null
  return response.json().catch(() => { throw new Error(access.silent) })
}

// A provider refuses a session to its operator, and to a suspended home. Only the operator may list the regions.
async function redirectOperator(error) {
  if (error.status === 403 && !session.role && await request('GET', 'regions').catch(() => null)) {
    keepOperatorKey(session.key)
    location.replace('operator')
  }
  throw error
}

// An owner who tries a guest's link must not lose their own key. So a link replaces a stored key only if that is no
// longer valid, is a guest's, or has fewer rights.
async function mayReplaceStored(key, role) {
  if (!storedKey() || storedKey() === key) return true
  const options = { Authorization: `Bearer ${storedKey()}`, signal: AbortSignal.timeout(TIMEOUT) }
  try {
    const stored = await (await call('GET', 'api/session', undefined, undefined, options)).json()
    return stored.role === 'guest' || (stored.role === 'member' && role === 'owner')
  } catch (error) {
    return error.status === 401
  }
}

export async function refreshSession() {
  const key = session.key
  const { now: time, ...state } = await request('GET', 'session', undefined, 8000).catch(redirectOperator)
  setServerTime(time)
  const isBorrowed = session.role ? session.isBorrowed : !await mayReplaceStored(key, state.role)
  if (key !== session.key) return
  if (!session.role && !isBorrowed) withStorage(storage => storage.setItem(STORED_KEY, key))
  Object.assign(session, { suspended: false, older_provider: false, isBorrowed }, state)
}

// The state of a form: `act` runs one task at a time, and keeps its error in `failure`.
export function useTask() {
  const [failure, isBusy] = [ref(''), ref(false)]
  async function act(task) {
    if (isBusy.value) return
    [failure.value, isBusy.value] = ['', true]
    try {
      await task()
    } catch (error) {
      failure.value = error.message
    }
    isBusy.value = false
  }
  return { failure, isBusy, act }
}
