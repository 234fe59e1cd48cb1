// Recent commands, and the messages that the module does not use.
import { computed, watch } from './vendor/vue.js'
import { sentence, session, useTask } from './api.js'
import { recent, refreshRecent } from './commands.js'
import { findPoint, link } from './house.js'
import { PointName } from './point.js'
import { ruleTitle, rules, skipped, useCurrent } from './stored.js'
import { exactMoment, valueText } from './texts.js'
import { More, Problem, usePaging } from './widgets.js'

const ENTRIES_PER_PAGE = 20
const SKIPPED_INTERVAL = 10_000
const STATES = {
  accepted: 'Waiting for the module', sent: 'Waiting for the device', unknown: 'No result', confirmed: 'Confirmed',
  unconfirmed: 'Not confirmed', expired: 'Expired', refused: 'Refused',
}

/** @param {{ by: string, by_title?: string }} command */
function senderOf({ by, by_title }) {
  const rule = /^rule:(.+)/.exec(by)?.[1]
  return rule ? `the rule “${by_title ?? ruleTitle(rule)}”` : by
}

const Command = {
  components: { PointName },
  props: { command: Object },
  setup: () => ({ exactMoment, findPoint, senderOf, sentence, STATES, valueText }),
  template: `
    <li>
      <p>
        <point-name :device="command.device" :point="command.point" />
        to <b><bdi>{{ valueText(findPoint(command.device, command.point), command.value) }}</bdi></b>
      </p>
      <p class="quiet">
        <span :class="['tag', command.state]">{{ STATES[command.state] ?? command.state }}</span>
        {{ exactMoment(command.at) }}, by <bdi>{{ senderOf(command) }}</bdi>
      </p>
      <p v-if="command.reason" class="quiet">{{ sentence(command.reason) }}</p>
    </li>`,
}

export const Activity = {
  components: { Command, More, Problem },
  setup() {
    const { failure, isBusy, act } = useTask()
    const load = () => act(refreshRecent)
    load()
    watch(() => link.state === 'live', isLive => isLive && load())
    if (session.role !== 'guest') useCurrent(skipped, SKIPPED_INTERVAL)
    if (session.role === 'owner') useCurrent(rules)
    const commands = usePaging(recent, ENTRIES_PER_PAGE)
    const topics = usePaging(computed(() => skipped.data ?? []), ENTRIES_PER_PAGE)
    return { session, skipped, failure, isBusy, commands, topics, sentence }
  },
  template: `
    <div class="heading"><h1>Activity</h1></div>
    <problem :text="failure" />
    <div class="columns">
      <section class="card">
        <h2>Recent commands</h2>
        <ol class="records"><command v-for="it in commands.shown.value" :key="it.id" :command="it" /></ol>
        <p v-if="!commands.shown.value.length && !failure" class="quiet">{{ isBusy ? 'Loading…' : 'None yet.' }}</p>
        <more :hidden="commands.hidden.value" @click="commands.showMore" />
      </section>
      <section v-if="session.role !== 'guest'" class="card">
        <h2>Skipped</h2>
        <p v-if="skipped.failure" class="quiet">The list could not be loaded. {{ skipped.failure }}</p>
        <p v-else-if="skipped.data" class="quiet">
          {{ skipped.data.length ? 'Devices sent these, but the module cannot use them, or not fully.'
            : 'Nothing. If a device sends something that the module cannot use, the reason appears here.' }}
        </p>
        <ul class="records">
          <li v-for="{ topic, reason } in topics.shown.value">
            <p><code><bdi>{{ topic }}</bdi></code></p>
            <p class="quiet">{{ sentence(reason) }}</p>
          </li>
        </ul>
        <more :hidden="topics.hidden.value" @click="topics.showMore" />
      </section>
    </div>`,
}
