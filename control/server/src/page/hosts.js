// Hosts: all of them, one of them, and how a machine becomes one.
import { computed, reactive, ref } from './vendor/vue.js'
import { DataTable } from './parts.js'
import { ask, get, live, now, send } from './api.js'
import { attempt } from './attempt.js'
import { ClusterField } from './cluster-field.js'
import { DraftConflicts, useDraft } from './draft.js'
import { HostDrift } from './drift.js'
import { agentVersion, byName, cloneText, moment, presence, size, span, splitList } from './texts.js'
import { HostHealth } from './health.js'
import { JobTable } from './jobs.js'
import { changedEntries, isSame } from './json.js'
import { hasRole, hasRoleSomewhere } from './roles.js'
import { RunForm } from './run.js'

const labelList = labels => Object.entries(labels).map(pair => pair.join('=')).join(' ')

export const Hosts = {
  components: { DataTable },
  setup() {
    const hosts = ref()
    const { problem } = live(async () => { hosts.value = (await get('api/hosts')).sort(byName) }, event => event.host && !event.job)
    const rows = computed(() => hosts.value.map(host => ({
      name: host.name,
      state: presence(host),
      cluster: host.cluster,
      labels: labelList(host.labels),
      system: host.facts?.system?.replace(/ GNU\/Linux| \(.*\)/g, ''),
      release: agentVersion(host.facts?.agent),
      load: host.facts?.load?.toFixed(1),
    })))
    const summary = computed(() => {
      const [all, here] = [hosts.value.length, hosts.value.filter(host => host.connected).length]
      return `${all} ${all === 1 ? 'host' : 'hosts'}, ${here === all ? 'all' : here} connected`
    })
    const columns = {
      name: 'Name',
      state: 'State',
      cluster: 'Cluster',
      labels: 'Labels',
      system: 'System',
      release: 'Version',
      load: 'Load',
    }
    return { hosts, problem, rows, summary, columns, hasRoleSomewhere }
  },
  template: `
    <div class="title">
      <h1>Hosts</h1> <span v-if="hosts?.length" class="quiet">{{ summary }}</span>
      <a v-if="hasRoleSomewhere('admin')" class="button" href="#/add">Add a host</a>
    </div>
    <p v-if="problem" class="problem" role="alert">{{ problem }}</p>
    <data-table v-if="hosts?.length" :columns="columns" :rows="rows">
      <template #name="{ value }"><a :href="'#/hosts/' + value">{{ value }}</a></template>
      <template #state="{ value }"><span :class="['presence', value.split(',')[0]]">{{ value }}</span></template>
    </data-table>
    <p v-else-if="hosts" class="empty">There is no host yet.
      <a v-if="hasRoleSomewhere('admin')" href="#/add">Add the first one.</a></p>`,
}

// A word without `=` has the value false, which saving refuses.
const parseLabels = text => Object.fromEntries(splitList(text).map(word => {
  const [name, ...rest] = word.split('=')
  return [name, rest.length > 0 && rest.join('=')]
}))

const LabelsForm = {
  components: { DraftConflicts },
  props: { path: String },
  emits: ['close'],
  setup({ path }, { emit }) {
    const draft = useDraft(() => get(path), ({ labels }) => ({ ...labels }), event => event.what.startsWith('host.'))
    // The text stays as it was typed for as long as it means the same labels as the draft.
    const typed = ref('')
    const text = computed({
      get: () => isSame(parseLabels(typed.value), draft.form) ? typed.value : labelList(draft.form),
      set(value) {
        typed.value = value
        draft.form = parseLabels(value)
      },
    })

    const { failure, isBusy, act } = attempt()
    const save = () => act(async () => {
      const wrong = Object.keys(draft.form).find(name => draft.form[name] === false)
      if (wrong) throw new Error(`"${wrong}" is not a label: write name=value`)
      await draft.refuseConflicts()
      await ask('PATCH', path, { merge: changedEntries(draft.saved.labels, draft.form) })
      emit('close')
    })
    return { draft, text, failure, isBusy, save }
  },
  template: `
    <form v-if="draft.form" @submit.prevent="save">
      <input v-model="text" name="labels" aria-label="Labels" placeholder="role=front zone=a" autofocus>
      <button :disabled="isBusy">Save</button>
      <button type="button" class="second" @click="$emit('close')">Cancel</button>
      <draft-conflicts :draft="draft"></draft-conflicts>
      <p v-if="failure" class="problem" role="alert">{{ failure }}</p>
    </form>`,
}

export const Host = {
  components: { HostDrift, HostHealth, JobTable, LabelsForm, RunForm },
  props: { name: String },
  setup({ name }) {
    const [host, jobs, isEditing] = [ref(), ref([]), ref(false)]
    const path = `api/hosts/${encodeURIComponent(name)}`
    const { problem } = live(async () => {
      [host.value, jobs.value] = await Promise.all([get(path), get(`api/jobs?limit=10&host=${encodeURIComponent(name)}`)])
    }, event => event.host === name)
    const facts = computed(() => {
      const { system, kernel, architecture, processors, load, memory_bytes, disk_bytes, disk_free_bytes, uptime_seconds, agent } = host.value.facts ?? {}
      return Object.entries({
        System: system,
        Kernel: kernel && `${kernel} ${architecture}`,
        Processors: processors && `${processors}, load ${load.toFixed(2)}`,
        Memory: memory_bytes && size(memory_bytes),
        Disk: disk_bytes && `${size(disk_free_bytes)} of ${size(disk_bytes)} free`,
        Running: uptime_seconds && `for ${span(uptime_seconds)}`,
        Agent: agentVersion(agent),
        Address: host.value.gossip_address,
        Cluster: host.value.cluster,
        Enrolled: `${moment(host.value.enrolled_at)} UTC`,
      }).filter(([, value]) => value)
    })
    const { failure, isBusy, act } = attempt()
    const remove = () => act(async () => {
      if (!confirm(`Remove ${name}? Its agent ends its commands, and must be enrolled again to come back.`)) return
      await ask('DELETE', path)
      location.hash = '#/hosts'
    })
    return { host, jobs, path, isEditing, failure, isBusy, problem, facts, remove, presence, labelList,
      cloneText, hasRole }
  },
  template: `
    <div class="title">
      <h1>{{ name }}</h1>
      <span v-if="host" :class="['presence', presence(host).split(',')[0]]">{{ presence(host) }}</span>
    </div>
    <p v-if="problem" class="problem" role="alert">{{ problem }}</p>
    <p v-if="host?.clone" class="notice" role="status">{{ cloneText(host.clone) }}</p>
    <div v-if="host" class="columns">
      <div>
        <host-drift :host="name" :may-check="hasRole('operator', host.cluster)"></host-drift>
        <host-health :host="name"></host-health>
        <section v-if="hasRole('operator', host.cluster)">
          <h2>Run a command here</h2>
          <p v-if="!host.connected" class="warning">The host is not connected. The command fails unless the connection returns in time.</p>
          <run-form :host="name"></run-form>
        </section>
        <section>
          <h2 class="line">Last jobs <a class="aside" :href="'#/history?host=' + name">What has changed</a></h2>
          <job-table :jobs="jobs" :host="name"></job-table>
        </section>
      </div>
      <div>
        <section>
          <h2>Labels</h2>
          <labels-form v-if="isEditing" :path="path" @close="isEditing = false"></labels-form>
          <p v-else class="line">
            <span v-for="(value, key) in host.labels" class="label">{{ key }}={{ value }}</span>
            <span v-if="!labelList(host.labels)" class="quiet">None.</span>
            <button v-if="hasRole('operator', host.cluster)" class="second" @click="isEditing = true">Edit</button>
          </p>
        </section>
        <section>
          <h2>Facts</h2>
          <dl><template v-for="[key, value] in facts"><dt>{{ key }}</dt><dd>{{ value }}</dd></template></dl>
        </section>
        <button v-if="hasRole('admin', host.cluster)" class="second danger" :disabled="isBusy" @click="remove"
          >Remove this host</button>
        <p v-if="failure" class="problem" role="alert">{{ failure }}</p>
      </div>
    </div>`,
}

export const AddHost = {
  components: { ClusterField },
  setup() {
    const form = reactive({ host: '', cluster: '', uses: 1, valid: '1h' })
    const [token, hosts] = [ref(), ref([])]
    const { failure, outcome, isBusy, act } = attempt()
    const add = () => act(async () => {
      const wish = { ...form, host: form.host || undefined }
      token.value = { wish, since: now.value, ...await send('POST', 'api/join-tokens', wish) }
    })
    live(async () => { hosts.value = await get('api/hosts') }, event => event.host && !event.job)
    const joined = computed(() => hosts.value.filter(({ name, cluster, enrolled_at }) => {
      const { wish, since } = token.value
      return enrolled_at >= since && cluster === wish.cluster && name === (wish.host ?? name)
    }))
    const command = computed(() => `HEARSAY_SERVER=${token.value.token} hearsay agent --data /var/lib/hearsay/agent`)
    const copy = () => act(() => navigator.clipboard.writeText(command.value).then(() => 'Copied'))
    return { form, token, failure, outcome, isBusy, joined, command, add, copy, moment, canCopy: !!navigator.clipboard }
  },
  template: `
    <div class="title"><h1>Add a host</h1></div>
    <form class="fields" @submit.prevent="add">
      <label>Name <input v-model.trim="form.host" placeholder="that of the machine">
        <small>The name of a host that exists replaces it.</small></label>
      <cluster-field v-model="form.cluster"></cluster-field>
      <label>Machines <input v-model.number="form.uses" type="number" min="1" required></label>
      <label>Valid for <input v-model.trim="form.valid" pattern="\\d+[smhd]" title="such as 30m, 1h or 2d" required></label>
      <p class="line"><button :disabled="isBusy">Make a token</button></p>
      <p v-if="failure" class="problem" role="alert">{{ failure }}</p>
    </form>
    <section v-if="token" class="token">
      <h2>On the new host, as root</h2>
      <pre tabindex="0">{{ command }}</pre>
      <p class="line"><button v-if="canCopy" @click="copy">{{ outcome || 'Copy' }}</button>
        <span class="quiet">The token is valid until {{ moment(token.expires_at) }} UTC, and is shown only now.</span></p>
      <p role="status">
        <template v-if="joined.length">Joined: <a v-for="host in joined" :href="'#/hosts/' + host.name">{{ host.name }} </a></template>
        <span v-else class="quiet">New hosts appear here.</span>
      </p>
    </section>`,
}
