// The members of a service, and what can be done to each of them.
import { computed, reactive, watch } from './vendor/vue.js'
import { explain } from './flags.js'
import { TONES } from './service-parts.js'

// It emits `plan` with the route and the body of an operation, and `logs` with a host.
export const Members = {
  props: { service: Object, stack: Object, mayAct: Boolean, isIdle: Boolean },
  emits: ['plan', 'logs'],
  setup(props) {
    const form = reactive({ roles: {}, old: '', new: '' })
    const roles = computed(() => props.stack?.role ?? [])
    const isRunning = computed(() => props.service.wanted === 'running')
    const may = ({ role, joining, kept_down: isDown }) => ({
      restart: isRunning.value && !joining && !isDown,
      stop: props.service.established && !joining && !isDown,
      start: isDown,
      promote: !joining && !isDown && roles.value.some(it => it.successor === role),
      leave: joining || roles.value.some(it => it.name === role && it.shrink),
    })
    const movable = computed(() => {
      const isMovable = ({ role }) => roles.value.some(it => it.name === role && it.grow && it.shrink)
      return [...new Set(props.service.members.filter(isMovable).map(it => it.host))]
    })
    watch(movable, hosts => {
      if (form.old && !hosts.includes(form.old)) [form.old, form.new] = ['', '']
    })
    return { form, roles, isRunning, may, movable, explain, TONES }
  },
  template: `
    <table class="rows">
      <thead>
        <tr><th>Host</th><th>Role</th><th>Health</th><th>Settings</th><th>Detail</th><th v-if="mayAct"></th></tr>
      </thead>
      <tbody>
        <tr v-for="it in service.members" :key="it.id">
          <td class="name"><a :href="'#/hosts/' + it.host">{{ it.host }}</a></td>
          <td>{{ it.role }} <span v-if="it.joining" class="label warning">joining</span></td>
          <td><span :class="['state', TONES[it.state]]">{{ it.state }}</span>
            <span v-if="it.kept_down" class="label warning">kept down</span></td>
          <td class="when">{{ it.settings_version ? 'version ' + it.settings_version : '' }}
            <span v-if="it.stale" class="label warning">stale</span></td>
          <td class="detail">{{ explain(it.detail) }}</td>
          <td v-if="mayAct" class="member-actions">
            <button class="link" :aria-label="'Logs of ' + it.host" @click="$emit('logs', it.host)">Logs</button>
            <template v-if="isIdle">
              <button v-if="may(it).restart" class="link" :aria-label="'Restart ' + it.host"
                @click="$emit('plan', 'restart', { on: it.host })">Restart</button>
              <button v-if="may(it).stop" class="link" :aria-label="'Keep down ' + it.host"
                @click="$emit('plan', 'stop', { on: it.host })">Keep down</button>
              <button v-if="may(it).start" class="link" :aria-label="'Start again ' + it.host"
                @click="$emit('plan', 'start', { on: it.host })">Start again</button>
              <button v-if="may(it).promote" class="link" :aria-label="'Promote ' + it.host"
                @click="$emit('plan', 'promote', { host: it.host })">Promote</button>
              <button v-if="may(it).leave" class="link" :aria-label="'Take out ' + it.host"
                @click="$emit('plan', 'shrink', { roles: { [it.role]: it.host } })">Take out</button>
            </template>
          </td>
        </tr>
      </tbody>
    </table>
    <template v-if="mayAct && isRunning">
      <form v-for="{ name: role } in roles.filter(it => it.grow)" class="line search"
        @submit.prevent="$emit('plan', 'grow', { roles: { [role]: form.roles[role] } })">
        <input v-model.trim="form.roles[role]" :name="'grow-' + role" :aria-label="'New hosts for ' + role" required
          placeholder="h4,h5" autocapitalize="off" autocomplete="off">
        <button class="second" :disabled="!isIdle">Add as {{ role }}</button>
      </form>
      <form v-if="movable.length" class="line search"
        @submit.prevent="$emit('plan', 'replace', { old: form.old, new: form.new })">
        <select v-model="form.old" name="old" aria-label="Host that leaves" required>
          <option value="" disabled>Old host</option><option v-for="host in movable" :value="host">{{ host }}</option>
        </select>
        <input v-model.trim="form.new" name="new" aria-label="Host that joins" required placeholder="New host"
          autocapitalize="off" autocomplete="off">
        <button class="second" :disabled="!isIdle">Replace</button>
      </form>
    </template>`,
}
