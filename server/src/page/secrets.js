// The named secrets. The page can set a value, but no route returns one.
import { ref, shallowRef } from './vendor/vue.js'
import { ask, attempt, get, live } from './api.js'
import { clustersWith, hasRole, hasRoleSomewhere, isAdminOfAll } from './roles.js'
import { ago, moment, splitList } from './texts.js'

/** @typedef {{ name: string, clusters: string[], updated_at: number, updated_by: string }} Secret */

/** @param {string} name */
const secretPath = name => `api/secrets/${encodeURIComponent(name)}`

/** @param {Secret} secret */
const mayChange = secret => secret.clusters.every(cluster => hasRole('admin', cluster))

export const Secrets = {
  setup() {
    const secrets = shallowRef()
    const { problem, refresh } = live(async () => {
      secrets.value = await get('api/secrets')
    }, event => event.what.startsWith('secret.'))

    const form = ref()
    const outcome = ref('')
    const { failure, isBusy, act } = attempt()

    /** @param {Secret} [secret] */
    function open(secret) {
      const clusters = secret?.clusters ?? (isAdminOfAll() ? ['*'] : clustersWith('admin'))
      form.value = {
        isNew: !secret,
        name: secret?.name ?? '',
        value: '',
        clusters: clusters.join(', '),
        hasLines: false,
      }
      outcome.value = ''
      failure.value = ''
      scrollTo(0, 0)
    }

    /**
     * A password field would drop the line breaks of a pasted key without a word.
     * @param {ClipboardEvent} event
     */
    function pasteLines(event) {
      const text = event.clipboardData.getData('text')
      if (!text.trim().includes('\n')) return
      event.preventDefault()
      Object.assign(form.value, { value: text, hasLines: true })
    }

    const save = () => act(async () => {
      const { isNew, name, value, clusters } = form.value
      const replaces = isNew && secrets.value.some(secret => secret.name === name)
      if (replaces && !confirm(`The secret ${name} exists. Replace its value and its clusters?`)) return

      await ask('PUT', secretPath(name), { value, clusters: splitList(clusters) })
      form.value = undefined
      outcome.value = `${name} is set. The next run that uses it gets this value.`
      refresh(undefined)
    })

    const remove = name => act(async () => {
      if (!confirm(`Remove the secret ${name}? Jobs that use it can no longer start.`)) return
      await ask('DELETE', secretPath(name))
      outcome.value = `${name} is removed.`
      refresh(undefined)
    })

    return {
      secrets, form, outcome, problem, failure, isBusy,
      open, pasteLines, save, remove, mayChange, hasRoleSomewhere, ago, moment,
    }
  },
  template: `
    <div class="title">
      <h1>Secrets</h1>
      <button v-if="secrets && hasRoleSomewhere('admin') && !form" @click="open()">New secret</button>
    </div>
    <p class="quiet">A job uses a secret by its name. The value is masked in the output, and is never shown again.</p>
    <form v-if="form" class="run panel" autocomplete="off" autocapitalize="off" spellcheck="false"
      @submit.prevent="save">
      <div class="fields">
        <label>Name <input v-model.trim="form.name" name="name" :disabled="!form.isNew" required></label>
        <label>Clusters <input v-model.trim="form.clusters" name="clusters" required>
          <small>Their operators can use it. * means all.</small></label>
      </div>
      <label>{{ form.isNew ? 'Value' : 'New value' }}
        <textarea v-if="form.hasLines" v-model="form.value" name="value" rows="6" required></textarea>
        <input v-else v-model="form.value" name="value" type="password" autocomplete="new-password" required
          @paste="pasteLines">
      </label>
      <label v-if="!form.value.includes('\\n')" class="switch">
        <input v-model="form.hasLines" type="checkbox"> Several lines, shown while you type</label>
      <p class="line">
        <button :disabled="isBusy">Save</button>
        <button type="button" class="second" @click="form = undefined">Cancel</button>
      </p>
    </form>
    <p v-if="problem || failure" class="problem" role="alert">{{ problem || failure }}</p>
    <p class="good" role="status">{{ outcome }}</p>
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
              <button class="link" :aria-label="'Change ' + secret.name" @click="open(secret)">Change</button>
              <button class="link" :aria-label="'Remove ' + secret.name" :disabled="isBusy"
                @click="remove(secret.name)">Remove</button>
            </template>
          </td>
        </tr>
      </tbody>
    </table>
    <p v-else-if="secrets && !form" class="empty">There is no secret that you may use.</p>`,
}
