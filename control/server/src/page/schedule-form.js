// The form that saves a new job, or edits a schedule. `schedule-draft.js` turns its fields into requests.
import { computed, onUnmounted, ref, watch } from './vendor/vue.js'
import { get, send, session, warnings } from './api.js'
import { attempt } from './attempt.js'
import { DraftConflicts, useDraft } from './draft.js'
import { explain } from './flags.js'
import { changedTimes, changedWork, parameterDraft, scheduleDraft, stageDraft } from './schedule-draft.js'
import { HostsField, ParameterFields, StageFields } from './schedule-fields.js'
import { schedulePath } from './schedule-parts.js'
import { TimesFields } from './schedule-times.js'
import { moment } from './texts.js'

/**
 * Drafts that were left without saving, by account and schedule. A visit to the page of secrets must not cost the
 * work of ten minutes. They may hold secret values, so they stay in memory.
 */
const leftDrafts = new Map()

/** Returns the export of a schedule, with its `details`. */
async function readSchedule(name) {
  if (!name) return { job: {} }
  const [details, work] = await Promise.all([get(schedulePath(name)), get(`${schedulePath(name)}/export`)])
  return { ...work, details }
}

/** The time also reveals a change of a value that the server does not show. */
const toForm = saved => ({ ...scheduleDraft(saved), savedAt: saved.details && `${moment(saved.details.saved_at)} UTC` })

/** The form's words for the places in a request at which the server finds a mistake. The first that fits counts. */
const PLACES = /** @type {[RegExp, (...parts: string[]) => string][]} */ ([
  [/^job\.stage\[(\d+)\]\.exec\.(?:env|secret_env|secrets)\.(.+)/,
    (index, name) => `Stage ${Number(index) + 1}, variable ${name}`],
  [/^job\.stage\[(\d+)\]/, index => `Stage ${Number(index) + 1}`],
  [/^(?:job\.parameters|values)\.([\w-]+)/, name => `Parameter ${name}`],
  [/^job\.description/, () => 'Description'],
])

/** @type {(message: string, field?: string) => string} */
function inTermsOfForm(message, field = '') {
  const [pattern, describe] = PLACES.find(([pattern]) => pattern.test(field)) ?? []
  return pattern ? message.replace(field, () => describe(...field.match(pattern).slice(1))) : message
}

export const ScheduleForm = {
  components: { DraftConflicts, HostsField, ParameterFields, StageFields, TimesFields },
  props: { name: String },
  setup({ name }) {
    const draft = useDraft(() => readSchedule(name), toForm, event => event.what.startsWith('schedule.'))
    const form = computed(() => draft.form)
    const schedule = computed(() => draft.saved.details)

    const draftKey = `${session.token} ${name ?? ''}`
    const resumption = ref('')
    watch(form, () => {
      const left = leftDrafts.get(draftKey)
      if (!leftDrafts.delete(draftKey)) return

      // What was saved since may even be another schedule of the same name.
      if (left.savedAt === schedule.value?.saved_at) {
        draft.form = left.form
        resumption.value = 'This is what you left here without saving. Cancel discards it.'
      } else {
        resumption.value = `What you left here without saving is discarded, because ${name} was saved since.`
      }
    })
    onUnmounted(() => {
      if (draft.isEdited) leftDrafts.set(draftKey, { form: draft.form, savedAt: schedule.value?.saved_at })
    })
    function finish(scheduleName) {
      draft.discardChanges()
      location.hash = `#/schedules/${scheduleName ?? ''}`
    }

    const takesOver = computed(() => {
      try {
        return name && schedule.value.owner !== session.name && Object.keys(changedWork(draft.form, draft.saved)).length
      } catch {
        // Saving explains the mistake.
        return false
      }
    })

    const { error, failure: message, isBusy, act } = attempt()
    const failure = computed(() => inTermsOfForm(message.value, error.value?.field))
    watch(form, () => { error.value = undefined }, { deep: true })
    const save = () => act(async () => {
      await draft.refuseConflicts()
      const body = { ...changedTimes(draft.form, draft.saved), ...changedWork(draft.form, draft.saved) }
      if (!Object.keys(body).length) return finish(name)

      const saved = name
        ? await send('PATCH', schedulePath(name), body)
        : await send('POST', 'api/schedules', { name: draft.form.name, ...body })
      // The schedule's own page shows an obstacle.
      if (saved.warning && saved.warning !== saved.obstacle) warnings.add(explain(saved.warning))
      finish(saved.name)
    })

    const move = (rows, index, step) => rows.splice(index + step, 0, ...rows.splice(index, 1))
    const addStage = () => draft.form.stages.push({ ...stageDraft(), on: draft.form.stages.at(-1).on })
    const addParameter = () => draft.form.parameters.push(parameterDraft())

    return {
      draft, form, schedule, resumption, takesOver, failure, isBusy, save, finish, move, addStage, addParameter,
    }
  },
  template: `
    <div class="title"><h1>{{ name ? 'Edit ' + name : 'New saved job' }}</h1></div>
    <p v-if="!form && draft.problem" class="problem" role="alert">{{ draft.problem }}</p>
    <form v-if="form" class="run editor" autocomplete="off" autocapitalize="off" spellcheck="false"
      @submit.prevent="save">
      <p v-if="resumption" class="notice">{{ resumption }}</p>
      <label v-if="!name">Name
        <input v-model.trim="form.name" name="name" placeholder="restart-service" required></label>

      <template v-if="form.hasStages">
        <label>Description
          <textarea v-model="form.description" name="description" rows="2" placeholder="optional"></textarea>
          <small>Whoever runs the job reads this.</small></label>

        <h2>Parameters</h2>
        <p v-pre class="quiet">
          Whoever runs the job fills these in. Write <code>{{name}}</code> where a stage needs the value, and
          <code>{{{{name}}</code> for the text <code>{{name}}</code> itself.</p>
        <parameter-fields v-for="(parameter, index) in form.parameters" :key="parameter.key" :parameter="parameter"
          :number="index + 1" :count="form.parameters.length" :is-timed="form.timed"
          @move="move(form.parameters, index, $event)" @remove="form.parameters.splice(index, 1)"></parameter-fields>
        <p><button type="button" class="second" @click="addParameter">Add a parameter</button></p>

        <h2>Stages</h2>
        <stage-fields v-for="(stage, index) in form.stages" :key="stage.key" :stage="stage" :number="index + 1"
          :count="form.stages.length" @move="move(form.stages, index, $event)"
          @remove="form.stages.splice(index, 1)"></stage-fields>
        <p><button type="button" class="second" @click="addStage">Add a stage</button></p>
        <label class="switch"><input v-model="form.keepGoing" name="keep-going" type="checkbox">
          <span>Keep going: a host that fails skips its later stages, and the others continue</span></label>
      </template>
      <template v-else>
        <hosts-field v-model="form.on" name="on"></hosts-field>
        <p class="quiet">The rest of the saved work stays as it is.</p>
      </template>

      <h2>Times</h2>
      <times-fields :draft="form" :schedule="schedule"></times-fields>

      <p v-if="takesOver" class="notice" role="status">
        You have changed the work, so saving makes you the owner in place of {{ schedule.owner }}.
        Runs then choose their hosts with your roles.</p>
      <draft-conflicts :draft="draft"></draft-conflicts>
      <p v-if="failure" class="problem" role="alert">{{ failure }}</p>
      <p class="line save">
        <button :disabled="isBusy">Save</button>
        <button type="button" class="second" @click="finish(name)">Cancel</button>
      </p>
    </form>`,
}
