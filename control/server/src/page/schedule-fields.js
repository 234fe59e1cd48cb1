// The fields of one parameter and of one stage, in the form of a saved job. They edit their part of the draft in place.
import { ref, watch } from './vendor/vue.js'
import { get, live } from './api.js'
import { some } from './attention.js'
import { hasRole } from './roles.js'
import { keptKeys, variableDraft } from './schedule-draft.js'
import { SecretChoice } from './secrets.js'
import { counted } from './texts.js'

/** The ways to give a stage's code. */
const CODE_KINDS = {
  command: {
    title: 'Command',
    example: 'systemctl restart {{service}}',
    hint: 'A program and its arguments, without a shell. Quotes keep words together, and a parameter stays one word.',
  },
  shell: {
    title: 'Shell line',
    example: 'journalctl -u "$SERVICE" | tail',
    hint: 'A shell runs it, and viewers can read it. Pass a parameter through a variable.',
  },
  script: {
    title: 'Script',
    example: '#!/bin/bash\nset -e',
    hint: 'Only operators can read it. Pass a parameter through a variable or an argument.',
  },
}

/** The words for the keys of `exec` that hold variables. */
const VARIABLE_SOURCES = { env: 'Text', secret_env: 'Masked text', secrets: 'Named secret' }

export const HostsField = {
  props: { modelValue: String, name: String },
  emits: ['update:modelValue'],
  setup(props) {
    /** The hosts that the text chooses now, or the reason why it chooses none. */
    const matches = ref('')

    async function describe(text) {
      if (!text || text.includes('{{')) return ''
      try {
        const hosts = await get(`api/hosts?on=${encodeURIComponent(text)}`)
        const names = hosts.filter(host => hasRole('operator', host.cluster)).map(host => host.name)
        if (!names.length) return 'You may operate none of these hosts.'
        return `Now ${counted(names.length, 'host')}: ${some(names)}`
      } catch (error) {
        return error.message
      }
    }

    const { refresh } = live(async () => { matches.value = await describe(props.modelValue) }, () => false)
    watch(() => props.modelValue, () => refresh())
    return { matches }
  },
  template: `
    <label>Hosts
      <input :value="modelValue" :name="name" placeholder="all, web-*, role=front" required
        @input="$emit('update:modelValue', $event.target.value)">
      <small>{{ matches || 'Each run chooses them anew.' }}</small></label>`,
}

export const ParameterFields = {
  props: { parameter: Object, number: Number, count: Number, isTimed: Boolean },
  emits: ['move', 'remove'],
  setup: props => ({ field: name => `parameter-${props.number}-${name}` }),
  template: `
    <fieldset class="card" :aria-label="'Parameter ' + number">
      <p class="line card-title">
        <b>Parameter {{ number }}</b>
        <button v-if="number > 1" type="button" class="link" :aria-label="'Move parameter ' + number + ' up'"
          @click="$emit('move', -1)">Up</button>
        <button v-if="number < count" type="button" class="link" :aria-label="'Move parameter ' + number + ' down'"
          @click="$emit('move', 1)">Down</button>
        <button type="button" class="link" :aria-label="'Remove parameter ' + number" @click="$emit('remove')">
          Remove</button>
      </p>
      <div class="fields">
        <label>Name
          <input v-model.trim="parameter.name" :name="field('name')" pattern="[A-Za-z_][\\w\\-]*" required
            title="letters, digits, _ and -"></label>
        <label class="double">Description
          <input v-model="parameter.description" :name="field('description')" placeholder="optional"></label>
      </div>
      <div class="fields">
        <label>Choices
          <textarea v-model="parameter.choices" :name="field('choices')" placeholder="any value"
            :rows="Math.max(1, parameter.choices.split('\\n').length)"></textarea>
          <small>One on each line.</small></label>
        <label>Pattern <input v-model="parameter.pattern" :name="field('pattern')" placeholder="any value">
          <small>Such as <code>[A-Z]+-[0-9]+</code></small></label>
        <label>Default
          <input v-model="parameter.default" :name="field('default')" :type="parameter.secret ? 'password' : 'text'"
            :placeholder="parameter.isRequired ? 'none' : parameter.isDefaultWithheld ? 'saved, not shown' : 'empty'"
            autocomplete="new-password"
            @input="parameter.isRequired = !$event.target.value && !parameter.isDefaultWithheld"></label>
      </div>
      <div class="switches">
        <label class="switch">
          <input v-model="parameter.isRequired" :name="field('required')" type="checkbox"
            @change="parameter.default = ''"> Required</label>
        <label class="switch"><input v-model="parameter.secret" :name="field('secret')" type="checkbox">
          Secret</label>
        <label v-if="parameter.hasValue || isTimed" class="switch">
          <input v-model="parameter.hasValue" :name="field('has-value')" type="checkbox"> Save a value</label>
      </div>
      <p v-if="parameter.secret"><small>Pass it to a stage in a variable of the kind "Masked text".</small></p>
      <label v-if="parameter.hasValue">Saved value
        <input v-model="parameter.value" :name="field('value')" :type="parameter.secret ? 'password' : 'text'"
          :placeholder="parameter.isValueWithheld ? 'saved, not shown' : null" autocomplete="new-password">
        <small>It replaces the default. Without choices or a pattern, the form of a run has no field for it.
        </small></label>
    </fieldset>`,
}

const VariableFields = {
  components: { SecretChoice },
  props: { variable: Object, prefix: String },
  emits: ['remove'],
  setup: () => ({ VARIABLE_SOURCES }),
  template: `
    <div class="variable" role="group" :aria-label="'Variable ' + variable.name">
      <input v-model.trim="variable.name" :name="prefix + '-name'" aria-label="Name of the variable" placeholder="NAME"
        :disabled="variable.isWithheld" required>
      <select v-model="variable.source" :name="prefix + '-source'" aria-label="Kind of value"
        :disabled="variable.isWithheld" @change="variable.value = ''">
        <option v-for="(text, source) in VARIABLE_SOURCES" :value="source">{{ text }}</option>
      </select>
      <secret-choice v-if="variable.source === 'secrets'" v-model="variable.value" :name="prefix + '-value'">
      </secret-choice>
      <input v-else v-model="variable.value" :name="prefix + '-value'" aria-label="Value"
        :placeholder="variable.isWithheld ? 'saved, not shown' : 'value'"
        :type="variable.source === 'env' || variable.value.startsWith('{{') ? 'text' : 'password'"
        autocomplete="new-password">
      <button type="button" class="link" :aria-label="'Remove variable ' + variable.name" @click="$emit('remove')">
        Remove</button>
    </div>`,
}

/**
 * Describes an action that the form has no fields for.
 * @param {Record<string, any>} stage The JSON of a stage.
 */
function otherAction({ file, get: fetch, reboot }) {
  if (file) return `writes ${file.to}`
  if (fetch) return 'fetches files'
  return reboot ? 'restarts the machine' : 'has another action'
}

export const StageFields = {
  components: { HostsField, VariableFields },
  props: { stage: Object, number: Number, count: Number },
  emits: ['move', 'remove'],
  setup: props => ({
    field: name => `stage-${props.number}-${name}`,
    addVariable: source => props.stage.variables.push(variableDraft(source)),
    keptKeys,
    otherAction,
    CODE_KINDS,
  }),
  template: `
    <fieldset class="card" :aria-label="'Stage ' + number">
      <p class="line card-title">
        <b>Stage {{ number }}</b>
        <button v-if="number > 1" type="button" class="link" :aria-label="'Move stage ' + number + ' up'"
          @click="$emit('move', -1)">Up</button>
        <button v-if="number < count" type="button" class="link" :aria-label="'Move stage ' + number + ' down'"
          @click="$emit('move', 1)">Down</button>
        <button v-if="count > 1" type="button" class="link" :aria-label="'Remove stage ' + number"
          @click="$emit('remove')">Remove</button>
      </p>
      <div class="fields">
        <hosts-field v-model="stage.on" class="double" :name="field('on')"></hosts-field>
        <label>Title <input v-model="stage.name" :name="field('name')" placeholder="optional"></label>
      </div>

      <template v-if="stage.saved.exec">
        <p class="line" role="group" aria-label="Kind of code">
          <button v-for="({ title }, kind) in CODE_KINDS" type="button" class="second"
            :aria-pressed="stage.kind === kind" @click="stage.kind = kind">{{ title }}</button>
        </p>
        <label>
          <textarea v-model="stage.code" :name="field('code')" :aria-label="CODE_KINDS[stage.kind].title" required
            :rows="stage.kind === 'script' ? 10 : 2" :placeholder="CODE_KINDS[stage.kind].example"></textarea>
          <small>{{ CODE_KINDS[stage.kind].hint }}</small></label>
        <label v-if="stage.kind === 'script'">Arguments
          <input v-model="stage.args" :name="field('args')" placeholder="none"></label>
        <variable-fields v-for="(variable, index) in stage.variables" :key="variable.key" :variable="variable"
          :prefix="field('variable-' + (index + 1))" @remove="stage.variables.splice(index, 1)"></variable-fields>
        <p class="line">
          <button type="button" class="link" @click="addVariable('env')">Add a variable</button>
          <button type="button" class="link" @click="addVariable('secrets')">Add a secret</button>
        </p>
      </template>
      <p v-else class="other-action">This stage {{ otherAction(stage.saved) }}. That stays as it is.</p>

      <details @invalid.capture="$event.currentTarget.open = true">
        <summary>More options</summary>
        <div class="fields">
          <label>Hosts at once
            <input v-model.trim="stage.parallel" :name="field('parallel')" placeholder="all, or 2, or 25%"></label>
          <label>Failures allowed
            <input v-model.trim="stage.tolerate" :name="field('tolerate')" inputmode="numeric" pattern="\\d*"
              placeholder="0"></label>
          <label>Time limit for each
            <input v-model.trim="stage.timeout" :name="field('timeout')" placeholder="1h"></label>
        </div>
        <div v-if="stage.saved.exec" class="fields">
          <label>User <input v-model.trim="stage.user" :name="field('user')" placeholder="that of the agent"></label>
          <label>Directory <input v-model="stage.cwd" :name="field('cwd')" placeholder="/"></label>
        </div>
      </details>
      <p v-if="keptKeys(stage).length"><small>Kept as saved: {{ keptKeys(stage).join(', ') }}.</small></p>
    </fieldset>`,
}
