// The fields of the conditions and actions of rules and guards.
import { computed, ref } from './vendor/vue.js'
import { ALARM_NAMES } from './alarms.js'
import { DAYS, MONTHS, conditionDraft, isSolar, setPoint, watchPoint } from './drafts.js'
import { DurationField, Field } from './forms.js'
import { findPoint, pointsOf, things } from './house.js'
import { PointPicker, ValueField, pickPoint } from './pickers.js'
import { channels, place, scenes } from './stored.js'
import { DAY, entryTitle, monthName, titleOf } from './texts.js'
import { canConfirm, compare } from './traits.js'
import { NumberInput } from './widgets.js'

export const DURATION_MAX = 30 * DAY
const MEMBERS_MAX = 20

// A time on the clock or by the sun. If `absent` has a word for it, the time may be empty.
export const TimeField = {
  components: { Field },
  props: { modelValue: String, path: String, label: String, absent: String },
  emits: ['update:modelValue'],
  setup: props => ({
    kind: computed(() => !props.modelValue || isSolar(props.modelValue) ? props.modelValue : 'clock'),
    step: props.modelValue.split(':').length > 2 ? 1 : 60,
  }),
  template: `
    <field :path="path">
      <span>{{ label }}</span>
      <div class="pair">
        <select :name="path + '.kind'" :value="kind" :aria-label="label"
          @change="$emit('update:modelValue', $event.target.value === 'clock' ? '12:00' : $event.target.value)">
          <option value="clock">Time</option>
          <option value="sunrise">Sunrise</option>
          <option value="sunset">Sunset</option>
          <option v-if="absent" value="">{{ absent }}</option>
        </select>
        <input v-if="kind === 'clock'" type="time" :name="path" :value="modelValue" :step="step" required
          :aria-label="label + ': time'"
          @input="$event.target.value && $emit('update:modelValue', $event.target.value)">
      </div>
    </field>`,
}

// Chooses at least one of the days or months. `choices` are pairs of a value and its text.
const Boxes = {
  components: { Field },
  props: { clause: Object, field: String, path: String, label: String, choices: Array },
  template: `
    <field :path="path + '.' + field" class="whole">
      <div :class="['boxes', field]" role="group" :aria-label="label">
        <label v-for="[value, text] in choices">
          <input v-model="clause[field]" type="checkbox" :name="path + '.' + field" :value="value"
            :required="!clause[field].length">{{ text }}
        </label>
      </div>
    </field>`,
}

export const DayBoxes = {
  components: { Boxes },
  setup: () => ({ choices: DAYS.map(day => [day, titleOf(day)]) }),
  template: `<boxes field="days" label="Days" :choices="choices" />`,
}

export const TimeFields = {
  components: { Boxes, DayBoxes, DurationField, Field, TimeField },
  props: { clause: Object, path: String, isWindow: Boolean, hasDays: Boolean },
  setup: ({ clause }) => ({
    showsMonths: ref(clause.months.length < MONTHS.length),
    months: MONTHS.map(month => [month, monthName(month)]),
    DAY, isSolar, place,
  }),
  template: `
    <template v-if="isWindow">
      <time-field v-model="clause.after" :path="path + '.after'" label="From" absent="Start of the day" />
      <time-field v-model="clause.before" :path="path + '.before'" label="Until" absent="End of the day" />
    </template>
    <template v-else>
      <time-field v-model="clause.at" :path="path + '.at'" label="At" />
      <field v-if="isSolar(clause.at) || clause.direction" :path="path + '.direction'" label="Earlier or later">
        <select v-model="clause.direction" :name="path + '.direction'">
          <option :value="0">Exactly then</option><option :value="-1">Earlier</option><option :value="1">Later</option>
        </select>
      </field>
      <duration-field v-if="clause.direction" v-model="clause.offset" :path="path + '.offset'" label="By"
        :max="DAY / 2" required />
    </template>
    <day-boxes v-if="hasDays" :clause="clause" :path="path"
      :hint="place.data?.zone && 'Time zone: ' + place.data.zone" />
    <boxes v-if="isWindow && showsMonths" :clause="clause" :path="path" field="months" label="Months"
      :choices="months" />
    <button v-else-if="isWindow" type="button" class="plain add whole" @click="showsMonths = true">
      Only in some months
    </button>`,
}

// Fills an `any` with all points of one room that its form prefers, such as the windows.
const RoomChoice = {
  components: { Field },
  props: { clause: Object, path: String },
  setup({ clause, path }) {
    const pointsIn = room => things.value.filter(it => it.room === room).flatMap(pointsOf).filter(clause.prefers)
    const rooms = [...new Set(things.value.map(it => it.room))].filter(room => room && pointsIn(room).length)

    function fill(room) {
      clause.members = pointsIn(room)
        .map(point => conditionDraft({ device: point.device, point: point.id, is: true, prefers: clause.prefers }))
    }
    return { rooms: rooms.sort(compare), fill, name: `${path}.room` }
  },
  template: `
    <field v-if="rooms.length" :path="name" label="Take all of a room (optional)" class="whole">
      <select :name="name" @change="fill($event.target.value)">
        <option value="" disabled selected>Choose…</option>
        <option v-for="room in rooms" :value="room">{{ room }}</option>
      </select>
    </field>`,
}

// `place` is where the condition stands: in `when`, in `if`, as a `member` of an `any`, or in a `guard`.
export const ConditionFields = {
  name: 'ConditionFields',
  components: { DurationField, Field, PointPicker, RoomChoice, TimeFields, ValueField },
  props: { clause: Object, path: String, place: String },
  setup(props) {
    const { clause } = props
    const isTrigger = props.place === 'when'
    const point = computed(() => findPoint(clause.device, clause.point))

    const kinds = computed(() => [
      ['alarm', 'Any detector has an alarm', props.place === 'guard'],
      ['point', isTrigger ? 'A device reports something' : 'A device has a value', true],
      ['changes', 'A value changes', isTrigger],
      ['moment', 'A time of day comes', isTrigger],
      ['window', 'It is between two times', true],
      ['lost', 'A device is lost', true],
      ['any', 'Any of several', isTrigger || props.place === 'if'],
    ].filter(([kind, , isOffered]) => isOffered || kind === clause.kind))

    function addMember() {
      clause.members.push(conditionDraft({ prefers: clause.prefers }))
    }
    // The choice so far becomes the first alternative.
    function setKind(kind) {
      if (kind === 'any' && !clause.members.length) {
        const first = { ...clause, duration: 0, members: [] }
        clause.members.push(['moment', 'changes'].includes(first.kind) ? conditionDraft() : first)
        addMember()
      }
      clause.kind = kind
    }

    const isState = computed(() => clause.kind === 'point'
      ? point.value && point.value.type !== 'event'
      : clause.kind === 'lost' || clause.kind === 'any')
    const hasDuration = computed(() => (isTrigger || props.place === 'guard') && isState.value)
    const isDetected = computed(() => things.value.flatMap(pointsOf).some(it => it.alarm === clause.alarm))
    return {
      point, kinds, hasDuration, isDetected, addMember, setKind, watchPoint, ALARM_NAMES, DURATION_MAX, MEMBERS_MAX,
      accepts: it => canConfirm(it) && (it.type !== 'event' || (isTrigger && clause.kind === 'point')),
    }
  },
  template: `
    <field :path="path" class="whole">
      <select :value="clause.kind" :name="path" aria-label="Kind of condition" @change="setKind($event.target.value)">
        <option v-for="[kind, text] in kinds" :key="kind" :value="kind">{{ text }}</option>
      </select>
    </field>
    <point-picker v-if="['point', 'changes', 'lost'].includes(clause.kind)" :key="clause.kind" :clause="clause"
      :path="path" :accepts="accepts" :prefers="clause.prefers" @pick="watchPoint(clause, $event)" />
    <template v-if="clause.kind === 'point'">
      <field v-if="point?.type === 'number'" :path="path + '.test'" label="Is">
        <select v-model="clause.test" :name="path + '.test'">
          <option value="above">Above</option><option value="below">Below</option><option value="is">Exactly</option>
        </select>
      </field>
      <value-field :clause="clause" :path="path + '.' + clause.test"
        :label="point?.type === 'number' ? 'Value' : 'Is'" />
    </template>
    <field v-else-if="clause.kind === 'lost'" :path="path + '.lost'" label="Is"
      hint="Lost means unavailable, silent for too long, or without a value.">
      <select v-model="clause.isLost" :name="path + '.lost'">
        <option :value="true">Lost</option><option :value="false">Not lost</option>
      </select>
    </field>
    <field v-else-if="clause.kind === 'alarm'" :path="path + '.alarm'" label="Alarm"
      :hint="isDetected ? '' : 'No device in this home detects that yet.'">
      <select v-model="clause.alarm" :name="path + '.alarm'">
        <option v-for="(name, alarm) in ALARM_NAMES" :value="alarm">{{ name }}</option>
      </select>
    </field>
    <template v-else-if="clause.kind === 'any'">
      <room-choice v-if="clause.prefers" :clause="clause" :path="path" />
      <fieldset v-for="(member, index) in clause.members" :key="member.key" class="member whole">
        <legend>{{ index ? 'Or' : 'Either' }}</legend>
        <button v-if="clause.members.length > 1" type="button" class="plain remove"
          :aria-label="'Remove alternative ' + (index + 1)" @click="clause.members.splice(index, 1)">Remove</button>
        <condition-fields :clause="member" :path="path + '.any[' + index + ']'" place="member" />
      </fieldset>
      <button v-if="clause.members.length < MEMBERS_MAX" type="button" class="plain add whole"
        @click="addMember">Add alternative</button>
    </template>
    <time-fields v-else-if="clause.kind !== 'changes'" :clause="clause" :path="path"
      :is-window="clause.kind === 'window'" has-days />
    <duration-field v-if="hasDuration" v-model="clause.duration" :path="path + '.for'"
      label="For at least (optional)" :max="DURATION_MAX" />`,
}

export const MessageFields = {
  components: { Field },
  props: { clause: Object, path: String },
  setup: () => ({ channels, titleOf }),
  template: `
    <field :path="path + '.notify'" label="Message"
      hint="{device} and {value} stand for what has triggered the rule.">
      <input v-model="clause.notify" :name="path + '.notify'" maxlength="255" required>
    </field>
    <field v-if="channels.data?.length" :path="path + '.channel'" label="To">
      <select v-model="clause.channel" :name="path + '.channel'">
        <option value="">All channels</option>
        <option v-for="{ name } in channels.data" :value="name">{{ titleOf(name) }}</option>
      </select>
    </field>`,
}

export const ActionFields = {
  components: { Field, MessageFields, NumberInput, PointPicker, ValueField },
  props: { clause: Object, path: String },
  setup: props => ({
    point: computed(() => findPoint(props.clause.device, props.clause.point)),
    accepts: point => point.writable,
    isAdjustable: point => point.writable && point.type === 'number' && canConfirm(point),
    isSource: source => canConfirm(source) && source.type === findPoint(props.clause.device, props.clause.point)?.type,
    canConfirm, entryTitle, pickPoint, scenes, setPoint,
  }),
  template: `
    <field :path="path" class="whole">
      <select v-model="clause.kind" :name="path" aria-label="Kind of action">
        <option value="set">Set a device</option>
        <option value="step">Raise or lower a value</option>
        <option value="from">Copy the value of another device</option>
        <option value="scene">Run a scene</option>
        <option value="notify">Send a message</option>
      </select>
    </field>
    <template v-if="clause.kind === 'set'">
      <point-picker :clause="clause" :path="path" :accepts="accepts" :prefers="clause.prefers"
        @pick="setPoint(clause, $event)" />
      <value-field v-if="point" :clause="clause" :path="path + '.value'" label="Set to" is-bounded
        :can-toggle="canConfirm(point)" />
    </template>
    <template v-else-if="clause.kind === 'from'">
      <point-picker :clause="clause" :path="path" :accepts="accepts" @pick="setPoint(clause, $event)" />
      <point-picker v-if="point" :key="point.type" :clause="clause.from" :path="path + '.from'"
        label="Gets the value of" :accepts="isSource" @pick="pickPoint(clause.from, $event)" />
    </template>
    <template v-else-if="clause.kind === 'step'">
      <point-picker :clause="clause" :path="path" :accepts="isAdjustable" @pick="setPoint(clause, $event)" />
      <field :path="path + '.step'" class="whole">
        <span>Change{{ point?.unit ? ' (' + point.unit + ')' : '' }}</span>
        <div class="pair">
          <select v-model="clause.direction" :name="path + '.direction'" aria-label="Direction">
            <option :value="1">Up by</option><option :value="-1">Down by</option>
          </select>
          <number-input v-model="clause.amount" :name="path + '.step'" :min="0" required
            aria-label="Size of the step" />
        </div>
      </field>
    </template>
    <template v-else-if="clause.kind === 'scene'">
      <field :path="path + '.scene'" label="Scene">
        <select v-model="clause.scene" :name="path + '.scene'" required>
          <option value="" disabled>{{ scenes.data?.length ? 'Choose…' : 'No scenes yet' }}</option>
          <option v-for="scene in scenes.data" :value="scene.name">{{ entryTitle(scene) }}</option>
        </select>
      </field>
      <a v-if="!scenes.data?.length" class="rest whole" href="#/scenes">Leave this form, and make a scene first</a>
    </template>
    <message-fields v-else :clause="clause" :path="path" />`,
}
