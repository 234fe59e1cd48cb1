// The first page: what needs attention, what runs, and what is to come.
import { computed, ref, shallowReactive } from './vendor/vue.js'
import { get, live, now, session, sleep } from './api.js'
import { findings, groups, ownJobs, updateTitle } from './attention.js'
import { commandOf, itemCounts } from './batches.js'
import { NO_DRIFT, followDrift } from './drift.js'
import { explain } from './flags.js'
import { hasRoleSomewhere, isAdminOfAll } from './roles.js'
import { familyOf, hostCounts } from './rollout.js'
import { NextRun } from './schedule-parts.js'
import { concernsServices, pathOf } from './service-parts.js'
import { clean } from './terminal.js'
import { UNNUMBERED, agentVersion, ago, counted, inOrder, isOpen, moment } from './texts.js'

// Days for which a failure needs attention.
const DAYS = 7

// Rows of a section before a click.
const ROOM = 8

// Milliseconds between two readings of one part. A large job has hundreds of events in that time.
const PAUSE = 1000

const DISMISSED = `hearsay dismissed ${location.pathname}`

const about = pattern => event => pattern.test(event.what)
const forAdmins = path => async () => isAdminOfAll() ? get(path) : []

// Number of the newest failed jobs whose hosts are looked up.
const EXPLAINED = 20

// `causes` keeps the failed tasks of each job, which do not change after its end.
async function jobs(causes) {
  const filters = ['', '&state=FAILED', '&state=RUNNING', '&state=PENDING']
  const [latest, failed, ...open] = await Promise.all(filters.map(filter => get(`api/jobs?limit=200${filter}`)))
  await Promise.all(failed.slice(0, EXPLAINED).filter(({ id }) => !causes.has(id)).map(async ({ id }) => {
    // It may just have been removed, or be unreadable. Its own page says so.
    const { stages } = await get(`api/jobs/${id}`).catch(() => ({ stages: [] }))
    causes.set(id, stages.flatMap(stage => stage.tasks).filter(task => task.state === 'FAILED'))
  }))
  return { latest, failed: failed.map(job => ({ ...job, tasks: causes.get(job.id) })), open: open.flat() }
}

// Each part's way to load, and the events that change it.
const PARTS = {
  hosts: { load: () => get('api/hosts'), concerns: about(/^host\./) },
  jobs: { load: jobs, concerns: about(/^job\./) },
  updates: {
    load: async () => (await Promise.all([get('api/updates?limit=20'), get('api/patches?limit=20')])).flat(),
    concerns: about(/^(update|patch)\./),
  },
  batches: { load: () => get('api/batches'), concerns: about(/^batch\./) },
  components: { load: () => get('api/components'), concerns: about(/^(component|update|patch|host)\./) },
  services: { load: () => get('api/services'), concerns: concernsServices },
  schedules: { load: () => get('api/schedules'), concerns: about(/^(schedule\.|job\.ended)/) },
  pending: { load: () => get('api/patches/pending'), concerns: about(/^(patch\.|job\.ended)/) },
  sources: { load: () => get('api/sources'), concerns: () => false },
  webhooks: { load: forAdmins('api/webhooks'), concerns: about(/^webhook\./) },
  accounts: { load: forAdmins('api/accounts'), concerns: about(/^account\./) },
  tokens: { load: forAdmins('api/tokens'), concerns: about(/^(account|token)\./) },
}

// Returns the work that has not ended, each with `state`, `title`, `link` and `detail`.
const running = data => [
  ...data.updates.filter(update => update.state === 'RUNNING').map(update => ({
    state: update.state,
    title: updateTitle(update),
    link: `#/${familyOf(update)}/${update.id}`,
    detail: hostCounts(update).map(({ count, word }) => `${count} ${word}`).join(', '),
  })),
  ...data.services.filter(service => service.operation?.state === 'RUNNING').map(service =>
    ({ state: 'RUNNING', title: `Service ${service.name}: ${service.operation.kind}`, link: `#/${pathOf(service)}` })),
  ...data.batches.filter(isOpen).map(batch => ({
    state: batch.state,
    title: `Batch ${batch.id}: ${commandOf(batch)}`,
    link: `#/batches/${batch.id}`,
    detail: itemCounts(batch),
  })),
  ...ownJobs(data.jobs.open, data).map(({ id, state, name, reason }) =>
    ({ state, title: `Job ${id}: ${name || 'no name'}`, link: `#/jobs/${id}`, detail: reason })),
]

// Returns the row for the agents' version numbers, the newest first. They are compared by value: 0.1.10 follows 0.1.9.
function agentsRow(numbers) {
  const counts = groups(numbers, number => number).sort((one, other) => inOrder(other[0], one[0]))
  const parts = counts.map((same, place) => {
    const remark = place > 0 && same[0] !== UNNUMBERED ? ' (older)' : ''
    return `${agentVersion(same[0])}${remark} on ${counted(same.length, 'host')}`
  })

  // Agents that report no real number may differ from each other, and are certainly older than this server.
  const stateOfOneNumber = numbers[0] === UNNUMBERED ? 'old' : 'same'
  const state = counts.length > 1 ? 'mixed' : stateOfOneNumber
  return { title: 'Agents', link: '#/hosts', text: parts.join(', '), state }
}

// Returns the row for the installations of one component, with the most frequent version first.
function componentRow(installations) {
  const { name } = installations[0]
  const counts = groups(installations, ({ version }) => version).sort((one, other) => other.length - one.length)
  const text = counts.map(same => `${same[0].version} on ${counted(same.length, 'host')}`).join(', ')

  const state = counts.length > 1 ? 'mixed' : 'same'
  return { title: name, link: `#/health?name=${encodeURIComponent(name)}`, text, state }
}

// Returns a row for the agents, and one for each component. Those that need a look come first.
function versions({ hosts, components }) {
  const numbers = hosts.map(host => host.facts?.agent).filter(Boolean)
  const named = groups(components.filter(({ name }) => name !== '_patches'), ({ name }) => name)

  const rows = [...numbers.length ? [agentsRow(numbers)] : [], ...named.map(componentRow)]
  return rows.sort((one, other) => Number(one.state === 'same') - Number(other.state === 'same'))
}

// A host that has not searched counts as unknown, and never as current.
function patches({ hosts }) {
  const lines = [
    [host => host.security, 'WARNING', 'with security updates'],
    [host => host.pending && !host.security, 'PENDING', 'with other updates'],
    [host => host.reboot, 'WARNING', 'to reboot'],
    [host => !host.checked_at, 'PENDING', 'not searched yet'],
    [host => host.checked_at && (host.problem || host.outdated), 'PENDING', 'to search again'],
    [host => host.checked_at && !(host.pending || host.problem || host.outdated), 'SUCCESSFUL', 'without updates'],
  ].map(([test, tone, text]) => ({ count: hosts.filter(test).length, tone, text }))
  const times = hosts.map(host => host.checked_at).filter(Boolean)
  return { lines: lines.filter(line => line.count), oldest: times.length && Math.min(...times) }
}

// The first rows of a list, and the others after a click.
const FirstRows = {
  props: { rows: Array },
  setup: () => ({ isWhole: ref(false), ROOM }),
  template: `
    <ul class="entries"><li v-for="row in isWhole ? rows : rows.slice(0, ROOM)"><slot :row="row"></slot></li></ul>
    <p v-if="!isWhole && rows.length > ROOM">
      <button class="link" @click="isWhole = true">Show {{ rows.length - ROOM }} more</button></p>`,
}

export const Overview = {
  components: { FirstRows, NextRun },
  setup() {
    const [data, causes] = [shallowReactive({}), new Map()]
    const parts = Object.entries(PARTS).map(([name, { load, concerns }]) => live(async () => {
      data[name] = await load(causes)
      await sleep(PAUSE)
    }, concerns))
    // The other parts do not wait for this one, which may take the server a while.
    const drift = followDrift()
    const problems = computed(() => new Set([...parts, drift].map(({ problem }) => problem.value).filter(Boolean)))
    const dismissed = ref(Number(localStorage.getItem(DISMISSED)))
    function dismiss(time) {
      dismissed.value = time
      localStorage.setItem(DISMISSED, String(time))
    }
    // A part that cannot be loaded must not hide what the others show.
    const known = computed(() => ({
      ...Object.fromEntries(Object.keys(PARTS).map(name => [name, []])),
      jobs: { latest: [], failed: [], open: [] },
      pending: { hosts: [] },
      drift: drift.report.value ?? NO_DRIFT,
      ...data,
    }))
    const isLoaded = computed(() => Object.keys(PARTS).every(name => name in data))
    const since = computed(() => Math.floor(now.value / 60_000) * 60_000 - DAYS * 86_400_000)
    const view = computed(() => {
      const attention = findings(known.value, Math.max(since.value, dismissed.value))
      const { hosts, schedules, pending } = known.value
      return {
        hosts: hosts.length,
        connected: hosts.filter(host => host.connected).length,
        attention,
        knowsDrift: Boolean(drift.report.value),
        newest: attention.find(finding => finding.at)?.at,
        hasDismissed: findings(known.value, since.value).some(finding => finding.at <= dismissed.value),
        running: running(known.value),
        patches: patches(pending),
        versions: versions(known.value),
        next: schedules.filter(it => it.next.length).sort((one, other) => one.next[0].at - other.next[0].at),
        paused: schedules.filter(it => it.paused).length,
      }
    })
    return { view, isLoaded, problems, dismiss, session, DAYS, ago, clean, counted, explain, hasRoleSomewhere, moment }
  },
  template: `
    <div class="title">
      <h1>Overview</h1>
      <span v-if="view.hosts" class="quiet">
        {{ counted(view.hosts, 'host') }}, {{ view.connected === view.hosts ? 'all' : view.connected }} connected</span>
    </div>
    <p v-for="problem in problems" class="problem" role="alert">{{ problem }}</p>
    <div v-if="isLoaded || problems.size" class="overview">
      <section class="attention">
        <h2 class="line">Needs attention
          <button v-if="view.newest" class="link aside" title="Hides them in this browser"
            @click="dismiss(view.newest)">Dismiss past failures</button>
          <button v-if="view.hasDismissed" class="link aside" @click="dismiss(0)">Show dismissed</button>
        </h2>
        <first-rows v-if="view.attention.length" :rows="view.attention" v-slot="{ row }">
          <span :class="['state', row.tone]">{{ row.state }}</span>
          <a class="subject" :href="row.link">{{ clean(row.title) }}</a>
          <span v-if="row.at" class="quiet when" :title="moment(row.at) + ' UTC'">{{ ago(row.at) }}</span>
          <small v-if="row.detail">{{ explain(row.detail) }}</small>
          <small v-for="line in row.lines">{{ explain(line) }}</small>
        </first-rows>
        <p v-else-if="problems.size || session.isSilent" class="quiet">Unknown.</p>
        <p v-else-if="!view.knowsDrift" class="quiet">Looking for drift…</p>
        <p v-else-if="!view.hosts">There is no host yet.
          <a v-if="hasRoleSomewhere('admin')" href="#/add">Add the first one.</a></p>
        <p v-else><span class="state SUCCESSFUL">Nothing</span>
          <span v-if="!view.hasDismissed" class="quiet"> now or in the last {{ DAYS }} days.</span></p>
      </section>
      <section>
        <h2>Running</h2>
        <first-rows v-if="view.running.length" :rows="view.running" v-slot="{ row }">
          <span :class="['state', row.state]">{{ row.state.toLowerCase() }}</span>
          <a class="subject" :href="row.link">{{ clean(row.title) }}</a>
          <small v-if="row.detail">{{ clean(row.detail) }}</small>
        </first-rows>
        <p v-else class="quiet">Nothing.</p>
      </section>
      <section>
        <h2 class="line">Pending patches <a class="aside" href="#/patches">Show packages</a></h2>
        <first-rows :rows="view.patches.lines" v-slot="{ row }">
          <span :class="['state', row.tone]">{{ counted(row.count, 'host') }} {{ row.text }}</span>
        </first-rows>
        <p v-if="view.patches.oldest"><small>The oldest search was {{ ago(view.patches.oldest) }}.</small></p>
      </section>
      <section class="versions">
        <h2>Versions</h2>
        <first-rows :rows="view.versions" v-slot="{ row }">
          <span :class="['state', row.state === 'same' ? 'SUCCESSFUL' : 'WARNING']">{{ row.state }}</span>
          <a class="subject" :href="row.link">{{ clean(row.title) }}</a>
          <small>{{ clean(row.text) }}</small>
        </first-rows>
      </section>
      <section>
        <h2 class="line">Next runs
          <a v-if="view.paused" class="aside warning" href="#/schedules">{{ view.paused }} paused</a></h2>
        <first-rows v-if="view.next.length" :rows="view.next" v-slot="{ row }">
          <a class="subject" :href="'#/schedules/' + row.name">{{ row.name }}</a>
          <next-run class="quiet when" :schedule="row"></next-run>
          <small>{{ row.next[0].local }}</small>
        </first-rows>
        <p v-else class="quiet">None.</p>
      </section>
    </div>`,
}
