// Shows one counter's consumption per hour, day or month. False readings are left out.
import { computed, ref } from './vendor/vue.js'
import { PeriodCorrection, canCorrect, periodLabel, useCorrected } from './corrections.js'
import { browserZone } from './place.js'
import { place, resource, useCurrent } from './stored.js'
import { MINUTE, valueText } from './texts.js'
import { More, Problem, usePaging } from './widgets.js'

const PERIODS_PER_PAGE = 12

/**
 * The periods to show. Without `from` and `to` they are the latest ones.
 * @typedef {{ by: 'hour' | 'day' | 'month', from?: number, to?: number }} Span
 */

/** @param {Span} span @param {Record<string, string>} others further parameters */
export function spanQuery(span, others) {
  const parameters = Object.entries({ ...span, ...others })
  return new URLSearchParams(parameters.map(([name, value]) => [name, String(value)]))
}

/** Returns the home's time zone once it is known, or else UTC, as the API does. */
export function useZone() {
  if (!place.isLoading) useCurrent(place, MINUTE)
  return computed(() => place.data && (place.data.zone ?? 'UTC'))
}

/** Rounds an amount to the digits that matter. @param {number} amount */
export function shortAmount(amount) {
  if (Math.abs(amount) < 1) return Number(amount.toPrecision(3))
  return Number(amount.toFixed(Math.abs(amount) >= 100 ? 0 : 2))
}

/**
 * Returns the periods since the first with readings, newest first.
 * @param {import('./corrections.js').Period[]} periods @param {number} scale multiplies the amounts
 */
function barsOf(periods, scale) {
  const first = periods.findIndex(period => period.amount !== null)
  const most = Math.max(...periods.map(period => Math.abs(period.amount))) || 1
  return (first < 0 ? [] : periods.slice(first)).reverse().map(period => ({
    period,
    label: periodLabel(period),
    amount: period.amount && shortAmount(period.amount * scale),
    width: `${100 * Math.abs(period.amount) / most}%`,
    note: period.corrected ? 'Corrected' : period.irregular ? 'False readings left out' : '',
  }))
}

export const PeriodChoice = {
  props: { by: String },
  emits: ['choose'],
  template: `
    <div class="segments" role="group" aria-label="Period">
      <button v-for="it in ['hour', 'day', 'month']" :aria-pressed="it === by" @click="$emit('choose', it)">
        Per {{ it }}
      </button>
    </div>`,
}

// The owner can open a period to correct it. With `scale`, the kWh in one of the point's units, amounts are in kWh.
export const Bars = {
  components: { More, PeriodCorrection, Problem },
  props: { point: Object, span: Object, zone: String, scale: Number },
  setup(props) {
    const table = resource(() => {
      const { point, span, zone } = props
      return `consumption?${spanQuery(span, { device: point.device, point: point.id, zone })}`
    })
    useCorrected(table)
    const bars = computed(() => barsOf(table.data?.periods ?? [], props.scale ?? 1))
    const shownPoint = props.scale ? { unit: 'kWh' } : props.point
    return { table, shownPoint, canCorrect, valueText, opened: ref(null), ...usePaging(bars, PERIODS_PER_PAGE) }
  },
  template: `
    <problem :text="table.failure" />
    <p v-if="!shown.length && !table.failure" class="quiet">{{ table.data ? 'Nothing counted yet.' : 'Loading…' }}</p>
    <ol class="amounts periods">
      <li v-for="{ period, label, amount, width, note } in shown" :key="period.from">
        <component :is="canCorrect ? 'button' : 'div'" class="row"
          :aria-expanded="canCorrect ? opened === period.from : null"
          @click="opened = opened === period.from ? null : period.from">
          <span><time :datetime="period.date">{{ label }}</time> <small v-if="note">{{ note }}</small></span>
          <bdi :class="['amount', { quiet: amount === null }]">
            {{ amount === null ? 'No readings' : valueText(shownPoint, amount) }}
          </bdi>
          <span :class="['bar', { negative: amount < 0 }]" :style="{ width }"></span>
        </component>
        <period-correction v-if="canCorrect && opened === period.from" :point="point" :period="period" :zone="zone"
          :scale="scale" @done="opened = null" />
      </li>
    </ol>
    <more :hidden="hidden" @click="showMore" />
    <small v-if="canCorrect && shown.length">Is an amount wrong? Choose it to correct it.</small>`,
}

export const Consumption = {
  components: { Bars, PeriodChoice, Problem },
  props: { point: Object },
  setup: () => ({ by: ref('day'), place, browserZone, zone: useZone() }),
  template: `
    <div class="history">
      <period-choice :by="by" @choose="by = $event" />
      <bars v-if="zone" :key="point.key + point.unit + by + zone" :point="point" :span="{ by }" :zone="zone" />
      <problem v-else :text="place.failure" />
      <p v-if="zone && zone !== browserZone"><small>Time zone: {{ zone }}</small></p>
    </div>`,
}
