// The operator's actions on a home. Outcomes and tokens outlast the view in which an action began.
import { shallowReactive, watch } from '../vendor/vue.js'
import { access } from '../parts.js'
import { open, session } from '../api.js'
import { count } from '../texts.js'
import { bytesText, listing } from './provider.js'

// Longer than a gateway waits for a deletion.
const TIMEOUT = 120_000

/**
 * The latest action on a home. `tone` is pending, ongoing, done, failed or unknown. `stop` names a button to abort it.
 * @typedef {{ tone: string, text: string, stop: string, control: AbortController, isDeletion?: boolean,
 *   region?: string }} Outcome
 * @type {Map<string, Outcome>}
 */
export const outcomes = shallowReactive(new Map())

/** New tokens by home, until the operator has taken them. @type {Map<string, { token: string, uplinks: string[] }>} */
export const tokens = shallowReactive(new Map())

export const isBusy = name => outcomes.get(name)?.tone === 'pending'

watch(() => session.key, () => {
  for (const { control } of outcomes.values()) control.abort()
  outcomes.clear()
  tokens.clear()
})

addEventListener('beforeunload', event => {
  if (tokens.size || [...outcomes.keys()].some(isBusy)) event.preventDefault()
})

// Only a refusal is certain. The request may have arrived although its response has not.
const isUnknown = error => !error.status || (error.status >= 500 && error.status !== 503)
const reasonOf = error => error.status ? error.message : access.silent

const done = text => ({ tone: 'done', text })
const send = (method, path, body) => open(method, path, { body, signal: AbortSignal.timeout(TIMEOUT) })

// Any other status than 204, such as 200 from a proxy's login page, does not confirm an action.
function requireDone({ status }) {
  if (status !== 204) throw Object.assign(new Error(`The response has the status ${status}.`), { status: 502 })
}

/**
 * Runs a task, and records its outcome. Without an `unknown` text, every error is a plain failure.
 * @param {string} name @param {{ pending: string, failed: string, unknown?: string, stop?: string }} texts
 * @param {(outcome: Outcome) => Promise<{ tone: string, text: string }>} task
 */
async function perform(name, { pending, failed, unknown, stop }, task) {
  const outcome = shallowReactive({ tone: 'pending', text: pending, stop, control: new AbortController() })
  for (const [other, { tone }] of outcomes) if (tone === 'done') outcomes.delete(other)
  outcomes.set(name, outcome)
  const explain = error => unknown && isUnknown(error)
    ? { tone: 'unknown', text: `${unknown} ${reasonOf(error)}` }
    : { tone: 'failed', text: `${failed} ${error.message}` }
  Object.assign(outcome, await task(outcome).catch(explain))
  listing.load()
}

async function fetchToken(name, path, body) {
  const key = session.key
  const credentials = await (await send('POST', path, body)).json()
  if (key === session.key) tokens.set(name, credentials)
}

/** Its errors belong to the form. @param {string} name @param {string} region */
export async function add(name, region) {
  try {
    await fetchToken(name, 'homes', { name, region })
    outcomes.delete(name)
  } catch (error) {
    if (!isUnknown(error)) throw error
    throw new Error(`The home may have been added. If the list shows it, replace its token. ${reasonOf(error)}`)
  } finally {
    listing.load()
  }
}

export const renew = name => perform(name, {
  pending: 'Replacing the token…',
  failed: 'Replacing the token failed.',
  unknown: 'The old token may be void, and no new one has arrived: replace it again.',
}, async () => {
  tokens.delete(name)
  await fetchToken(name, `homes/${name}/token`)
  return done('The token is replaced.')
})

const plain = (path, doing, success) => name => perform(name, {
  pending: `${doing}…`,
  failed: `${doing} failed.`,
  unknown: `${doing} may or may not have worked. It is safe to repeat.`,
}, async () => {
  requireDone(await send('POST', `homes/${name}/${path}`))
  return done(success)
})

export const suspend = plain('suspend', 'Suspending', 'Suspended.')
export const resume = plain('resume', 'Resuming', 'Resumed. Its module may connect again.')
export const resync = plain('resync', 'Resynchronising', 'Resynchronisation requested. The backlog shows its progress.')

/**
 * A move to the home's own region cancels one. So a 202 is never repeated unasked: that could undo a cancellation.
 * @param {string} name @param {string} region @param {string} [consent] a flag that permits a loss
 */
export const move = (name, region, consent) => perform(name, {
  pending: `Moving to ${region}…`,
  failed: `The move to ${region} is not done.`,
  unknown: `The move to ${region} may or may not have begun. It is safe to repeat.`,
}, async outcome => {
  outcome.region = region
  const response = await send('POST', `homes/${name}/move`, { region, ...consent && { [consent]: true } })
  if (response.status === 202) {
    const copied = count((await response.json()).readings, 'reading')
    return { tone: 'ongoing', text: `The move to ${region} goes on, also without this page. Copied so far: ${copied}.` }
  }
  requireDone(response)
  return moved(region)
})

const moved = region => done(`Its region is ${region} now.`)

// The list shows how a move has ended, also one that had stalled.
watch(() => listing.data, data => {
  for (const [name, outcome] of outcomes) {
    const [home, { tone, region }] = [data?.homes.find(it => it.name === name), outcome]
    if (!region || tone === 'pending' || tone === 'done' || home?.moving_to) continue
    if (home?.region === region) Object.assign(outcome, moved(region))
    else if (tone === 'ongoing') Object.assign(outcome, { tone: 'failed', text: 'The move was cancelled.' })
  }
})

/** `retire` names a place that deletions shall no longer wait for. @param {string} name @param {string} retire */
export const remove = (name, retire) => perform(name, {
  pending: 'Deleting…',
  failed: 'The deletion failed.',
  unknown: 'The deletion may be unfinished: repeat it.',
}, async outcome => {
  outcome.isDeletion = true
  tokens.delete(name)
  requireDone(await send('DELETE', `homes/${name}${retire ? `?${new URLSearchParams({ retire })}` : ''}`))
  return done('Deleted.')
})

// A link cannot carry the key, so the page receives the file first. Browsers keep a large blob on disk.
/** @param {Response} response @param {Outcome} outcome */
function receive(response, outcome) {
  let bytes = 0
  const counter = new TransformStream({
    transform(chunk, output) {
      bytes += chunk.length
      outcome.text = `Exporting… ${bytesText(bytes)}`
      output.enqueue(chunk)
    },
  })
  return new Response(response.body.pipeThrough(counter), { headers: response.headers }).blob().catch(() => null)
}

// A proxy can turn a broken stream into one that ends normally.
/** @param {Blob} file */
const isWhole = file => file.slice(-4096).text()
  .then(tail => JSON.parse(tail.split('\n').at(-2)).type === 'end').catch(() => false)

export const download = name => perform(name, {
  pending: 'Exporting…',
  failed: 'Nothing was exported.',
  stop: 'Cancel',
}, async outcome => {
  const { signal } = outcome.control
  const file = await open('GET', `homes/${name}/export`, { accept: '*/*', signal })
    .then(response => receive(response, outcome), error => signal.aborted ? null : Promise.reject(error))
  if (signal.aborted) throw new Error('The download was cancelled.')
  if (!file || !await isWhole(file)) throw new Error('The download broke off. Try again, or use “hearsay-home homes”.')
  const link = document.createElement('a')
  Object.assign(link, { href: URL.createObjectURL(file), download: `${name}.jsonl` })
  link.click()
  setTimeout(() => URL.revokeObjectURL(link.href), TIMEOUT)
  return done(`The export is complete (${bytesText(file.size)}). See ${link.download} in the browser's downloads.`)
})
