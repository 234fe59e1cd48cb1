// Forms that show an error at its field. A field's path is the one that the API uses in errors, such as `if[0].above`.
import { computed, inject, nextTick, onUnmounted, provide, ref, shallowRef, useId, watch } from './vendor/vue.js'
import { sentence } from './api.js'
import { TIME_UNITS, nameOf, unitOf } from './texts.js'
import { NumberInput, Problem } from './widgets.js'

/** @param {string} field @param {string} detail */
export const fieldError = (field, detail) => Object.assign(new Error(sentence(detail)), { field, detail })

/** Keeps a title that contains a device's name within the API's 255 bytes. @param {string} name */
export const shortName = name => [...name].slice(0, 50).join('')

/** Returns a title that no entry has. @param {string} title @param {{ name: string, title?: string }[]} entries */
export function freeTitle(title, entries) {
  for (let number = 1; ; number++) {
    const numbered = number === 1 ? title : `${title} ${number}`
    const isTaken = entries.some(entry => entry.title ? entry.title === numbered : entry.name === nameOf(numbered))
    if (!isTaken) return numbered
  }
}

// Runs `save`. Its error goes to the field with the longest matching path, or else above the buttons.
export const SaveForm = {
  components: { Problem },
  props: { save: Function, cancel: Function, label: { type: String, default: 'Save' } },
  setup(props) {
    const [form, fault, isBusy, isSaved] = [ref(), shallowRef(null), ref(false), ref(false)]
    const fields = new Set()
    provide('form', { fields, fault })
    function reset() {
      fault.value = null
      isSaved.value = false
    }
    async function report({ field, detail, message }) {
      const matching = [...fields].filter(({ path }) => `${field}.`.startsWith(`${path}.`))
      const [owner] = matching.sort((a, b) => b.path.length - a.path.length)
      fault.value = { owner, text: owner ? sentence(detail) : message }
      await nextTick()
      form.value?.querySelector('.invalid :is(input, select, textarea)')?.focus({ preventScroll: true })
      form.value?.querySelector('.problem')?.scrollIntoView({ block: 'center' })
    }
    async function submit() {
      if (isBusy.value) return
      reset()
      isBusy.value = true
      await props.save().then(() => { isSaved.value = true }, report)
      isBusy.value = false
    }
    return { form, fault, isBusy, isSaved, reset, submit }
  },
  template: `
    <form ref="form" class="fields" @submit.prevent="submit" @input="reset">
      <slot />
      <problem v-if="fault && !fault.owner" :text="fault.text" />
      <div class="buttons">
        <button :disabled="isBusy">{{ label }}</button>
        <button v-if="cancel" type="button" class="second" @click="cancel()">Cancel</button>
        <span class="good" role="status">{{ isSaved ? 'Saved' : '' }}</span>
      </div>
    </form>`,
}

// A control with its label, hint and error. Without a label it holds a group of controls.
export const Field = {
  components: { Problem },
  props: { path: String, label: String, hint: String },
  setup(props) {
    const form = inject('form', null)
    form?.fields.add(props)
    onUnmounted(() => form?.fields.delete(props))
    return { error: computed(() => form?.fault.value?.owner === props ? form.fault.value.text : '') }
  },
  template: `
    <div :class="['field', { invalid: error }]">
      <label v-if="label"><span class="clamp">{{ label }}</span><slot /></label>
      <slot v-else />
      <problem :text="error" />
      <small v-if="hint && hint !== error">{{ hint }}</small>
    </div>`,
}

// A fieldset for each of `items`, with buttons that remove and add one. The last of the `legends` repeats.
export const FieldsetList = {
  props: { items: Array, noun: String, legends: Array, create: Function, min: Number, max: Number },
  template: `
    <fieldset v-for="(item, index) in items" :key="item.key">
      <legend>{{ legends[index] ?? legends.at(-1) }}</legend>
      <button v-if="items.length > (min ?? 0)" type="button" class="plain remove"
        :aria-label="'Remove ' + noun + ' ' + (index + 1)" @click="items.splice(index, 1)">Remove</button>
      <slot :item="item" :index="index" />
    </fieldset>
    <button v-if="items.length < max" type="button" class="plain add" @click="items.push(create())">
      Add {{ noun }}
    </button>`,
}

// Takes any text. With `isFree` that is saved as a title. Otherwise it is the name of a key or a channel.
export const TitleField = {
  components: { Field },
  props: { modelValue: String, isFree: Boolean },
  emits: ['update:modelValue'],
  template: `
    <field :path="isFree ? 'title' : 'name'" label="Name">
      <input :value="modelValue" name="name" required :maxlength="isFree ? 255 : 64" autocomplete="off"
        @input="$emit('update:modelValue', $event.target.value)">
    </field>`,
}

// Milliseconds as a number and a unit. An empty field is 0.
export const DurationField = {
  components: { Field, NumberInput },
  props: { modelValue: Number, path: String, label: String, hint: String, max: Number, required: Boolean },
  emits: ['update:modelValue'],
  setup(props, { emit }) {
    const unit = ref(unitOf(props.modelValue).length)
    const amount = ref(props.modelValue / unit.value || '')
    watch([amount, unit], () => emit('update:modelValue', Math.round(amount.value * unit.value)))
    return { amount, unit, id: useId(), units: TIME_UNITS.filter(it => it.length <= props.max) }
  },
  template: `
    <field :path="path" :hint="hint">
      <label :for="id">{{ label }}</label>
      <div class="pair">
        <number-input :id="id" v-model="amount" :name="path" :min="0" :max="max / unit" :required="required" />
        <select v-model="unit" :name="path + '.unit'" :aria-label="label + ': unit'">
          <option v-for="it in units" :value="it.length">{{ it.name }}s</option>
        </select>
      </div>
    </field>`,
}
