// A point: its reported value, its control, and the result of the latest command.
import { computed, onUnmounted, reactive, ref, shallowRef, useId, watch } from './vendor/vue.js'
import { now, session } from './api.js'
import { ColourPicker } from './colour.js'
import { attempts, deliver, dismiss, isFailure, isPending, send } from './commands.js'
import { entranceQuestion } from './entrances.js'
import { findPoint, link, pointTitle } from './house.js'
import { Icon } from './icons.js'
import { DAY, HOUR, MINUTE, ago, boolWords, valueText } from './texts.js'
import { canConfirm, isColour, isSetPoint, isThermostat, isVirtual, optionsOf } from './traits.js'
import { NumberInput, Question } from './widgets.js'

const AGE_SHOWN = 15 * MINUTE
const SLIDER_STEPS_MAX = 1000
// Arrow keys change a slider or a select step by step. Only the last step is sent.
const INPUT_PAUSE = 300
const FAILURES = {
  unconfirmed: 'was not confirmed', expired: 'expired', refused: 'was refused', rejected: 'failed',
  unknown: 'got no response',
}

const ACTION_ICONS = new Map([['open', 'up'], ['stop', 'stop'], ['close', 'down']])

// The keys of the points that the current view shows.
export const shownPoints = reactive(new Map())

// A measurement changes all the time. A lamp may have nothing to report for a day.
const ageMax = point => point.type === 'number' && !point.writable ? HOUR : DAY
const hasState = point => point.type !== 'event' && canConfirm(point)

// Whether the point had a recent value at a time, as far as the module knows.
export const isFresh = (point, time) => point.available &&
  (!hasState(point) || isVirtual(point.device) ||
    (point.value !== null && point.at !== null && time - point.at <= ageMax(point)))

const isStale = point => link.state !== 'live' || !session.connected || !isFresh(point, now.value)

function ageNote(point) {
  const isKnown = hasState(point) && point.value !== null
  if (!point.available) return isKnown && point.at ? `Unavailable, last report ${ago(point.at)}` : 'Unavailable'
  if (!isKnown) return ''
  // A virtual point has nothing to report while it does not change.
  const reports = !isVirtual(point.device)
  if (reports && point.at === null) return 'Saved value, no report yet'
  if (reports && now.value - point.at > AGE_SHOWN) return `Last report ${ago(point.at)}`
  return link.state === 'lost' || !session.connected ? 'Last known value' : ''
}

function controlOf(point, isCompact) {
  const { type, writable, value, options, min, max, step } = point
  if (type === 'action') return 'actions'
  if (!writable || type === 'event') return 'none'
  if (type === 'bool') return value === null ? 'both' : 'switch'
  if (isColour(point)) return 'colour'
  if (type === 'text') return options?.length ? 'select' : 'text'
  const isStepped = isCompact ? isSetPoint(point) || isVirtual(point.device) : isThermostat(point)
  if (isStepped && value !== null) return 'stepper'
  // It may be the threshold of a breaker, which a stray tap must not move.
  if (point.component === 'number') return 'number'
  const steps = ((max ?? NaN) - (min ?? NaN)) / (step || 1)
  return steps >= 2 && steps <= SLIDER_STEPS_MAX ? 'slider' : 'number'
}

export const Outcome = {
  props: { attempt: Object },
  setup(props) {
    const wanted = computed(() => valueText(findPoint(props.attempt.device, props.attempt.point), props.attempt.value))
    const tone = computed(() => isFailure(props.attempt) ? 'failed' : isPending(props.attempt) ? 'pending' : 'done')
    const isSentOnly = computed(() => tone.value === 'done' && props.attempt.state !== 'confirmed')
    return { wanted, tone, isSentOnly, FAILURES, deliver, dismiss }
  },
  template: `
    <div v-if="tone === 'failed'" class="outcome failed" role="alert">
      <p><slot /> <b>“<bdi>{{ wanted }}</bdi>” {{ FAILURES[attempt.state] }}.</b> {{ attempt.reason }}</p>
      <div class="buttons">
        <button v-if="attempt.state === 'unknown'" class="second" @click="deliver(attempt)">Try again</button>
        <button class="second" @click="dismiss(attempt)">Dismiss</button>
      </div>
    </div>
    <span v-else :class="['outcome', isSentOnly ? 'quiet' : tone]">
      <template v-if="isSentOnly">Sent “<bdi>{{ wanted }}</bdi>”; the device does not confirm</template>
      <template v-else-if="tone === 'done'">Confirmed: <bdi>{{ wanted }}</bdi></template>
      <template v-else>Requested “<bdi>{{ wanted }}</bdi>”…</template>
    </span>`,
}

// `draft` is what the user is choosing. Once it is sent, a control shows the reported value again.
function useDraft(set) {
  const draft = ref(null)
  let timer = null
  function edit(value) {
    clearTimeout(timer)
    timer = null
    draft.value = value
  }
  function commit(value) {
    edit(value)
    timer = setTimeout(() => {
      set(value)
      edit(null)
    }, INPUT_PAUSE)
  }
  // A slider that is released where it began sends no change event.
  const release = () => { timer ??= setTimeout(() => edit(null), INPUT_PAUSE) }
  return { draft, edit, commit, release }
}

function stateText(point) {
  const { type, at, value } = point
  // A lamp that shines white reports no colour.
  if (isColour(point) && value === null && at) return 'None'
  return type === 'event' ? (at ? `Triggered ${ago(at)}` : 'No event yet') : valueText(point, value)
}

/**
 * Returns the value one step above or below another, within the point's range.
 * @param {import('./traits.js').Point} point @param {number} value @param {1 | -1} direction
 */
function stepped(point, value, direction) {
  // Tenths of a degree would take too many taps.
  const step = isSetPoint(point) ? Math.max(point.step || 1, 0.5) : point.step || 1
  const next = Number((value + direction * step).toPrecision(12))
  return Math.min(Math.max(next, point.min ?? -Infinity), point.max ?? Infinity)
}

/** Returns what stands before a value that has no line of its own. @param {import('./traits.js').Point} point */
function briefLabel(point) {
  if (isThermostat(point)) return ''
  if (point.component === 'climate' && point.class === 'temperature') return 'Now'
  if (point.class === 'brightness') return 'Brightness'
  if (point.class === 'position') return [0, 100].includes(point.value) ? '' : 'Position'

  // A unit such as W says what a number is, but a percentage does not.
  const explainsItself = ['mode', 'state'].includes(point.class) || (point.unit && point.unit !== '%')
  return explainsItself && point.value !== null ? '' : point.name
}

// A value in a few words, without a control. `isNamed` asks for the point's name in any case.
export const Brief = {
  props: { point: Object, isNamed: Boolean },
  setup: props => ({
    text: computed(() =>
      `${props.isNamed ? props.point.name : briefLabel(props.point)} ${stateText(props.point)}`.trim()),
    stale: computed(() => isStale(props.point)),
    troubled: computed(() => isThermostat(props.point) && ['lost', 'failing'].includes(props.point.value)),
  }),
  template: `
    <bdi :class="['point', 'brief', point.alert, { stale, troubled }]" :data-point="point.id">{{ text }}</bdi>`,
}

// With `isCompact`, the usual controls fit into the point's line. The slot `title` replaces the point's name.
export const Point = {
  components: { ColourPicker, Icon, NumberInput, Outcome, Question },
  props: { point: Object, isReadOnly: Boolean, isCompact: Boolean },
  setup(props) {
    const { key } = props.point
    const id = useId()
    shownPoints.set(key, id)
    onUnmounted(() => shownPoints.get(key) === id && shownPoints.delete(key))

    const attempt = computed(() => attempts.get(key))
    // A tap counts from the latest request, even before the device has confirmed that.
    const latest = computed(() => isPending(attempt.value) ? attempt.value.value : props.point.value)
    const asking = shallowRef(null)
    function set(value) {
      const action = () => {
        asking.value = null
        send(props.point, value)
      }
      const question = entranceQuestion([{ device: props.point.device, point: props.point.id, value }])
      if (question) asking.value = { ...question, action }
      else action()
    }

    const typed = ref('')
    watch(() => attempt.value?.state, state => { if (state === 'confirmed') typed.value = '' })
    const control = computed(() => props.isReadOnly ? 'none' : controlOf(props.point, props.isCompact))
    const drafting = useDraft(set)
    const step = direction => drafting.commit(stepped(props.point, drafting.draft.value ?? latest.value, direction))
    return {
      attempt, latest, asking, set, step, typed, control, ...drafting,
      boolWords, canConfirm, optionsOf, valueText, ACTION_ICONS,
      text: computed(() => stateText(props.point)),
      hasInlineActions: computed(() => props.isCompact && control.value === 'actions' &&
        (props.point.options.length === 1 || props.point.options.every(option => ACTION_ICONS.has(option)))),
      label: computed(() => pointTitle(props.point.device, props.point.id)),
      stale: computed(() => isStale(props.point)),
      note: computed(() => ageNote(props.point)),
      pending: computed(() => isPending(attempt.value)),
      failed: computed(() => attempt.value && isFailure(attempt.value)),
    }
  },
  template: `
    <li :class="['point', point.alert, { stale, pending }]" :data-point="point.id">
      <div class="line">
        <div class="title">
          <slot name="title"><bdi class="clamp">{{ point.name || point.id }}</bdi></slot>
          <small v-if="draft !== null && ['slider', 'stepper'].includes(control)" class="outcome pending">
            Set to <bdi>{{ valueText(point, draft) }}</bdi>
          </small>
          <small role="status"><outcome v-if="attempt && !failed && draft === null" :attempt="attempt" /></small>
          <small v-if="note" class="note">{{ note }}</small>
        </div>
        <select v-if="control === 'select'" class="value" :aria-label="label" :value="draft ?? point.value ?? ''"
          @change="commit($event.target.value)">
          <option v-if="!point.options.includes(point.value)" :value="point.value ?? ''" disabled>{{ text }}</option>
          <option v-for="option in optionsOf(point, point.value)" :value="option">
            {{ valueText(point, option) }}
          </option>
        </select>
        <div v-else-if="control === 'stepper'" class="inline dial" role="group" :aria-label="label">
          <button class="second" aria-label="Less" @click="step(-1)"><icon name="minus" /></button>
          <bdi class="value">{{ text }}</bdi>
          <button class="second" aria-label="More" @click="step(1)"><icon name="plus" /></button>
        </div>
        <div v-else-if="hasInlineActions" class="inline" role="group" :aria-label="label">
          <button v-for="option in point.options" class="second" :aria-label="valueText(point, option)"
            @click="set(option)"><icon :name="ACTION_ICONS.get(option) ?? 'play'" /></button>
        </div>
        <bdi v-else-if="canConfirm(point)" class="value">{{ text }}</bdi>
        <button v-if="control === 'switch'" class="switch" role="switch" :aria-checked="point.value" :aria-label="label"
          :aria-busy="pending" @click="set(!latest)"></button>
      </div>
      <div v-if="control === 'actions' && !hasInlineActions" class="buttons" role="group" :aria-label="label">
        <button v-for="option in point.options" class="second" @click="set(option)">
          {{ valueText(point, option) }}
        </button>
      </div>
      <div v-else-if="control === 'both'" class="buttons" role="group" :aria-label="label">
        <button v-for="(word, index) in boolWords(point)" class="second" @click="set(index === 1)">{{ word }}</button>
      </div>
      <colour-picker v-else-if="control === 'colour'" :value="draft ?? point.value" :label="label" @pick="commit" />
      <input v-else-if="control === 'slider'" type="range" :class="{ whites: point.class === 'color_temp' }"
        :min="point.min" :max="point.max" :step="point.step || 1"
        :value="draft ?? point.value ?? point.min" :aria-label="label"
        :aria-valuetext="valueText(point, draft ?? point.value)" @input="edit($event.target.valueAsNumber)"
        @change="commit($event.target.valueAsNumber)" @pointerup="release" @pointercancel="release">
      <form v-else-if="control === 'number' || control === 'text'" class="entry" @submit.prevent="set(typed)">
        <number-input v-if="control === 'number'" v-model="typed" :min="point.min" :max="point.max" required
          placeholder="New value" :aria-label="label" />
        <input v-else v-model="typed" maxlength="255" placeholder="New text" :aria-label="label">
        <button class="second">Set</button>
      </form>
      <question v-if="asking" v-bind="asking" @cancel="asking = null" />
      <outcome v-if="failed" :attempt="attempt" />
      <slot />
    </li>`,
}

export const PointName = {
  props: { device: String, point: String },
  setup: () => ({ pointTitle }),
  template: `<b><bdi>{{ pointTitle(device, point) }}</bdi></b>`,
}
