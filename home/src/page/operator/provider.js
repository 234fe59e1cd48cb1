// The provider's homes, regions and health, kept current by polling.
import { shallowReactive, watch } from '../vendor/vue.js'
import { access, call } from '../parts.js'
import { open, request, sentence, session, setServerTime, signOut } from '../api.js'
import { ago } from '../texts.js'
import { compare } from '../traits.js'

const [INTERVAL_MIN, INTERVAL_MAX, TIMEOUT] = [3000, 30_000, 30_000]

/**
 * An entry of /api/homes, with its `state` and the `words` that a search finds. An unknown figure is null or absent.
 * @typedef {{ name: string, region: string, connected: ?boolean, suspended?: boolean, deleting?: boolean,
 *   last_contact?: number, version?: string, rate?: number, backlog?: number, held?: string, moving_to?: string,
 *   size?: { readings: number, bytes: ?number, at: number }, state: State, words: string }} Home
 * @typedef {{ title: string, tone: string, rank: number, applies: (home: Home) => unknown }} State
 */

/** The most urgent first. @type {State[]} */
export const STATES = [
  { title: 'Partly deleted', tone: 'failed', applies: home => home.deleting },
  { title: 'Moving', tone: 'paused', applies: home => home.moving_to },
  { title: 'Held back', tone: 'failed', applies: home => !home.suspended && home.connected && home.held },
  { title: 'Offline', tone: 'failed', applies: it => !it.suspended && it.connected === false && it.last_contact },
  { title: 'Suspended', tone: 'paused', applies: home => home.suspended },
  { title: 'Unknown', tone: 'unknown', applies: home => home.connected === null },
  { title: 'Connected', tone: 'done', applies: home => home.connected },
  { title: 'No contact', tone: '', applies: () => true },
].map((state, rank) => ({ ...state, rank }))

const decimal = new Intl.NumberFormat('en', { maximumFractionDigits: 1 }).format
const BYTE_UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB']

/** @param {number} bytes */
export function bytesText(bytes) {
  const power = BYTE_UNITS.findLastIndex((_, index) => !index || bytes >= 1024 ** index)
  return `${decimal(bytes / 1024 ** power)}\u00a0${BYTE_UNITS[power]}`
}

const rateText = rate => rate > 0 && rate < 0.1 ? '< 0.1' : rate.toFixed(1)
const amountText = number => number < 1e7 ? decimal(number) : `${decimal(number / 1e6)}\u00a0M`

/** A `sign` of -1 sorts the largest first. @param {string} title @param {(home: Home) => any} value */
export const column = (title, value, format = it => it, sign = 1) =>
  ({ title, value, sign, text: home => (value(home) ?? null) === null ? '–' : format(value(home)) })

export const FACTS = [
  column('Region', home => [...new Set([home.region, home.moving_to ?? home.region])].join(' → ')),
  column('Version', home => home.version),
  column('Last contact', home => home.last_contact, ago),
  column('Readings/s', home => home.rate, rateText, -1),
  column('Backlog', home => home.backlog, amountText, -1),
  column('Readings', home => home.size?.readings, amountText, -1),
  column('Size', home => home.size?.bytes, bytesText, -1),
]

/** @returns {Home} */
function describe(home) {
  const state = STATES.find(it => it.applies(home))
  const words = [home.name, home.region, home.moving_to, home.version, home.held, state.title].join('\n').toLowerCase()
  return { ...home, state, words }
}

/**
 * Polls while the page is visible and has a key. After a failure, `data` stays as it was. `load` polls at once.
 * @param {(signal: AbortSignal) => Promise<any>} get
 */
function polled(get) {
  let [latest, timer] = [0, 0]
  const state = shallowReactive({ data: null, failure: '', load })
  async function load() {
    const [mine, start] = [++latest, performance.now()]
    clearTimeout(timer)
    if (!session.key || document.hidden) return
    const result = await get(AbortSignal.timeout(TIMEOUT)).then(data => ({ data, failure: '' }),
      error => ({ failure: sentence(error.status && error.message || access.silent) }))
    if (mine !== latest) return
    Object.assign(state, result)
    // An open page takes about a tenth of the time of a provider whose list is long.
    const pause = result.failure ? 0 : 10 * (performance.now() - start)
    timer = setTimeout(load, Math.min(Math.max(INTERVAL_MIN, pause), INTERVAL_MAX))
  }
  watch(() => session.key, () => Object.assign(state, { data: null, failure: '' }).load())
  document.addEventListener('visibilitychange', load)
  return state
}

export const listing = polled(async signal => {
  const key = session.key
  const response = await open('GET', 'homes', { signal }).catch(error => {
    if (error.status === 403 && key === session.key) signOut("This is a home's key. This page needs the operator's.")
    throw error
  })
  const at = Date.parse(response.headers.get('date')) || Date.now()
  setServerTime(at)
  return { at, homes: (await response.json()).map(describe).sort((a, b) => compare(a.name, b.name)) }
})

export const regions = polled(() => request('GET', 'regions'))

export const health = polled(async signal => (await call('GET', 'health', undefined, undefined, { signal })).json())
