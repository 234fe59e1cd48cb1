// Parts that the views of services share.
import { computed, ref } from './vendor/vue.js'
import { TransferProgress } from './plan.js'
import { SecretChoice } from './secrets.js'
import { clean } from './terminal.js'
import { counted } from './texts.js'

// States of members in the order of their display, each with the state of a task that lends it colour and sign.
export const TONES = {
  inconsistent: 'DOUBTFUL', unhealthy: 'FAILED', unknown: 'PENDING', stopped: 'CANCELED', healthy: 'SUCCESSFUL',
}

export const pathOf = ({ cluster, name }) => `services/${encodeURIComponent(cluster)}/${encodeURIComponent(name)}`

export const concernsServices = event => /^(service|host)\./.test(event.what) || event.what === 'task.ended'

// Returns the fields of a request from the form of `Options`.
export const manner = ({ ready, soak, force, accept_loss, skip_absent }) =>
  ({ ready: ready || null, soak: soak || null, force, accept_loss, skip_absent })

export const MemberCounts = {
  props: { members: Array },
  setup(props) {
    const count = state => props.members.filter(member => member.state === state).length
    return { counts: computed(() => Object.keys(TONES).map(state => [state, count(state)]).filter(it => it[1])), TONES }
  },
  template: `
    <span class="line counts">
      <span v-for="[state, count] in counts" :class="['state', TONES[state]]">{{ count + ' ' + state }}</span>
    </span>`,
}

export const Changes = {
  props: { changes: Object },
  setup: () => ({
    shown: value => clean(value === null ? 'none' : JSON.stringify(value)),
    move: (from, to) => to ? `${from ? 'becomes' : 'joins as'} ${to}` : 'leaves',
  }),
  template: `
    <template v-for="([from, to], name) in changes">
      <div v-if="name.startsWith('member.')"><b>{{ name.slice(7) }}</b> {{ move(from, to) }}</div>
      <div v-else><code>{{ name }}</code> {{ shown(from) }} → <b>{{ shown(to) }}</b></div>
    </template>`,
}

// A field for each setting. The server reads numbers from texts, and names the setting that it cannot read.
// With `isOpen`, users can add settings that pass through to the software.
export const SettingFields = {
  props: { values: Object, defaults: Object, current: Object, isOpen: Boolean },
  setup(props) {
    const other = ref('')
    function add() {
      if (other.value) props.values[`conf.${other.value.replace(/^conf\./, '')}`] ??= ''
      other.value = ''
    }
    const passed = computed(() => Object.keys(props.values).filter(name => name.startsWith('conf.')))
    return { other, add, passed, drop: name => delete props.values[name], clean }
  },
  template: `
    <div class="fields grid">
      <label v-for="(usual, name) in defaults" :key="name">{{ name }}
        <select v-if="typeof usual === 'boolean'" v-model="values[name]" :name="name">
          <option>true</option><option>false</option>
        </select>
        <input v-else v-model="values[name]" :name="name" autocapitalize="off" autocomplete="off" spellcheck="false">
        <small v-if="current && values[name] !== String(current[name])" class="warning"
          >In effect: {{ clean(String(current[name])) || 'empty' }}</small>
        <small v-else-if="values[name] !== String(usual)">Default: {{ clean(String(usual)) || 'empty' }}</small>
      </label>
      <label v-for="name in passed" :key="name">{{ name }}
        <input v-model="values[name]" :name="name" autocapitalize="off" autocomplete="off" spellcheck="false">
        <small><button type="button" class="link" @click="drop(name)">Unset</button></small>
      </label>
      <label v-if="isOpen">Another setting
        <input v-model.trim="other" name="other" placeholder="its name" autocapitalize="off"
          autocomplete="off" spellcheck="false" @keydown.enter.prevent="add">
        <small><button type="button" class="link" @click="add">Add this setting</button></small>
      </label>
    </div>`,
}

// The variables that get named secrets, and the file with further ones.
export const SecretFields = {
  components: { SecretChoice },
  props: { form: Object },
  template: `
    <div v-for="(row, index) in form.secrets" class="variable secret" role="group"
      :aria-label="'Secret ' + (index + 1)">
      <input v-model.trim="row.variable" :name="'secret-' + (index + 1) + '-variable'" aria-label="Variable"
        placeholder="VARIABLE" required autocapitalize="off" autocomplete="off">
      <secret-choice v-model="row.name" :name="'secret-' + (index + 1) + '-name'"></secret-choice>
      <button type="button" class="link" :aria-label="'Remove variable ' + row.variable"
        @click="form.secrets.splice(index, 1)">Remove</button>
    </div>
    <p><button type="button" class="link" @click="form.secrets.push({ variable: '', name: '' })"
      >Add a secret</button></p>
    <label>File with secrets <input v-model.trim="form.env_file" name="env_file" placeholder="none">
      <small>Its path on each host.</small></label>`,
}

// Returns the rows of `SecretFields` as the table of a request.
export function secretTable(rows) {
  const table = Object.fromEntries(rows.map(({ variable, name }) => [variable, name]))
  if (Object.keys(table).length < rows.length) throw new Error('Two secrets have the same variable: remove one.')
  return table
}

export const asTexts = settings => Object.fromEntries(Object.entries(settings).map(([name, it]) => [name, String(it)]))

export const Options = {
  props: { form: Object },
  template: `
    <details>
      <summary>Options</summary>
      <div class="fields">
        <label>Ready within <input v-model.trim="form.ready" name="ready" placeholder="1m">
          <small>A member must be healthy, or safe to stop, within this time.</small></label>
        <label>Soak <input v-model.trim="form.soak" name="soak" placeholder="10s">
          <small>A started member must stay healthy this long.</small></label>
        <label>Old data
          <select v-model="form.old_data" name="old_data">
            <option :value="undefined">Refuse</option><option value="keep">Keep</option>
            <option value="set-aside">Set aside</option>
          </select>
          <small>If a new member finds that of a removed service.</small></label>
      </div>
      <label class="switch"><input v-model="form.skip_absent" name="skip_absent" type="checkbox">
        Skip hosts that are not connected</label>
      <label class="switch"><input v-model="form.force" name="force" type="checkbox">
        Force: ignore the quorum and a waiting rollback. A start repairs lost storage.</label>
      <label class="switch"><input v-model="form.accept_loss" name="accept_loss" type="checkbox">
        Accept a loss of data, once a refusal has said what is at stake</label>
    </details>`,
}

// The heading of an operation that is limited to some hosts, by its verb.
const LIMITED = {
  restart: hosts => `Restarts the members on ${hosts}`,
  start: hosts => `Starts the members on ${hosts}, with all changes that they have missed`,
  stop: hosts => `Stops the members on ${hosts}, and keeps them down until you start them again`,
}

// The response to a dry run.
const Plan = {
  components: { Changes },
  props: { plan: Object, verb: String },
  setup: () => ({ LIMITED, clean, counted, tone: line => ({ '+': 'good', '-': 'bad', '@': 'quiet' })[line[0]] }),
  template: `
    <h2 v-if="plan.on">{{ LIMITED[verb](plan.on.join(', ')) }}</h2>
    <h2 v-else-if="Object.keys(plan.changes).some(it => it.startsWith('member.'))">Changes the members</h2>
    <h2 v-else>Settings version {{ plan.settings_version }} changes {{ plan.members.filter(it => it.changed).length }}
      of {{ counted(plan.members.length, 'member') }}</h2>
    <changes :changes="plan.changes"></changes>
    <p v-if="plan.kept_down" class="warning">
      Kept down, and changed only at their start: {{ plan.kept_down.join(', ') }}</p>
    <details v-for="({ role, file, hosts, diff }, i) in plan.diffs"
      :open="i < 1 || !diff.startsWith('@@ -0,0') && i < 6">
      <summary>{{ clean(file) }} of {{ role }} on {{ hosts.join(', ') }}</summary>
      <pre class="text"><span v-for="line in diff.trimEnd().split('\\n')"
        :class="tone(line)">{{ clean(line) }}</span></pre>
    </details>`,
}

// What follows a form: the upload, the preview with the button that the slot names, or the failure.
export const PlanOutcome = {
  components: { Plan, TransferProgress },
  props: { plan: Object, transfer: Object, failure: String, isBusy: Boolean },
  emits: ['apply'],
  template: `
    <div class="outcome">
      <transfer-progress v-if="transfer" :transfer="transfer"></transfer-progress>
      <div v-if="plan" class="panel preview" tabindex="-1">
        <plan :plan="plan.preview" :verb="plan.path.split('/').at(-1)"></plan>
        <p><button :disabled="isBusy" @click="$emit('apply')"><slot></slot></button></p>
      </div>
      <p v-if="failure" class="problem" role="alert" tabindex="-1">{{ failure }}</p>
    </div>`,
}
