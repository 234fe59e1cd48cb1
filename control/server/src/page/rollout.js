// The states of an update and of its hosts, in the words of the page.
import { inOrder } from './texts.js'

// Each state's word, also for those that only jobs have, and the class that gives it a colour and a sign.
const STATES = {
  PENDING: ['pending', 'PENDING'],
  CANCELED: ['cancelled', 'CANCELED'],
  RUNNING: ['running', 'RUNNING'],
  SUCCESSFUL: ['successful', 'SUCCESSFUL'],
  INCOMPLETE: ['incomplete', 'DOUBTFUL'],
  FAILED: ['failed', 'FAILED'],
  ROLLING_BACK: ['rolling back', 'UNDONE'],
  ROLLED_BACK: ['rolled back', 'UNDONE'],
  ROLLBACK_INCOMPLETE: ['rollback incomplete', 'DOUBTFUL'],
  INCONSISTENT: ['inconsistent', 'DOUBTFUL'],
}

export function describeState(state) {
  const [word, tone] = STATES[state] ?? [state, 'PENDING']
  return { word, tone }
}

export const UpdateState = {
  props: { state: String },
  setup: () => ({ describeState }),
  template: `<span :class="['state', describeState(state).tone]">{{ describeState(state).word }}</span>`,
}

// Patches are updates with their own routes and words.
export const familyOf = ({ kind }) => kind === 'patch' ? 'patches' : 'updates'
export const nounOf = ({ kind }) => kind === 'patch' ? 'patch' : 'update'
export const isOnlyReboot = ({ patch }) => !!patch?.reboot && patch.exclude.join() === '*'
export function titleOf({ kind, name, version, patch }) {
  if (kind !== 'patch') return `${name} ${version}`
  return isOnlyReboot({ patch }) ? 'rolling reboot' : `${patch?.like ? 'tested' : version} patches`
}

export const isActive = ({ state }) => state === 'RUNNING' || state === 'ROLLING_BACK'
export const isApplied = ({ state }) => state === 'SUCCESSFUL' || state === 'INCOMPLETE'
export const isRolledBack = ({ state }) => state === 'ROLLED_BACK' || state === 'ROLLBACK_INCOMPLETE'

// The words for hosts with their classes, in the order of their display.
const TONES = {
  inconsistent: 'DOUBTFUL',
  failed: 'FAILED',
  'restore delayed': 'DOUBTFUL',
  'not fully restored': 'DOUBTFUL',
  incomplete: 'DOUBTFUL',
  'to restore': 'RUNNING',
  installing: 'RUNNING',
  rebooting: 'RUNNING',
  removed: 'CANCELED',
  skipped: 'SKIPPED',
  restored: 'UNDONE',
  updated: 'SUCCESSFUL',
  rebooted: 'SUCCESSFUL',
  unchanged: 'SKIPPED',
  waiting: 'PENDING',
  untouched: 'CANCELED',
}
const rank = word => Object.keys(TONES).indexOf(word)

// Returns whether the restore of a host has left something behind.
export const hasLeftovers = ({ state, kept = [], unrestored = [] }) =>
  state === 'restored' && kept.length + unrestored.length > 0

function hostWord(host, update) {
  const { state, failed, deferred, unchanged, declined, reboot_job, rebooted, left_out } = host
  if (state === 'restored' && declined) return 'untouched'
  if (hasLeftovers(host)) return 'not fully restored'
  if (state === 'updated' && left_out?.length && !failed && !isActive(update)) return 'incomplete'
  if (state === 'updated' && reboot_job && !failed) return rebooted ? 'rebooted' : 'rebooting'
  if (unchanged && !failed && ['updated', 'restored'].includes(state)) return 'unchanged'
  if (state === 'owed') return deferred ? 'restore delayed' : 'to restore'
  if (failed && ['untouched', 'touched', 'updated'].includes(state)) return 'failed'
  if (state === 'touched') return isActive(update) ? 'installing' : 'failed'
  return state === 'untouched' && update.state === 'RUNNING' && !update.reason ? 'waiting' : state
}

// Returns the hosts with `word` and `tone`, problems first. The host that caused a rollback stays among them.
export function hostRows(update) {
  const place = row => Math.min(rank(row.word), row.failed ? rank('failed') : Infinity)
  return update.hosts
    .map(host => ({ ...host, word: hostWord(host, update), tone: TONES[hostWord(host, update)] }))
    .sort((one, other) => place(one) - place(other) || inOrder(one.host, other.host))
}

// Returns `word`, `tone` and `count` for each word that hosts have.
export const hostCounts = update => [...Map.groupBy(update.hosts, host => hostWord(host, update))]
  .map(([word, hosts]) => ({ word, count: hosts.length, tone: TONES[word] }))
  .sort((one, other) => rank(one.word) - rank(other.word))

// Returns the names of the hosts that an update has changed, or may have.
export const changedHosts = ({ hosts }) => hosts
  .filter(({ state, unchanged }) => state === 'inconsistent' || !unchanged && !['untouched', 'skipped'].includes(state))
  .map(({ host }) => host)

// Returns whether a later update of the same name rules out the rollback of an earlier one. The server decides.
export function replaces(later, earlier) {
  const hasStayed = isRolledBack(later) ? !!later.succeeded_at : later.state !== 'FAILED' || later.no_rollback
  const hosts = new Set(changedHosts(earlier))
  return later.id > earlier.id && hasStayed && changedHosts(later).some(host => hosts.has(host))
}
