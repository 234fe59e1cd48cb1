// One service: its members, its settings, and what was done to it.
import { computed, reactive, shallowRef } from './vendor/vue.js'
import { get, live, newKey, send } from './api.js'
import { operator } from './roles.js'
import { UpdateState, isActive } from './rollout.js'
import {
  Changes, MemberCounts, Options, Plan, SettingFields, asTexts, concernsServices, manner, pathOf,
} from './service-parts.js'
import { Members } from './service-members.js'
import { requests } from './service-request.js'
import { clean } from './terminal.js'
import { ago, moment } from './texts.js'

// Most operations that are listed.
const HISTORY = 30

const QUESTIONS = {
  stop: name => `Stop all members of ${name}?`,
  restart: name => `Restart all members of ${name}, one at a time?`,
  remove: name => `Stop and remove ${name}? Its storage stays on the hosts.`,
}

// Returns the settings of a form that differ from the current ones. One that has its default follows the stack again.
function edited(values, { settings, defaults }) {
  const changed = Object.entries(values).filter(([name, value]) => value !== String(settings[name]))
  const removed = Object.keys(settings).filter(name => !(name in values)).map(name => [name, null])
  const isDefault = (name, value) => name in defaults && value === String(defaults[name])
  return Object.fromEntries([...changed.map(([name, it]) => [name, isDefault(name, it) ? null : it]), ...removed])
}

const Operations = {
  components: { Changes, UpdateState },
  props: { operations: Array, current: Number, mayRevert: Boolean },
  emits: ['revert'],
  setup(props) {
    // Each earlier version that has run can be brought back, at the operation that made it.
    const isRevertible = ({ kind, state, settings_version: version }) =>
      props.mayRevert && state === 'SUCCESSFUL' && version !== props.current && ['add', 'set', 'revert'].includes(kind)
    return { isRevertible, ago, clean, moment }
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
            <small v-for="text in [it.reason, ...it.notes].filter(Boolean)">{{ clean(text) }}</small></td>
          <td v-else></td>
          <td class="when" :title="moment(it.created_at) + ' UTC, by ' + it.author">{{ ago(it.created_at) }}</td>
        </tr>
      </tbody>
    </table>`,
}

export const Service = {
  components: { MemberCounts, Members, Operations, Options, Plan, SettingFields, UpdateState },
  props: { cluster: String, name: String },
  setup(props) {
    const path = `api/${pathOf(props)}`
    const [service, version, operations, stacks, file] = Array.from({ length: 5 }, () => shallowRef())
    const form = reactive({ settings: {}, stack: '', env_file: '', force: false, skip_absent: false })
    const { problem, refresh } = live(async () => {
      const found = await get(path).catch(error => {
        if (error.status === 404 && service.value) location.hash = '#/services'
        throw error
      })
      stacks.value = (await get('api/stacks')).filter(stack => stack.name === found.stack)
      const history = await get(`${path}/history?limit=${HISTORY}`)
      // What somebody is typing stays, unless the settings have changed below it.
      if (version.value?.version !== found.settings_version) {
        const { settings, stack_version: stack, env_file } = version.value = await get(`${path}/settings`)
        Object.assign(form, { settings: asTexts(settings), stack, env_file: env_file ?? '' })
      }
      ;[service.value, operations.value] = [{ ...found, operation: history[0] }, history]
    }, concernsServices)

    // Force is for one operation.
    function onStart() {
      form.force = false
      refresh()
      scrollTo(0, 0)
    }
    const request = requests([form, file], onStart)
    const order = (verb, url = `${path}/${verb}`, body = manner(form)) => request.act(async () => {
      if (QUESTIONS[verb] && !confirm(QUESTIONS[verb](props.name))) return
      await send('POST', url, body, { 'Idempotency-Key': newKey() })
      onStart()
    }).then(request.reveal)
    const cancel = () => order('cancel', `api/jobs/${service.value.operation.id}/cancel`, {})
    function set() {
      const stack = form.stack === version.value.stack_version ? null : `${service.value.stack}=${form.stack}`
      const body = { settings: edited(form.settings, version.value), stack, env_file: form.env_file, ...manner(form) }
      request.preview('PUT', `${path}/settings`, body, file.value)
    }
    const plan = (verb, body) => request.preview('POST', `${path}/${verb}`, { ...body, ...manner(form) })
    const revert = number => plan('revert', { version: number })
    const logs = host => request.act(async () => {
      location.hash = `#/jobs/${(await send('POST', `${path}/logs`, { on: host })).id}`
    }).then(request.reveal)

    const operates = operator()
    const mayAct = computed(() => operates(service.value.members.map(({ host }) => host)))
    const isWorking = computed(() => isActive(service.value.operation ?? {}) && !service.value.operation.deferred)
    const stack = computed(() => stacks.value.find(it => it.version === service.value.stack_version))
    const choose = ({ target }) => { [file.value] = target.files }
    return { ...request, service, version, operations, stacks, stack, form, problem, mayAct, isWorking,
      order, cancel, set, revert, plan, logs, choose, pathOf, clean }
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
        <p v-if="it.reason" class="cause">{{ clean(it.reason) }}</p>
        <p v-for="{ host, role, reason } in it.unrestored.filter(debt => debt.reason)" class="warning">
          {{ role }} on {{ host }} is not rolled back: {{ clean(reason) }}</p>
      </template>
      <p v-for="note in service.operation?.notes" class="warning">{{ clean(note) }}</p>
      <p v-if="service.stale" class="warning">Stale: a restart gives all members their current files.</p>
      <members :service="service" :stack="stack" :may-act="mayAct" :is-idle="!isBusy && !isWorking" @plan="plan"
        @logs="logs"></members>
      <section>
        <h2>Settings</h2>
        <form class="run" @submit.prevent="set">
          <fieldset :disabled="!mayAct">
            <setting-fields :values="form.settings" :defaults="version.defaults" :current="version.settings"
              :is-open="Boolean(stack?.conf)"></setting-fields>
            <div class="fields grid">
              <label v-if="stacks.some(it => it.version !== version.stack_version)">Version of the stack
                <select v-model="form.stack" name="stack">
                  <option v-for="it in new Set([version.stack_version, ...stacks.map(it => it.version)])"
                    >{{ it }}</option>
                </select></label>
              <label v-if="version.package">New package <input type="file" name="package" @change="choose"></label>
              <label>File with secrets <input v-model.trim="form.env_file" name="env_file" placeholder="none"></label>
            </div>
          </fieldset>
          <template v-if="mayAct">
            <options :form="form"></options>
            <p class="line">
              <button :class="{ second: planned }" :disabled="isBusy || isWorking">Preview</button> {{ progress }}</p>
          </template>
        </form>
        <div class="outcome">
          <div v-if="planned" class="panel">
            <plan :plan="planned.plan" :verb="planned.path.split('/').at(-1)"></plan>
            <p><button :disabled="isBusy" @click="start">Apply</button></p>
          </div>
          <p v-if="failure" class="problem" role="alert">{{ failure }}</p>
        </div>
      </section>
      <section>
        <h2>History</h2>
        <operations :operations="operations" :current="service.settings_version" :may-revert="mayAct && !isWorking"
          @revert="revert"></operations>
      </section>
    </template>`,
}
