// The form that runs a schedule now, with a field for each parameter that the caller may set.
import { computed, reactive } from './vendor/vue.js'
import { send } from './api.js'
import { attempt } from './attempt.js'
import { Names } from './preview.js'
import { runLink, schedulePath } from './schedule-parts.js'
import { clean } from './terminal.js'
import { counted } from './texts.js'

/**
 * @typedef {{ name: string, description: ?string, default: ?string, choices: ?string[], pattern: ?string,
 *   secret: boolean, required: boolean, fixed: boolean, chooses_hosts: boolean }} Parameter
 */

export const ScheduleRunForm = {
  components: { Names },
  props: { schedule: Object, mayOpenRuns: Boolean },
  setup(props) {
    const parameters = computed(() => props.schedule.parameters.filter(parameter => !parameter.fixed))
    const hostChoosers = computed(() =>
      parameters.value.filter(it => it.chooses_hosts).map(it => it.name).join(' and '))
    /** The values of the fields that were touched. The server has those of the others, and shows no secret one. */
    const entered = reactive(new Map())

    /** @param {Parameter} parameter */
    const shownValue = parameter => entered.get(parameter.name) ?? parameter.default ?? ''

    /** @type {(parameter: Parameter, text: string) => void} */
    function enter(parameter, text) {
      // A field whose default is not shown is empty at first, so an emptied one means the same as an untouched one.
      if (parameter.default === null && !text) entered.delete(parameter.name)
      else entered.set(parameter.name, text)
    }

    const { error, failure, outcome, isBusy, act } = attempt()
    const wrongField = computed(() => error.value?.field)
    const run = () => act(async () => {
      const { name, owner } = props.schedule
      // Filling in a form is deliberate enough, but a lone button may be hit by mistake.
      if (!parameters.value.length && !confirm(`Run ${name} now, as ${owner}?`)) return

      const values = [...entered].filter(([given]) => parameters.value.some(parameter => parameter.name === given))
      const body = values.length ? { values: Object.fromEntries(values) } : undefined
      const started = await send('POST', `${schedulePath(name)}/run`, body)

      if (!started.job) return 'No host is lagging.'
      if (!props.mayOpenRuns) return 'The run has started.'
      location.hash = runLink(started, started.job)
    })

    // The explanation names the parameter, and its place in the request means nothing to the reader.
    const refusal = computed(() => failure.value.replace(`${wrongField.value}: `, ''))

    return { parameters, hostChoosers, wrongField, outcome, refusal, isBusy, shownValue, enter, run, clean, counted }
  },
  template: `
    <form :class="['run', 'start', { panel: parameters.length }]" aria-label="Run" @submit.prevent="run">
      <label v-for="it in parameters" :key="it.name">{{ it.name }}
        <select v-if="it.choices" :name="'value-' + it.name" :value="shownValue(it)" :required="it.required"
          :aria-invalid="wrongField === 'values.' + it.name" @change="enter(it, $event.target.value)">
          <option v-if="it.default === null" value="">{{ it.required ? 'Choose one' : 'the saved value' }}</option>
          <option v-for="choice in it.choices" :value="choice">{{ clean(choice) }}</option>
        </select>
        <input v-else :name="'value-' + it.name" :type="it.secret ? 'password' : 'text'" :value="shownValue(it)"
          :required="it.required" :placeholder="it.default === null && !it.required ? 'the saved value' : null"
          :autocomplete="it.secret ? 'new-password' : 'off'" autocapitalize="off" spellcheck="false"
          :aria-invalid="wrongField === 'values.' + it.name" @input="enter(it, $event.target.value)">
        <small v-if="it.description">{{ clean(it.description) }}</small>
        <small v-if="it.pattern">It must match <code>{{ clean(it.pattern) }}</code></small>
      </label>
      <p v-if="schedule.hosts.length" class="quiet targets">
        It runs on {{ hostChoosers ? 'up to ' : '' }}{{ counted(schedule.hosts.length, 'host')
        }}{{ hostChoosers ? ', chosen by ' + hostChoosers : '' }}: <names :hosts="schedule.hosts"></names></p>
      <p v-if="refusal" class="problem" role="alert">{{ clean(refusal) }}</p>
      <p class="line"><button :disabled="isBusy">Run now</button> <span role="status">{{ outcome }}</span></p>
    </form>`,
}
