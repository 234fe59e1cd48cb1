// Finds what needs attention in the responses of the API.
// A finding has `tone`, `state`, `title` and `link`, and may have `detail` and further `lines`. One about the past has
// its time as `at`.
import { describeState, familyOf, isActive, isApplied, nounOf, titleOf } from './rollout.js'
import { pathOf } from './service-parts.js'
import { ago, cloneText, counted, inOrder, presence } from './texts.js'

// Most names in one finding.
const NAMES = 5

// Lines of a list that is cut short.
const LINES = 3

const SICK = { inconsistent: 'DOUBTFUL', unhealthy: 'FAILED' }
const BAD_ENDS = ['FAILED', 'INCOMPLETE', 'ROLLING_BACK', 'ROLLED_BACK', 'ROLLBACK_INCOMPLETE', 'INCONSISTENT']

export const groups = (rows, key) => [...Map.groupBy(rows, key).values()]

export function some(names) {
  const rest = names.length > NAMES ? ` and ${names.length - NAMES} more` : ''
  return [...names].sort(inOrder).slice(0, NAMES).join(', ') + rest
}

export const firstLines = lines =>
  lines.length > LINES + 1 ? [...lines.slice(0, LINES), `and ${lines.length - LINES} more`] : lines

const failed = finding => ({ tone: 'FAILED', state: 'failed', ...finding })

function lostHosts(hosts) {
  const lost = hosts.filter(host => !host.connected)
  if (!lost.length) return []
  const [{ name }] = lost
  const finding = lost.length === 1
    ? { title: `Host ${name}`, link: `#/hosts/${name}`, detail: presence(lost[0]) }
    : { title: counted(lost.length, 'host'), link: '#/hosts', detail: some(lost.map(host => host.name)) }
  return [{ tone: 'FAILED', state: 'not connected', ...finding }]
}

// `rows` are the components or members of one name, each with `host` and `state`.
const sickness = (title, link, rows) => groups(rows.filter(row => row.state in SICK), row => row.state).map(same => {
  const [{ state, reason, detail }] = same
  const hosts = `on ${some(same.map(row => row.host))}`
  return { tone: SICK[state], state, title, link, detail: [hosts, reason || detail].filter(Boolean).join(': ') }
})

const sickComponents = components => groups(components, row => row.name).flatMap(rows => {
  const [{ name }] = rows
  const title = name === '_patches' ? 'Patches' : `Component ${name}`
  return sickness(title, `#/health?name=${encodeURIComponent(name)}`, rows)
})

// Returns each drift once, with its `hosts` and its earliest time. The most widespread comes first.
export const driftGroups = drifted => groups(drifted, row => `${row.configuration} ${row.thing}: ${row.change}`)
  .map(same => ({
    configuration: same[0].configuration,
    text: `${same[0].thing}: ${same[0].change}`,
    hosts: same.map(row => row.host),
    since: Math.min(...same.map(row => row.since)),
  }))
  .sort((one, other) => other.hosts.length - one.hosts.length || one.since - other.since)

// A configuration has at most one finding of each state, however many hosts and things differ.
function configurations({ drifted, behind, problems }) {
  const finding = (state, title, lines) =>
    ({ tone: 'WARNING', state, title, link: '#/drift', lines: firstLines(lines) })
  const ofEach = (state, rows, describe) => groups(rows, row => row.configuration).map(own => {
    const hosts = counted(new Set(own.map(row => row.host)).size, 'host')
    return finding(state, `Configuration ${own[0].configuration} on ${hosts}`, describe(own))
  })

  return [
    ...ofEach('drifted', drifted, own => driftGroups(own)
      .map(({ text, hosts, since }) => `${ago(since)} on ${some(hosts)}: ${text}`)),
    ...ofEach('behind', behind, own => groups(own, row => row.reason)
      .map(same => `${some(same.map(row => row.host))}: ${same[0].reason}`)),
    ...problems.length ? [finding('unknown', 'Drift', problems)] : [],
  ]
}

// An update, a patch or an operation of a service. One that is still rolling back is not past.
const badEnd = (title, link, row) => BAD_ENDS.includes(row?.state) ? [{
  tone: describeState(row.state).tone,
  state: describeState(row.state).word,
  title,
  link,
  detail: row.reason,
  at: isActive(row) ? undefined : row.ended_at,
}] : []

// Returns whether later updates of the same name have succeeded on all hosts that took part in this one.
function isMadeUpFor(update, updates) {
  const later = updates.filter(({ id, name, state }) => id > update.id && name === update.name && state === 'SUCCESSFUL')
  const updated = new Set(later.flatMap(it => it.hosts).filter(row => row.state === 'updated').map(row => row.host))
  const isDone = ({ host, state }) => updated.has(host) || state === 'skipped' || state === 'removed'
  // A later patch may have chosen other packages than those that an incomplete one has left out.
  return !isActive(update) && !isApplied(update) && later.length > 0 && update.hosts.every(isDone)
}

// A run that has overlapped the skipped time does not count, since it began before it.
const hasRunSinceSkip = ({ last_run: run, last_skip: skip }) =>
  run?.at > skip.at && (run.state === 'SUCCESSFUL' || !run.job)

export const updateTitle = update =>
  `${nounOf(update) === 'patch' ? 'Patch' : 'Update'} ${update.id}: ${titleOf(update)}`

// Returns the jobs that are no part of an update, a patch or an operation. Those have findings of their own.
export function ownJobs(jobs, { updates, services }) {
  const parts = new Set([...updates, ...services.map(service => service.operation)].flatMap(row => row?.jobs ?? []))
  return jobs.filter(job => !parts.has(job.id))
}

function cause({ reason, tasks = [] }) {
  if (!tasks.length) return reason
  const [{ reason: own, exit_code }] = tasks
  return `on ${some([...new Set(tasks.map(task => task.host))])}: ${own ?? `exit code ${exit_code}`}`
}

// Jobs of the same name share a finding, so that a schedule's failures do not push the others out of sight.
// A job is left out if the same work has succeeded since, or if it was retried. A failed retry is shown in its place.
function failedJobs(data, since) {
  const retried = new Set([...data.jobs.latest, ...data.jobs.failed].map(job => job.retry_of))
  const jobs = ownJobs(data.jobs.failed, data)
    .filter(job => job.ended_at > since && !job.resolved && !retried.has(job.id))
  return groups(jobs, job => job.name || job.id).map(([job, ...earlier]) => failed({
    title: `Job ${job.id}: ${job.name || 'no name'}`,
    link: `#/jobs/${job.id}`,
    detail: cause(job),
    lines: earlier.length ? [`Also failed: ${some(earlier.map(({ id }) => `job ${id}`))}`] : [],
    at: job.ended_at,
  }))
}

const failing = (noun, link, rows) => rows.filter(row => row.state === 'failing')
  .map(({ name, problem }) => failed({ state: 'failing', title: `${noun} ${name}`, link, detail: problem?.detail }))

const clones = hosts => hosts.filter(host => host.clone).map(({ name, clone }) =>
  failed({ state: 'cloned', title: `Host ${name}`, link: `#/hosts/${name}`, detail: cloneText(clone) }))

function held(noun, rows) {
  const count = rows.filter(row => row.held).length
  const detail = 'They have no access since a restore. Confirm or remove each.'
  return count ? [{ tone: 'WARNING', state: 'held', title: counted(count, noun), link: '#/accounts', detail }] : []
}

// Returns what is wrong now, and then what has gone wrong after `since`, the newest first.
export function findings(data, since) {
  const { hosts, components, services, updates, batches, schedules, sources, webhooks } = data
  const all = [
    ...lostHosts(hosts),
    ...clones(hosts),
    ...held('account', data.accounts),
    ...held('token', data.tokens),
    ...sickComponents(components),
    ...configurations(data.drift),
    ...services.flatMap(service => {
      const [title, link] = [`Service ${service.name}`, `#/${pathOf(service)}`]
      const operation = badEnd(`${title}: ${service.operation?.kind}`, link, service.operation)
      const unsafe = service.unsafe.map(detail => ({ tone: 'WARNING', state: 'unsafe', title, link, detail }))
      return [...sickness(title, link, service.members), ...unsafe, ...operation]
    }),
    ...failing('Source', '#/jobs', sources),
    ...failing('Webhook', '#/webhooks', webhooks),
    ...updates.filter(update => !isMadeUpFor(update, updates))
      .flatMap(update => badEnd(updateTitle(update), `#/${familyOf(update)}/${update.id}`, update)),
    ...failedJobs(data, since),
    ...batches.filter(batch => batch.state === 'FAILED').map(({ id, reason, ended_at }) =>
      failed({ title: `Batch ${id}`, link: `#/batches/${id}`, detail: reason, at: ended_at })),
    ...schedules.filter(schedule => schedule.last_skip && !hasRunSinceSkip(schedule)).map(({ name, last_skip: skip }) =>
      ({ tone: 'WARNING', state: 'skipped', title: `Schedule ${name}`, link: `#/schedules/${name}`, ...skip })),
  ]
  const past = all.filter(finding => finding.at > since).sort((one, other) => other.at - one.at)
  return [...all.filter(finding => !finding.at), ...past]
}
