// The form of a guard.
import { computed, reactive, ref } from './vendor/vue.js'
import { APPLIANCES, applianceQuestion, appliancesFor } from './appliances.js'
import { ConditionFields, DURATION_MAX } from './clauses.js'
import { conditionDraft, conditionJson, firstValue, isComplete, timesOf } from './drafts.js'
import { DurationField, Field, FieldsetList, SaveForm, TitleField, freeTitle, shortName } from './forms.js'
import { findPoint, thingOf } from './house.js'
import { useNaming } from './naming.js'
import { PointPicker, ValueField, pickPoint } from './pickers.js'
import { PrerequisiteFields, usePrerequisites } from './prerequisites.js'
import { useSaving } from './saving.js'
import { GuardSentence } from './sentence.js'
import { guards } from './stored.js'
import { safeValueText } from './texts.js'
import { canConfirm } from './traits.js'

/** @typedef {import('./traits.js').Point} Point */

const CONDITIONS_MAX = 20

/** The safe value is the draft's `value`, as in other clauses. @param {Record<string, any>} guard The API's JSON. */
const guardDraft = ({ device = '', point = '', safe, while: conditions = [], longest = 0, shortest_pause = 0 }) =>
  ({ device, point, value: safe, conditions: conditions.map(conditionDraft), longest, pause: shortest_pause })

/** @param {ReturnType<typeof guardDraft>} draft */
const guardJson = ({ device, point, value, conditions, longest, pause }) => ({
  device,
  point,
  safe: value,
  ...(conditions.length && { while: conditions.map(conditionJson) }),
  ...(longest && { longest }),
  ...(pause && { shortest_pause: pause }),
})

/** @param {Point} point */
function offValue(point) {
  if (point.type === 'bool') return false
  if (point.type === 'number') return point.min ?? 0
  return point.options?.find(option => option === 'off' || option === 'close') ?? firstValue(point)
}

// Edits `guard`, or makes a new one, which may begin with a `point` and its `appliance`. The place and the virtual
// points must be loaded.
export const GuardForm = {
  components: {
    ConditionFields, DurationField, Field, FieldsetList, GuardSentence, PointPicker, PrerequisiteFields, SaveForm,
    TitleField, ValueField,
  },
  props: { guard: Object, point: Object, appliance: String, close: Function },
  /** @param {{ guard?: any, point?: Point, appliance?: string, close: () => void }} props */
  setup({ guard, point: firstPoint, appliance: firstAppliance, close }) {
    const draft = reactive(guardDraft(guard ?? {}))
    const point = computed(() => findPoint(draft.device, draft.point))
    const appliances = computed(() => point.value ? appliancesFor(point.value) : [])
    const appliance = ref('')
    const naming = useNaming({ noun: 'guard', entry: guard })
    const store = useSaving(naming)
    const needs = usePrerequisites(() => timesOf(draft.conditions))

    // The title follows the proposals until the owner writes one.
    let proposedTitle = ''
    function proposeTitle() {
      if (naming.title.value !== proposedTitle) return
      const { purpose } = APPLIANCES.get(appliance.value || 'other')
      proposedTitle = freeTitle(`${shortName(thingOf(draft.device).name)} ${purpose}`, guards.data)
      naming.title.value = proposedTitle
    }

    /** @param {string} id */
    function propose(id) {
      const proposal = APPLIANCES.get(id).guard(point.value)
      const ids = { device: draft.device, point: draft.point }
      Object.assign(draft, guardDraft({ ...ids, safe: offValue(point.value), ...proposal }))
      appliance.value = id
      proposeTitle()
    }

    /** @param {Point} chosen */
    function pick(chosen) {
      if (chosen.type !== 'bool' || typeof draft.value !== 'boolean') draft.value = offValue(chosen)
      pickPoint(draft, chosen)
      if (!appliances.value.some(([id]) => id === appliance.value)) appliance.value = ''
      if (!guard) proposeTitle()
    }

    if (firstPoint) pick(firstPoint)
    if (appliances.value.some(([id]) => id === firstAppliance)) propose(firstAppliance)

    const json = computed(() => guardJson(draft))
    const canHold = computed(() => draft.conditions.length > 0 || draft.longest > 0 || draft.pause > 0)
    const rename = field => field.replace(/^(device|point)$/, 'guard.$1')
    async function save() {
      if (!canHold.value) throw new Error('This guard would never act. Add a condition, or give a longest time.')
      const { name, title } = await naming.claim()
      await needs.save()
      await store({ route: 'guards', name, wanted: { title, ...json.value }, previous: guard, rename })
      await guards.load()
      close()
    }

    return {
      draft, json, needs, chosen: point, answer: appliance, appliances, applianceQuestion, pick, propose, save,
      CONDITIONS_MAX, DURATION_MAX,
      title: naming.title,
      safeText: computed(() => safeValueText(point.value, draft.value)),
      hasPreview: computed(() => canHold.value && draft.conditions.every(it => isComplete(it, findPoint))),
      newCondition: () => conditionDraft({ alarm: 'smoke' }),
      accepts: it => it.writable && (canConfirm(it) || it.component === 'cover'),
      prefers: it => ['switch', 'valve'].includes(it.component) && !it.category,
    }
  },
  template: `
    <save-form class="editor" :save="save" :cancel="close" label="Save guard">
      <fieldset>
        <legend>{{ guard ? 'Guard' : 'New guard' }}</legend>
        <point-picker :clause="draft" path="guard" :accepts="accepts" :prefers="prefers" @pick="pick" />
        <field v-if="!guard && appliances.length > 1" path="appliance" :label="applianceQuestion(chosen)">
          <select name="appliance" :value="answer" @change="propose($event.target.value)">
            <option value="" disabled>Choose…</option>
            <option v-for="[id, { title }] in appliances" :value="id">{{ title }}</option>
          </select>
        </field>
        <value-field :clause="draft" path="safe" label="Safe value" is-bounded />
      </fieldset>
      <template v-if="draft.device">
        <fieldset-list v-slot="{ item, index }" :items="draft.conditions" noun="condition"
          :legends="['Keep it “' + safeText + '” while', 'Or while']" :create="newCondition" :max="CONDITIONS_MAX">
          <condition-fields :clause="item" :path="'while[' + index + ']'" place="guard" />
        </fieldset-list>
        <fieldset :key="answer">
          <legend>Time limits</legend>
          <duration-field v-model="draft.longest" path="longest" label="Longest time (optional)" :max="DURATION_MAX"
            :hint="'After this long it returns to “' + safeText + '”.'" />
          <duration-field v-model="draft.pause" path="shortest_pause" label="Shortest pause (optional)"
            :max="DURATION_MAX" :hint="'Each time, it then stays “' + safeText + '” for this long.'" />
        </fieldset>
        <prerequisite-fields :needs="needs" />
        <div class="card fields">
          <guard-sentence v-if="hasPreview" :guard="json" />
          <small>A guard ranks above rules, scenes and people. Only an owner can lift it for a while.</small>
          <title-field v-model="title" is-free />
        </div>
      </template>
    </save-form>`,
}
