// The longest silences of the sensors that a rule tests for being lost. A sensor that just stops reporting is never
// lost without one, so the rule's form asks for it.
import { computed, reactive } from './vendor/vue.js'
import { request } from './api.js'
import { DURATION_MAX } from './clauses.js'
import { DurationField } from './forms.js'
import { findPoint, pointTitle } from './house.js'
import { virtualOf } from './stored.js'
import { HOUR } from './texts.js'
import { isVirtual } from './traits.js'
import { hasAddress } from './tuning.js'

/**
 * @typedef {import('./traits.js').Point} Point
 * @typedef {{ device: string, point: string }} PointId
 * @typedef {{ sensor: Point, path: string, stored: number, wanted: number }} Silence 0 stands for none.
 */

// Battery sensors commonly report at least once an hour, so this allows for one lost report.
const SILENCE_SUGGESTED = 2 * HOUR

/**
 * A computed point is lost with its inputs, so these are what can fall silent.
 * @param {PointId} id @returns {Point[]}
 */
function sensorsBehind({ device, point }) {
  if (isVirtual(device)) return virtualOf(device)?.inputs?.flatMap(sensorsBehind) ?? []
  return hasAddress(device) ? [findPoint(device, point)].filter(Boolean) : []
}

/** @param {Point} sensor @param {number} silence */
const saveSilence = (sensor, silence) =>
  request('PATCH', `devices/${encodeURIComponent(sensor.device)}`,
    { points: { [sensor.id]: { silence_max: silence || null } } })

/**
 * @param {() => PointId[]} tested Returns the points that the form's rules test for being lost.
 * @param {PointId[]} testedBefore Those that the saved rules test. Their sensors get no suggestion, so that an edit
 *   changes nothing by itself.
 */
export function useSilences(tested, testedBefore) {
  const settled = new Set(testedBefore.flatMap(sensorsBehind).map(sensor => sensor.key))
  /** @type {Map<string, number>} */
  const typed = reactive(new Map())

  /** @type {{ value: Silence[] }} */
  const list = computed(() => {
    const sensors = new Map(tested().flatMap(sensorsBehind).map(sensor => [sensor.key, sensor]))
    return [...sensors.values()].map((sensor, index) => {
      const stored = sensor.custom?.silence_max ?? 0
      // A contact, a switch or a battery's level may rightly be silent for days.
      const isMeasurement = sensor.type === 'number' && !sensor.writable && !sensor.category
      const suggested = isMeasurement && !settled.has(sensor.key) ? SILENCE_SUGGESTED : 0
      return { sensor, path: `silence[${index}]`, stored, wanted: typed.get(sensor.key) ?? (stored || suggested) }
    })
  })

  /** @returns {import('./saving.js').Step[]} */
  const steps = () => list.value.filter(it => it.wanted !== it.stored).map(({ sensor, path, stored, wanted }) => ({
    apply: () => saveSilence(sensor, wanted),
    undo: () => saveSilence(sensor, stored),
    rename: field => field.startsWith('points') ? path : field,
  }))
  return { list, typed, steps }
}

export const SilenceFields = {
  components: { DurationField },
  props: { silences: Object },
  setup: () => ({ pointTitle, DURATION_MAX }),
  template: `
    <fieldset v-if="silences.list.value.length">
      <legend>Lost after a silence of</legend>
      <duration-field v-for="{ sensor, path, wanted } in silences.list.value" :key="sensor.key" :path="path"
        :label="pointTitle(sensor.device, sensor.id)" :max="DURATION_MAX" :model-value="wanted"
        :hint="wanted ? '' : 'Without a time, a sensor that just stops reporting is not noticed.'"
        @update:model-value="silences.typed.set(sensor.key, $event)" />
      <small class="whole">Choose more than the sensor's usual pause. This also applies to its other rules.</small>
    </fieldset>`,
}
