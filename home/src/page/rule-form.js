// The form that writes a rule.
import { computed, reactive, watch } from './vendor/vue.js'
import { ActionFields, ConditionFields, DURATION_MAX } from './clauses.js'
import {
  INTERVAL_DEFAULT, actionDraft, conditionDraft, isComplete, keeping, ruleDraft, ruleJson, timesOf,
} from './drafts.js'
import { EndingFields } from './endings.js'
import { DurationField, Field, FieldsetList, SaveForm, TitleField, fieldError, freeTitle } from './forms.js'
import { findPoint } from './house.js'
import { useNaming } from './naming.js'
import { PrerequisiteFields, usePrerequisites } from './prerequisites.js'
import { useSaving } from './saving.js'
import { RuleSentence } from './sentence.js'
import { rules, scenes } from './stored.js'
import { wishDraft } from './wishes.js'

/** @typedef {import('./drafts.js').Draft} Draft */

const [TRIGGERS_MAX, CONDITIONS_MAX, ACTIONS_MAX] = [10, 10, 20]

/** @param {Draft} draft */
function keepOf(draft) {
  const { isAllowed, isHarmless, isDefault, isProtective } = keeping(draft, scenes.data, findPoint)
  const isOn = isAllowed && (draft.restore || (draft.keep ?? isDefault))
  return { isOn, isHarmless, isAllowed, isOffered: isAllowed && !draft.restore && !isProtective }
}

/** @param {Draft} draft */
function canRestore(draft) {
  const setsSomething = draft.actions.some(action => action.kind !== 'notify')
  return keeping({ ...draft, restore: true }, scenes.data, findPoint).isAllowed && (draft.restore || setsSomething)
}

/** Works out which options the choices in a draft allow. @param {Draft} draft @param {boolean} isNew */
function useOptions(draft, isNew) {
  const offersRestore = computed(() => canRestore(draft))

  // Every press of a button counts, and a copied value must not miss the last change.
  const isQuick = ({ kind, device, point }) =>
    kind === 'changes' || (kind === 'point' && findPoint(device, point)?.type === 'event')
  const countsRepeats = computed(() => isNew && draft.triggers.some(isQuick))

  /** @type {{ value: Draft }} */
  const whole = computed(() => ({
    ...draft,
    restore: offersRestore.value && draft.restore,
    interval: draft.interval ?? (countsRepeats.value ? 0 : undefined),
  }))
  const keep = computed(() => keepOf(whole.value))

  // A rule that could not be kept so far gets the default once it can.
  if (!keep.value.isAllowed) draft.keep = null
  // A choice for a lamp does not carry over to a lock.
  watch(() => keep.value.isHarmless, isHarmless => { if (!isHarmless) draft.keep = null })

  // A rule that runs at one time of day has no quick repeats.
  const offersInterval = computed(() => !keep.value.isOn && (draft.interval !== undefined ||
    draft.triggers.length > 1 || !['moment', 'window'].includes(draft.triggers[0].kind)))
  return { offersRestore, offersInterval, countsRepeats, whole, keep }
}

// Edits `rule`, or makes a new one from `wish` and the virtual point that is its `subject`. The settings of stored.js
// must be loaded.
export const RuleForm = {
  components: {
    ActionFields, ConditionFields, DurationField, EndingFields, Field, FieldsetList, PrerequisiteFields, RuleSentence,
    SaveForm, TitleField,
  },
  props: { rule: Object, wish: Object, subject: Object },
  setup({ rule, wish, subject }) {
    /** @type {Draft} */
    const draft = reactive(rule ? ruleDraft(rule) : wishDraft(wish, subject))
    const options = useOptions(draft, !rule)
    const { whole, keep } = options
    const json = computed(() => ruleJson(whole.value, keep.value.isOn))

    const naming = useNaming({ noun: 'rule', entry: rule, suggestion: wish && freeTitle(wish.title, rules.data) })
    const store = useSaving(naming)
    const endsAtTime = () => whole.value.restore && draft.triggers[0].kind === 'moment'
    const needs = usePrerequisites(
      () => timesOf([...draft.triggers, ...draft.conditions, ...endsAtTime() ? [draft.until] : []]),
      () => draft.actions.some(action => action.kind === 'notify'))

    const close = () => location.replace('#/rules')
    async function save() {
      if (endsAtTime() && draft.triggers[0].at === draft.until.at) {
        throw fieldError('until.at', 'use another time than the first')
      }
      const { name, title } = await naming.claim()
      await needs.save()

      // With `keep`, several triggers are saved as one `any`.
      const rename = field => draft.triggers.length > 1 && keep.value.isOn ? field.replace(/^when\.any/, 'when') : field
      await store({ route: 'rules', name, wanted: { ...json.value, title }, previous: rule, rename })
      await rules.load()
      close()
    }

    return {
      ...options, draft, json, needs, save, close, actionDraft, conditionDraft,
      ACTIONS_MAX, CONDITIONS_MAX, DURATION_MAX, INTERVAL_DEFAULT, TRIGGERS_MAX,
      title: naming.title,
      hasPreview: computed(() =>
        [...draft.triggers, ...draft.conditions, ...draft.actions].every(it => isComplete(it, findPoint))),
      pathOf: (field, items, index) => items.length > 1 ? `${field}[${index}]` : field,
    }
  },
  template: `
    <save-form class="editor" :save="save" :cancel="close" label="Save rule">
      <fieldset-list v-slot="{ item, index }" :items="draft.triggers" noun="trigger" :legends="['When', 'Or when']"
        :create="conditionDraft" :min="1" :max="TRIGGERS_MAX">
        <condition-fields :clause="item" :path="pathOf('when', draft.triggers, index)" place="when" />
      </fieldset-list>
      <fieldset-list v-slot="{ item, index }" :items="draft.conditions" noun="condition"
        :legends="['Only if', 'And if']" :create="conditionDraft" :max="CONDITIONS_MAX">
        <condition-fields :clause="item" :path="'if[' + index + ']'" place="if" />
      </fieldset-list>
      <fieldset-list v-slot="{ item, index }" :items="draft.actions" noun="action" :legends="['Then', 'And']"
        :create="actionDraft" :min="1" :max="ACTIONS_MAX">
        <action-fields :clause="item" :path="pathOf('then', draft.actions, index)" />
      </fieldset-list>
      <ending-fields :draft="draft" :offers-restore="offersRestore" />
      <p v-if="draft.restore && !offersRestore" class="warning">With these choices the rule no longer switches back.</p>
      <prerequisite-fields :needs="needs" />
      <div class="card fields">
        <rule-sentence v-if="hasPreview" :rule="json" />
        <field v-if="keep.isOffered" path="keep">
          <label class="check">
            <input type="checkbox" name="keep" :checked="keep.isOn" @change="draft.keep = $event.target.checked">
            Keep trying until it is done
          </label>
          <small>Also acts if this is the case already, or when a device is back. A later change by hand stays.</small>
        </field>
        <p v-if="keep.isOn && !keep.isHarmless" class="warning">The device may act much later, without warning.</p>
        <duration-field v-if="offersInterval" :key="countsRepeats" path="min_interval"
          label="Shortest time between runs" :max="DURATION_MAX"
          hint="Triggers that come sooner are ignored. If this is empty, every one counts."
          :model-value="whole.interval ?? INTERVAL_DEFAULT" @update:model-value="draft.interval = $event" />
        <title-field v-model="title" is-free />
      </div>
    </save-form>`,
}
