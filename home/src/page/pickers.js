// Fields that choose a point, and a value for it. They edit the `device`, `point` and `value` of a clause.
import { computed } from './vendor/vue.js'
import { ColourPicker } from './colour.js'
import { Field } from './forms.js'
import { findPoint, pointsOf, thingOf, things } from './house.js'
import { boolWords, valueText } from './texts.js'
import { isColour, isVirtual, optionsOf, sections } from './traits.js'
import { NumberInput } from './widgets.js'

/** @param {{ device: string, point: string }} clause @param {import('./traits.js').Point} point */
export const pickPoint = (clause, point) => Object.assign(clause, { device: point.device, point: point.id })

// Offers the points that pass `accepts`. Those that also pass `prefers` come first.
export const PointPicker = {
  components: { Field },
  props: { clause: Object, path: String, label: String, accepts: Function, prefers: Function },
  emits: ['pick'],
  setup(props, { emit }) {
    const filled = groups => Object.entries(groups).filter(([, list]) => list.length)
    const isPreferred = point => props.accepts(point) && props.prefers?.(point)
    // Taken once, so that reports do not render the long list again.
    const usable = things.value.filter(it => it === thingOf(props.clause.device) || pointsOf(it).some(props.accepts))
    const suggested = new Set(usable.filter(it => pointsOf(it).some(isPreferred)))
    const choices = filled({ Suggested: [...suggested], Devices: usable.filter(it => !suggested.has(it)) })

    // A second control for the same function would only confuse, unless a rule uses it already.
    const isOffered = point => props.accepts(point) &&
      (!point.same_as || (point.device === props.clause.device && point.id === props.clause.point))

    function groupsOf(thing) {
      const [Functions, Settings, Diagnostics] =
        Object.values(sections(thing ? pointsOf(thing) : [])).map(list => list.filter(isOffered))
      return filled({ Functions, Settings, Diagnostics })
    }
    const thing = computed(() => thingOf(props.clause.device))
    const groups = computed(() => groupsOf(thing.value))
    const points = computed(() => groups.value.flatMap(([, list]) => list))
    const chosen = computed(() =>
      points.value.find(it => it.device === props.clause.device && it.id === props.clause.point))
    const pick = point => point && emit('pick', point)
    function pickThing(id) {
      const all = groupsOf(thingOf(id)).flatMap(([, list]) => list)
      pick(all.find(isPreferred) ?? all[0])
    }
    return { choices, thing, groups, points, chosen, pick, pickThing, isVirtual }
  },
  template: `
    <field :path="path + '.device'" :label="label ?? 'Device'">
      <select :name="path + '.device'" :value="thing?.id ?? ''" required @change="pickThing($event.target.value)">
        <option value="" disabled>{{ clause.device && !thing ? clause.device + ' (removed)' : 'Choose…' }}</option>
        <optgroup v-for="[title, list] in choices" :label="title">
          <option v-for="{ id, name, room } in list" :value="id">{{ room ? name + ' – ' + room : name }}</option>
        </optgroup>
      </select>
    </field>
    <field v-if="thing && !(chosen && isVirtual(thing.id) && points.length === 1)" :path="path + '.point'"
      label="Function">
      <select :name="path + '.point'" :value="chosen?.key ?? ''" required
        @change="pick(points.find(it => it.key === $event.target.value))">
        <option v-if="!chosen" value="" disabled>Choose…</option>
        <optgroup v-for="[title, list] in groups" :label="title">
          <option v-for="point in list" :value="point.key">{{ point.name }}</option>
        </optgroup>
      </select>
    </field>`,
}

// A value of null stands for a toggle.
export const ValueField = {
  components: { ColourPicker, Field, NumberInput },
  props: { clause: Object, path: String, label: String, isBounded: Boolean, canToggle: Boolean },
  setup(props) {
    const point = computed(() => findPoint(props.clause.device, props.clause.point))
    return { point, boolWords, isColour, optionsOf, valueText }
  },
  template: `
    <field v-if="isColour(point)" :path="path" class="whole">
      <span>{{ label }}: <b>{{ valueText(point, clause.value) }}</b></span>
      <colour-picker :value="clause.value" :name="path" :label="label" @pick="clause.value = $event" />
    </field>
    <field v-else-if="point && point.type !== 'event'" :path="path"
      :label="point.unit ? label + ' (' + point.unit + ')' : label"
      :hint="point.type === 'number' && point.value !== null ? 'Now ' + valueText(point, point.value) : ''">
      <select v-if="point.type === 'bool'" v-model="clause.value" :name="path">
        <option v-for="value in [true, false]" :value="value">{{ boolWords(point)[Number(value)] }}</option>
        <option v-if="canToggle" :value="null">The opposite (toggle)</option>
      </select>
      <select v-else-if="point.options?.length" v-model="clause.value" :name="path" required>
        <option v-for="option in optionsOf(point, clause.value)" :value="option">{{ valueText(point, option) }}</option>
      </select>
      <number-input v-else-if="point.type === 'number'" v-model="clause.value" :name="path"
        :min="isBounded ? point.min : null" :max="isBounded ? point.max : null" required />
      <input v-else v-model="clause.value" :name="path" maxlength="255">
    </field>`,
}
