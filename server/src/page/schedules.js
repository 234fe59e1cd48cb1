// The list of schedules, and one schedule with its work and its events.
import { computed, ref, shallowRef } from './vendor/vue.js'
import { ask, attempt, get, live, newKey, now, send } from './api.js'
import { clusterOperator } from './roles.js'
import { UpdateState } from './rollout.js'
import { StageSettings, plan } from './stage.js'
import { clean } from './terminal.js'
import { ago, deed, moment, span } from './texts.js'

// The page of each kind's runs, and their noun.
const KINDS = { job: ['jobs', 'job'], patch: ['patches', 'patch'], sync: ['updates', 'update'] }

const pageOf = ({ kind }, job) => `#/${KINDS[kind][0]}/${job}`

const concernsSchedules = event => /^(schedule|job|update|patch)\./.test(event.what)

export const NextRun = {
  props: { schedule: Object },
  setup: () => ({ now, span }),
  template: `
    <span v-if="schedule.paused" class="state WARNING">paused</span>
    <span v-else-if="schedule.next.length" :title="schedule.next[0].local"
      >in {{ span((schedule.next[0].at - now) / 1000) }}</span>`,
}

const LastRun = {
  components: { UpdateState },
  props: { schedule: Object },
  setup: () => ({ KINDS, ago, clean, pageOf }),
  template: `
    <template v-if="schedule.last_skip?.at > (schedule.last_run?.ended_at ?? schedule.last_run?.at ?? 0)">
      <span class="state WARNING">skipped</span> <span class="quiet">{{ ago(schedule.last_skip.at) }}</span>
      <small class="why">{{ clean(schedule.last_skip.detail) }}</small>
    </template>
    <template v-else-if="schedule.last_run">
      <template v-if="schedule.last_run.state">
        <update-state :state="schedule.last_run.state"></update-state>{{ ' ' }}
        <a :href="pageOf(schedule, schedule.last_run.job)">{{ KINDS[schedule.kind][1] }} {{ schedule.last_run.job }}</a>
      </template>
      <template v-else>{{ schedule.last_run.job ? 'deleted' : 'no host was lagging' }}</template>
      <span class="quiet">{{ ' ' + ago(schedule.last_run.at) }}</span>
    </template>
    <span v-else class="quiet">no run yet</span>`,
}

const When = {
  props: { schedule: Object },
  template: `
    <template v-if="schedule.cron"><code>{{ schedule.cron }}</code> {{ schedule.zone }}</template>
    <template v-else>on request</template>`,
}

export const Schedules = {
  components: { LastRun, NextRun, When },
  setup() {
    const schedules = shallowRef()
    const { problem } = live(async () => { schedules.value = await get('api/schedules') }, concernsSchedules)
    return { schedules, problem }
  },
  template: `
    <div class="title"><h1>Schedules</h1></div>
    <p v-if="problem" class="problem" role="alert">{{ problem }}</p>
    <table v-if="schedules?.length" class="rows">
      <thead>
        <tr><th>Name</th><th>Work</th><th class="author">Owner</th><th>When</th><th>Last run</th><th>Next run</th></tr>
      </thead>
      <tbody>
        <tr v-for="schedule in schedules" :key="schedule.name">
          <td class="name"><a :href="'#/schedules/' + schedule.name">{{ schedule.name }}</a></td>
          <td class="quiet when">{{ schedule.kind }}</td>
          <td class="author">{{ schedule.owner }}</td>
          <td class="detail"><when :schedule="schedule"></when></td>
          <td class="detail"><last-run :schedule="schedule"></last-run></td>
          <td class="when"><next-run :schedule="schedule"></next-run></td>
        </tr>
      </tbody>
    </table>
    <p v-else-if="schedules" class="empty">
      There is no schedule. <code>hearsay schedule add</code> saves a job, a patch or an update sync.</p>`,
}

// Returns the fields of a patch or a sync that are set, as pairs of name and text.
const fields = request => Object.entries(request)
  .filter(([, value]) => value !== null && value !== false && value.length !== 0)
  .map(([name, value]) => [name.replaceAll('_', ' '), value === true ? 'yes' : [value].flat().join(', ')])

export const Schedule = {
  components: { LastRun, NextRun, StageSettings, When },
  props: { name: String },
  setup({ name }) {
    const path = `api/schedules/${encodeURIComponent(name)}`
    const [schedule, notice] = [shallowRef(), ref('')]
    const { problem, refresh } = live(async () => { schedule.value = await get(path) }, concernsSchedules)
    const operates = clusterOperator()
    const mayAct = computed(() => operates(schedule.value.clusters))
    const { failure, isBusy, act } = attempt()
    // A click after a lost response means the same run.
    let key = newKey()
    const run = () => act(async () => {
      if (!confirm(`Run ${name} now, as ${schedule.value.owner}?`)) return
      const started = await send('POST', `${path}/run`, undefined, { 'Idempotency-Key': key })
      key = newKey()
      if (started.job) location.hash = pageOf(started, started.job)
      else notice.value = 'No host is lagging.'
    })
    const toggle = () => act(async () => {
      await ask('POST', `${path}/${schedule.value.paused ? 'resume' : 'pause'}`)
      refresh(undefined)
    })
    const remove = () => act(async () => {
      if (!confirm(`Remove ${name} with its saved work? A run that has started continues.`)) return
      await ask('DELETE', path)
      location.hash = '#/schedules'
    })
    function pace(stage) {
      const parallel = stage.parallel_percent ? `${stage.parallel_percent}%` : stage.parallel
      return plan({ ...stage, parallel }) + (schedule.value.job.keep_going ? ', keep going' : '')
    }
    return { schedule, notice, problem, failure, isBusy, mayAct, run, toggle, remove, pace,
      ago, clean, deed, fields, moment, pageOf }
  },
  template: `
    <div class="title">
      <h1>{{ name }}</h1>
      <template v-if="schedule && mayAct">
        <button :disabled="isBusy" @click="run">Run now</button>
        <button v-if="schedule.cron" class="second" :disabled="isBusy" @click="toggle">
          {{ schedule.paused ? 'Resume' : 'Pause' }}</button>
      </template>
    </div>
    <p v-if="problem || failure" class="problem" role="alert">{{ problem || failure }}</p>
    <p v-if="notice" role="status">{{ notice }}</p>
    <div v-if="schedule" class="columns schedule">
      <div>
        <dl>
          <dt>When</dt><dd><when :schedule="schedule"></when></dd>
          <template v-if="schedule.cron">
            <dt>Next run</dt>
            <dd><next-run :schedule="schedule"></next-run>
              <small v-for="due in schedule.next.slice(0, 3)" class="why">{{ due.local }}</small></dd>
          </template>
          <dt>Last run</dt><dd><last-run :schedule="schedule"></last-run></dd>
          <dt>Owner</dt><dd>{{ schedule.owner }}</dd>
        </dl>
        <section v-for="stage in schedule.job?.stages" class="stage">
          <h2>
            <span class="quiet">{{ stage.number }}</span>
            <span v-if="stage.name">{{ clean(stage.name) }}</span>
            <code>{{ clean(stage.step ?? deed(stage.action)) }}</code>
          </h2>
          <p class="quiet">on {{ clean(stage.on) }}; {{ pace(stage) }}</p>
          <stage-settings :row="stage"></stage-settings>
        </section>
        <section v-if="!schedule.job">
          <h2>{{ schedule.patch ? 'Patch' : 'Update sync' }}</h2>
          <dl>
            <template v-for="[key, text] in fields(schedule.patch ?? schedule.sync)">
              <dt>{{ key }}</dt><dd>{{ clean(text) }}</dd>
            </template>
          </dl>
        </section>
        <button v-if="mayAct" class="second danger" :disabled="isBusy" @click="remove">Remove this schedule</button>
      </div>
      <div>
        <h2>Last events</h2>
        <ul class="entries">
          <li v-for="event in schedule.events" :key="event.id">
            <a :class="['subject', { warning: event.what === 'schedule.skipped' }]"
              :href="event.job && pageOf(schedule, event.job)">{{ clean(event.detail.slice(name.length + 2)) }}</a>
            <span class="quiet when" :title="moment(event.at) + ' UTC'">{{ event.who }}, {{ ago(event.at) }}</span>
          </li>
        </ul>
      </div>
    </div>`,
}
