// The owner's corrections of meters: finding a false reading, setting the amount of a period, and undoing either.
import { computed, ref, shallowRef, watch } from './vendor/vue.js'
import { isManaged, request, serverTime, session, useTask } from './api.js'
import { Field, SaveForm } from './forms.js'
import { pointTitle } from './house.js'
import { resource, useCurrent } from './stored.js'
import { DAY, HOUR, MINUTE, valueText } from './texts.js'
import { More, NumberInput, Problem, usePaging } from './widgets.js'

const CORRECTIONS_PER_PAGE = 5
// The readings that are shown on each side of the largest jump.
const NEIGHBOURS = 3

/**
 * @typedef {{ date: string, from: number, to: number, amount?: ?number, corrected?: boolean, irregular?: boolean }}
 *   Period
 * @typedef {{ device: string, id: string, unit?: string }} Meter
 */

export const canCorrect = computed(() => session.role === 'owner' && !isManaged.value)

// Counts the corrections that this page has made or undone.
const changeCount = ref(0)

/** Keeps a resource current, and loads it again after a correction. @param {import('./stored.js').Resource} it */
export function useCorrected(it) {
  useCurrent(it, MINUTE)
  watch(changeCount, it.load)
}

/** @param {string} timeZone @param {Intl.DateTimeFormatOptions} options */
const formatIn = (timeZone, options) => new Intl.DateTimeFormat(undefined, { timeZone, ...options })

// A period's date is the home's already, so it is read and shown as UTC. Its length tells hours, days and months apart.
const PERIOD_FORMATS = new Map([
  ['2026-12-31T23:00'.length, formatIn('UTC', { weekday: 'short', hour: 'numeric', minute: '2-digit' })],
  ['2026-12-31'.length, formatIn('UTC', { weekday: 'short', month: 'short', day: 'numeric' })],
  ['2026-12'.length, formatIn('UTC', { year: 'numeric', month: 'short' })],
])

/** Returns the start of a period, as if the home's clock were UTC. @param {Period} period */
export const localStart = ({ date }) => new Date(date.includes('T') ? `${date}Z` : date)

/** @param {Period} period */
export const periodLabel = period => PERIOD_FORMATS.get(period.date.length).format(localStart(period))

/** @param {Meter} point @param {object} change */
async function addCorrection(point, change) {
  const name = `${serverTime().toString(36)}-${Math.random().toString(36).slice(2, 8)}`
  await request('PUT', `energy/corrections/${name}`, { device: point.device, point: point.id, ...change })
  changeCount.value++
}

/**
 * Returns the readings around the meter's largest jump in a period, without repeats. There are none if they have been
 * deleted.
 * @param {Meter} point @param {Period} period @param {string} zone
 * @returns {Promise<{ at: number, value: number, isJump: boolean }[]>}
 */
async function findJump(point, { from, to }, zone) {
  const query = (route, parameters) =>
    request('GET', `${route}?${new URLSearchParams({ device: point.device, point: point.id, ...parameters })}`)

  const { periods: hours } = await query('consumption', { by: 'hour', from, to, zone })
  const [largestHour, nextHour] = hours.toSorted((a, b) => Math.abs(b.amount) - Math.abs(a.amount))
  // Unless one hour stands out, the readings that were left out are the most interesting.
  const standsOut = Math.abs(largestHour.amount) > 2 * Math.abs(nextHour?.amount ?? 0)
  const hour = (!standsOut && hours.find(it => it.irregular)) || largestHour

  // The reading before the jump can be much older. A meter that reports often needs no wide margin, and has no room.
  let page
  for (const margin of [7 * DAY, HOUR, MINUTE]) {
    page = await query('history', { from: Math.max(0, hour.from - margin), to: hour.to + margin })
    if (page.next === null) break
  }
  const numbers = page.readings.filter(([, value]) => typeof value === 'number')
  const changes = numbers.filter(([, value], index) => value !== numbers[index - 1]?.[1])

  const steps = changes.map(([at, value], index) => {
    const previous = changes[index - 1]?.[1] ?? value
    return { at, value, size: Math.abs(value - previous) }
  })
  const inHour = steps.filter(step => step.at >= hour.from && step.at < hour.to)
  if (!inHour.length) return []

  // The fall from a false peak is as large as the rise to it, and comes second.
  const largest = Math.max(...inHour.map(step => step.size))
  const jump = inHour.find(step => step.size >= largest / 2)
  const position = steps.indexOf(jump)
  const shown = steps.slice(Math.max(0, position - NEIGHBOURS), position + NEIGHBOURS + 1)
  return shown.map(step => ({ at: step.at, value: step.value, isJump: step === jump }))
}

// With `scale`, the kWh in one of the point's units, the amount is entered in kWh.
export const PeriodCorrection = {
  components: { Field, NumberInput, Problem, SaveForm },
  props: { point: Object, period: Object, zone: String, scale: Number },
  emits: ['done'],
  setup({ point, period, zone, scale }, { emit }) {
    const readings = shallowRef(null)
    const amount = ref('')
    const task = useTask()
    task.act(async () => { readings.value = await findJump(point, period, zone) })

    async function correct(change) {
      await addCorrection(point, change)
      emit('done')
    }
    const discard = reading => task.act(() => correct({ discard: reading.at }))
    const setAmount = () => correct({ from: period.from, to: period.to, amount: Number(amount.value) / (scale ?? 1) })

    const time = formatIn(zone, { month: 'short', day: 'numeric', hour: 'numeric', minute: '2-digit' }).format
    const unit = scale ? 'kWh' : point.unit
    const label = `True amount for ${periodLabel(period)}${unit ? ` (${unit})` : ''}`
    const hint = period.to > serverTime() ? 'Up to now. What is used from now on is added.' : ''
    return { readings, amount, discard, setAmount, time, label, hint, valueText, ...task }
  },
  template: `
    <div class="correction fields">
      <div>
        <h3>Readings around the largest jump</h3>
        <p v-if="!readings?.length && !failure" class="quiet">
          {{ readings ? 'No readings are stored for this time.' : 'Loading…' }}
        </p>
        <ol>
          <li v-for="reading in readings" :key="reading.at" :class="{ jump: reading.isJump }">
            <time>{{ time(reading.at) }}</time>
            <bdi>{{ valueText(point, reading.value) }}</bdi>
            <button type="button" class="second" :disabled="isBusy" @click="discard(reading)"
              :aria-label="'Discard ' + valueText(point, reading.value)">Discard</button>
          </li>
        </ol>
        <problem :text="failure" />
        <small v-if="readings?.length">If the meter went on counting from a false value, set the amount instead.</small>
      </div>
      <save-form :save="setAmount" :cancel="() => $emit('done')" label="Set amount">
        <field path="amount" :label="label" :hint="hint">
          <number-input v-model="amount" name="amount" required />
        </field>
      </save-form>
    </div>`,
}

/** Says what a correction has changed. @param {any} correction @param {string} zone */
function describeCorrection({ from, to, discarded, amount, unit }, zone) {
  const withTime = formatIn(zone, { dateStyle: 'medium', timeStyle: 'short' })
  if (amount === undefined) return `Discarded the reading ${valueText({ unit }, discarded)} of ${withTime.format(from)}`

  // Daylight saving can shorten a day by an hour.
  const isWholeDays = to - from >= DAY - HOUR
  const period = isWholeDays
    ? formatIn(zone, { dateStyle: 'medium' }).formatRange(from, to - 1)
    : withTime.formatRange(from, to)
  return `Set ${period} to ${valueText({ unit }, amount)}`
}

export const Corrections = {
  components: { More, Problem },
  props: { zone: String },
  setup() {
    const corrections = resource(() => 'energy/corrections')
    useCorrected(corrections)
    const task = useTask()
    const undo = ({ name }) => task.act(async () => {
      await request('DELETE', `energy/corrections/${name}`)
      changeCount.value++
    })
    const paging = usePaging(computed(() => corrections.data ?? []), CORRECTIONS_PER_PAGE)
    return { corrections, undo, canCorrect, describeCorrection, pointTitle, ...task, ...paging }
  },
  template: `
    <section v-if="shown.length || corrections.failure" class="card corrections">
      <h2>Corrections</h2>
      <problem :text="failure || corrections.failure" />
      <ul class="records">
        <li v-for="it in shown" :key="it.name">
          <div>
            <bdi class="clamp">{{ pointTitle(it.device, it.point) }}</bdi>
            <span class="quiet">{{ describeCorrection(it, zone) }}</span>
          </div>
          <button v-if="canCorrect" class="second" :disabled="isBusy" @click="undo(it)"
            :aria-label="'Undo: ' + describeCorrection(it, zone)">Undo</button>
        </li>
      </ul>
      <more :hidden="hidden" @click="showMore" />
    </section>`,
}
