// Changes of packages, and what hosts report beside their state.
import { computed, ref } from './vendor/vue.js'
import { explain } from './flags.js'
import { Names } from './preview.js'
import { clean } from './terminal.js'
import { inOrder } from './texts.js'

// Rows before a click, and that a click adds.
const PAGE = 50

export const Packages = {
  components: { Names },
  props: { rows: Array },
  setup(props) {
    const order = (one, other) => other.security - one.security || inOrder(one.name, other.name)
    return { sorted: computed(() => props.rows.toSorted(order)), room: ref(PAGE), clean }
  },
  template: `
    <table class="rows">
      <thead><tr><th>Package</th><th>Version</th><th>Hosts</th></tr></thead>
      <tbody>
        <tr v-for="row in sorted.slice(0, room)"
          :key="[row.name, row.architecture, row.old, row.new, row.hosts[0]].join()">
          <td class="name">{{ clean(row.name) }}
            <small v-if="row.security" class="label warning">security</small>
            <small v-if="row.kept_back" class="label">kept back</small>
            <small v-if="row.phased" class="label">phased</small>
            <small v-if="row.no_old_file" class="label" title="A rollback needs the installed version's file.">
              no old file</small></td>
          <td><span class="quiet">{{ clean(row.old ?? 'not installed') }} →</span> {{ clean(row.new) }}</td>
          <td class="detail"><names :hosts="row.hosts"></names></td>
        </tr>
      </tbody>
    </table>
    <p v-if="rows.length > room" class="search">
      <button class="second" @click="room += ${PAGE}">Show more ({{ rows.length - room }})</button>
    </p>`,
}

// Returns one line for each reason why a restore has left files different.
const fileLines = files => [...new Set(files.map(file => file.reason))].map(reason =>
  `stays different, since ${reason}: ${files.filter(file => file.reason === reason).map(file => file.path).join(', ')}`)

const LEFT_OUT_REASONS = {
  kept_back: 'kept back by the package manager',
  untested: 'not tested',
  newer_installed: 'a newer version is installed',
  not_installed: 'not installed',
}

const leftOutLine = ({ name, version, security, reason }) =>
  `left out ${[name, version].filter(Boolean).join(' ')}${security ? ' (security)' : ''}: ${LEFT_OUT_REASONS[reason]}`

// Returns the lines of a host. Numbers of processes would keep equal hosts apart.
const lines = ({
  brought_back = [], left_out = [], unrestored = [], warnings = [], different_files = [], old_agent, restarted, stale,
  reboot,
}) => [
  ...brought_back.map(right => `the rollback has brought back ${right}`),
  ...left_out.map(leftOutLine),
  ...unrestored,
  old_agent && 'its agent is too old to restart stale units, or to tell what it has left out',
  ...warnings,
  ...fileLines(different_files),
  restarted?.length && `restarted ${restarted.join(', ')}`,
  stale?.length && `still use replaced files: ${[...new Set(stale.map(name => name.split(' (pid ')[0]))].join(', ')}`,
  reboot && `needs a reboot: ${reboot}`,
].filter(Boolean)

// Each distinct line once, after its hosts.
export const Notes = {
  components: { Names },
  props: { hosts: Array },
  setup(props) {
    const notes = () => props.hosts.flatMap(row => lines(row).map(line => ({ line, host: row.host })))
    const groups = computed(() => [...Map.groupBy(notes(), note => note.line)])
    return { groups, explain }
  },
  template: `
    <section v-if="groups.length" class="notes">
      <h2>Notes</h2>
      <ul>
        <li v-for="[line, hosts] in groups" :key="line">
          <b><names :hosts="hosts"></names></b> <span class="warning">{{ explain(line) }}</span></li>
      </ul>
    </section>`,
}
