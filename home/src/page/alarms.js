// Acknowledges alarms, and advises the owner on sensors that should raise one or could fall silent.
import { computed, ref, watch } from './vendor/vue.js'
import { request, session, useTask } from './api.js'
import { DurationField, SaveForm } from './forms.js'
import { link, pointsOf, things } from './house.js'
import { findings, resource, useCurrent } from './stored.js'
import { DAY, HOUR, ago } from './texts.js'
import { Problem } from './widgets.js'

/** @typedef {import('./traits.js').Point} Point */

const STATUS_INTERVAL = 10_000
const SUGGESTIONS_MAX = 4
export const SILENCE_MAX = 30 * DAY
// Some detectors report only once a day. A thermometer commonly does so once an hour, and may miss one report.
const [DETECTOR_SILENCE, MEASUREMENT_SILENCE] = [25 * HOUR, 2 * HOUR]

export const ALARM_NAMES = {
  moisture: 'Leak', smoke: 'Smoke', gas: 'Gas', carbon_monoxide: 'Carbon monoxide', heat: 'Too hot', cold: 'Too cold',
  safety: 'Unsafe', problem: 'Problem', tamper: 'Tampering', jammed: 'Jammed',
}

const TELLING_WORDS = Object.entries({
  carbon_monoxide: /\b(carbon monoxide|co)\b/,
  smoke: /\b(smoke|fire)\b/,
  gas: /\b(gas|methane|ch4|lpg)\b/,
  moisture: /\b(leak\w*|flood\w*|water ?(leak\w*|alarm|warning))\b/,
})
// Points with these words are about a detector, and not about what it detects.
const ABOUT_THE_DETECTOR = /\b(fault|error|test\w*|silenc\w+|mute\w*|battery|preheat\w*|life\w*|tamper|enabled?)\b/

/** @param {string} device */
export const pathOf = device => `devices/${encodeURIComponent(device)}`

/** Returns the alarm that a point's id or name suggests, if it raises none. @param {Point} point */
function suggestedAlarm(point) {
  if (point.type !== 'bool' || point.writable || point.alarm || point.custom?.alarm) return undefined

  const words = `${point.id} ${point.name}`.toLowerCase().replace(/[_.-]+/g, ' ')
  return ABOUT_THE_DETECTOR.test(words) ? undefined : TELLING_WORDS.find(([, pattern]) => pattern.test(words))?.[0]
}

const alarmStatus = resource(() => 'status/alarms')
const canAcknowledge = computed(() => ['owner', 'member'].includes(session.role))
const raisedKeys = computed(() => things.value
  .filter(thing => thing.members.some(member => member.hasAlert))
  .flatMap(pointsOf)
  .filter(point => point.alert === 'alarm')
  .map(point => point.key)
  .join())

// The event stream does not tell when somebody else acknowledges an alarm.
function refreshStatus() {
  if (!raisedKeys.value) alarmStatus.clear()
  else if (canAcknowledge.value && link.state === 'live') alarmStatus.load()
}
watch([raisedKeys, canAcknowledge, () => link.state], refreshStatus)
setInterval(refreshStatus, STATUS_INTERVAL)

/** @param {Point} point @returns {{ by: string, at: number } | undefined} */
export const acknowledgementOf = point =>
  alarmStatus.data?.find(alarm => alarm.device === point.device && alarm.point === point.id)?.acknowledged

// The button that acknowledges the alarms of `points`, or the note that somebody has.
export const Acknowledge = {
  components: { Problem },
  props: { points: Array, subject: String },
  setup(props) {
    const task = useTask()
    const open = computed(() => props.points.filter(point => !acknowledgementOf(point)))

    const acknowledge = () => task.act(async () => {
      for (const { device, id } of open.value) await request('POST', 'status/alarms/acknowledge', { device, point: id })
      await alarmStatus.load()
    })

    const done = computed(() => open.value.length ? null : acknowledgementOf(props.points[0]))
    return { acknowledge, done, canAcknowledge, ago, ...task }
  },
  template: `
    <small v-if="done" class="acknowledged">Acknowledged by {{ done.by }}, {{ ago(done.at) }}</small>
    <button v-else-if="canAcknowledge" class="second" :disabled="isBusy" :aria-label="'Acknowledge ' + subject"
      @click="acknowledge">Acknowledge</button>
    <problem v-if="!done" :text="failure" />`,
}

const AlarmSuggestion = {
  components: { Problem },
  props: { point: Object },
  setup(props) {
    const task = useTask()
    const alarm = computed(() => suggestedAlarm(props.point))
    const choose = choice => task.act(() =>
      request('PATCH', pathOf(props.point.device), { points: { [props.point.id]: { alarm: choice } } }))
    return { alarm, choose, ALARM_NAMES, ...task }
  },
  template: `
    <section class="card fields advice">
      <p>
        <b><bdi>{{ point.name }}</bdi></b> looks like a {{ ALARM_NAMES[alarm].toLowerCase() }} detector, but raises no
        alarm.
      </p>
      <div class="buttons">
        <button :disabled="isBusy" @click="choose(alarm)">Make it an alarm</button>
        <button class="second" :disabled="isBusy" @click="choose('none')">Not an alarm</button>
        <problem :text="failure" />
      </div>
    </section>`,
}

const SilenceOffer = {
  components: { DurationField, SaveForm },
  props: { point: Object },
  setup(props) {
    const silence = ref(props.point.type === 'number' ? MEASUREMENT_SILENCE : DETECTOR_SILENCE)
    const save = () =>
      request('PATCH', pathOf(props.point.device), { points: { [props.point.id]: { silence_max: silence.value } } })
    const hint = computed(() => props.point.at
      ? `Its last report came ${ago(props.point.at)}. Allow more than the time between its regular reports.`
      : 'It has not reported yet, and counts as silent until it does.')
    return { silence, save, hint, SILENCE_MAX }
  },
  template: `
    <save-form class="card advice" :save="save" label="Watch this sensor">
      <p>A flat battery or a lost radio link can silence this sensor without anybody noticing.</p>
      <duration-field v-model="silence" :path="'points.' + point.id + '.silence_max'" :max="SILENCE_MAX" :hint="hint"
        label="Report it after a silence of" required />
    </save-form>`,
}

// Advice for the owner about the points of one physical device.
export const AlarmAdvice = {
  components: { AlarmSuggestion, SilenceOffer },
  props: { points: Array },
  setup(props) {
    const suggested = computed(() => props.points.filter(suggestedAlarm).slice(0, SUGGESTIONS_MAX))

    // The module knows which detectors report so regularly that it notices their silence by itself.
    useCurrent(findings)
    watch(() => JSON.stringify(props.points.map(point => point.custom)), findings.load)
    const unwatched = computed(() => props.points.find(({ device, id }) =>
      findings.data?.some(it => it.kind === 'unwatched' && it.device === device && it.point === id)))
    return { suggested, unwatched }
  },
  template: `
    <alarm-suggestion v-for="point in suggested" :key="point.key" :point="point" />
    <silence-offer v-if="unwatched" :key="unwatched.key" :point="unwatched" />`,
}
