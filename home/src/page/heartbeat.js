// The URL that the module calls to show that it is alive.
import { computed, reactive, ref } from './vendor/vue.js'
import { isManaged, request, sentence } from './api.js'
import { DurationField, Field, SaveForm } from './forms.js'
import { useSaving } from './saving.js'
import { resource, useCurrent } from './stored.js'
import { DAY, MINUTE, ago, durationText } from './texts.js'
import { Confirm, Problem } from './widgets.js'

const STATUS_INTERVAL = 2000

const heartbeat = resource(() => 'heartbeat')
const heartbeatStatus = resource(() => 'status/heartbeat')

/** The rest of an address is a secret. @param {string} url */
export const hostOf = url => url.split(/[/?#]/)[2]?.split('@').at(-1)

const HeartbeatForm = {
  components: { DurationField, Field, SaveForm },
  props: { close: Function },
  setup(props) {
    const [previous, store] = [heartbeat.data, useSaving()]
    const draft = reactive({ url: '', interval: MINUTE, ...previous })
    async function save() {
      await store({ route: 'heartbeat', wanted: { ...draft }, previous })
      heartbeatStatus.clear()
      await heartbeat.load()
      props.close()
    }
    return { draft, save, DAY }
  },
  template: `
    <save-form :save="save" :cancel="close" label="Save heartbeat">
      <field path="url" label="Address" hint="From a monitoring service, such as Healthchecks or Uptime Kuma.">
        <input v-model.trim="draft.url" name="heartbeat.url" inputmode="url" required autocapitalize="off"
          autocomplete="off" spellcheck="false" placeholder="https://">
      </field>
      <duration-field v-model="draft.interval" path="interval" label="Call it every" :max="DAY" required
        hint="Let the service wait somewhat longer before it alerts you." />
    </save-form>`,
}

const HeartbeatCalls = {
  setup() {
    useCurrent(heartbeatStatus, STATUS_INTERVAL)
    const status = computed(() => heartbeatStatus.failure ? null : heartbeatStatus.data)
    return { status, heartbeat, heartbeatStatus, ago, durationText, hostOf, sentence }
  },
  template: `
    <p>
      The module calls {{ hostOf(heartbeat.data.url) }} at an interval of {{ durationText(heartbeat.data.interval) }}.
    </p>
    <template v-if="status">
      <p v-if="status.error" class="warning" role="status">{{ sentence(status.error) }}</p>
      <p :class="status.delivered_at && !status.error ? 'good' : 'quiet'">
        {{ status.delivered_at ? 'Last successful call ' + ago(status.delivered_at) : 'No successful call yet' }}.
      </p>
    </template>
    <p v-else-if="heartbeatStatus.failure" class="quiet">The status is unknown. {{ heartbeatStatus.failure }}</p>`,
}

export const Heartbeat = {
  components: { Confirm, HeartbeatCalls, HeartbeatForm, Problem },
  setup() {
    useCurrent(heartbeat)
    const isEditing = ref(false)
    const remove = () => request('DELETE', 'heartbeat').then(heartbeat.load)
    return { heartbeat, isEditing, isManaged, remove, close: () => { isEditing.value = false } }
  },
  template: `
    <section class="narrow card heartbeat">
      <h2>Heartbeat</h2>
      <problem :text="heartbeat.failure" />
      <heartbeat-form v-if="isEditing" :close="close" />
      <template v-else-if="heartbeat.data">
        <heartbeat-calls v-if="heartbeat.data.url" />
        <p v-else class="quiet">
          After a power cut, the module cannot tell you anything. Let it call a monitoring service, which alerts you
          when the calls stop.
        </p>
        <div v-if="!isManaged" class="buttons">
          <button class="second" @click="isEditing = true">
            {{ heartbeat.data.url ? 'Change' : 'Add' }} heartbeat
          </button>
          <confirm v-if="heartbeat.data.url" label="Remove" subject="the heartbeat" :action="remove"
            question="Stop the calls? The monitoring service will raise its alert." />
        </div>
      </template>
    </section>`,
}
