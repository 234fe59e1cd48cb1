// The views of the page by their address, which stands behind #, such as #/jobs/7.
import { Account, Accounts } from './accounts.js'
import { Ask } from './ask.js'
import { Batch, Batches } from './batches.js'
import { Drift } from './drift.js'
import { Health } from './health.js'
import { History } from './history.js'
import { AddHost, Host, Hosts } from './hosts.js'
import { Job } from './job.js'
import { Jobs } from './jobs.js'
import { menuEntry } from './menu.js'
import { NewPatch } from './new-patch.js'
import { NewService } from './new-service.js'
import { NewUpdate } from './new-update.js'
import { Overview } from './overview.js'
import { Patches } from './patches.js'
import { hasRoleSomewhere } from './roles.js'
import { Run } from './run.js'
import { Schedule } from './schedule.js'
import { ScheduleForm } from './schedule-form.js'
import { Schedules } from './schedules.js'
import { Secrets } from './secrets.js'
import { Service } from './service.js'
import { Services } from './services.js'
import { Update } from './update.js'
import { Updates } from './updates.js'
import { Webhooks } from './webhooks.js'

/** The menu's entry for each view that has none of its own. */
const PARENT_VIEWS = new Map([
  ['add', 'hosts'],
  ['drift', 'updates'],
  ['health', 'updates'],
  ['new-schedule', 'schedules'],
])

/** The role that a view needs in some cluster, if its entry in the menu needs a lesser one. */
const NEEDED_ROLES = new Map(/** @type {[object, string][]} */ ([
  [AddHost, 'admin'],
  [NewPatch, 'operator'],
  [NewService, 'operator'],
  [NewUpdate, 'operator'],
  [ScheduleForm, 'operator'],
]))

const NotAllowed = {
  template: `<p class="empty">This page is not for your account. <a href="#/">Go to the first page.</a></p>`,
}

/**
 * @param {string} path
 * @returns {string[]}
 */
function splitPath(path) {
  try {
    return path.split('/').filter(Boolean).map(decodeURIComponent)
  } catch {
    // A damaged address is that of the first view.
    return []
  }
}

/**
 * Returns the component of a view, and its props if it has any.
 * @param {string[]} words The parts of the address.
 * @param {URLSearchParams} query
 * @returns {[object, object?]}
 */
function componentOf([view, first, second, third], query) {
  switch (view) {
    case 'hosts': return first ? [Host, { name: first }] : [Hosts]
    case 'add': return [AddHost]
    case 'run': return [Run, { query }]
    case 'jobs': return first ? [Job, { id: first, stage: second, host: third }] : [Jobs, { query }]
    case 'batches': return first ? [Batch, { id: first }] : [Batches, { query }]
    case 'new-schedule': return [ScheduleForm]
    case 'schedules':
      if (!first) return [Schedules]
      return [second === 'edit' ? ScheduleForm : Schedule, { name: first }]
    case 'updates':
      if (first === 'new') return [NewUpdate, { query }]
      return first ? [Update, { id: first, host: second, family: view }] : [Updates, { query }]
    case 'patches':
      if (first === 'new') return [NewPatch, { query }]
      return first ? [Update, { id: first, host: second, family: view }] : [Patches, { query }]
    case 'services':
      if (second) return [Service, { cluster: first, name: second }]
      return first ? [NewService] : [Services]
    case 'ask': return [Ask, { query }]
    case 'drift': return [Drift]
    case 'health': return [Health, { query }]
    case 'history': return [History, { query }]
    case 'secrets': return [Secrets]
    case 'webhooks': return [Webhooks]
    case 'accounts': return first ? [Account, { name: first }] : [Accounts]
    default: return [Overview]
  }
}

/**
 * Returns what to show this account for an address. A view starts afresh when `key` changes.
 * @param {string} hash
 */
export function placeOf(hash) {
  const [path, query] = hash.slice(1).split('?')
  let words = splitPath(path)
  if (words[0] === 'overview' || !menuEntry(PARENT_VIEWS.get(words[0]) ?? words[0])) {
    words = [hasRoleSomewhere('viewer') ? 'overview' : 'schedules']
  }

  const [view, first, second] = words
  const entry = menuEntry(PARENT_VIEWS.get(view) ?? view)
  const name = view === 'services' && second || first
  const [component, props] = componentOf(words, new URLSearchParams(query))

  // An account without a role may read the runs of its saved jobs. Ask explains by itself that there is no model.
  const isReachable = entry.isOffered || component === Job || component === Ask && hasRoleSomewhere('viewer')
  const role = NEEDED_ROLES.get(component)
  const isAllowed = isReachable && (!role || hasRoleSomewhere(role))

  return {
    view: entry.view,
    key: `${view}/${first}/${name}/${component === ScheduleForm}?${query}`,
    title: [name, entry.text].filter(Boolean).join(' – '),
    component: isAllowed ? component : NotAllowed,
    props: isAllowed ? props : {},
  }
}
