// The list of services, and that of the stacks.
import { computed, onUnmounted, shallowRef } from './vendor/vue.js'
import { get, live, send } from './api.js'
import { attempt } from './attempt.js'
import { isAdminOfAll, operator } from './roles.js'
import { UpdateState } from './rollout.js'
import { MemberCounts, concernsServices, pathOf } from './service-parts.js'
import { clean } from './terminal.js'
import { upload } from './upload.js'

const Stacks = {
  setup() {
    const [stacks, uploading] = [shallowRef([]), new AbortController()]
    const { problem } = live(async () => { stacks.value = await get('api/stacks') }, () => false)
    onUnmounted(() => uploading.abort())
    const { failure, outcome, isBusy, act } = attempt()
    const add = ({ target }) => act(async () => {
      const [file] = target.files
      target.value = ''
      const stack = await send('POST', 'api/stacks', { artifact: await upload(file, uploading.signal, () => {}) })
      return `${stack.name} ${stack.version} is ready for use.`
    })
    const latest = computed(() => stacks.value.filter(stack => stack.latest))
    return { latest, problem, failure, isBusy, outcome, add, isAdminOfAll, clean }
  },
  template: `
    <section>
      <h2>Stacks</h2>
      <table class="rows">
        <thead><tr><th>Stack</th><th>Roles</th><th>Description</th></tr></thead>
        <tbody>
          <tr v-for="stack in latest" :key="stack.name">
            <td class="name">{{ stack.name }} {{ stack.version }}
              <span v-if="stack.untested" class="label warning">untested</span></td>
            <td>{{ stack.role.map(role => role.name).join(', ') }}</td>
            <td class="detail">{{ clean(stack.description) }}</td>
          </tr>
        </tbody>
      </table>
      <form v-if="isAdminOfAll()" class="run search" @submit.prevent>
        <label>Add a stack <input type="file" name="stack" :disabled="isBusy" @change="add">
          <small>A tar archive of its folder.</small></label>
      </form>
      <p v-if="outcome" role="status" class="good">{{ outcome }}</p>
      <p v-if="problem || failure" class="problem" role="alert">{{ problem || failure }}</p>
    </section>`,
}

export const Services = {
  components: { MemberCounts, Stacks, UpdateState },
  setup() {
    const services = shallowRef()
    const { problem } = live(async () => { services.value = await get('api/services') }, concernsServices)
    return { services, problem, operates: operator(), pathOf }
  },
  template: `
    <div class="title">
      <h1>Services</h1> <a v-if="operates()" class="button" href="#/services/new">New service</a>
    </div>
    <p v-if="problem" class="problem" role="alert">{{ problem }}</p>
    <table v-if="services?.length" class="rows">
      <thead><tr><th>Service</th><th>Cluster</th><th>Members</th><th>Stack</th><th>Last operation</th></tr></thead>
      <tbody>
        <tr v-for="service in services" :key="pathOf(service)">
          <td class="name"><a :href="'#/' + pathOf(service)">{{ service.name }}</a>
            <span v-if="service.unsafe.length" class="label warning">unsafe</span>
            <span v-if="service.stale" class="label warning">stale</span>
            <span v-if="service.members.some(it => it.kept_down)" class="label warning">member kept down</span></td>
          <td class="quiet">{{ service.cluster }}</td>
          <td><member-counts :members="service.members"></member-counts></td>
          <td>{{ service.stack }} {{ service.stack_version }}
            <span v-if="service.untested" class="label warning">untested</span></td>
          <td class="detail"><template v-if="service.operation">{{ service.operation.kind }}
            <update-state :state="service.operation.state"></update-state></template></td>
        </tr>
      </tbody>
    </table>
    <p v-else-if="services" class="empty">There is no service. A service runs a stack on some hosts.</p>
    <stacks></stacks>`,
}
