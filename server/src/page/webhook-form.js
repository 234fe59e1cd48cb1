// The form that adds or edits a webhook. The server hides its URL and its authorities, so empty fields keep them.
import { reactive } from './vendor/vue.js'
import { attempt, send } from './api.js'
import { splitList } from './texts.js'

/** The events that a new webhook sends, with their meanings. */
const DEFAULT_EVENTS = {
  'job.failed': 'A job has failed',
  'batch.failed': 'A batch has failed',
  'update.rollback': 'A rollback begins',
  'component.unhealthy': 'A component is unhealthy',
  'host.lost': 'A host is lost',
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
  set_aside: false,
}

/** @param {string} name */
export const webhookPath = name => `api/webhooks/${encodeURIComponent(name)}`

export const WebhookForm = {
  props: { webhook: Object },
  emits: ['saved', 'cancel'],
  setup({ webhook }, { emit }) {
    const before = webhook ?? NEW_WEBHOOK
    const form = reactive({
      ...before,
      events: [...before.events],
      schedules: before.schedules.join(', '),
      url: '',
      ca: '',
    })

    /** Returns the settings that differ from those before. */
    function changes() {
      const { events, backoff, text_only, set_aside, url, ca } = form
      const settings = Object.entries({ events, schedules: splitList(form.schedules), backoff, text_only, set_aside })
      const changed = settings.filter(([key, value]) => String(value) !== String(before[key]))
      return { ...Object.fromEntries(changed), url: url || undefined, ca: ca || undefined }
    }

    const { failure, isBusy, act } = attempt()
    const save = () => act(async () => {
      if (!form.events.length) throw new Error('Choose at least one event.')
      const saved = webhook
        ? await send('PATCH', webhookPath(webhook.name), changes())
        : await send('POST', 'api/webhooks', { name: form.name, ...changes() })
      emit('saved', saved)
    })

    return { form, failure, isBusy, save, EVENTS }
  },
  template: `
    <form class="run panel" autocomplete="off" autocapitalize="off" spellcheck="false" @submit.prevent="save">
      <div class="fields">
        <label>Name <input v-model.trim="form.name" name="name" :disabled="Boolean(webhook)" required></label>
        <label class="double">URL
          <input v-model.trim="form.url" name="url" type="url" :required="!webhook"
            :placeholder="webhook ? webhook.origin + '/…' : 'the address that your chat or watchdog gives you'">
          <small>{{ webhook ? 'Leave it empty to keep the saved one.' : 'Only its host is shown again.' }}</small>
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
            :placeholder="webhook ? 'PEM. Leave it empty to keep them.' : 'PEM. Those of the system by default.'">
          </textarea></label>
      </details>
      <p v-if="failure" class="problem" role="alert">{{ failure }}</p>
      <p class="line">
        <button :disabled="isBusy">Save</button>
        <button type="button" class="second" @click="$emit('cancel')">Cancel</button>
      </p>
    </form>`,
}
