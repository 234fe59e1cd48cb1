// One schedule: the form that runs it, its past runs, its saved work, who may use it, and its events.
import { computed, shallowRef } from './vendor/vue.js'
import { ask, get, live } from './api.js'
import { attempt } from './attempt.js'
import { explain } from './flags.js'
import { ScheduleAccess } from './schedule-access.js'
import { PastRuns, RUNS_MAX } from './schedule-chart.js'
import { LastRun, NextRun, When, concernsSchedules, runLink, schedulePath } from './schedule-parts.js'
import { ScheduleRunForm } from './schedule-run.js'
import { StageSettings, plan } from './stage.js'
import { clean } from './terminal.js'
import { ago, deed, moment } from './texts.js'

/**
 * Returns the fields of a patch or a sync that are set, as pairs of name and text.
 * @param {Record<string, any>} request
 */
const fieldsOf = request => Object.entries(request)
  .filter(([, value]) => value !== null && value !== false && value.length !== 0)
  .map(([name, value]) => [name.replaceAll('_', ' '), value === true ? 'yes' : [value].flat().join(', ')])

const SavedWork = {
  components: { StageSettings },
  props: { schedule: Object },
  setup(props) {
    function pace(stage) {
      const parallel = stage.parallel_percent ? `${stage.parallel_percent}%` : stage.parallel
      return plan({ ...stage, parallel }) + (props.schedule.job.keep_going ? ', keep going' : '')
    }
    return { pace, clean, deed, fieldsOf }
  },
  template: `
    <section v-for="stage in schedule.job?.stages" class="stage">
      <h2>
        <span class="quiet">Stage {{ stage.number }}</span>
        <span v-if="stage.name">{{ clean(stage.name) }}</span>
        <code>{{ clean(stage.step ?? deed(stage.action)) }}</code>
      </h2>
      <p class="quiet">on {{ clean(stage.on) }}; {{ pace(stage) }}</p>
      <stage-settings :row="stage"></stage-settings>
    </section>
    <section v-if="schedule.patch || schedule.sync">
      <h2>{{ schedule.patch ? 'Patch' : 'Update sync' }}</h2>
      <dl>
        <template v-for="[key, text] in fieldsOf(schedule.patch ?? schedule.sync)">
          <dt>{{ key }}</dt><dd>{{ clean(text) }}</dd>
        </template>
      </dl>
    </section>`,
}

export const Schedule = {
  components: { LastRun, NextRun, PastRuns, SavedWork, ScheduleAccess, ScheduleRunForm, When },
  props: { name: String },
  setup({ name }) {
    const path = schedulePath(name)
    const schedule = shallowRef()
    const runs = shallowRef([])
    const { problem } = live(async () => {
      const [details, past] = await Promise.all([get(path), get(`${path}/runs?limit=${RUNS_MAX}`)])
      schedule.value = details
      runs.value = past
    }, concernsSchedules)

    // An account that may only run the schedule can read its jobs, but no patch or update.
    const mayOpenRuns = computed(() => schedule.value.may.view || schedule.value.kind === 'job')

    const { failure, isBusy, act } = attempt()
    const togglePause = () => act(() => ask('POST', `${path}/${schedule.value.paused ? 'resume' : 'pause'}`))
    const remove = () => act(async () => {
      if (!confirm(`Remove ${name} with its saved work? A run that has started continues.`)) return
      await ask('DELETE', path)
      location.hash = '#/schedules'
    })

    return {
      schedule, runs, mayOpenRuns, problem, failure, isBusy, togglePause, remove, ago, clean, explain, moment, runLink,
    }
  },
  template: `
    <div class="title">
      <h1>{{ name }}</h1>
      <template v-if="schedule?.may.edit">
        <a class="button second" :href="'#/schedules/' + name + '/edit'">Edit</a>
        <button v-if="schedule.cron" class="second" :disabled="isBusy" @click="togglePause">
          {{ schedule.paused ? 'Resume' : 'Pause' }}</button>
      </template>
    </div>
    <p v-if="problem || failure" class="problem" role="alert">{{ problem || failure }}</p>
    <p v-if="schedule?.obstacle" class="notice obstacle" role="status">
      <b>A run would be refused now:</b> {{ explain(schedule.obstacle) }}</p>
    <div v-if="schedule" class="columns schedule">
      <div>
        <p v-if="schedule.description" class="description">{{ clean(schedule.description) }}</p>
        <schedule-run-form v-if="schedule.may.run" :schedule="schedule" :may-open-runs="mayOpenRuns">
        </schedule-run-form>
        <dl>
          <dt>When</dt><dd><when :schedule="schedule"></when></dd>
          <template v-if="schedule.cron">
            <dt>Next run</dt>
            <dd><next-run :schedule="schedule"></next-run>
              <small v-for="due in schedule.next.slice(0, 3)" class="why">{{ due.local }}</small></dd>
            <dt>Missed run</dt>
            <dd>{{ schedule.catch_up ? 'starts up to ' + schedule.catch_up + ' late' : 'is skipped' }}</dd>
          </template>
          <dt>Last run</dt><dd><last-run :schedule="schedule"></last-run></dd>
          <dt>Owner</dt><dd>{{ schedule.owner }}</dd>
        </dl>
        <past-runs v-if="runs.length" :schedule="schedule" :runs="runs" :may-open-runs="mayOpenRuns"></past-runs>
        <saved-work v-if="schedule.may.view" :schedule="schedule"></saved-work>
      </div>
      <div>
        <schedule-access v-if="schedule.may.view" :schedule="schedule"></schedule-access>
        <section v-if="schedule.events.length">
          <h2>Last events</h2>
          <ul class="entries">
            <li v-for="event in schedule.events" :key="event.id">
              <a :class="['subject', { warning: event.what === 'schedule.skipped' }]"
                :href="event.job && mayOpenRuns ? runLink(schedule, event.job) : null"
                >{{ clean(event.detail.slice(name.length + 2)) }}</a>
              <span class="quiet when" :title="moment(event.at) + ' UTC'">{{ event.who }}, {{ ago(event.at) }}</span>
            </li>
          </ul>
        </section>
        <button v-if="schedule.may.edit" class="second danger" :disabled="isBusy" @click="remove">
          Remove this schedule</button>
      </div>
    </div>`,
}
