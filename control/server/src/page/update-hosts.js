// The hosts of an update, and the logs of one of them.
import { computed, onMounted, ref, shallowRef, watch } from './vendor/vue.js'
import { get, live } from './api.js'
import { explain } from './flags.js'
import { TaskLog } from './log.js'
import { familyOf, hostCounts, hostRows } from './rollout.js'
import { clean } from './terminal.js'
import { counted, isOpen } from './texts.js'

// Hosts before a click, and that a click adds.
const PAGE = 50

// Returns a job, or nothing if the server has cleaned it up.
export const getJob = id => get(`api/jobs/${id}`).catch(error => {
  if (error.status !== 404) throw error
})

const HostLogs = {
  components: { TaskLog },
  props: { row: Object, job: Object, back: String },
  setup(props) {
    const [others, frame] = [shallowRef([]), ref()]
    // The jobs beside the update's own: the host's reboot, and its restores.
    const numbers = computed(() => [props.row.reboot_job, ...props.row.jobs].filter(Boolean))
    const { problem, refresh } = live(async () => {
      const ended = id => others.value.find(job => job.id === id && !isOpen(job))
      others.value = (await Promise.all(numbers.value.map(id => ended(id) ?? getJob(id)))).filter(Boolean)
    }, event => numbers.value.includes(event.job))
    watch(() => numbers.value.at(-1), () => refresh())
    // A task that waits would hold one of the browser's few connections.
    const hasBegun = task => task.started_at !== null || task.state === 'FAILED'
    const steps = computed(() => [props.job, ...others.value].flatMap(job => job?.stages ?? []).flatMap(stage =>
      stage.tasks.filter(task => task.host === props.row.host && hasBegun(task)).map(task => [stage.step, task])))
    onMounted(() => {
      frame.value.focus({ preventScroll: true })
      frame.value.scrollIntoView()
    })
    return { steps, problem, frame }
  },
  template: `
    <section ref="frame" class="stage" tabindex="-1">
      <div class="title">
        <h2>Logs of <a :href="'#/hosts/' + row.host">{{ row.host }}</a></h2>
        <span :class="['state', row.tone]">{{ row.word }}</span>
        <a class="button second" :href="back">Close</a>
      </div>
      <p v-if="problem" class="problem" role="alert">{{ problem }}</p>
      <task-log v-for="[step, task] in steps" :key="task.job + ' ' + task.stage" :task="task" :title="step"></task-log>
      <p v-if="!steps.length" class="quiet">{{ job ? 'No step has run on this host.' : 'The logs are gone.' }}</p>
    </section>`,
}

export const UpdateHosts = {
  components: { HostLogs },
  // `host` is the one whose logs are open.
  props: { update: Object, job: Object, host: String },
  setup(props) {
    const [search, chosen, room] = [ref(''), ref(''), ref(PAGE)]
    const [rows, counts] = [computed(() => hostRows(props.update)), computed(() => hostCounts(props.update))]
    // A word that no host has any more has no button that could clear it.
    const filter = computed(() => counts.value.some(({ word }) => word === chosen.value) ? chosen.value : '')
    const found = computed(() => rows.value.filter(({ host, word }) =>
      (!filter.value || word === filter.value) && host.toLowerCase().includes(search.value.toLowerCase())))
    const page = `#/${familyOf(props.update)}/${props.update.id}`
    const opened = computed(() => rows.value.find(row => row.host === props.host))
    // A restore clears a host's reason, but its task keeps the cause of the rollback.
    const causes = computed(() => new Map((props.job?.stages ?? []).flatMap(stage => stage.tasks)
      .filter(task => task.state === 'FAILED').map(task => [task.host, task.reason])))
    function reason({ host, state, reason, failed_restores }) {
      const tries = state === 'owed' && failed_restores ? ` (${counted(failed_restores, 'failed restore')})` : ''
      return explain(reason ?? causes.value.get(host) ?? '') + tries
    }
    return { search, chosen, room, rows, counts, filter, found, opened, reason, clean, page }
  },
  template: `
    <host-logs v-if="opened" :key="host" :row="opened" :job="job" :back="page"></host-logs>
    <section>
      <h2>Hosts</h2>
      <p class="line">
        <button class="second" :aria-pressed="!filter" @click="chosen = ''">All {{ rows.length }}</button>
        <button v-for="{ word, tone, count } in counts" :key="word" class="second" :aria-pressed="filter === word"
          @click="chosen = word"><span :class="['state', tone]">{{ count }} {{ word }}</span></button>
      </p>
      <p v-if="rows.length > 12" class="search">
        <input v-model.trim="search" name="search" type="search" placeholder="Find a host" aria-label="Find a host">
      </p>
      <table class="rows members">
        <thead><tr>
          <th>Host</th><th>State</th><th>{{ update.patch ? '' : 'Version before' }}</th><th>Reason</th><th></th>
        </tr></thead>
        <tbody>
          <tr v-for="row in found.slice(0, room)" :key="row.host">
            <td class="name">{{ row.host }} <small v-if="row.canary" class="label">canary</small></td>
            <td><span :class="['state', row.tone]">{{ row.word }}</span></td>
            <td class="previous"><template
              v-if="row.previous && !update.patch">{{ clean(row.previous) }}</template></td>
            <td :class="['detail', { bad: row.state !== 'skipped' }]"><template
              v-if="reason(row)">{{ reason(row) }}</template></td>
            <td class="logs"><a v-if="row.state !== 'skipped'" :href="page + '/' + row.host"
              :aria-label="'Logs of ' + row.host">Logs</a></td>
          </tr>
        </tbody>
      </table>
      <p v-if="!found.length" class="quiet">No host matches.</p>
      <p v-if="found.length > room" class="search">
        <button class="second" @click="room += ${PAGE}">Show more ({{ found.length - room }})</button>
      </p>
    </section>`,
}
