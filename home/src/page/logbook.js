// The logbook, and the messages that the module does not use. A guest gets only the own commands.
import { computed, reactive, ref, watch } from './vendor/vue.js'
import { sentence, session, useTask } from './api.js'
import { recent, refreshRecent } from './commands.js'
import { findPoint, link, things } from './house.js'
import { PointName } from './point.js'
import { resource, skipped, useCurrent } from './stored.js'
import { entryTitle, exactMoment, titleOf, valueText } from './texts.js'
import { compare } from './traits.js'
import { More, Problem, usePaging } from './widgets.js'

const ENTRIES_SHOWN = 25
const LOG_INTERVAL = 3000
const SKIPPED_INTERVAL = 10_000
const COMMAND_STATES = {
  accepted: 'Waiting for the module', sent: 'Waiting for the device', unknown: 'No result', confirmed: 'Confirmed',
  unconfirmed: 'Not confirmed', expired: 'Expired', refused: 'Refused',
}
const RUN_RESULTS = { running: 'Still trying', overridden: 'Replaced by a later change' }
const ALARM_STEPS = {
  began: { tone: 'failed', tag: 'Alarm' },
  acknowledged: { tone: 'paused', tag: 'Alarm acknowledged' },
  ended: { tone: 'done', tag: 'Alarm ended' },
}

/** Rules, guards and thermostats send as `KIND:NAME`. @param {{ by: string, by_title?: string }} command */
function senderOf({ by, by_title }) {
  const [kind, name] = by.split(':')
  return name ? `the ${kind} “${entryTitle({ name, title: by_title })}”` : by
}

// Each returns the words for an entry of its kind. `verb` stands between the point and its `value`.
const WORDINGS = {
  change: entry => ({ verb: '–', value: entry.value, origin: entry.at_device && 'at the device' }),
  alarm: entry => ({ ...ALARM_STEPS[entry.state], verb: '–', value: true, origin: entry.by && `by ${entry.by}` }),
  run: entry => ({
    rule: entryTitle({ name: entry.rule, title: entry.title }),
    tone: entry.result,
    tag: RUN_RESULTS[entry.result] ?? titleOf(entry.result),
    detail: entry.detail,
  }),
  command: entry => ({
    verb: 'set to',
    value: entry.value,
    tone: entry.state,
    tag: COMMAND_STATES[entry.state] ?? entry.state,
    origin: `by ${senderOf(entry)}`,
    detail: entry.reason,
  }),
}

const Entry = {
  components: { PointName },
  props: { entry: Object },
  setup: props => ({
    words: computed(() => WORDINGS[props.entry.kind ?? 'command']?.(props.entry)),
    exactMoment, findPoint, sentence, valueText,
  }),
  template: `
    <li v-if="words">
      <p v-if="words.rule">Rule <b><bdi>{{ words.rule }}</bdi></b></p>
      <p v-else>
        <point-name :device="entry.device" :point="entry.point" />
        {{ words.verb }} <b><bdi>{{ valueText(findPoint(entry.device, entry.point), words.value) }}</bdi></b>
      </p>
      <p class="quiet">
        <span v-if="words.tag" :class="['tag', words.tone]">{{ words.tag }}</span>
        {{ exactMoment(entry.at) }}<template v-if="words.origin">, <bdi>{{ words.origin }}</bdi></template>
      </p>
      <p v-if="words.detail" class="quiet">{{ sentence(words.detail) }}</p>
    </li>`,
}

const Commands = {
  components: { Entry, More, Problem },
  props: { title: String },
  setup() {
    const { failure, isBusy, act } = useTask()
    const load = () => act(refreshRecent)
    load()
    watch(() => link.state === 'live', isLive => isLive && load())
    return { failure, isBusy, ...usePaging(recent, ENTRIES_SHOWN) }
  },
  template: `
    <section class="card">
      <h2>{{ title }}</h2>
      <problem :text="failure" />
      <ol class="records"><entry v-for="it in shown" :key="it.id" :entry="it" /></ol>
      <p v-if="!shown.length && !failure" class="quiet">{{ isBusy ? 'Loading…' : 'None yet.' }}</p>
      <more :hidden="hidden" @click="showMore" />
    </section>`,
}

// Shows one page of the API at a time. Only the module has the logbook, but a provider knows the commands without it.
const Entries = {
  components: { Commands, Entry, More, Problem },
  props: { room: String, device: String },
  setup(props) {
    const [before, card] = [ref(null), ref()]
    const path = computed(() => {
      const parameters = Object.entries({ ...props, before: before.value }).filter(([, value]) => value)
      return `log?${new URLSearchParams(parameters)}`
    })
    const log = resource(() => path.value)
    useCurrent(log, LOG_INTERVAL)
    watch(() => [props.room, props.device], () => { before.value = null })
    watch(path, log.load, { flush: 'post' })

    function turnTo(time) {
      before.value = time
      card.value.focus()
    }
    const entries = computed(() => log.data?.entries ?? [])
    return { log, before, card, turnTo, ...usePaging(entries, ENTRIES_SHOWN, path) }
  },
  template: `
    <div class="stack">
      <problem :text="log.failure" />
      <commands v-if="log.failure" title="Recent commands of all devices" />
      <section v-else ref="card" class="card" tabindex="-1">
        <h2>{{ before ? 'Older entries' : 'Latest entries' }}</h2>
        <ol class="records"><entry v-for="it in shown" :entry="it" /></ol>
        <p v-if="!shown.length" class="quiet">{{ log.data ? 'None.' : 'Loading…' }}</p>
        <more :hidden="hidden" @click="showMore" />
        <div class="buttons">
          <button v-if="!hidden && log.data?.next" class="second" @click="turnTo(log.data.next)">Older entries</button>
          <button v-if="before" class="second" @click="turnTo(null)">Latest entries</button>
        </div>
      </section>
    </div>`,
}

const Skipped = {
  components: { More },
  setup() {
    useCurrent(skipped, SKIPPED_INTERVAL)
    return { skipped, sentence, ...usePaging(computed(() => skipped.data ?? []), ENTRIES_SHOWN) }
  },
  template: `
    <section class="card">
      <h2>Skipped</h2>
      <p v-if="skipped.failure" class="quiet">The list could not be loaded. {{ skipped.failure }}</p>
      <p v-else-if="skipped.data" class="quiet">
        {{ skipped.data.length ? 'Devices sent these, but the module cannot use them, or not fully.'
          : 'Nothing. If a device sends something that the module cannot use, the reason appears here.' }}
      </p>
      <ul class="records">
        <li v-for="{ topic, reason } in shown">
          <p><code><bdi>{{ topic }}</bdi></code></p>
          <p class="quiet">{{ sentence(reason) }}</p>
        </li>
      </ul>
      <more :hidden="hidden" @click="showMore" />
    </section>`,
}

export const Logbook = {
  components: { Commands, Entries, Skipped },
  setup() {
    const filter = reactive({ room: '', device: '' })
    watch(() => filter.room, () => { filter.device = '' })
    return {
      filter, session,
      rooms: computed(() => [...new Set(things.value.map(it => it.room))].filter(Boolean).sort(compare)),
      devices: computed(() => things.value.filter(it => !filter.room || it.room === filter.room)),
    }
  },
  template: `
    <div class="heading"><h1>Logbook</h1></div>
    <div v-if="session.role === 'guest'" class="columns"><commands title="Your commands" /></div>
    <template v-else>
      <div class="columns">
        <div class="pair">
          <select v-if="rooms.length" v-model="filter.room" name="room" aria-label="Room">
            <option value="">All rooms</option>
            <option v-for="room in rooms" :value="room">{{ room }}</option>
          </select>
          <select v-model="filter.device" name="device" aria-label="Device">
            <option value="">All devices</option>
            <option v-for="it in devices" :key="it.id" :value="it.id">{{ it.name }}</option>
          </select>
        </div>
      </div>
      <div class="columns"><entries v-bind="filter" /><skipped /></div>
    </template>`,
}
