// The part of a rule's form that says what happens when its condition ends: nothing, the earlier values return
// (`restore`), or a second rule does the opposite (`back`).
import { computed } from './vendor/vue.js'
import { DURATION_MAX, TimeFields } from './clauses.js'
import { conditionDraft } from './drafts.js'
import { DurationField, Field } from './forms.js'
import { findPoint } from './house.js'
import { canFailSafely, endsOf, hasLimit, switchesAllTo } from './pairs.js'
import { valueText } from './texts.js'
import { NumberInput } from './widgets.js'

/** @typedef {import('./drafts.js').Draft} Draft */

const RestoreFields = {
  components: { DurationField, Field, TimeFields },
  props: { draft: Object },
  /** @param {{ draft: Draft }} props */
  setup: props => ({
    isMoment: computed(() => props.draft.when.kind === 'moment'),
    toggle: () => Object.assign(props.draft, { restore: !props.draft.restore, back: null }),
    DURATION_MAX,
  }),
  template: `
    <field path="restore" class="whole">
      <label class="check">
        <input type="checkbox" name="restore" :checked="draft.restore" @change="toggle">
        {{ isMoment ? 'Only until a later time' : 'Only until the condition ends' }}
      </label>
      <small>Then each device returns to what it was before, unless someone has changed it since.</small>
    </field>
    <time-fields v-if="draft.restore && isMoment" :clause="draft.until" path="until" />
    <duration-field v-if="draft.restore && (!isMoment || draft.linger)" v-model="draft.linger" path="linger"
      label="And for a further (optional)" :max="DURATION_MAX" />
    <field v-if="draft.restore" path="priority" class="whole">
      <label class="check"><input v-model="draft.priority" type="checkbox" name="priority">Other rules wait</label>
      <small>Until then, rules that keep trying, such as a thermostat or a frost guard, cannot change this.</small>
    </field>`,
}

const BackFields = {
  components: { DurationField, Field, NumberInput, TimeFields },
  props: { draft: Object },
  /** @param {{ draft: Draft }} props */
  setup(props) {
    const { draft } = props
    function toggle() {
      draft.back = draft.back ? null : conditionDraft({ at: '23:00' })
      draft.restore = false
    }

    return {
      toggle,
      label: computed(() => hasLimit(draft) ? 'Do the opposite at a second limit' : 'Switch back'),
      point: computed(() => findPoint(draft.when.device, draft.when.point)),
      when: computed(() => endsOf(draft)[0]),
      offersSafety: computed(() => canFailSafely(draft)),
      delaysLoss: computed(() => draft.failsSafely && draft.back?.duration && switchesAllTo(draft, true)),
      valueText,
      DURATION_MAX,
    }
  },
  template: `
    <field path="back" class="whole">
      <label class="check">
        <input type="checkbox" name="back" :checked="!!draft.back" @change="toggle">{{ label }}
      </label>
    </field>
    <time-fields v-if="when?.kind === 'moment'" :clause="draft.back" path="back" />
    <small v-else-if="when?.kind === 'window'">At the end of the period.</small>
    <duration-field v-else-if="when?.test === 'is'" v-model="draft.back.duration" path="back.for" :max="DURATION_MAX"
      :label="'After “' + valueText(point, when.value) + '” for'" />
    <template v-else-if="when">
      <field :path="'back.' + when.test"
        :label="'When it is ' + when.test + (point?.unit ? ' (' + point.unit + ')' : '')">
        <number-input v-model="draft.back.value" :name="'back.' + when.test" required />
      </field>
      <duration-field v-model="draft.back.duration" path="back.for" :max="DURATION_MAX"
        label="For at least (optional)"
        :hint="offersSafety && delaysLoss ? 'This also applies to a lost sensor.' : ''" />
      <label v-if="offersSafety" class="check whole">
        <input v-model="draft.failsSafely" type="checkbox" name="safe">Also turn off when the sensor is lost
      </label>
    </template>`,
}

export const EndingFields = {
  components: { BackFields, RestoreFields },
  props: { draft: Object, offersBack: Boolean, offersRestore: Boolean },
  template: `
    <fieldset v-if="offersBack || offersRestore">
      <legend>Afterwards</legend>
      <restore-fields v-if="offersRestore && !(offersBack && draft.back)" :draft="draft" />
      <back-fields v-if="offersBack && !(offersRestore && draft.restore)" :draft="draft" />
    </fieldset>`,
}
