// Lists of jobs.
import { reactive, ref, watch } from './vendor/vue.js'
import { get, live, now } from './api.js'
import { hasRoleSomewhere } from './roles.js'
import { clean } from './terminal.js'
import { ago, moment, span, took, word } from './texts.js'

// In the list of one host, the state is that host's own.
export const JobTable = {
  props: { jobs: Array, host: String },
  setup: () => ({ ago, clean, moment, took, word }),
  template: `
    <table v-if="jobs.length" class="jobs">
      <thead>
        <tr>
          <th>Job</th><th>{{ host ? 'On this host' : 'State' }}</th><th class="job">Name</th><th class="author">By</th>
          <th>Started</th><th class="took">{{ host ? 'Job took' : 'Took' }}</th>
        </tr>
      </thead>
      <tbody>
        <tr v-for="job in jobs" :key="job.id">
          <td><a :href="'#/jobs/' + job.id">{{ job.id }}</a></td>
          <td>
            <span :class="['state', job.host_state ?? job.state]">
              {{ word({ state: job.host_state ?? job.state }) }}</span>
            <small v-if="job.host_state && job.host_state !== job.state" class="overall">job {{ word(job) }}</small>
          </td>
          <td class="job"><a :href="'#/jobs/' + job.id" tabindex="-1">{{ clean(job.name) || 'no name' }}</a>
            <small v-if="job.schedule">
              <a :href="'#/schedules/' + job.schedule">
                {{ job.schedule === job.name ? 'its schedule' : 'schedule ' + job.schedule }}</a></small>
          </td>
          <td class="author">{{ job.started_by ?? job.author }}</td>
          <td class="when" :title="moment(job.created_at) + ' UTC'">{{ ago(job.created_at) }}</td>
          <td class="took">{{ took(job) }}</td>
        </tr>
      </tbody>
    </table>
    <p v-else class="quiet">None.</p>`,
}

const PAGE = 50

// The other systems from which jobs come, each with its health.
const Sources = {
  setup() {
    const sources = ref([])
    live(async () => { sources.value = await get('api/sources') }, () => false)
    const names = { drop: 'Drop folder', kafka: 'Kafka', redis: 'Redis' }
    const tones = { starting: 'PENDING', healthy: 'SUCCESSFUL', failing: 'FAILED' }
    return { sources, names, tones, ago, clean, moment, now, span }
  },
  template: `
    <dl v-if="sources.length" class="sources" aria-label="Sources of jobs">
      <template v-for="{ name, state, problem, loss } in sources" :key="name">
        <dt>{{ names[name] ?? name }}</dt>
        <dd>
          <span :class="['state', tones[state]]" :title="problem && 'since ' + moment(problem.at) + ' UTC'"
            >{{ state }}{{ problem ? ' for ' + span((now - problem.at) / 1000) : '' }}</span>
          <span v-if="problem?.detail" class="reason">{{ clean(problem.detail) }}</span>
          <div v-if="loss" class="warning">{{ ago(loss.at) }}: {{ clean(loss.detail ?? 'messages may be lost') }}</div>
        </dd>
      </template>
    </dl>`,
}

export const Jobs = {
  components: { JobTable, Sources },
  props: { query: Object },
  setup({ query }) {
    const jobs = ref()
    const limit = ref(PAGE)
    const filter = reactive({ state: '', search: query.get('search') ?? '', schedule: query.get('schedule') ?? '' })
    const { problem, refresh } = live(async () => {
      const wanted = Object.entries(filter).filter(([, value]) => value)
      jobs.value = await get(`api/jobs?${new URLSearchParams([['limit', limit.value], ...wanted])}`)
    }, event => event.what.startsWith('job.'))
    watch(filter, () => {
      limit.value = PAGE
      refresh()
    })
    function more() {
      limit.value += PAGE
      refresh()
    }
    const states = { '': 'All', RUNNING: 'Running', PENDING: 'Pending', SUCCESSFUL: 'Successful', FAILED: 'Failed', CANCELED: 'Cancelled' }
    return { jobs, filter, limit, problem, more, states, hasRoleSomewhere }
  },
  template: `
    <div class="title">
      <h1>Jobs</h1>
      <span v-if="filter.schedule" class="quiet">
        of <a :href="'#/schedules/' + filter.schedule">{{ filter.schedule }}</a></span>
      <a v-if="hasRoleSomewhere('operator')" class="button" href="#/run">Run a command</a>
    </div>
    <sources></sources>
    <p class="line">
      <input v-model.trim="filter.search" name="search" type="search" placeholder="Find a job by its name or files"
        aria-label="Find a job by its name or files">
      <button v-for="(text, value) in states" class="second" :aria-pressed="filter.state === value"
        @click="filter.state = value">{{ text }}</button>
    </p>
    <p v-if="problem" class="problem" role="alert">{{ problem }}</p>
    <template v-if="jobs">
      <job-table :jobs="jobs"></job-table>
      <button v-if="jobs.length === limit && limit < 1000" class="second" @click="more">Older jobs</button>
    </template>`,
}
