// The form that saves a new job, or edits a schedule. `schedule-draft.js` turns its fields into requests.
import { computed, onUnmounted, ref, shallowRef, watch } from './vendor/vue.js'
import { attempt, get, live, send, session, warnings } from './api.js'
import {
  changesBody, changesWork, newScheduleBody, parameterDraft, scheduleDraft, stageDraft,
} from './schedule-draft.js'
import { HostsField, ParameterFields, StageFields } from './schedule-fields.js'
import { schedulePath } from './schedule-parts.js'
import { TimesFields } from './schedule-times.js'

/**
 * Drafts that were left without saving, by account and schedule. A visit to the page of secrets must not cost the
 * work of ten minutes. They may hold secret values, so they stay in memory.
 */
const leftDrafts = new Map()

export const ScheduleForm = {
  components: { HostsField, ParameterFields, StageFields, TimesFields },
  props: { name: String },
  setup({ name }) {
    const path = name && schedulePath(name)
    const draftKey = `${session.token} ${name ?? ''}`
    const backLink = name ? `#/schedules/${name}` : '#/schedules'
    const draft = ref(leftDrafts.get(draftKey) ?? (name ? undefined : scheduleDraft()))
    const isResumed = leftDrafts.has(draftKey)
    const schedule = shallowRef()
    const secrets = shallowRef([])

    const { problem } = live(async () => {
      if (name) {
        schedule.value = await get(path)
        draft.value ??= scheduleDraft(await get(`${path}/export`))
      }
      secrets.value = await get('api/secrets')
    }, event => event.what.startsWith('secret.'))

    /** What saving would send. It is undefined while the draft has a mistake. */
    const changes = computed(() => {
      try {
        return changesBody(draft.value)
      } catch {
        return undefined
      }
    })
    const isUntouched = computed(() => name
      ? changes.value && !Object.keys(changes.value).length
      : !draft.value.name && !draft.value.stages.some(stage => stage.code))
    const takesOver = computed(() =>
      schedule.value && schedule.value.owner !== session.name && changes.value && changesWork(changes.value))

    let isFinished = false
    function finish(link) {
      isFinished = true
      location.hash = link
    }
    onUnmounted(() => {
      if (isFinished || !draft.value || isUntouched.value) leftDrafts.delete(draftKey)
      else leftDrafts.set(draftKey, draft.value)
    })

    async function saveChanges() {
      const body = changesBody(draft.value)
      if (!Object.keys(body).length) return schedule.value

      // The request has the whole job, so it would undo what a colleague has saved since the form was opened.
      if (changesWork(body)) {
        const workOf = ({ job, patch, sync, values }) => JSON.stringify([job, patch, sync, values])
        if (workOf(await get(`${path}/export`)) !== workOf(draft.value.saved)) {
          throw new Error(`Somebody has changed ${name} since you opened this form. Cancel, and edit it again.`)
        }
      }
      return send('PATCH', path, body)
    }

    const { failure, isBusy, act } = attempt()
    watch(draft, () => { failure.value = '' }, { deep: true })
    const save = () => act(async () => {
      const saved = name ? await saveChanges() : await send('POST', 'api/schedules', newScheduleBody(draft.value))
      // The schedule's own page shows an obstacle.
      if (saved.warning && saved.warning !== saved.obstacle) warnings.add(saved.warning)
      finish(`#/schedules/${saved.name}`)
    })

    function moveStage(index, step) {
      const { stages } = draft.value
      stages.splice(index + step, 0, ...stages.splice(index, 1))
    }
    const addStage = () => draft.value.stages.push({ ...stageDraft(), on: draft.value.stages.at(-1).on })
    const addParameter = () => draft.value.parameters.push(parameterDraft())

    return {
      draft, schedule, secrets, isResumed, takesOver, problem, failure, isBusy,
      save, moveStage, addStage, addParameter, cancel: () => finish(backLink),
    }
  },
  template: `
    <div class="title"><h1>{{ name ? 'Edit ' + name : 'New saved job' }}</h1></div>
    <p v-if="problem" class="problem" role="alert">{{ problem }}</p>
    <form v-if="draft" class="run editor" autocomplete="off" autocapitalize="off" spellcheck="false"
      @submit.prevent="save">
      <p v-if="isResumed" class="notice">This is what you left here without saving. Cancel discards it.</p>
      <label v-if="!name">Name
        <input v-model.trim="draft.name" name="name" placeholder="restart-service" required></label>

      <template v-if="draft.hasStages">
        <h2>Parameters</h2>
        <p v-pre class="quiet">
          Whoever runs the job fills these in. Write <code>{{name}}</code> where a stage needs the value.</p>
        <parameter-fields v-for="(parameter, index) in draft.parameters" :key="parameter.key" :parameter="parameter"
          :number="index + 1" :is-timed="draft.isTimed" @remove="draft.parameters.splice(index, 1)"></parameter-fields>
        <p><button type="button" class="second" @click="addParameter">Add a parameter</button></p>

        <h2>Stages</h2>
        <stage-fields v-for="(stage, index) in draft.stages" :key="stage.key" :stage="stage" :number="index + 1"
          :count="draft.stages.length" :secrets="secrets" @move="moveStage(index, $event)"
          @remove="draft.stages.splice(index, 1)"></stage-fields>
        <p><button type="button" class="second" @click="addStage">Add a stage</button></p>
        <label class="switch"><input v-model="draft.keepGoing" name="keep-going" type="checkbox">
          <span>Keep going: a host that fails skips its later stages, and the others continue</span></label>
      </template>
      <template v-else>
        <hosts-field v-model="draft.on" name="on"></hosts-field>
        <p class="quiet">The rest of the saved work stays as it is.</p>
      </template>

      <h2>Times</h2>
      <times-fields :draft="draft" :schedule="schedule"></times-fields>

      <p v-if="takesOver" class="notice" role="status">
        You have changed the work, so saving makes you the owner in place of {{ schedule.owner }}.
        Runs then choose their hosts with your roles.</p>
      <p v-if="failure" class="problem" role="alert">{{ failure }}</p>
      <p class="line save">
        <button :disabled="isBusy">Save</button>
        <button type="button" class="second" @click="cancel">Cancel</button>
      </p>
    </form>`,
}
