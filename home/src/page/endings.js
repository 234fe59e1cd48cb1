// The part of a rule's form that says how the rule ends: whether the earlier values return (`restore`), and which value
// is safe if it cannot go on (`safe`).
import { computed } from './vendor/vue.js'
import { DURATION_MAX, TimeFields } from './clauses.js'
import { firstValue, targetsOf } from './drafts.js'
import { DurationField, Field } from './forms.js'
import { findPoint } from './house.js'
import { ValueField } from './pickers.js'
import { scenes } from './stored.js'

/** @typedef {import('./drafts.js').Draft} Draft */

const RestoreFields = {
  components: { DurationField, Field, TimeFields },
  props: { draft: Object },
  /** @param {{ draft: Draft }} props */
  setup: ({ draft }) => ({ isMoment: computed(() => draft.triggers[0].kind === 'moment'), DURATION_MAX }),
  template: `
    <field path="restore" class="whole">
      <label class="check">
        <input v-model="draft.restore" type="checkbox" name="restore">
        {{ isMoment ? 'Only until a later time' : 'Only until the condition ends' }}
      </label>
      <small>Then each device returns to what it was before, unless someone has changed it since.</small>
    </field>
    <time-fields v-if="draft.restore && isMoment" :clause="draft.until" path="until" />
    <duration-field v-if="draft.restore && (!isMoment || draft.linger)" v-model="draft.linger" path="linger"
      label="And for a further (optional)" :max="DURATION_MAX" />
    <field v-if="draft.restore" path="priority" class="whole">
      <label class="check"><input v-model="draft.priority" type="checkbox" name="priority">Other rules wait</label>
      <small>Until then, a schedule or another rule cannot change this, except to prevent harm.</small>
    </field>`,
}

export const EndingFields = {
  components: { Field, RestoreFields, ValueField },
  props: { draft: Object, offersRestore: Boolean },
  /** @param {{ draft: Draft }} props */
  setup({ draft }) {
    const point = computed(() =>
      targetsOf(draft.actions, scenes.data).map(it => findPoint(it.device, it.point)).find(Boolean))
    const safeClause = computed(() => ({
      device: point.value?.device,
      point: point.value?.id,
      get value() { return draft.safe },
      set value(value) { draft.safe = value },
    }))

    function toggleSafe() {
      const suggested = point.value?.type === 'bool' ? false : point.value && firstValue(point.value)
      draft.safe = draft.safe === undefined ? suggested : undefined
    }
    return { safeClause, toggleSafe, offersSafe: computed(() => Boolean(point.value) || draft.safe !== undefined) }
  },
  template: `
    <fieldset v-if="offersRestore || offersSafe">
      <legend>Afterwards</legend>
      <restore-fields v-if="offersRestore" :draft="draft" />
      <label v-if="offersSafe" class="check whole">
        <input type="checkbox" name="has_safe" :checked="draft.safe !== undefined" @change="toggleSafe">
        Choose the safe value myself
      </label>
      <value-field v-if="draft.safe !== undefined" :clause="safeClause" path="safe" is-bounded
        label="If the rule loses its sensor, or is paused or deleted" />
    </fieldset>`,
}
