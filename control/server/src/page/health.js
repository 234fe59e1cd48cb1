// The components of hosts, and their health.
import { computed, ref, shallowRef } from './vendor/vue.js'
import { get, live } from './api.js'
import { clean } from './terminal.js'
import { counted, inOrder } from './texts.js'

// States in the order of their display, each with the state of a task that lends it colour and sign.
const TONES = { inconsistent: 'DOUBTFUL', unhealthy: 'FAILED', unknown: 'PENDING', healthy: 'SUCCESSFUL' }
const rank = ({ state }) => Object.keys(TONES).indexOf(state)

// Rows before a click, and that a click adds.
const PAGE = 100

// Returns `rows`, problems first, and `problem`.
export function components(host) {
  const rows = shallowRef()
  const { problem } = live(async () => {
    const found = await get(`api/components${host ? `?on=${encodeURIComponent(host)}` : ''}`)
    rows.value = found.sort((one, other) =>
      rank(one) - rank(other) || inOrder(one.name, other.name) || inOrder(one.host, other.host))
  }, event => /^(component|update|patch|host)\./.test(event.what) && (!host || !event.host || event.host === host))
  return { rows, problem }
}

const tally = (rows, key) => [...Map.groupBy(rows, row => row[key])].map(([value, same]) => [value, same.length])

const HealthCounts = {
  props: { rows: Array },
  setup: () => ({ TONES, tally }),
  template: `
    <span class="line counts">
      <span v-for="[state, count] in tally(rows, 'state')" :class="['state', TONES[state]]"
        >{{ count + ' ' + state }}</span>
    </span>`,
}

// A row for each component, over all its hosts.
export const HealthSummary = {
  components: { HealthCounts },
  props: { rows: Array },
  setup(props) {
    const groups = computed(() => [...Map.groupBy(props.rows, row => row.name)].map(([name, rows]) => {
      const versions = tally(rows, 'version').sort((one, other) => other[1] - one[1])
      const text = versions.map(([version, count]) => `${version} on ${counted(count, 'host')}`).join(', ')
      return { name, rows, versions: text, isMixed: versions.length > 1 }
    }))
    return { groups, clean }
  },
  template: `
    <table class="rows">
      <thead><tr><th>Component</th><th>Health</th><th>Versions</th></tr></thead>
      <tbody>
        <tr v-for="{ name, rows, versions, isMixed } in groups" :key="name">
          <td class="name"><a :href="'#/health?name=' + encodeURIComponent(name)">{{ clean(name) }}</a></td>
          <td><health-counts :rows="rows"></health-counts></td>
          <td class="detail"><b v-if="isMixed" class="warning">mixed: </b>{{ clean(versions) }}</td>
        </tr>
      </tbody>
    </table>`,
}

const HealthTable = {
  props: { rows: Array, hasHosts: Boolean },
  setup(props) {
    const versions = computed(() => tally(props.rows, 'name')
      .map(([name]) => [name, tally(props.rows.filter(row => row.name === name), 'version').length]))
    const mixed = computed(() => new Set(versions.value.filter(([, count]) => count > 1).map(([name]) => name)))
    const page = ({ name }) => name === '_patches' ? '#/patches/' : '#/updates/'
    return { TONES, clean, mixed, page }
  },
  template: `
    <table class="rows">
      <thead>
        <tr><th v-if="hasHosts">Host</th><th>Component</th><th>Version</th><th>Health</th><th>Reason</th></tr>
      </thead>
      <tbody>
        <tr v-for="row in rows" :key="row.host + ' ' + row.name">
          <td v-if="hasHosts" class="name"><a :href="'#/hosts/' + row.host">{{ row.host }}</a></td>
          <td>{{ clean(row.name) }}</td>
          <td>{{ clean(row.version) }} <small v-if="mixed.has(row.name)" class="label warning">mixed</small></td>
          <td><span :class="['state', TONES[row.state]]">{{ row.state }}</span></td>
          <td class="detail"><template v-if="row.reason">{{ clean(row.reason) + ' ' }}</template><a v-if="row.update"
            :href="page(row) + row.update + '/' + row.host">(see&nbsp;{{ row.update }})</a></td>
        </tr>
      </tbody>
    </table>`,
}

export const HostHealth = {
  components: { HealthTable },
  props: { host: String },
  setup: props => components(props.host),
  template: `
    <section v-if="rows?.length || problem">
      <h2>Components</h2>
      <p v-if="problem" class="problem" role="alert">{{ problem }}</p>
      <health-table v-else :rows="rows"></health-table>
    </section>`,
}

export const Health = {
  components: { HealthCounts, HealthTable },
  props: { query: Object },
  setup({ query }) {
    const { rows, problem } = components()
    const [name, search, room] = [query.get('name'), ref(''), ref(PAGE)]
    const own = computed(() => rows.value.filter(row => !name || row.name === name))
    const found = computed(() => own.value.filter(row => {
      const text = `${row.host} ${row.name} ${row.version} ${row.state}`.toLowerCase()
      return search.value.toLowerCase().split(' ').every(word => text.includes(word))
    }))
    return { rows, problem, name, search, room, own, found, clean }
  },
  template: `
    <div class="title">
      <h1>{{ name ? 'Health of ' + clean(name) : 'Health' }}</h1> <a v-if="name" href="#/health">All components</a>
    </div>
    <p v-if="problem" class="problem" role="alert">{{ problem }}</p>
    <template v-if="rows && own.length">
      <health-counts :rows="own"></health-counts>
      <p v-if="own.length > 12" class="search">
        <input v-model.trim="search" name="search" type="search" placeholder="Find" aria-label="Find">
      </p>
      <health-table :rows="found.slice(0, room)" has-hosts></health-table>
      <p v-if="!found.length" class="quiet">Nothing matches.</p>
      <p v-if="found.length > room">
        <button class="second" @click="room += ${PAGE}">Show more ({{ found.length - room }})</button>
      </p>
    </template>
    <p v-else-if="rows" class="empty">No host has {{ name ? 'this' : 'a' }} component. Updates install them.</p>`,
}
