// The form of a thermostat, with its sensor, heaters, windows and plan for the week.
import { computed, reactive } from './vendor/vue.js'
import { DayBoxes, TimeField } from './clauses.js'
import { conditionDraft, conditionJson, timesOf } from './drafts.js'
import { Field, FieldsetList, SaveForm, TitleField, freeTitle } from './forms.js'
import { findPoint } from './house.js'
import { useNaming } from './naming.js'
import { PointPicker, pickPoint } from './pickers.js'
import { PrerequisiteFields, usePrerequisites } from './prerequisites.js'
import { useSaving } from './saving.js'
import { virtuals } from './stored.js'
import { canConfirm, isThermometer, isThermostat, isWindow } from './traits.js'
import { inputDraft } from './virtual-drafts.js'
import { NumberInput } from './widgets.js'

/** @typedef {import('./traits.js').Point} Point */

const [POINTS_MAX, WEEK_ENTRIES_MAX] = [20, 50]
// `away` and `hysteresis` are the API's defaults.
const CELSIUS = { day: 21, night: 17, away: 16, hysteresis: 1 }
const FAHRENHEIT = { day: 70, night: 63, away: 61, hysteresis: 2 }

/** @param {{ at: string, days?: string[], target: number }} entry */
const weekDraft = entry => ({ ...conditionDraft(entry), target: entry.target })

/** @param {Record<string, any>} thermostat The API's JSON. */
const thermostatDraft = ({ sensor, heaters = [{}], windows = [], week = [], away = '', hysteresis = '' }) => ({
  sensor: inputDraft(sensor),
  heaters: heaters.map(inputDraft),
  windows: windows.map(inputDraft),
  week: week.map(weekDraft),
  away,
  hysteresis,
})

/** @param {ReturnType<typeof thermostatDraft>} draft */
function thermostatJson({ sensor, heaters, windows, week, away, hysteresis }) {
  const idOf = ({ device, point }) => ({ device, point })
  return {
    sensor: idOf(sensor),
    heaters: heaters.map(idOf),
    ...(windows.length && { windows: windows.map(idOf) }),
    ...(week.length && { week: week.map(entry => ({ ...conditionJson(entry), target: entry.target })) }),
    ...(away !== '' && { away }),
    ...(hysteresis !== '' && { hysteresis }),
  }
}

/** @param {Point} point */
const isHeater = point => point.writable && canConfirm(point) && !isThermostat(point) && point.component !== 'lock' &&
  (point.type === 'bool' || ['heat', 'off'].every(mode => point.options?.includes(mode)))

// Edits `entry`, or makes a new thermostat. The place must be loaded.
export const ThermostatForm = {
  components: {
    DayBoxes, Field, FieldsetList, NumberInput, PointPicker, PrerequisiteFields, SaveForm, TimeField, TitleField,
  },
  props: { entry: Object, close: Function },
  /** @param {{ entry?: any, close: () => void }} props */
  setup({ entry, close }) {
    const draft = reactive(thermostatDraft(entry?.thermostat ?? {}))
    const suggestion = freeTitle('Thermostat', virtuals.data)
    const naming = useNaming({ noun: 'thermostat', path: 'virtual', entry, suggestion })
    const store = useSaving(naming)
    const needs = usePrerequisites(() => timesOf(draft.week))
    const unit = computed(() => findPoint(draft.sensor.device, draft.sensor.point)?.unit ?? entry?.unit ?? '°C')
    const usual = computed(() => unit.value === '°F' ? FAHRENHEIT : CELSIUS)

    // Mornings and evenings alternate.
    const newTime = () => weekDraft(draft.week.length % 2
      ? { at: '22:00', target: usual.value.night }
      : { at: '06:30', target: usual.value.day })

    async function save() {
      const { name, title } = await naming.claim()
      await needs.save()
      await store({ route: 'virtual', name, wanted: { title, thermostat: thermostatJson(draft) }, previous: entry })
      await virtuals.load()
      close()
    }

    return {
      draft, needs, unit, usual, newTime, save, inputDraft, isHeater, isWindow, pickPoint, POINTS_MAX, WEEK_ENTRIES_MAX,
      title: naming.title,
      isSensor: point => isThermometer(point) && !isThermostat(point),
      isMain: point => !point.category && point.component !== 'light',
      isContact: point => point.type === 'bool' && !point.writable,
    }
  },
  template: `
    <save-form class="editor" :save="save" :cancel="close" label="Save thermostat">
      <div class="card"><title-field v-model="title" is-free /></div>
      <fieldset>
        <legend>Thermometer</legend>
        <point-picker :clause="draft.sensor" path="thermostat.sensor" :accepts="isSensor" :prefers="isMain"
          @pick="pickPoint(draft.sensor, $event)" />
        <small class="whole">If it is lost, the heaters go off.</small>
      </fieldset>
      <fieldset-list v-slot="{ item, index }" :items="draft.heaters" noun="heater" :legends="['Heater', 'And heater']"
        :create="inputDraft" :min="1" :max="POINTS_MAX">
        <point-picker :clause="item" :path="'thermostat.heaters[' + index + ']'" :accepts="isHeater" :prefers="isMain"
          @pick="pickPoint(item, $event)" />
      </fieldset-list>
      <fieldset-list v-slot="{ item, index }" :items="draft.windows" noun="window"
        :legends="['Off while this is open', 'Or this']" :create="inputDraft" :max="POINTS_MAX">
        <point-picker :clause="item" :path="'thermostat.windows[' + index + ']'" :accepts="isContact"
          :prefers="isWindow" @pick="pickPoint(item, $event)" />
      </fieldset-list>
      <fieldset-list v-slot="{ item, index }" :items="draft.week" noun="time of the week"
        :legends="['Turn the dial', 'And turn it']" :create="newTime" :max="WEEK_ENTRIES_MAX">
        <time-field v-model="item.at" :path="'thermostat.week[' + index + '].at'" label="At" />
        <field :path="'thermostat.week[' + index + '].target'" :label="'To (' + unit + ')'">
          <number-input v-model="item.target" :name="'thermostat.week[' + index + '].target'" :min="0" required />
        </field>
        <day-boxes :clause="item" :path="'thermostat.week[' + index + ']'" />
      </fieldset-list>
      <prerequisite-fields :needs="needs" />
      <fieldset>
        <legend>Fine tuning</legend>
        <field path="thermostat.away" :label="'In the mode “Away” (' + unit + ')'">
          <number-input v-model="draft.away" name="thermostat.away" :min="0" :placeholder="usual.away" />
        </field>
        <field path="thermostat.hysteresis" :label="'Gap between on and off (' + unit + ')'"
          hint="The target lies in the middle. A wider gap switches less often.">
          <number-input v-model="draft.hysteresis" name="thermostat.hysteresis" :min="0"
            :placeholder="usual.hysteresis" />
        </field>
      </fieldset>
    </save-form>`,
}
