// One service: its members, its settings, and what was done to it.
import { computed, reactive, shallowRef } from './vendor/vue.js'
import { get, live, send } from './api.js'
import { attempt } from './attempt.js'
import { DraftConflicts, useDraft } from './draft.js'
import { explain } from './flags.js'
import { canonical, changedEntries } from './json.js'
import { usePlan } from './plan.js'
import { operator } from './roles.js'
import { UpdateState, isActive } from './rollout.js'
import {
  Changes, MemberCounts, Options, PlanOutcome, SecretFields, SettingFields, asTexts, concernsServices, manner,
  pathOf, secretTable,
} from './service-parts.js'
import { Members } from './service-members.js'
import { ago, moment } from './texts.js'

// Most operations that are listed.
const HISTORY = 30

const QUESTIONS = {
  stop: name => `Stop all members of ${name}?`,
  restart: name => `Restart all members of ${name}, one at a time?`,
  remove: name => `Stop and remove ${name}? Its storage stays on the hosts.`,
}

const toForm = ({ settings, stack_version, env_file, secrets }) => ({
  settings: asTexts(settings),
  stack: stack_version,
  env_file: env_file ?? '',
  secrets: Object.entries(secrets).map(([variable, name]) => ({ variable, name })),
})

// Returns the request for the changes of a draft. A setting that has its default follows the stack again.
function changesBody({ form, saved }) {
  const defaults = asTexts(saved.defaults)
  const settings = Object.entries(changedEntries(asTexts(saved.settings), form.settings))
  return {
    settings: Object.fromEntries(settings.map(([name, value]) => [name, value === defaults[name] ? null : value])),
    stack: form.stack === saved.stack_version ? null : `${saved.stack}=${form.stack}`,
    secrets: changedEntries(saved.secrets, secretTable(form.secrets)),
    env_file: form.env_file,
  }
}

const Operations = {
  components: { Changes, UpdateState },
  props: { operations: Array, current: Number, mayRevert: Boolean },
  emits: ['revert'],
  setup(props) {
    // Each earlier version that has run can be brought back, at the operation that made it.
    const isRevertible = ({ kind, state, settings_version: version }) =>
      props.mayRevert && state === 'SUCCESSFUL' && version !== props.current && ['add', 'set', 'revert'].includes(kind)
    return { isRevertible, ago, explain, moment }
  },
  template: `
    <table class="rows">
      <thead>
        <tr><th>Job</th><th>Operation</th><th>State</th><th>Settings</th><th>Detail</th><th>Started</th></tr>
      </thead>
      <tbody>
        <tr v-for="it in operations" :key="it.id">
          <td class="when"><a :href="'#/jobs/' + it.id">{{ it.id }}</a></td>
          <td>{{ it.kind }}{{ it.on ? ' on ' + it.on.join(', ') : '' }}</td>
          <td><update-state :state="it.state"></update-state></td>
          <td class="when">version {{ it.settings_version }}
            <button v-if="isRevertible(it)" class="link" @click="$emit('revert', it.settings_version)"
              >Revert to {{ it.settings_version }}</button></td>
          <td v-if="it.reason || it.notes.length || Object.keys(it.changes).length" class="detail">
            <changes :changes="it.changes"></changes>
            <small v-for="text in [it.reason, ...it.notes].filter(Boolean)">{{ explain(text) }}</small></td>
          <td v-else></td>
          <td class="when" :title="moment(it.created_at) + ' UTC, by ' + it.author">{{ ago(it.created_at) }}</td>
        </tr>
      </tbody>
    </table>`,
}

// What a client needs to reach the service. It is read on request, so that no password is shown in passing.
const ClientSettings = {
  props: { path: String, hasPassword: Boolean },
  setup({ path }) {
    const { failure, outcome, isBusy, act } = attempt()
    const showFiles = () => act(async () => {
      const files = Object.entries((await get(`${path}/client`)).files)
      return files.map(([name, text]) => `# ${name}\n${text}`).join('\n') || 'Its stack has no settings for clients.'
    })
    const showPassword = () => act(async () => (await get(`${path}/password`)).value)
    return { failure, outcome, isBusy, showFiles, showPassword }
  },
  template: `
    <p class="line search">
      <button class="link" :disabled="isBusy" @click="showFiles">Show the settings for clients</button>
      <button v-if="hasPassword" class="link" :disabled="isBusy" @click="showPassword">Show the password</button>
    </p>
    <pre v-if="outcome" class="text" tabindex="0">{{ outcome }}</pre>
    <p v-if="failure" class="problem" role="alert">{{ failure }}</p>`,
}

export const Service = {
  components: {
    ClientSettings, DraftConflicts, MemberCounts, Members, Operations, Options, PlanOutcome, SecretFields,
    SettingFields, UpdateState,
  },
  props: { cluster: String, name: String },
  setup(props) {
    const path = `api/${pathOf(props)}`
    const [service, operations, stacks, file, fileField] = Array.from({ length: 5 }, () => shallowRef())
    const { problem } = live(async () => {
      const found = await get(path).catch(error => {
        if (error.status === 404 && service.value) location.hash = '#/services'
        throw error
      })
      stacks.value = (await get('api/stacks')).filter(stack => stack.name === found.stack)
      const history = await get(`${path}/history?limit=${HISTORY}`)
      ;[service.value, operations.value] = [{ ...found, operation: history[0] }, history]
    }, concernsServices)

    const draft = useDraft(() => get(`${path}/settings`), toForm, concernsServices)
    const options = reactive({})
    // Beside a source that is no getter, Vue would report each reload of the draft as a change.
    const { plan, transfer, failure, isBusy, act, attach, preview, start } =
      usePlan([() => canonical([draft.form, draft.conflicts, options]), () => file.value])

    function onStart(_operation, request) {
      // The form shows what is in effect, also if the operation is rolled back.
      if (request?.method === 'PUT') {
        draft.discardChanges()
        file.value = undefined
        if (fileField.value) fileField.value.value = ''
      }
      // These are for one operation.
      Object.assign(options, { force: false, accept_loss: false, old_data: undefined })
      scrollTo(0, 0)
    }
    const order = (verb, url = `${path}/${verb}`, body = manner(options)) => act(async () => {
      const question = QUESTIONS[verb]?.(props.name) ?? (body.accept_loss && `Start ${props.name}, and lose data?`)
      if (!question || confirm(question)) onStart(await send('POST', url, body))
    })
    const cancel = () => order('cancel', `api/jobs/${service.value.operation.id}/cancel`, {})
    const set = () => preview(async () => {
      await draft.refuseConflicts()
      const body = { ...changesBody(draft), ...manner(options) }
      if (file.value) body.package = await attach('package', file.value)
      return { method: 'PUT', path: `${path}/settings`, body }
    })
    const propose = (verb, body) => preview(async () => {
      const joining = ['grow', 'replace'].includes(verb) && { old_data: options.old_data }
      return { method: 'POST', path: `${path}/${verb}`, body: { ...body, ...joining, ...manner(options) } }
    })
    const logs = host => act(async () => {
      location.hash = `#/jobs/${(await send('POST', `${path}/logs`, { on: host })).id}`
    })

    const operates = operator()
    const mayAct = computed(() => operates(service.value.members.map(({ host }) => host)))
    const isWorking = computed(() => isActive(service.value.operation ?? {}) && !service.value.operation.deferred)
    const stack = computed(() => stacks.value.find(it => it.version === service.value.stack_version))
    const choose = ({ target }) => { [file.value] = target.files }
    return { plan, transfer, failure, isBusy, service, operations, stacks, stack, draft, options, fileField, problem,
      mayAct, isWorking, order, cancel, set, propose, logs, choose, apply: () => start(onStart), path, pathOf, explain }
  },
  template: `
    <div class="title">
      <h1>{{ name }}</h1>
      <span v-if="service && mayAct" class="line actions">
        <button v-if="service.operation?.state === 'RUNNING'" class="danger" :disabled="isBusy" @click="cancel"
          >Cancel</button>
        <template v-if="!isWorking">
          <button v-if="service.members.some(it => it.state !== 'healthy' && !it.kept_down)" :disabled="isBusy"
            @click="order('start')">Start</button>
          <button v-if="service.wanted === 'running'" class="second" :disabled="isBusy" @click="order('restart')"
            >Restart</button>
          <button v-if="service.members.some(it => it.state !== 'stopped')" class="second" :disabled="isBusy"
            @click="order('stop')">Stop</button>
          <button class="second danger" :disabled="isBusy" @click="order('remove')">Remove</button>
        </template>
      </span>
    </div>
    <p v-if="problem" class="problem" role="alert">{{ problem }}</p>
    <template v-if="service">
      <p class="line">
        <member-counts :members="service.members" role="status"></member-counts>
        <span v-if="service.untested" class="label warning">untested</span>
        <span class="quiet">{{ service.stack }} {{ service.stack_version }} in {{ cluster }},
          settings version {{ service.settings_version }}<template v-for="used in service.uses">, uses
            <a :href="'#/' + pathOf({ cluster, name: used })">{{ used }}</a></template></span>
      </p>
      <template v-for="it in [service.operation].filter(it => it && it.state !== 'SUCCESSFUL')">
        <p class="line"><b>{{ it.kind }}</b> <update-state :state="it.state"></update-state>
          <a v-for="job in it.jobs" :href="'#/jobs/' + job">{{ job === it.id ? 'job' : 'rollback' }} {{ job }}</a></p>
        <p v-if="it.reason" class="cause">{{ explain(it.reason) }}</p>
        <p v-for="{ host, role, reason } in it.unrestored.filter(debt => debt.reason)" class="warning">
          {{ role }} on {{ host }} is not rolled back: {{ explain(reason) }}</p>
      </template>
      <p v-for="note in service.operation?.notes" class="warning">{{ explain(note) }}</p>
      <p v-for="text in service.unsafe" class="notice" role="status"><b>Unsafe:</b> {{ explain(text) }}</p>
      <p v-if="service.stale" class="warning">Stale: a restart gives all members their current files.</p>
      <members :service="service" :stack="stack" :may-act="mayAct" :is-idle="!isBusy && !isWorking" @plan="propose"
        @logs="logs"></members>
      <client-settings :path="path" :has-password="mayAct && service.has_password"></client-settings>
      <section>
        <h2>Settings</h2>
        <form v-if="draft.form" class="run" :inert="isBusy" @submit.prevent="set">
          <fieldset :disabled="!mayAct">
            <setting-fields :values="draft.form.settings" :defaults="draft.saved.defaults"
              :current="draft.saved.settings" :is-open="Boolean(stack?.conf)"></setting-fields>
            <div class="fields grid">
              <label v-if="stacks.some(it => it.version !== draft.saved.stack_version)">Version of the stack
                <select v-model="draft.form.stack" name="stack">
                  <option v-for="it in new Set([draft.saved.stack_version, ...stacks.map(it => it.version)])"
                    >{{ it }}</option>
                </select></label>
              <label v-if="draft.saved.package">New package
                <input ref="fileField" type="file" name="package" @change="choose"></label>
            </div>
            <secret-fields :form="draft.form"></secret-fields>
          </fieldset>
          <template v-if="mayAct">
            <options :form="options"></options>
            <draft-conflicts :draft="draft"></draft-conflicts>
            <p class="line"><button :class="{ second: plan }" :disabled="isBusy || isWorking">Preview</button></p>
          </template>
        </form>
        <plan-outcome v-bind="{ plan, transfer, failure, isBusy }" @apply="apply">Apply</plan-outcome>
      </section>
      <section>
        <h2>History</h2>
        <operations :operations="operations" :current="service.settings_version" :may-revert="mayAct && !isWorking"
          @revert="propose('revert', { version: $event })"></operations>
      </section>
    </template>`,
}
