// The forms of the recipes in recipes.js. The settings of stored.js must be loaded.
import { computed, reactive } from './vendor/vue.js'
import { ChannelFields, channelDraft, saveChannel } from './channels.js'
import { DURATION_MAX, MessageFields } from './clauses.js'
import { DurationField, Field, SaveForm, TitleField, fieldError, freeTitle } from './forms.js'
import { findPoint, pointsOf, thingOf } from './house.js'
import { useNaming } from './naming.js'
import { PointPicker, ValueField } from './pickers.js'
import { APPLIANCE, DIMMER, RUNNING_SUFFIX } from './recipes.js'
import { firstChannelName } from './rule-form.js'
import { replacing, useSteps } from './saving.js'
import { channels, rules, virtuals } from './stored.js'
import { canConfirm } from './traits.js'
import { NumberInput } from './widgets.js'

/**
 * @typedef {import('./traits.js').Point} Point
 * @typedef {import('./saving.js').Step} Step
 * @typedef {{ parts: any[], wish?: { title: string } }} FormProps The `parts` of a new automation are empty.
 */

const FORM_PROPS = { parts: { type: Array, default: () => [] }, wish: Object }
// Keeps a title that contains a device's name within the API's 255 bytes.
const DEVICE_NAME_MAX = 50
const [UPWARD, DOWNWARD] = [/(^|[^a-z])(up|on|plus|right)([^a-z]|$)/, /(^|[^a-z])(down|off|minus|left)([^a-z]|$)/]

const close = () => location.replace('#/rules')

/** @param {{ device: string, point: string }} clause @param {Point} point */
const pick = (clause, point) => Object.assign(clause, { device: point.device, point: point.id })

/** @param {import('./recipes.js').Recipe} recipe @param {FormProps} props */
function useRecipe(recipe, { parts, wish }) {
  const [first, second] = parts
  const fields = reactive(first ? recipe.read(first, second) : recipe.blank())
  const naming = useNaming({ noun: 'rule', entry: first, suggestion: wish && freeTitle(wish.title, rules.data) })
  const applySteps = useSteps(naming)

  /**
   * @param {{ name: string, title?: string }} header
   * @param {((field: string) => string)[]} renames The `rename` of each rule's step.
   * @param {Step[]} preparations
   */
  async function saveRules(header, renames, preparations = []) {
    const steps = recipe.write({ ...header, paused: first?.paused }, fields)
      .map((rule, index) => ({ ...replacing(`rules/${rule.name}`, rule, parts[index]), rename: renames[index] }))
    await applySteps([...preparations, ...steps])
    await rules.load()
    close()
  }
  return { fields, naming, saveRules }
}

/** @param {string} device */
const shortName = device => [...thingOf(device)?.name ?? device].slice(0, DEVICE_NAME_MAX).join('')

/**
 * Returns the step that creates an appliance's virtual switch, or makes its title follow to another plug. A title that
 * the owner has chosen stays.
 * @param {string} name @param {string} plug @param {string} [formerPlug] @returns {Step[]}
 */
function switchSteps(name, plug, formerPlug) {
  const titleFor = device => `${shortName(device)} running`
  const previous = virtuals.data.find(entry => entry.name === name)
  if (previous && formerPlug && (plug === formerPlug || previous.title !== titleFor(formerPlug))) return []

  return [replacing(`virtual/${name}`, { type: 'bool', ...previous, title: titleFor(plug) }, previous)]
}

const ApplianceForm = {
  components: { ChannelFields, DurationField, MessageFields, PointPicker, SaveForm, TitleField, ValueField },
  props: FORM_PROPS,
  /** @param {FormProps} props */
  setup(props) {
    const { fields, naming, saveRules } = useRecipe(APPLIANCE, props)
    const { busy, idle, message } = fields
    const formerPlug = busy.device
    const newChannel = reactive(channelDraft())
    const needsChannel = computed(() => !channels.data.length)

    /** @param {Point} point */
    function pickPower(point) {
      const messageFor = device => `${shortName(device)} has finished.`
      if (!message.notify || message.notify === messageFor(busy.device)) message.notify = messageFor(point.device)

      // The limits keep their meaning if one meter counts in W and the other in kW.
      const wattsOf = meter => meter?.unit === 'kW' ? 1000 : 1
      const [from, to] = [wattsOf(findPoint(busy.device, busy.point)), wattsOf(point)]
      for (const limit of [busy, idle]) {
        limit.value = limit.value * from / to
        pick(limit, point)
      }
    }

    async function save() {
      if (idle.value > busy.value) throw fieldError('idle.below', `use ${busy.value} or less`)

      const switches = virtuals.data.map(entry => entry.name).filter(name => name.endsWith(RUNNING_SUFFIX))
      const header = await naming.claim(switches.map(name => name.slice(0, -RUNNING_SUFFIX.length)))
      if (needsChannel.value) await saveChannel(firstChannelName(newChannel), newChannel, true)

      const renames = ['idle', 'busy'].map(clause => field => field.replace(/^when/, clause))
      await saveRules(header, renames, switchSteps(header.name + RUNNING_SUFFIX, busy.device, formerPlug))
    }

    return {
      busy, idle, message, newChannel, needsChannel, pickPower, save, close, DURATION_MAX,
      title: naming.title,
      accepts: point => point.type === 'number' && canConfirm(point),
      prefers: point => point.class === 'power',
    }
  },
  template: `
    <save-form class="editor" :save="save" :cancel="close" label="Save rule">
      <fieldset>
        <legend>Its power is measured by</legend>
        <point-picker :clause="busy" path="busy" :accepts="accepts" :prefers="prefers" @pick="pickPower" />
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
        <fieldset v-if="needsChannel">
          <legend>Where should messages go?</legend><channel-fields :draft="newChannel" />
        </fieldset>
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
      pick(up, point)

      const others = pointsOf(thingOf(point.device)).filter(other => isButton(other) && other.key !== point.key)
      if (isOtherRemote && others.length) pick(down, others.find(isDownward) ?? others[0])
    }

    async function save() {
      if (up.device === down.device && up.point === down.point) throw fieldError('down.point', 'use another button')
      const renames = ['up', 'down'].map(clause => field => field.replace(/^when/, clause))
      await saveRules(await naming.claim(), renames)
    }

    return {
      up, down, target, pick, pickUp, save, close, isButton, isUpward, isDownward,
      title: naming.title,
      unit: computed(() => findPoint(target.device, target.point)?.unit),
      isAdjustable: point => point.writable && point.type === 'number' && canConfirm(point),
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
        <point-picker :clause="down" path="down" :accepts="isButton" :prefers="isDownward" @pick="pick(down, $event)" />
      </fieldset>
      <fieldset>
        <legend>Each press changes</legend>
        <point-picker :clause="target" path="then" :accepts="isAdjustable" :prefers="isBrightness"
          @pick="pick(target, $event)" />
        <field path="then.step" :label="unit ? 'By (' + unit + ')' : 'By'">
          <number-input v-model="target.amount" name="then.step" :min="0" required />
        </field>
      </fieldset>
      <div class="card"><title-field v-model="title" is-free /></div>
    </save-form>`,
}

/** @param {import('./recipes.js').Recipe} recipe */
export const formOf = recipe => recipe === APPLIANCE ? ApplianceForm : DimmerForm
