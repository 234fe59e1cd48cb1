// The webhooks, each with its health and the messages that it has set aside because the receiver refused them.
import { ref, shallowRef, watch } from './vendor/vue.js'
import { ask, get, live, send } from './api.js'
import { attempt } from './attempt.js'
import { clean } from './terminal.js'
import { ago, counted, moment } from './texts.js'
import { WebhookForm, concernsWebhooks, webhookPath } from './webhook-form.js'

const TONES = { starting: 'PENDING', healthy: 'SUCCESSFUL', failing: 'FAILED' }

/** The time for which messages are also signed with a secret that was replaced. */
const OLD_SECRET_LIFETIME = '24h'

/** The most messages that are listed. Later ones move up as these are sent or discarded. */
const SET_ASIDE_SHOWN_MAX = 20

/** Sends a message. The server responds with success also if the receiver has not taken it. */
async function deliver(path, noun) {
  const { delivered, detail } = await send('POST', path)
  if (!delivered) throw new Error(`The ${noun} was not delivered: ${detail}`)
  return `The ${noun} was delivered.`
}

const SetAsideMessages = {
  props: { name: String },
  setup({ name }) {
    const path = `${webhookPath(name)}/set-aside`
    const messages = shallowRef([])
    const { problem } = live(async () => {
      messages.value = await get(`${path}?limit=${SET_ASIDE_SHOWN_MAX}`)
    }, concernsWebhooks)

    const { failure, isBusy, act } = attempt()
    const resend = ({ event }) => act(() => deliver(`${path}/${event}/send`, 'message'))
    const discard = ({ event }) => act(() => ask('DELETE', `${path}/${event}`))

    return { messages, problem, failure, isBusy, resend, discard, ago, clean }
  },
  template: `
    <ul class="entries">
      <li v-for="message in messages" :key="message.event">
        <span class="subject">{{ clean(message.text) }}</span>
        <button class="link" :disabled="isBusy" @click="resend(message)">Send again</button>
        <button class="link" :disabled="isBusy" @click="discard(message)">Discard</button>
        <small>{{ ago(message.at) }}: {{ clean(message.detail) }}</small>
      </li>
    </ul>
    <p v-if="problem || failure" class="problem" role="alert">{{ clean(problem || failure) }}</p>`,
}

const WebhookCard = {
  components: { SetAsideMessages },
  props: { webhook: Object },
  emits: ['edit', 'renewed'],
  setup(props, { emit }) {
    const { name } = props.webhook
    const path = webhookPath(name)
    const { failure, outcome, isBusy, act } = attempt()

    // A later failure outdates the success of a test.
    watch(() => props.webhook.problem?.detail, (_, before) => { if (!before) outcome.value = '' })

    const test = () => act(() => deliver(`${path}/test`, 'test message'))
    const resume = () => act(() => ask('POST', `${path}/resume`))
    const renewSecret = () => act(async () => {
      if (!confirm(`Give ${name} a new secret? The old one signs too, for ${OLD_SECRET_LIFETIME}.`)) return
      emit('renewed', await send('PATCH', path, { new_secret: true, keep_old_secret: OLD_SECRET_LIFETIME }))
    })
    const endOldSecret = () => act(() => ask('PATCH', path, { keep_old_secret: '0s' }))
    const remove = () => act(async () => {
      if (confirm(`Remove the webhook ${name}? Messages that wait for it are dropped.`)) await ask('DELETE', path)
    })

    return {
      outcome, failure, isBusy, test, resume, renewSecret, endOldSecret, remove, TONES, ago, clean, counted, moment,
    }
  },
  template: `
    <section class="panel webhook">
      <h2 class="line">{{ webhook.name }}
        <span :class="['state', 'aside', TONES[webhook.state]]">
          {{ webhook.disabled ? 'disabled' : webhook.state }}</span></h2>
      <p v-if="webhook.problem?.detail" class="warning">{{ clean(webhook.problem.detail) }}</p>
      <dl v-if="webhook.events">
        <dt>To</dt><dd>{{ webhook.origin }}</dd>
        <dt>Events</dt><dd>{{ webhook.events.join(', ') }}</dd>
        <dt>Last delivery</dt><dd>{{ webhook.last_delivered_at ? ago(webhook.last_delivered_at) : 'none' }}</dd>
        <template v-if="webhook.waiting_count">
          <dt>Waiting</dt>
          <dd>{{ counted(webhook.waiting_count, 'message') }}{{ webhook.waiting_count < 100 ? '' : ' or more' }}</dd>
        </template>
        <template v-if="webhook.schedules.length">
          <dt>Schedules</dt><dd>{{ webhook.schedules.join(', ') }}</dd>
        </template>
        <template v-if="webhook.old_secret_until">
          <dt>Old secret</dt>
          <dd>signs until {{ moment(webhook.old_secret_until) }} UTC.
            <button class="link" :disabled="isBusy" @click="endOldSecret">End that now</button></dd>
        </template>
      </dl>
      <details v-if="webhook.set_aside_count">
        <summary>{{ counted(webhook.set_aside_count, 'message') }} set aside</summary>
        <set-aside-messages :name="webhook.name"></set-aside-messages>
      </details>
      <p class="line search">
        <template v-if="webhook.events">
          <button class="second" :disabled="isBusy" @click="test">Test</button>
          <button v-if="webhook.state === 'failing'" class="second" :disabled="isBusy" @click="resume">
            {{ webhook.disabled ? 'Enable' : 'Try now' }}</button>
          <button class="second" @click="$emit('edit')">Edit</button>
          <button class="second" :disabled="isBusy" @click="renewSecret">New secret</button>
        </template>
        <button class="second danger" :disabled="isBusy" @click="remove">Remove</button>
      </p>
      <p v-if="failure" class="problem" role="alert">{{ clean(failure) }}</p>
      <div class="good" role="status">{{ outcome }}</div>
    </section>`,
}

export const Webhooks = {
  components: { WebhookCard, WebhookForm },
  setup() {
    const webhooks = shallowRef()
    const { problem } = live(async () => { webhooks.value = await get('api/webhooks') }, concernsWebhooks)

    /** The name of the webhook whose form is open, or an empty text for a new one. */
    const edited = ref()
    /** The last response that had a signing secret. */
    const withSecret = shallowRef()

    /** @param {{ secret?: string }} [response] */
    function showSecret(response) {
      if (!response?.secret) return
      withSecret.value = response
      scrollTo(0, 0)
    }

    function closeForm(response) {
      edited.value = undefined
      showSecret(response)
    }

    return { webhooks, problem, edited, withSecret, showSecret, closeForm }
  },
  template: `
    <div class="title">
      <h1>Webhooks</h1> <button v-if="edited === undefined" @click="edited = ''">New webhook</button>
    </div>
    <p class="quiet">A webhook sends a signed HTTP POST to a chat or another program when something happens.</p>
    <p v-if="problem" class="problem" role="alert">{{ problem }}</p>
    <div v-if="withSecret && webhooks?.some(it => it.name === withSecret.name)" class="token panel" role="status">
      <b>The signing secret of {{ withSecret.name }}</b>
      <pre tabindex="0">{{ withSecret.secret }}</pre>
      <p class="quiet">It is shown only now. The receiver needs it to verify the messages.</p>
    </div>
    <webhook-form v-if="edited === ''" @saved="closeForm" @cancel="closeForm"></webhook-form>
    <template v-for="webhook in webhooks" :key="webhook.name">
      <webhook-form v-if="edited === webhook.name" :name="webhook.name" @saved="closeForm" @cancel="closeForm">
      </webhook-form>
      <webhook-card v-else :webhook="webhook" @edit="edited = webhook.name" @renewed="showSecret"></webhook-card>
    </template>
    <p v-if="webhooks?.length === 0 && edited === undefined" class="empty">There is no webhook.</p>`,
}
