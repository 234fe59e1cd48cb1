// The named secrets. The page can set a value, but no route returns one.
import { computed, ref, shallowRef } from './vendor/vue.js'
import { ask, get, live } from './api.js'
import { attempt } from './attempt.js'
import { ClusterField } from './cluster-field.js'
import { DraftConflicts, useDraft } from './draft.js'
import { hasRole, hasRoleSomewhere } from './roles.js'
import { ago, moment, splitList } from './texts.js'

/** @typedef {{ name: string, clusters: string[], updated_at: number, updated_by: string }} Secret */

/** @param {string} name */
const secretPath = name => `api/secrets/${encodeURIComponent(name)}`

/** @param {Secret} secret */
const mayChange = secret => secret.clusters.every(cluster => hasRole('admin', cluster))

const concernsSecrets = event => event.what.startsWith('secret.')

const findSecret = async name => (await get('api/secrets')).find(secret => secret.name === name)

function useSecrets() {
  const secrets = shallowRef()
  const { problem } = live(async () => { secrets.value = await get('api/secrets') }, concernsSecrets)
  return { secrets, problem }
}

/** Chooses a secret by its name. One that was removed stays visible, or the field would seem to be empty. */
export const SecretChoice = {
  props: { modelValue: String },
  emits: ['update:modelValue'],
  setup(props) {
    const { secrets } = useSecrets()
    const names = computed(() =>
      new Set([props.modelValue, ...secrets.value?.map(it => it.name) ?? []].filter(Boolean)))
    return { names }
  },
  template: `
    <select :value="modelValue" aria-label="Secret" required @change="$emit('update:modelValue', $event.target.value)">
      <option value="" disabled>{{ names.size ? 'Choose a secret' : 'There is no secret yet' }}</option>
      <option v-for="name in [...names].sort()" :key="name" :value="name">{{ name }}</option>
    </select>`,
}

/** @param {Secret} secret */
const toForm = ({ name, clusters, updated_at, updated_by }) => ({
  name,
  clusters: clusters.join(', '),
  value: '',
  set: updated_at && `${moment(updated_at)} UTC by ${updated_by}`,
})

/** Without `name`, it adds a secret. */
const SecretForm = {
  components: { ClusterField, DraftConflicts },
  props: { name: String, isBusy: Boolean },
  emits: ['save', 'cancel'],
  setup({ name }) {
    const draft = useDraft(async () => {
      const secret = name ? await findSecret(name) : { name: '', clusters: [] }
      if (!secret) throw Object.assign(new Error(`Somebody has removed the secret ${name}.`), { status: 404 })
      return secret
    }, toForm, concernsSecrets)
    const hasLines = ref(false)

    /**
     * A password field would drop the line breaks of a pasted key without a word.
     * @param {ClipboardEvent} event
     */
    function pasteLines(event) {
      const text = event.clipboardData.getData('text')
      if (!text.trim().includes('\n')) return
      event.preventDefault()
      draft.form.value = text
      hasLines.value = true
    }

    scrollTo(0, 0)
    return { draft, form: computed(() => draft.form), hasLines, pasteLines }
  },
  template: `
    <form v-if="form" class="run panel" autocomplete="off" autocapitalize="off" spellcheck="false"
      @submit.prevent="$emit('save', draft)">
      <div class="fields">
        <label>Name <input v-model.trim="form.name" name="name" :disabled="Boolean(name)" required></label>
        <cluster-field v-model="form.clusters" label="Clusters">Their operators can use it. * means all.</cluster-field>
      </div>
      <label>{{ name ? 'New value' : 'Value' }}
        <textarea v-if="hasLines" v-model="form.value" name="value" rows="6" required></textarea>
        <input v-else v-model="form.value" name="value" type="password" autocomplete="new-password" required
          @paste="pasteLines">
      </label>
      <label v-if="!form.value.includes('\\n')" class="switch">
        <input v-model="hasLines" type="checkbox"> Several lines, shown while you type</label>
      <draft-conflicts :draft="draft"></draft-conflicts>
      <p class="line">
        <button :disabled="isBusy">Save</button>
        <button type="button" class="second" @click="$emit('cancel')">Cancel</button>
      </p>
    </form>`,
}

export const Secrets = {
  components: { SecretForm },
  setup() {
    /** The name of the secret whose form is open, or an empty text for a new one. */
    const edited = ref()
    const { failure, outcome, isBusy, act } = attempt()

    const save = draft => act(async () => {
      await draft.refuseConflicts()
      const { name, value, clusters } = draft.form
      const replaces = !edited.value && await findSecret(name)
      if (replaces && !confirm(`The secret ${name} exists. Replace its value and its clusters?`)) return

      await ask('PUT', secretPath(name), { value, clusters: splitList(clusters) })
      edited.value = undefined
      return `${name} is set. The next run that uses it gets this value.`
    })

    const remove = name => act(async () => {
      if (!confirm(`Remove the secret ${name}? Jobs that use it can no longer start.`)) return
      await ask('DELETE', secretPath(name))
      return `${name} is removed.`
    })

    return { ...useSecrets(), edited, outcome, failure, isBusy, save, remove, mayChange, hasRoleSomewhere, ago, moment }
  },
  template: `
    <div class="title">
      <h1>Secrets</h1>
      <button v-if="hasRoleSomewhere('admin') && edited === undefined" @click="edited = ''">New secret</button>
    </div>
    <p class="quiet">A job uses a secret by its name. The value is masked in the output, and is never shown again.</p>
    <secret-form v-if="edited !== undefined" :key="edited" :name="edited" :is-busy="isBusy" @save="save"
      @cancel="edited = undefined"></secret-form>
    <p v-if="problem || failure" class="problem" role="alert">{{ problem || failure }}</p>
    <p class="good" role="status">{{ edited === undefined ? outcome : '' }}</p>
    <table v-if="secrets?.length" class="rows">
      <thead><tr><th>Name</th><th>Clusters</th><th>Set</th><td></td></tr></thead>
      <tbody>
        <tr v-for="secret in secrets" :key="secret.name">
          <td class="name">{{ secret.name }}</td>
          <td class="detail">{{ secret.clusters.includes('*') ? 'all clusters' : secret.clusters.join(', ') }}</td>
          <td class="detail quiet" :title="moment(secret.updated_at) + ' UTC'">
            {{ ago(secret.updated_at) }} by {{ secret.updated_by }}</td>
          <td class="when row-actions">
            <template v-if="mayChange(secret)">
              <button class="link" :aria-label="'Change ' + secret.name" @click="edited = secret.name"
                >Change</button>
              <button class="link" :aria-label="'Remove ' + secret.name" :disabled="isBusy"
                @click="remove(secret.name)">Remove</button>
            </template>
          </td>
        </tr>
      </tbody>
    </table>
    <p v-else-if="secrets && edited === undefined" class="empty">There is no secret that you may use.</p>`,
}
