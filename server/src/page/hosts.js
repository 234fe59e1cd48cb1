// Hosts: all of them, one of them, and how a machine becomes one.
import { computed, reactive, ref } from './vendor/vue.js'
import { DataTable } from './parts.js'
import { ask, attempt, get, live, now, send } from './api.js'
import { agentVersion, byName, moment, presence, size, span, splitList } from './texts.js'
import { HostHealth } from './health.js'
import { JobTable } from './jobs.js'
import { clustersWith, hasRole, hasRoleSomewhere } from './roles.js'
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

export const Host = {
  components: { HostHealth, JobTable, RunForm },
  props: { name: String },
  setup({ name }) {
    const [host, jobs, text] = [ref(), ref([]), ref()]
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
    const { failure, act } = attempt()
    const save = () => act(async () => {
      const pairs = splitList(text.value).map(word => word.split('='))
      const wrong = pairs.find(pair => pair.length !== 2)
      if (wrong) throw new Error(`"${wrong.join('=')}" is not a label: write name=value`)
      host.value = await send('PATCH', path, { labels: Object.fromEntries(pairs) })
      text.value = undefined
    })
    const remove = () => act(async () => {
      if (!confirm(`Remove ${name}? Its agent ends its commands, and must be enrolled again to come back.`)) return
      await ask('DELETE', path)
      location.hash = '#/hosts'
    })
    return { host, jobs, text, failure, problem, facts, save, remove, presence, labelList, hasRole }
  },
  template: `
    <div class="title">
      <h1>{{ name }}</h1>
      <span v-if="host" :class="['presence', presence(host).split(',')[0]]">{{ presence(host) }}</span>
    </div>
    <p v-if="problem" class="problem" role="alert">{{ problem }}</p>
    <div v-if="host" class="columns">
      <div>
        <host-health :host="name"></host-health>
        <section v-if="hasRole('operator', host.cluster)">
          <h2>Run a command here</h2>
          <p v-if="!host.connected" class="warning">The host is not connected. The command fails unless the connection returns in time.</p>
          <run-form :host="name"></run-form>
        </section>
        <section><h2>Last jobs</h2><job-table :jobs="jobs" :host="name"></job-table></section>
      </div>
      <div>
        <section>
          <h2>Labels</h2>
          <form v-if="text !== undefined" @submit.prevent="save">
            <input v-model="text" aria-label="Labels" placeholder="role=front zone=a" autofocus>
            <button>Save</button> <button type="button" class="second" @click="text = undefined">Cancel</button>
          </form>
          <p v-else class="line">
            <span v-for="(value, key) in host.labels" class="label">{{ key }}={{ value }}</span>
            <span v-if="!labelList(host.labels)" class="quiet">None.</span>
            <button v-if="hasRole('operator', host.cluster)" class="second"
              @click="text = labelList(host.labels)">Edit</button>
          </p>
        </section>
        <section>
          <h2>Facts</h2>
          <dl><template v-for="[key, value] in facts"><dt>{{ key }}</dt><dd>{{ value }}</dd></template></dl>
        </section>
        <button v-if="hasRole('admin', host.cluster)" class="second danger" @click="remove">Remove this host</button>
        <p v-if="failure" class="problem" role="alert">{{ failure }}</p>
      </div>
    </div>`,
}

export const AddHost = {
  setup() {
    const cluster = hasRole('admin', 'default') ? 'default' : clustersWith('admin')[0]
    const form = reactive({ host: '', cluster, uses: 1, valid: '1h' })
    const [token, hosts, copied] = [ref(), ref([]), ref(false)]
    const { failure, act } = attempt()
    const add = () => act(async () => {
      copied.value = false
      const { host, ...rest } = form
      token.value = { since: now.value, ...await send('POST', 'api/join-tokens', host ? { host, ...rest } : rest) }
    })
    live(async () => { hosts.value = await get('api/hosts') }, event => event.host && !event.job)
    const joined = computed(() => hosts.value.filter(host => host.enrolled_at >= token.value.since))
    const command = computed(() => `HEARSAY_SERVER=${token.value.token} hearsay agent --data /var/lib/hearsay/agent`)
    async function copy() {
      await navigator.clipboard.writeText(command.value)
      copied.value = true
    }
    return { form, token, failure, joined, command, copied, add, copy, moment, canCopy: !!navigator.clipboard }
  },
  template: `
    <div class="title"><h1>Add a host</h1></div>
    <form class="fields" @submit.prevent="add">
      <label>Name <input v-model.trim="form.host" placeholder="that of the machine">
        <small>The name of a host that exists replaces it.</small></label>
      <label>Cluster <input v-model.trim="form.cluster" required></label>
      <label>Machines <input v-model.number="form.uses" type="number" min="1" required></label>
      <label>Valid for <input v-model.trim="form.valid" pattern="\\d+[smhd]" title="such as 30m, 1h or 2d" required></label>
      <p class="line"><button>Make a token</button></p>
      <p v-if="failure" class="problem" role="alert">{{ failure }}</p>
    </form>
    <section v-if="token" class="token">
      <h2>On the new host, as root</h2>
      <pre tabindex="0">{{ command }}</pre>
      <p class="line"><button v-if="canCopy" @click="copy">{{ copied ? 'Copied' : 'Copy' }}</button>
        <span class="quiet">The token is valid until {{ moment(token.expires_at) }} UTC, and is shown only now.</span></p>
      <p role="status">
        <template v-if="joined.length">Joined: <a v-for="host in joined" :href="'#/hosts/' + host.name">{{ host.name }} </a></template>
        <span v-else class="quiet">New hosts appear here.</span>
      </p>
    </section>`,
}
