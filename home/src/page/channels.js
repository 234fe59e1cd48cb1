// The channels for notifications, with their delivery status.
import { computed, reactive, ref, watch } from './vendor/vue.js'
import { isProvider, request, sentence, session, useTask } from './api.js'
import { Collection } from './collection.js'
import { Field, SaveForm, TitleField, fieldError, freeTitle } from './forms.js'
import { Heartbeat, hostOf } from './heartbeat.js'
import { useSaving } from './saving.js'
import { channelStatus, channels, resource, statusOf, useCurrent } from './stored.js'
import { HOUR, MINUTE, ago, count, durationText, nameOf, titleOf } from './texts.js'
import { Problem } from './widgets.js'

const STATUS_INTERVAL = 2000
// The provider looks up the channels' addresses for each request.
const OFFLINE_STATUS_INTERVAL = 30_000
const REPEAT_DEFAULT = 5 * MINUTE
const REPEATS = [MINUTE, 5 * MINUTE, 15 * MINUTE, HOUR]
const ALERTS = { alarm: 'Alarms', battery: 'Low batteries', dead: 'Devices that do not respond', rule: 'Failing rules' }
const HINTS = {
  ntfy: 'Subscribe to the same topic in the ntfy app. Choose one that nobody can guess.',
  webhook: 'Each message is posted to this address.',
}

const offlineStatus = resource(() => 'status/offline')

/**
 * @typedef {{ webhook?: string, ntfy?: string, token?: string, alerts?: string[], repeat?: number, all_clear?: boolean,
 *   offline?: boolean }} Channel
 */

/** A new channel begins with the safe options. @returns {Channel} */
const newChannel = () => ({ all_clear: true, offline: isProvider.value })

/** @param {Channel} channel */
export const channelDraft = (channel = newChannel()) => ({
  kind: channel.webhook ? 'webhook' : 'ntfy',
  url: channel.webhook ?? channel.ntfy ?? '',
  token: channel.token ?? '',
  alerts: [...channel.alerts ?? Object.keys(ALERTS)],
  repeat: channel.repeat ?? REPEAT_DEFAULT,
  allClear: channel.all_clear ?? false,
  offline: channel.offline ?? false,
})

/** A title that an id can stand for gets that id, which is easier to use in the API. @param {string} title */
const nameFor = title => titleOf(nameOf(title)) === titleOf(title) ? nameOf(title) : title

/** PUT would replace a channel of the same name. @param {string} name */
async function requireFree(name) {
  const titles = (await request('GET', 'channels')).map(other => titleOf(other.name))
  const namesake = titles.find(other => other.toLowerCase() === titleOf(name).toLowerCase())
  if (namesake) throw fieldError('name', `there is a channel “${namesake}” already: choose another name`)
}

/** @param {ReturnType<typeof channelDraft>} draft @returns {Channel} */
function channelOf({ kind, url, token, alerts, repeat, allClear, offline }) {
  /** @type {Channel} */
  const channel = { [kind]: url }
  if (token) channel.token = token
  if (alerts.length < Object.keys(ALERTS).length) channel.alerts = alerts
  if (offline) channel.offline = true
  if (alerts.includes('alarm')) channel.repeat = repeat
  if (alerts.includes('alarm') && allClear) channel.all_clear = true
  return channel
}

/** @param {string} name @param {ReturnType<typeof channelDraft>} draft */
export async function addChannel(name, draft) {
  await requireFree(name)
  await request('PUT', `channels/${encodeURIComponent(name)}`, channelOf(draft))
  await channels.load()
}

export const ChannelFields = {
  components: { Field },
  props: { draft: Object },
  setup({ draft }) {
    // The API allows other times than those that the form offers.
    const repeats = [...new Set([...REPEATS, draft.repeat])].filter(Boolean).sort((a, b) => a - b)
    return { repeats, durationText, isProvider, ALERTS, HINTS }
  },
  template: `
    <field path="kind" label="Send to" class="whole">
      <select v-model="draft.kind" name="kind">
        <option value="ntfy">A phone with the ntfy app</option><option value="webhook">A webhook</option>
      </select>
    </field>
    <field :path="draft.kind" label="Address" :hint="HINTS[draft.kind]">
      <input v-model.trim="draft.url" name="url" inputmode="url" required autocapitalize="off" autocomplete="off"
        spellcheck="false" :placeholder="draft.kind === 'ntfy' ? 'https://ntfy.sh/your-topic' : 'https://'">
    </field>
    <field path="token" label="Access token (optional)">
      <input v-model.trim="draft.token" name="token" type="password" autocomplete="new-password">
    </field>
    <field path="alerts" class="whole checks" role="group" aria-label="Also report">
      <span>Also report, for the whole home:</span>
      <label v-for="(text, alert) in ALERTS" class="check">
        <input v-model="draft.alerts" type="checkbox" name="alerts" :value="alert">{{ text }}
      </label>
      <label v-if="isProvider" class="check">
        <input v-model="draft.offline" type="checkbox" name="offline">The home going offline and returning
      </label>
    </field>
    <template v-if="draft.alerts.includes('alarm')">
      <field path="repeat" label="Repeat an alarm until somebody acknowledges it" class="whole">
        <select v-model="draft.repeat" name="repeat">
          <option v-for="time in repeats" :value="time">Every {{ durationText(time).replace(/^1 /, '') }}</option>
          <option :value="0">Never</option>
        </select>
      </field>
      <label class="check whole">
        <input v-model="draft.allClear" type="checkbox" name="all_clear">Tell when an alarm has ended
      </label>
    </template>`,
}

const ChannelForm = {
  components: { ChannelFields, SaveForm, TitleField },
  props: { channel: Object, close: Function },
  setup({ channel, close }) {
    const [title, draft] = [ref(freeTitle('Phone', channels.data)), reactive(channelDraft(channel))]
    const store = useSaving()
    const change = () => store({ route: 'channels', name: channel.name, wanted: channelOf(draft), previous: channel })
      .then(channels.load)
    const save = () => (channel ? change() : addChannel(nameFor(title.value.trim()), draft)).then(close)
    return { title, draft, save, titleOf }
  },
  template: `
    <save-form class="card" :save="save" :cancel="close" label="Save channel">
      <h2 v-if="channel">{{ titleOf(channel.name) }}</h2>
      <title-field v-else v-model="title" />
      <channel-fields :draft="draft" />
    </save-form>`,
}

// Shows whether the provider would notify a channel when the home goes offline.
const OfflineNotices = {
  props: { name: String },
  setup: props => ({
    status: computed(() => offlineStatus.data?.channels[props.name]),
    offlineStatus, durationText, isProvider, sentence, session,
  }),
  template: `
    <p v-if="session.uplink === null" class="warning">
      Without a provider, nobody tells it that the home is offline. Use a heartbeat.
    </p>
    <p v-else-if="!isProvider" class="quiet">The provider's page shows whether it is told when the home is offline.</p>
    <p v-else-if="offlineStatus.failure" class="quiet">
      Whether it is told when the home is offline is unknown. {{ offlineStatus.failure }}
    </p>
    <p v-else-if="offlineStatus.data?.offered === false" class="warning">
      This provider does not tell you when the home is offline. Ask its operator, or use a heartbeat.
    </p>
    <p v-else-if="status?.error" class="warning">
      Not told when the home is offline. {{ sentence(status.error) }}
    </p>
    <p v-else-if="status" class="quiet">
      Is told when the home has been offline for {{ durationText(offlineStatus.data.after) }}.
    </p>`,
}

const Delivery = {
  components: { OfflineNotices },
  props: { channel: Object },
  setup: props => ({
    status: computed(() => statusOf(channelStatus, props.channel.name)),
    host: computed(() => hostOf(channelDraft(props.channel).url)),
    repeat: computed(() => {
      const { alerts, repeat } = channelDraft(props.channel)
      return alerts.includes('alarm') ? repeat : 0
    }),
    subjects: computed(() => ['messages of rules', ...channelDraft(props.channel).alerts.map(it => ALERTS[it])]),
    ago, channelStatus, count, durationText, sentence,
  }),
  template: `
    <p>{{ channel.ntfy ? 'ntfy' : 'Webhook' }} at {{ host }}</p>
    <p class="quiet">Gets {{ subjects.join(', ').toLowerCase() }}.</p>
    <p v-if="repeat || channel.all_clear" class="quiet">
      <template v-if="repeat">Gets an alarm again after {{ durationText(repeat) }}, until somebody
        acknowledges it. </template>
      <template v-if="channel.all_clear">Is told when an alarm has ended.</template>
    </p>
    <offline-notices v-if="channel.offline" :name="channel.name" />
    <template v-if="status">
      <p v-if="status.error" class="warning" role="status">Not delivered. {{ sentence(status.error) }}</p>
      <p v-if="status.queued" role="status">{{ count(status.queued, 'message') }} waiting.</p>
      <p v-if="status.dropped" class="problem">{{ count(status.dropped, 'message') }} dropped.</p>
      <p :class="status.delivered_at && !status.error ? 'good' : 'quiet'">
        {{ status.delivered_at ? 'Last delivered ' + ago(status.delivered_at) : 'Nothing delivered yet' }}.
      </p>
    </template>
    <p v-else-if="channelStatus.failure" class="quiet">The delivery status is unknown. {{ channelStatus.failure }}</p>`,
}

const TestButton = {
  components: { Problem },
  props: { name: String },
  setup(props) {
    const task = useTask()
    const test = () => task.act(() => request('POST', `status/channels/${props.name}/test`).then(channelStatus.load))
    return { test, ...task }
  },
  template: `<button class="second" :disabled="isBusy" @click="test">Send test</button><problem :text="failure" />`,
}

export const Channels = {
  components: { ChannelForm, Collection, Delivery, Heartbeat, TestButton },
  setup() {
    useCurrent(channelStatus, STATUS_INTERVAL)
    if (isProvider.value) {
      useCurrent(offlineStatus, OFFLINE_STATUS_INTERVAL)
      watch(() => JSON.stringify(channels.data), offlineStatus.load)
    }
    return { channels }
  },
  template: `
    <collection title="Notifications" noun="channel" :list="channels">
      Add one, and your phone tells you of leaks, smoke and low batteries while this page is closed.
      <template #form="{ entry, close }"><channel-form :channel="entry" :close="close" /></template>
      <template #entry="{ entry }"><delivery :channel="entry" /></template>
      <template #buttons="{ entry }"><test-button :name="entry.name" /></template>
    </collection>
    <heartbeat />`,
}
