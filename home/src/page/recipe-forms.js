// The forms of the recipes in recipes.js. The settings of stored.js must be loaded.
import { computed, reactive } from './vendor/vue.js'
import { DURATION_MAX, MessageFields } from './clauses.js'
import { DurationField, Field, SaveForm, TitleField, fieldError, freeTitle, shortName } from './forms.js'
import { findPoint, pointsOf, thingOf } from './house.js'
import { useNaming } from './naming.js'
import { PointPicker, ValueField, pickPoint } from './pickers.js'
import { PrerequisiteFields, usePrerequisites } from './prerequisites.js'
import { APPLIANCE, DIMMER, LIMITS, RUNNING_SUFFIX, oppositeOf } from './recipes.js'
import { useSaving } from './saving.js'
import { rules, virtuals } from './stored.js'
import { canConfirm } from './traits.js'
import { NumberInput } from './widgets.js'

/**
 * @typedef {import('./traits.js').Point} Point
 * @typedef {import('./saving.js').Change} Change
 * @typedef {{ parts: any[], wish?: import('./wishes.js').Wish, subject?: Point }} FormProps A new one has no `parts`.
 */

const FORM_PROPS = { parts: { type: Array, default: () => [] }, wish: Object, subject: Object }
const [UPWARD, DOWNWARD] = [/(^|[^a-z])(up|on|plus|right)([^a-z]|$)/, /(^|[^a-z])(down|off|minus|left)([^a-z]|$)/]

const close = () => location.replace('#/rules')

/** @param {Point} point */
const isNumber = point => point.type === 'number' && canConfirm(point)

/** @param {import('./recipes.js').Recipe} recipe @param {FormProps} props */
function useRecipe(recipe, { parts, wish }) {
  const [first, second] = parts
  const fields = reactive(first ? recipe.read(first, second) : recipe.blank())
  const naming = useNaming({ noun: 'rule', entry: first, suggestion: wish && freeTitle(wish.title, rules.data) })
  const store = useSaving(naming)

  /**
   * The second rule is saved first, so that a failure cannot leave a pump that only goes on.
   * @param {{ name: string, title?: string }} header
   * @param {string[]} triggers The form's paths for the `when` of each rule.
   * @param {Change[]} preparations
   */
  async function saveRules(header, triggers, preparations = []) {
    const changes = recipe.write({ ...header, paused: first?.paused }, fields).map((wanted, index) => {
      const rename = field => field.replace(/^when/, triggers[index])
      return { route: 'rules', name: wanted.name, wanted, previous: parts[index], rename }
    })
    await store(...preparations, ...changes.toReversed())
    await rules.load()
    close()
  }
  return { fields, naming, saveRules }
}

/** @param {string} device */
const deviceName = device => shortName(thingOf(device)?.name ?? device)

/**
 * Returns the change that creates an appliance's virtual switch, or makes its title follow to another plug. A title
 * that the owner has chosen stays.
 * @param {string} name @param {string} plug @param {string} [formerPlug] @returns {Change[]}
 */
function switchChanges(name, plug, formerPlug) {
  const titleFor = device => `${deviceName(device)} running`
  const previous = virtuals.data.find(entry => entry.name === name)
  if (previous && formerPlug && (plug === formerPlug || previous.title !== titleFor(formerPlug))) return []

  return [{ route: 'virtual', name, wanted: { type: 'bool', ...previous, title: titleFor(plug) }, previous }]
}

const ApplianceForm = {
  components: { DurationField, MessageFields, PointPicker, PrerequisiteFields, SaveForm, TitleField, ValueField },
  props: FORM_PROPS,
  /** @param {FormProps} props */
  setup(props) {
    const { fields, naming, saveRules } = useRecipe(APPLIANCE, props)
    const { busy, idle, message } = fields
    const formerPlug = busy.device
    const needs = usePrerequisites(() => [], () => true)

    /** @param {Point} point */
    function pickPower(point) {
      const messageFor = device => `${deviceName(device)} has finished.`
      if (!message.notify || message.notify === messageFor(busy.device)) message.notify = messageFor(point.device)

      // The limits keep their meaning if one meter counts in W and the other in kW.
      const wattsOf = meter => meter?.unit === 'kW' ? 1000 : 1
      const [from, to] = [wattsOf(findPoint(busy.device, busy.point)), wattsOf(point)]
      for (const limit of [busy, idle]) {
        limit.value = limit.value * from / to
        pickPoint(limit, point)
      }
    }

    async function save() {
      if (idle.value > busy.value) throw fieldError('idle.below', `use ${busy.value} or less`)

      const switches = virtuals.data.map(entry => entry.name).filter(name => name.endsWith(RUNNING_SUFFIX))
      const header = await naming.claim(switches.map(name => name.slice(0, -RUNNING_SUFFIX.length)))
      await needs.save()
      await saveRules(header, ['idle', 'busy'], switchChanges(header.name + RUNNING_SUFFIX, busy.device, formerPlug))
    }

    return {
      busy, idle, message, needs, pickPower, save, close, isNumber, DURATION_MAX,
      title: naming.title,
      prefers: point => point.class === 'power',
    }
  },
  template: `
    <save-form class="editor" :save="save" :cancel="close" label="Save rule">
      <fieldset>
        <legend>Its power is measured by</legend>
        <point-picker :clause="busy" path="busy" :accepts="isNumber" :prefers="prefers" @pick="pickPower" />
      </fieldset>
      <template v-if="busy.device">
        <fieldset>
          <legend>It is running</legend>
          <value-field :clause="busy" path="busy.above" label="Above" />
          <duration-field v-model="busy.duration" path="busy.for" label="For at least" :max="DURATION_MAX" />
          <small class="whole">Choose more than its display or its door lamp takes.</small>
        </fieldset>
        <fieldset>
          <legend>It has finished</legend>
          <value-field :clause="idle" path="idle.below" label="Below" />
          <duration-field v-model="idle.duration" path="idle.for" label="For at least" :max="DURATION_MAX" />
          <small class="whole">Choose a time that is longer than its pauses, such as for soaking.</small>
        </fieldset>
        <fieldset><legend>Then send</legend><message-fields :clause="message" path="then[0]" /></fieldset>
        <prerequisite-fields :needs="needs" />
      </template>
      <div class="card fields">
        <p>A virtual switch among your devices shows whether it is running. You get one message for each run.</p>
        <title-field v-model="title" is-free />
      </div>
    </save-form>`,
}

const DimmerForm = {
  components: { Field, NumberInput, PointPicker, SaveForm, TitleField },
  props: FORM_PROPS,
  /** @param {FormProps} props */
  setup(props) {
    const { fields, naming, saveRules } = useRecipe(DIMMER, props)
    const { up, down, target } = fields
    const isButton = point => point.type === 'event'
    const isUpward = point => UPWARD.test(point.id)
    const isDownward = point => DOWNWARD.test(point.id)

    /** Both buttons are usually on one remote. @param {Point} point */
    function pickUp(point) {
      const isOtherRemote = thingOf(point.device) !== thingOf(up.device)
      pickPoint(up, point)

      const others = pointsOf(thingOf(point.device)).filter(other => isButton(other) && other.key !== point.key)
      if (isOtherRemote && others.length) pickPoint(down, others.find(isDownward) ?? others[0])
    }

    async function save() {
      if (up.device === down.device && up.point === down.point) throw fieldError('down.point', 'use another button')
      await saveRules(await naming.claim(), ['up', 'down'])
    }

    return {
      up, down, target, pickPoint, pickUp, save, close, isButton, isUpward, isDownward,
      title: naming.title,
      unit: computed(() => findPoint(target.device, target.point)?.unit),
      isAdjustable: point => point.writable && isNumber(point),
      isBrightness: point => point.class === 'brightness',
    }
  },
  template: `
    <save-form class="editor" :save="save" :cancel="close" label="Save rule">
      <fieldset>
        <legend>Button for more</legend>
        <point-picker :clause="up" path="up" :accepts="isButton" :prefers="isUpward" @pick="pickUp" />
      </fieldset>
      <fieldset>
        <legend>Button for less</legend>
        <point-picker :clause="down" path="down" :accepts="isButton" :prefers="isDownward"
          @pick="pickPoint(down, $event)" />
      </fieldset>
      <fieldset>
        <legend>Each press changes</legend>
        <point-picker :clause="target" path="then" :accepts="isAdjustable" :prefers="isBrightness"
          @pick="pickPoint(target, $event)" />
        <field path="then.step" :label="unit ? 'By (' + unit + ')' : 'By'">
          <number-input v-model="target.amount" name="then.step" :min="0" required />
        </field>
      </fieldset>
      <div class="card"><title-field v-model="title" is-free /></div>
    </save-form>`,
}

const LimitsForm = {
  components: { DurationField, Field, PointPicker, SaveForm, TitleField, ValueField },
  props: FORM_PROPS,
  /** @param {FormProps} props */
  setup(props) {
    const { fields, naming, saveRules } = useRecipe(LIMITS, props)
    const { on, off, target } = fields
    const offTest = computed(() => oppositeOf(on.test))
    const pickSensor = point => { for (const limit of [on, off]) pickPoint(limit, point) }
    if (props.subject) pickSensor(props.subject)
    if (props.wish?.limits) [on.value, off.value] = props.wish.limits

    async function save() {
      if (on.test === 'above' && off.value > on.value) throw fieldError('off.below', `use ${on.value} or less`)
      if (on.test === 'below' && off.value < on.value) throw fieldError('off.above', `use ${on.value} or more`)
      await saveRules(await naming.claim(), ['on', 'off'])
    }

    return {
      on, off, offTest, target, pickSensor, pickPoint, save, close, isNumber, DURATION_MAX,
      title: naming.title,
      isSwitch: point => point.writable && point.type === 'bool' && canConfirm(point),
      isMachine: point => ['fan', 'switch'].includes(point.component) && !point.category,
    }
  },
  template: `
    <save-form class="editor" :save="save" :cancel="close" label="Save rule">
      <fieldset>
        <legend>Measure</legend>
        <point-picker :clause="on" path="on" :accepts="isNumber" @pick="pickSensor" />
      </fieldset>
      <fieldset>
        <legend>Switch</legend>
        <point-picker :clause="target" path="then" :accepts="isSwitch" :prefers="isMachine"
          @pick="pickPoint(target, $event)" />
      </fieldset>
      <template v-if="on.device">
        <fieldset>
          <legend>It goes on</legend>
          <field path="on.test" class="whole">
            <select v-model="on.test" name="on.test" aria-label="When it goes on">
              <option value="above">At a high value</option><option value="below">At a low value</option>
            </select>
          </field>
          <value-field :clause="on" :path="'on.' + on.test" :label="on.test === 'above' ? 'Above' : 'Below'" />
          <duration-field v-model="on.duration" path="on.for" label="For at least (optional)" :max="DURATION_MAX" />
        </fieldset>
        <fieldset>
          <legend>It goes off</legend>
          <value-field :clause="off" :path="'off.' + offTest" :label="offTest === 'above' ? 'Above' : 'Below'" />
          <duration-field v-model="off.duration" path="off.for" label="For at least (optional)" :max="DURATION_MAX" />
        </fieldset>
      </template>
      <div class="card"><title-field v-model="title" is-free /></div>
    </save-form>`,
}

/** @type {[import('./recipes.js').Recipe, object][]} */
const forms = [[APPLIANCE, ApplianceForm], [DIMMER, DimmerForm], [LIMITS, LimitsForm]]
export const RECIPE_FORMS = new Map(forms)
