// One job with its stages.
import { computed, ref } from './vendor/vue.js'
import { send } from './api.js'
import { attempt } from './attempt.js'
import { progress } from './progress.js'
import { operator } from './roles.js'
import { JobStage } from './stage.js'
import { clean } from './terminal.js'
import { ago, isOpen, moment, taskWord, took, word } from './texts.js'

// Groups of each outcome that the stages share before a click, and the least for one stage.
const ROOM = 30
const ROOM_LEAST = 3

// Returns the outcome that stands for a whole stage.
function summary({ view }) {
  const has = state => view.value.sections.some(section => section.state === state)
  return ['FAILED', 'RUNNING', 'PENDING', 'CANCELED', 'SUCCESSFUL', 'SKIPPED'].find(has)
}

// An index of the stages.
const StageIndex = {
  props: { stages: Array },
  setup() {
    function visit(number) {
      const section = document.getElementById(`stage-${number}`)
      section.focus({ preventScroll: true })
      section.scrollIntoView()
    }
    return { visit, summary, taskWord }
  },
  template: `
    <ul class="index" aria-label="Stages">
      <li v-for="stage in stages" :key="stage.row.number">
        <button :class="['cell', summary(stage)]" :title="stage.row.name" @click="visit(stage.row.number)">
          {{ stage.row.number }} <span class="hidden">{{ taskWord(summary(stage)) }}</span></button>
      </li>
    </ul>`,
}

export const Job = {
  components: { JobStage, StageIndex },
  props: { id: String, stage: String, host: String },
  setup(props) {
    const path = `api/jobs/${encodeURIComponent(props.id)}`
    const { job, stages, problem } = progress(path)
    const search = ref('')
    // These do not change while the job runs.
    const shape = computed(() => {
      const widest = Math.max(...stages.value.map(stage => stage.size))
      return {
        isDryRun: stages.value.every(stage => stage.row.action.file?.dry_run),
        isSingle: stages.value.length === 1 && widest === 1,
        hasSearch: widest > 12,
        room: Math.max(ROOM_LEAST, Math.floor(ROOM / stages.value.length)),
      }
    })
    const operates = operator()
    const hosts = computed(() => stages.value.flatMap(stage => stage.hosts))
    // The server refuses to retry the steps of a service, since only a new operation keeps its members safe.
    const isOfService = computed(() =>
      stages.value.some(({ row }) => row.step && row.action.exec?.command[2] === 'service'))
    const mayAct = computed(() => operates(hosts.value))
    const { failure, isBusy, act } = attempt()
    const order = what => act(async () => {
      const { id } = await send('POST', `${path}/${what}`)
      if (id !== job.value.id) location.hash = `#/jobs/${id}`
    })
    return { job, stages, problem, search, shape, isOfService, mayAct, failure, isBusy, order,
      ago, clean, isOpen, moment, took, word }
  },
  template: `
    <div class="title">
      <h1>{{ clean(job?.name || 'Job ' + id) }}</h1>
      <template v-if="job">
        <a v-if="job.update" class="button second" :href="'#/updates/' + job.update">Show update {{ job.update }}</a>
        <a v-else-if="job.patch" class="button second"
          :href="'#/patches/' + job.patch">Show patch {{ job.patch }}</a>
        <button v-else-if="mayAct && isOpen(job)" class="danger" :disabled="isBusy || !!job.cancelled_at"
          @click="order('cancel')">
          {{ job.cancelled_at ? 'Ending' : 'Cancel' }}</button>
        <button v-else-if="mayAct && job.state !== 'SUCCESSFUL' && !isOfService" :disabled="isBusy"
          @click="order('retry')">Retry</button>
      </template>
    </div>
    <p v-if="problem" class="problem" role="alert">{{ problem }}</p>
    <template v-if="job">
      <p class="line">
        <span :class="['state', job.state]">{{ word(job) }}</span>
        <span>{{ took(job) }}</span>
        <span v-if="shape.isDryRun" class="label">dry run</span>
        <span v-if="job.keep_going" class="label" title="A host that fails skips later stages. The others continue.">
          keep going</span>
        <span class="quiet">job {{ job.id }}
          <template v-if="job.schedule">of <a :href="'#/schedules/' + job.schedule">{{ job.schedule }}</a>,
            {{ job.started_by === 'server' ? 'started at its time' : 'started by ' + job.started_by }}
            as {{ job.author }},
          </template>
          <template v-else>by {{ job.author }}, </template>
          <span :title="moment(job.created_at) + ' UTC'">{{ ago(job.created_at) }}</span><template
            v-if="job.retry_of">, retry of <a :href="'#/jobs/' + job.retry_of">job {{ job.retry_of }}</a></template>
        </span>
      </p>
      <p v-if="job.reason" class="reason">{{ job.reason }}</p>
      <p v-if="failure" class="problem" role="alert">{{ failure }}</p>
      <stage-index v-if="stages.length > 3" :stages="stages"></stage-index>
      <p v-if="shape.hasSearch" class="search">
        <input v-model.trim="search" name="search" type="search" placeholder="Find a host" aria-label="Find a host">
      </p>
      <job-stage v-for="it in stages" :key="it.row.number" :stage="it" :job-name="job.name" :search="search"
        :is-numbered="stages.length > 1" :is-single="shape.isSingle" :room="shape.room"
        :host="it.row.number === Number(stage) ? host : undefined"></job-stage>
    </template>`,
}
