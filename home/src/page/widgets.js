// Small parts that several views use. The operator's page uses them too, so they must not import house.js.
import { computed, nextTick, onMounted, ref, watch, watchPostEffect } from './vendor/vue.js'
import { session, signIn, useTask } from './api.js'

// The second half of a double click would repeat a request, undo it, or hit whatever has taken the button's place.
const REPEATABLE = '[role=switch], .dial button, .stepper button, .disclose'
addEventListener('click', event => {
  const button = event.target.closest?.('button')
  if (event.detail < 2 || !button || button.matches(REPEATABLE)) return
  event.preventDefault()
  event.stopPropagation()
}, { capture: true })

// Shows a long list in parts. A change of `reset` returns to the first part.
export function usePaging(list, size, reset) {
  const limit = ref(size)
  if (reset) watch(reset, () => { limit.value = size })
  return {
    shown: computed(() => list.value.slice(0, limit.value)),
    hidden: computed(() => Math.max(0, list.value.length - limit.value)),
    showMore: () => { limit.value += size },
  }
}

export const More = {
  props: { hidden: Number },
  template: `<button v-if="hidden" type="button" class="second more">Show more ({{ hidden }} left)</button>`,
}

export const Problem = {
  props: { text: String },
  template: `<p v-if="text" class="problem" role="alert">{{ text }}</p>`,
}

const DECIMAL_MARK = (0.5).toLocaleString().includes(',') ? ',' : '.'
const NUMBER = /^[+-]?(\d+[.,]?\d*|[.,]\d+)(e[+-]?\d+)?$/i
const LIKE_THOUSANDS = /^[+-]?[1-9]\d{0,2}[.,]\d{3}$/

/** @param {number | string} [value] */
const numberText = value => String(value ?? '').replace('.', DECIMAL_MARK)

/**
 * Reads a number with a decimal point or a decimal comma. `value` is '' if the text is empty or is no clear number.
 * @param {string} typed @param {{ min?: number, max?: number }} range
 * @returns {{ value: number | '', problem: string }}
 */
function readNumber(typed, { min, max }) {
  const text = typed.normalize('NFKC').replace('−', '-').trim()
  if (!text) return { value: '', problem: typed && 'Write a number.' }

  const value = Number(text.replace(',', '.'))
  if (!NUMBER.test(text) || !Number.isFinite(value)) {
    return { value: '', problem: `Write a number such as 1500 or ${numberText(19.5)}, without grouping its digits.` }
  }
  // Where the browser's language groups thousands with this mark, either may be meant.
  if (LIKE_THOUSANDS.test(text) && !text.includes(DECIMAL_MARK)) {
    return { value: '', problem: `This is ambiguous. Write ${text.replace(/[.,]/, '')} or ${numberText(value)}.` }
  }

  if (value < (min ?? -Infinity)) return { value, problem: `Use ${numberText(min)} or more.` }
  return { value, problem: value > (max ?? Infinity) ? `Use ${numberText(max)} or less.` : '' }
}

// The field for every number. A browser's own drops a decimal mark that is foreign to it, and so makes 195 of 19,5.
// The model of an empty field is ''. A phone's decimal keypad may lack a minus, so only fields without one ask for it.
export const NumberInput = {
  props: { modelValue: [Number, String], min: Number, max: Number },
  emits: ['update:modelValue'],
  setup(props, { emit }) {
    const [field, text] = [ref(), ref(numberText(props.modelValue))]
    const reading = computed(() => readNumber(text.value, props))

    /** @param {string} typed */
    function take(typed) {
      text.value = typed
      emit('update:modelValue', reading.value.value)
    }

    watch(() => props.modelValue, value => { if (value !== reading.value.value) text.value = numberText(value) })
    watchPostEffect(() => field.value?.setCustomValidity(reading.value.problem))
    return { field, text, take }
  },
  template: `
    <input ref="field" :value="text" :inputmode="min != null && min >= 0 ? 'decimal' : null" autocomplete="off"
      @input="take($event.target.value)">`,
}

// Stands in for the controls that a module with a provider would refuse.
export const Managed = {
  props: { subject: String },
  template: `<p class="quiet">This home has a provider. Change {{ subject }} there, with the same key.</p>`,
}

// Asks whether to run `action`. The slot may say more.
export const Question = {
  components: { Problem },
  props: { label: String, question: String, action: Function },
  emits: ['cancel'],
  setup() {
    const cancel = ref()
    onMounted(() => cancel.value.focus())
    return { cancel, ...useTask() }
  },
  template: `
    <div class="confirm" role="group" :aria-label="question" @keydown.esc="$emit('cancel')">
      <p>{{ question }}</p>
      <slot />
      <div class="buttons">
        <button type="button" class="danger" :disabled="isBusy" @click="act(action)">
          Yes, {{ label.toLowerCase() }}
        </button>
        <button ref="cancel" type="button" class="second" @click="$emit('cancel')">Cancel</button>
      </div>
      <problem :text="failure" />
    </div>`,
}

// A button that asks before it runs `action`.
export const Confirm = {
  components: { Question },
  props: { label: String, subject: String, question: String, action: Function },
  setup() {
    const [isAsking, opener] = [ref(false), ref()]
    watch(isAsking, () => nextTick(() => opener.value?.focus()))
    return { isAsking, opener }
  },
  template: `
    <button v-if="!isAsking" ref="opener" type="button" class="second danger" :aria-label="label + ' ' + subject"
      @click="isAsking = true">{{ label }}</button>
    <question v-else v-bind="{ label, question, action }" @cancel="isAsking = false"><slot /></question>`,
}

// A secret to copy. `noun` says what it is.
export const Secret = {
  props: { title: String, noun: String, text: String },
  emits: ['done'],
  setup(props) {
    const [field, result] = [ref(), ref('')]
    onMounted(() => field.value.focus())
    async function copy() {
      field.value.select()
      // `navigator.clipboard` is missing on origins without TLS.
      const isCopied = await navigator.clipboard?.writeText(props.text).then(() => true, () => false)
      result.value = isCopied || document.execCommand('copy') ? 'Copied' : 'Copy the selected text.'
    }
    return { field, result, copy }
  },
  template: `
    <section class="card fields fresh">
      <h2>{{ title }}</h2>
      <p><slot /></p>
      <textarea ref="field" :name="noun" :value="text" rows="3" readonly :aria-label="title"
        @focus="field.select()"></textarea>
      <slot name="note" />
      <div class="buttons">
        <button @click="copy">Copy {{ noun }}</button>
        <button class="second" @click="$emit('done')">Done</button>
        <span role="status">{{ result }}</span>
      </div>
    </section>`,
}

// The slot says where to find the key.
export const SignIn = {
  components: { Problem },
  props: { title: String, label: String },
  setup: () => ({ text: ref(''), session, signIn }),
  template: `
    <form class="card fields sign-in" @submit.prevent="signIn(text)">
      <h1>{{ title }}</h1>
      <problem :text="session.problem" />
      <label>{{ label }}
        <input v-model="text" name="key" type="password" autocomplete="current-password" required>
        <small><slot /></small>
      </label>
      <button>Sign in</button>
    </form>`,
}
