// The form that adds or edits a webhook. The server hides its URL and its authorities, so empty fields keep them.
import { computed } from './vendor/vue.js'
import { get, send } from './api.js'
import { attempt } from './attempt.js'
import { DraftConflicts, useDraft } from './draft.js'
import { splitList } from './texts.js'

/** The events that a new webhook sends, with their meanings. */
const DEFAULT_EVENTS = {
  'job.failed': 'A job has failed',
  'batch.failed': 'A batch has failed',
  'update.rollback': 'A rollback begins',
  'update.incomplete': 'Work was left undone',
  'component.unhealthy': 'A component is unhealthy',
  'component.drifted': 'A host has drifted',
  'host.lost': 'A host is lost',
  'host.cloned': 'A host was cloned',
  'schedule.skipped': 'A run was skipped',
}

const EVENTS = {
  ...DEFAULT_EVENTS,
  'job.succeeded': 'A job has succeeded',
  'batch.succeeded': 'A batch has succeeded',
  'update.succeeded': 'An update has succeeded',
  'backup.succeeded': 'The server was backed up',
  'host.returned': 'A lost host is back',
}

const NEW_WEBHOOK = {
  name: '',
  events: Object.keys(DEFAULT_EVENTS),
  schedules: [],
  backoff: 'quick',
  text_only: false,
  set_aside: true,
}

/** @param {string} name */
export const webhookPath = name => `api/webhooks/${encodeURIComponent(name)}`

/** @param {{ what: string }} event */
export const concernsWebhooks = event => event.what.startsWith('webhook.')

const toForm = ({ name, origin, events, schedules, backoff, text_only, set_aside }) => ({
  name, origin, events: [...events], schedules: schedules.join(', '), backoff, text_only, set_aside, url: '', ca: '',
})

export const WebhookForm = {
  components: { DraftConflicts },
  props: { name: String },
  emits: ['saved', 'cancel'],
  setup({ name }, { emit }) {
    const draft = useDraft(async () => name ? get(webhookPath(name)) : NEW_WEBHOOK, toForm, concernsWebhooks)

    const { failure, isBusy, act } = attempt()
    const save = () => act(async () => {
      await draft.refuseConflicts()
      const { events, schedules, backoff, text_only, set_aside, url, ca } = draft.form
      if (!events.length) throw new Error('Choose at least one event.')

      const hidden = { url: url || undefined, ca: ca || undefined }
      const body = { events, schedules: splitList(schedules), backoff, text_only, set_aside, ...hidden }
      const saved = name
        ? await send('PATCH', webhookPath(name), body)
        : await send('POST', 'api/webhooks', { name: draft.form.name, ...body })
      emit('saved', saved)
    })

    return { draft, form: computed(() => draft.form), failure, isBusy, save, EVENTS }
  },
  template: `
    <form v-if="form" class="run panel" autocomplete="off" autocapitalize="off" spellcheck="false"
      @submit.prevent="save">
      <div class="fields">
        <label>Name <input v-model.trim="form.name" name="name" :disabled="Boolean(name)" required></label>
        <label class="double">URL
          <input v-model.trim="form.url" name="url" type="url" :required="!name"
            :placeholder="name ? form.origin + '/…' : 'the address that your chat or watchdog gives you'">
          <small>{{ name ? 'Leave it empty to keep the saved one.' : 'Only its host is shown again.' }}</small>
        </label>
      </div>
      <fieldset class="event-choices">
        <legend>Send a message when</legend>
        <label v-for="(text, event) in EVENTS" class="switch" :title="event">
          <input v-model="form.events" type="checkbox" :value="event"> {{ text }}</label>
      </fieldset>
      <details>
        <summary>More options</summary>
        <div class="fields">
          <label>Only these schedules <input v-model.trim="form.schedules" name="schedules" placeholder="no limit">
            <small>Limits the messages about jobs, updates and skipped runs.</small></label>
          <label>After a failure
            <select v-model="form.backoff" name="backoff">
              <option value="quick">Try again within 30 s, for ever</option>
              <option value="standard">Wait up to 24 h, and give up after 10 tries</option>
            </select></label>
        </div>
        <label class="switch"><input v-model="form.set_aside" name="set-aside" type="checkbox">
          Set a refused message aside, so that later ones are sent</label>
        <label class="switch"><input v-model="form.text_only" name="text-only" type="checkbox">
          Send only the text, for receivers that refuse other fields</label>
        <label>Certificate authorities
          <textarea v-model="form.ca" name="ca" rows="2"
            :placeholder="name ? 'PEM. Leave it empty to keep them.' : 'PEM. Those of the system by default.'">
          </textarea></label>
      </details>
      <draft-conflicts :draft="draft"></draft-conflicts>
      <p v-if="failure" class="problem" role="alert">{{ failure }}</p>
      <p class="line">
        <button :disabled="isBusy">Save</button>
        <button type="button" class="second" @click="$emit('cancel')">Cancel</button>
      </p>
    </form>`,
}
