// The keys of the home.
import { computed, onMounted, reactive, ref, shallowRef, watch } from './vendor/vue.js'
import { isManaged, now, request, serverTime, session, useTask } from './api.js'
import { Field, SaveForm, TitleField } from './forms.js'
import { isLockedOut, link, thingOf, things } from './house.js'
import { DAY, HOUR, count, matcher, moment } from './texts.js'
import { Confirm, More, Problem, Secret, usePaging } from './widgets.js'

const CHOICES_PER_PAGE = 20
const NAMES_SHOWN = 10
const ROLES = {
  guest: 'Operates only the chosen devices, and sees neither their configuration nor their past.',
  member: 'Operates all devices, and reads their history and the logbook.',
  owner: 'Can do everything, also with rules, keys and the configuration of devices.',
}
const LIFETIMES = { 'Never': 0, 'In an hour': HOUR, 'In a day': DAY, 'In a week': 7 * DAY, 'In 30 days': 30 * DAY }

const KeyForm = {
  components: { Field, More, SaveForm, TitleField },
  emits: ['created', 'cancel'],
  setup(_props, { emit }) {
    const form = ref()
    onMounted(() => form.value.$el.querySelector('input').focus())
    const key = reactive({ name: '', role: 'guest', devices: [], lifetime: 0 })
    const search = ref('')
    const found = computed(() => {
      const matches = matcher(search.value)
      return things.value.filter(device => matches(device.words))
    })
    async function create() {
      const body = { name: key.name.trim(), role: key.role }
      if (key.role === 'guest') body.devices = key.devices.flatMap(id => thingOf(id)?.members ?? []).map(it => it.id)
      if (body.devices?.length === 0) throw new Error('Choose at least one device.')
      if (key.lifetime) body.expires_at = serverTime() + key.lifetime
      emit('created', { name: body.name, secret: (await request('POST', 'keys', body)).key })
    }
    return { form, key, search, things, create, ROLES, LIFETIMES, ...usePaging(found, CHOICES_PER_PAGE, search) }
  },
  template: `
    <save-form ref="form" class="card" :save="create" :cancel="() => $emit('cancel')" label="Create key">
      <h2>New key</h2>
      <title-field v-model="key.name" />
      <field path="role" label="Role" :hint="ROLES[key.role]">
        <select v-model="key.role" name="role"><option v-for="(_, role) in ROLES">{{ role }}</option></select>
      </field>
      <fieldset v-if="key.role === 'guest'" class="choices">
        <legend>Devices ({{ key.devices.length }} chosen)</legend>
        <input v-if="things.length > 8" v-model="search" type="search" placeholder="Search devices"
          aria-label="Search devices" @keydown.enter.prevent>
        <label v-for="device in shown" :key="device.id">
          <input v-model="key.devices" type="checkbox" :value="device.id">
          <span class="clamp"><bdi>{{ device.name }}</bdi> <small><bdi>{{ device.room }}</bdi></small></span>
        </label>
        <more :hidden="hidden" @click="showMore" />
      </fieldset>
      <field path="expires_at" label="Expires">
        <select v-model="key.lifetime" name="lifetime">
          <option v-for="(length, text) in LIFETIMES" :value="length">{{ text }}</option>
        </select>
      </field>
    </save-form>`,
}

export const KeyLink = {
  components: { Secret },
  props: { name: String, secret: String },
  setup: props => ({
    address: `${location.origin}${location.pathname}#${props.secret}`,
    isLocal: /^(localhost|127\.[\d.]+|\[::1\])$/.test(location.hostname),
    session,
  }),
  template: `
    <secret :title="'Link for ' + name" noun="link" :text="address">
      <slot /> Anyone who has it can use the key.
      <template v-if="isLocal" #note>
        <p class="quiet">
          This address works only on this machine. For a phone, replace its host with the {{ session.server }}'s network
          address.
        </p>
      </template>
    </secret>`,
}

export const Keys = {
  components: { Confirm, KeyForm, KeyLink, Problem },
  setup() {
    const [keys, isAdding, created, heading] = [shallowRef([]), ref(false), shallowRef(null), ref()]
    const { failure, act } = useTask()
    const load = () => act(async () => { keys.value = await request('GET', 'keys') })
    load()
    watch(() => link.state === 'live', isLive => isLive && load())
    function show(key) {
      heading.value?.focus()
      isAdding.value = false
      created.value = key
      load()
    }
    const revoke = name => request('DELETE', `keys/${encodeURIComponent(name)}`)
      .then(() => show(created.value?.name === name ? null : created.value))
    const admit = name => act(() => request('POST', `keys/${encodeURIComponent(name)}/confirm`))
      .then(() => failure.value || show(created.value))
    const names = ids => [...new Set(ids.map(id => thingOf(id) ?? id))].map(it => it.name ?? `${it} (removed)`)
    const question = ({ name }) =>
      name === session.name ? 'Revoke the key that you are using? You will be signed out.' : 'Revoke this key?'
    return {
      keys, isAdding, created, heading, failure, show, revoke, admit, names, question, isManaged, now, count,
      moment, NAMES_SHOWN,
      isSuspended: computed(() => session.suspended || isLockedOut.value),
    }
  },
  template: `
    <div class="narrow stack">
      <div class="heading">
        <h1 ref="heading" tabindex="-1">Keys</h1>
        <button v-if="!isAdding && !created && !isManaged && !isSuspended" @click="isAdding = true">Add key</button>
      </div>
      <p v-if="isSuspended" class="quiet">The provider has suspended this home. Meanwhile, you can revoke keys here.</p>
      <p v-else-if="isManaged" class="quiet">This home has a provider. Add keys there. You can revoke them here too.</p>
      <problem :text="failure" />
      <key-form v-if="isAdding" @created="show" @cancel="show(null)" />
      <key-link v-if="created" v-bind="created" @done="show(null)">It is shown only this once.</key-link>
      <article v-for="key in keys" :key="key.name" class="card item">
        <div>
          <h2><bdi>{{ key.name }}</bdi> <span class="tag">{{ key.role }}</span></h2>
          <p v-if="key.devices?.length">
            <template v-for="(name, n) in names(key.devices).slice(0, NAMES_SHOWN)"
              >{{ n ? ', ' : '' }}<bdi>{{ name }}</bdi></template>
            <template v-if="names(key.devices).length > NAMES_SHOWN">
              and {{ count(names(key.devices).length - NAMES_SHOWN, 'more device') }}
            </template>
          </p>
          <p v-if="key.name === 'owner'" class="quiet">
            To replace this key, delete the file <code>owner-key</code> and restart the module.
          </p>
          <p v-else-if="!key.expires_at" class="quiet">Never expires</p>
          <p v-else-if="key.expires_at > now" class="quiet">Expires {{ moment(key.expires_at) }}</p>
          <p v-else class="problem">Expired {{ moment(key.expires_at) }}</p>
          <p v-if="key.restored" class="warning">
            This key comes from a backup, and may have been revoked since. It is refused until
            {{ isManaged ? 'the provider confirms it' : 'you confirm it' }}.
          </p>
        </div>
        <button v-if="key.restored && !isManaged && !isSuspended" class="second" :aria-label="'Confirm ' + key.name"
          @click="admit(key.name)">Confirm</button>
        <confirm v-if="key.name !== 'owner'" label="Revoke" :subject="key.name"
          :question="question(key)" :action="() => revoke(key.name)" />
      </article>
    </div>`,
}
