// The form for a new service.
import { computed, reactive, shallowRef, watch } from './vendor/vue.js'
import { get, live } from './api.js'
import { changedEntries } from './json.js'
import { usePlan } from './plan.js'
import {
  Options, PlanOutcome, SecretFields, SettingFields, asTexts, manner, pathOf, secretTable,
} from './service-parts.js'
import { clean } from './terminal.js'

const filled = object => Object.fromEntries(Object.entries(object).filter(([, value]) => value))

function limits({ min, max }) {
  if (max === null) return min ? `${min} or more hosts` : 'Any number of hosts'
  return max === min ? `Exactly ${min}` : `${min} to ${max} hosts`
}

export const NewService = {
  components: { Options, PlanOutcome, SecretFields, SettingFields },
  setup() {
    const [stacks, services, file] = [shallowRef([]), shallowRef([]), shallowRef()]
    const form = reactive({ name: '', stack: '', env_file: '', secrets: [], roles: {}, uses: {}, settings: {} })
    const { problem } = live(async () => {
      stacks.value = (await get('api/stacks')).filter(stack => stack.latest)
      services.value = await get('api/services')
    }, () => false)
    const stack = computed(() => stacks.value.find(({ name }) => name === form.stack))
    // The roles that keep a copy of another's storage.
    const rescuers = computed(() => stack.value.role.map(role => role.rescue_by).filter(Boolean))
    watch(() => form.stack, () => {
      Object.assign(form, { roles: {}, without: [], uses: {}, settings: asTexts(stack.value.settings) })
      file.value = undefined
    })
    const { plan, transfer, failure, isBusy, attach, preview, start } = usePlan([form, file])
    const submit = () => preview(async () => ({
      method: 'POST',
      path: 'api/services',
      body: {
        name: form.name,
        stack: `${stack.value.name}=${stack.value.version}`,
        roles: filled(form.roles),
        without: form.without,
        old_data: form.old_data,
        uses: Object.values(form.uses),
        settings: changedEntries(asTexts(stack.value.settings), form.settings),
        secrets: secretTable(form.secrets),
        env_file: form.env_file,
        package: file.value && await attach('package', file.value),
        ...manner(form),
      },
    }))
    const apply = () => start(({ cluster, service }) => { location.hash = `#/${pathOf({ cluster, name: service })}` })
    const choose = ({ target }) => { [file.value] = target.files }
    return { plan, transfer, failure, isBusy, stacks, services, form, stack, problem, submit, apply, choose,
      rescuers, limits, clean }
  },
  template: `
    <div class="title"><h1>New service</h1></div>
    <p v-if="problem" class="problem" role="alert">{{ problem }}</p>
    <form class="run" :inert="isBusy" @submit.prevent="submit">
      <div class="fields">
        <label>Name
          <input v-model.trim="form.name" name="name" required autocapitalize="off" autocomplete="off"></label>
        <label>Stack
          <select v-model="form.stack" name="stack" required>
            <option v-for="{ name, untested } in stacks" :value="name"
              >{{ name + (untested ? ' (untested)' : '') }}</option>
          </select>
          <small v-if="stack">{{ clean(stack.description) }}</small></label>
      </div>
      <template v-if="stack">
        <h2>Hosts</h2>
        <div class="fields">
          <label v-for="role in stack.role" :key="role.name">{{ role.name }}
            <input v-model.trim="form.roles[role.name]" :name="'role-' + role.name" :required="role.min > 0"
              placeholder="h1,h2 or role=db" autocapitalize="off" autocomplete="off" spellcheck="false">
            <small>{{ limits(role) }}{{ rescuers.includes(role.name) ? '. By default one is chosen.' : '' }}</small>
          </label>
        </div>
        <label v-for="role in rescuers" class="switch">
          <input v-model="form.without" type="checkbox" :value="role"> Do without a {{ role }}</label>
        <div class="fields">
          <label v-for="needed in stack.needs" :key="needed">Service of {{ needed }}
            <select v-model="form.uses[needed]" :name="'uses-' + needed" required>
              <option v-for="{ name } in services.filter(it => it.stack === needed)">{{ name }}</option>
            </select></label>
          <label v-if="stack.package" :key="stack.name">Package
            <input type="file" name="package" required @change="choose">
            <small>A tar archive with the software.</small></label>
        </div>
        <h2>Settings</h2>
        <setting-fields :values="form.settings" :defaults="stack.settings" :is-open="Boolean(stack.conf)"
          ></setting-fields>
        <secret-fields :form="form"></secret-fields>
        <options :form="form"></options>
        <p class="line"><button :class="{ second: plan }" :disabled="isBusy">Preview</button></p>
      </template>
    </form>
    <plan-outcome v-bind="{ plan, transfer, failure, isBusy }" @apply="apply">Install and start</plan-outcome>`,
}
