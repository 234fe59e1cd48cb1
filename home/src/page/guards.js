// Shows what guards are doing, and lets the owner lift one.
import { computed, ref, watch } from './vendor/vue.js'
import { canChangeGuards, request, sentence, session, useTask } from './api.js'
import { applianceQuestion, appliancesFor } from './appliances.js'
import { pointsOf } from './house.js'
import { GuardSentence } from './sentence.js'
import { findings, guardStatus, guards, statusOf, useCurrent } from './stored.js'
import { DAY, HOUR, MINUTE, durationText, entryTitle, moment, titleOf } from './texts.js'
import { cardPoints, isVirtual } from './traits.js'
import { Problem } from './widgets.js'

const STATUS_INTERVAL = 3000
const LIFTS = [15 * MINUTE, HOUR, DAY, 7 * DAY]

/** Returns the address of a new guard's form. @param {string[]} words The device, the point and the appliance. */
export const newGuardLink = (...words) => `#/safety/new/${words.map(encodeURIComponent).join('/')}`

// Keeps the guards and their states current.
export function useGuards() {
  useCurrent(guards)
  useCurrent(guardStatus, STATUS_INTERVAL)
  watch(() => JSON.stringify(guards.data), guardStatus.load)
}

// Only the module knows the state. At a provider, a guard that is saved may not have reached the home yet.
export const GuardTag = {
  props: { name: String },
  setup: props => ({
    state: computed(() => statusOf(guardStatus, props.name)?.state ?? 'unknown'),
    guardStatus, titleOf,
  }),
  template: `<span v-if="guardStatus.data || guardStatus.failure" :class="['tag', state]">{{ titleOf(state) }}</span>`,
}

export const GuardDetails = {
  components: { GuardSentence },
  props: { guard: Object },
  setup: props => ({ status: computed(() => statusOf(guardStatus, props.guard.name)), moment, sentence }),
  template: `
    <guard-sentence :guard="guard" />
    <p v-if="status?.detail" :class="['failing', 'lifted'].includes(status.state) ? 'warning' : 'quiet'" role="status">
      {{ sentence(status.detail + (status.until ? ', until ' + moment(status.until) : '')) }}
    </p>`,
}

export const LiftButton = {
  components: { Problem },
  props: { name: String },
  setup(props) {
    const [isChoosing, task] = [ref(false), useTask()]
    const lift = duration => task.act(async () => {
      await request('POST', `status/guards/${props.name}/lift`, { for: duration })
      await Promise.all([guardStatus.load(), findings.load()])
      isChoosing.value = false
    })
    const isLifted = computed(() => statusOf(guardStatus, props.name)?.state === 'lifted')
    return { isChoosing, isLifted, lift, durationText, session, LIFTS, ...task }
  },
  template: `
    <template v-if="session.role === 'owner'">
      <button v-if="isLifted" :disabled="isBusy" @click="lift(0)">End the lift</button>
      <button v-else-if="!isChoosing" class="second" @click="isChoosing = true">Lift for…</button>
      <div v-else class="confirm" role="group" aria-label="Lift for" @keydown.esc="isChoosing = false">
        <p>While it is lifted, this guard protects nothing. Lift it for:</p>
        <div class="buttons">
          <button v-for="duration in LIFTS" class="second" :disabled="isBusy" @click="lift(duration)">
            {{ durationText(duration) }}
          </button>
          <button class="plain" @click="isChoosing = false">Cancel</button>
        </div>
      </div>
      <problem :text="failure" />
    </template>`,
}

// The guards on a device's page. For a switch or a valve without one, the owner is asked what it is for.
export const DeviceGuards = {
  components: { GuardDetails, GuardTag, LiftButton },
  props: { thing: Object },
  /** @param {{ thing: import('./house.js').Thing }} props */
  setup(props) {
    useGuards()
    const own = computed(() => guards.data?.filter(guard => props.thing.members.some(it => it.id === guard.device)))
    const unguarded = computed(() => own.value && canChangeGuards.value && cardPoints(pointsOf(props.thing))
      .filter(point => point.writable && ['switch', 'valve'].includes(point.component) && !isVirtual(point.device))
      .filter(point => point.type !== 'action')
      .find(point => !own.value.some(guard => guard.device === point.device && guard.point === point.id)))
    const hasSeveral = computed(() => cardPoints(pointsOf(props.thing)).filter(point => point.writable).length > 1)
    return { own, unguarded, hasSeveral, applianceQuestion, appliancesFor, canChangeGuards, entryTitle, newGuardLink }
  },
  template: `
    <article v-for="guard in own" :key="guard.name" class="card entry-card" :data-guard="guard.name">
      <div class="heading"><h2><bdi>{{ entryTitle(guard) }}</bdi></h2><guard-tag :name="guard.name" /></div>
      <guard-details :guard="guard" />
      <div class="buttons">
        <lift-button :name="guard.name" />
        <a v-if="canChangeGuards" class="button second" :href="'#/safety/edit/' + guard.name">Edit guard</a>
      </div>
    </article>
    <section v-if="unguarded" class="card entry-card appliances">
      <h2>{{ applianceQuestion(unguarded) }}</h2>
      <p class="quiet">
        A guard keeps <bdi>{{ hasSeveral ? '“' + unguarded.name + '”' : 'it' }}</bdi> safe,
        whatever rules and people do.
      </p>
      <div class="buttons">
        <a v-for="[id, { title }] in appliancesFor(unguarded)" class="button second"
          :href="newGuardLink(unguarded.device, unguarded.id, id)">{{ title }}</a>
      </div>
    </section>`,
}
