// How hosts differ from their configurations: what has drifted since an apply, and which hosts are behind.
import { computed, onUnmounted, ref, shallowRef } from './vendor/vue.js'
import { get, live, now, send, sleep } from './api.js'
import { attempt } from './attempt.js'
import { driftGroups, firstLines, groups, some } from './attention.js'
import { explain } from './flags.js'
import { Names } from './preview.js'
import { hasRoleSomewhere } from './roles.js'
import { clean } from './terminal.js'
import { ago, isOpen, moment } from './texts.js'

// Milliseconds between two readings. For each, the server renders the templates of all hosts.
const PAUSE = 15_000

// Milliseconds between two looks at the job in which hosts search for drift.
const JOB_PAUSE = 500

// Rows before a click, and that a click adds.
const PAGE = 50

export const NO_DRIFT = { drifted: [], behind: [], problems: [] }

/**
 * Keeps the `report` of all hosts, or of one, up to date. `read` does so at once.
 * @param {string} [host]
 */
export function followDrift(host) {
  const report = shallowRef()
  let [nextAt, isShown] = [0, true]
  onUnmounted(() => { isShown = false })

  async function read() {
    nextAt = performance.now() + PAUSE
    report.value = await get(`api/drift${host ? `?on=${encodeURIComponent(host)}` : ''}`)
  }
  const { problem } = live(async () => {
    while (performance.now() < nextAt) await sleep(nextAt - performance.now())
    if (isShown) await read()
  }, () => false)
  return { report, problem, read }
}

// Lets hosts search for drift now, and waits for them. Throws an error if some could not.
async function check(host) {
  const { job: id } = await send('POST', 'api/drift/check', host ? { on: host } : {})
  if (!id) throw new Error('No connected host has a configuration to look at.')

  let job
  do {
    await sleep(JOB_PAUSE)
    job = await get(`api/jobs/${id}`)
  } while (isOpen(job))

  const missed = job.stages.flatMap(stage => stage.tasks).filter(task => task.state !== 'SUCCESSFUL')
  if (missed.length) throw new Error(`No result from ${some(missed.map(task => task.host))}: ${missed[0].reason}`)
}

// The drift of all hosts, or of one. The slot is the heading.
const DriftReport = {
  components: { Names },
  props: { host: String, mayCheck: Boolean, showsNothing: Boolean },
  setup({ host }) {
    const { report, problem, read } = followDrift(host)
    const rows = computed(() => [
      ...driftGroups(report.value?.drifted ?? []).map(group => ({ ...group, state: 'drifted' })),
      ...groups(report.value?.behind ?? [], row => `${row.configuration} ${row.version} ${row.reason}`).map(same => {
        const [{ configuration, version, reason }] = same
        return { state: 'behind', configuration, text: `lacks ${version}: ${reason}`, hosts: same.map(row => row.host) }
      }),
    ])

    const { failure, outcome, isBusy, act } = attempt()
    const lookNow = () => act(async () => {
      await check(host).finally(read)
      return `Looked at ${moment(now.value).slice(11)} UTC.`
    })
    return {
      report, rows, room: ref(PAGE), problem, failure, outcome, isBusy, lookNow,
      ago, clean, explain, firstLines, moment,
    }
  },
  template: `
    <section v-if="showsNothing || rows.length || report?.problems.length || problem" class="drift">
      <div class="title">
        <slot></slot>
        <span class="quiet" role="status">{{ outcome }}</span>
        <button v-if="mayCheck" class="second" :disabled="isBusy" @click="lookNow">
          {{ isBusy ? 'Looking…' : 'Look now' }}</button>
      </div>
      <p v-if="problem || failure" class="problem" role="alert">{{ problem || failure }}</p>
      <p v-if="report?.problems.length" class="notice">
        <span v-for="text in firstLines(report.problems)" class="why">{{ explain(text) }}</span></p>
      <ul v-if="rows.length" class="entries">
        <li v-for="row in rows.slice(0, room)" :key="row.configuration + row.text">
          <span class="state WARNING">{{ row.state }}</span>
          <span class="subject">{{ clean(row.text) }}</span>
          <span v-if="row.since" class="quiet when" :title="moment(row.since) + ' UTC'">{{ ago(row.since) }}</span>
          <small>{{ clean(row.configuration) }}<template v-if="!host"> on <names :hosts="row.hosts"></names></template>
          </small>
        </li>
      </ul>
      <p v-else-if="report && !report.problems.length"><span class="state SUCCESSFUL">Nothing has drifted.</span></p>
      <p v-if="rows.length > room">
        <button class="second" @click="room += ${PAGE}">Show more ({{ rows.length - room }})</button></p>
    </section>`,
}

export const HostDrift = {
  components: { DriftReport },
  props: { host: String, mayCheck: Boolean },
  setup({ host }) {
    // Only a configuration has a fingerprint.
    const isConfigured = ref(false)
    live(async () => {
      isConfigured.value = (await get(`api/components?on=${encodeURIComponent(host)}`)).some(row => row.fingerprint)
    }, event => event.what.startsWith('update.'))
    return { isConfigured }
  },
  template: `
    <drift-report :host="host" :may-check="mayCheck" :shows-nothing="isConfigured"><h2>Drift</h2></drift-report>`,
}

export const Drift = {
  components: { DriftReport },
  setup: () => ({ hasRoleSomewhere }),
  template: `
    <drift-report :may-check="hasRoleSomewhere('operator')" shows-nothing><h1>Drift</h1></drift-report>
    <p class="quiet">Nothing is repaired unasked. <code>hearsay apply</code> makes hosts match their folder again.</p>`,
}
