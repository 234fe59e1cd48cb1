// The form of a virtual point.
import { computed, reactive, watch } from './vendor/vue.js'
import { Field, FieldsetList, SaveForm, TitleField } from './forms.js'
import { useNaming } from './naming.js'
import { PointPicker, pickPoint } from './pickers.js'
import { useSaving } from './saving.js'
import { virtuals } from './stored.js'
import { canConfirm, virtualId } from './traits.js'
import { INPUTS_MAX, KINDS, inputDraft, letterOf, virtualDraft, virtualJson } from './virtual-drafts.js'
import { NumberInput } from './widgets.js'

/**
 * @typedef {import('./traits.js').Point} Point
 * @typedef {import('./virtual-drafts.js').VirtualDraft} VirtualDraft
 */

const GROUPS = [['Set by people and rules', false], ['Computed from other values', true]]

const NumberFields = {
  components: { Field, NumberInput },
  props: { draft: Object },
  setup: () => ({ LABELS: { min: 'Lowest', max: 'Highest', step: 'Step' } }),
  template: `
    <div class="pair whole">
      <field v-for="(label, name) in LABELS" :path="name" :label="label">
        <number-input v-model="draft[name]" :name="name" placeholder="Optional" />
      </field>
    </div>
    <field path="initial" label="At first">
      <number-input v-model="draft.initial" name="initial" placeholder="Optional" />
    </field>`,
}

const ModeFields = {
  components: { Field },
  props: { draft: Object },
  template: `
    <field path="options" class="whole" role="group" aria-label="Choices">
      <span>Choices</span>
      <div v-for="(_, index) in draft.options" class="choice">
        <input v-model.trim="draft.options[index]" :name="'options[' + index + ']'" required maxlength="255"
          :aria-label="'Choice ' + (index + 1)">
        <button v-if="draft.options.length > 2" type="button" class="plain" :aria-label="'Remove choice ' + (index + 1)"
          @click="draft.options.splice(index, 1)">Remove</button>
      </div>
    </field>
    <button type="button" class="plain add whole" @click="draft.options.push('')">Add choice</button>`,
}

const FormulaFields = {
  components: { Field },
  props: { draft: Object },
  template: `
    <field path="template" label="Formula" class="whole"
      hint="Call the inputs a, b, c and so on. Examples: (a + b) / 2, or a > 25 and not b.">
      <textarea v-model.trim="draft.formula" name="template" rows="2" required autocapitalize="off"
        spellcheck="false"></textarea>
    </field>
    <field path="type" label="The result is">
      <select v-model="draft.type" name="type">
        <option value="number">A number</option><option value="bool">Yes or no</option>
        <option value="text">A text</option>
      </select>
    </field>`,
}

const InputFields = {
  components: { FieldsetList, PointPicker },
  props: { draft: Object, own: String, legends: Array, prefers: Function },
  /** @param {{ draft: VirtualDraft, own?: string, legends?: string[] }} props `own` is the edited point's device. */
  setup(props) {
    const kind = computed(() => KINDS.get(props.draft.kind))
    const headings = computed(() => props.legends ?? kind.value.legends ??
      (props.draft.kind === 'formula' ? props.draft.inputs.map((_, at) => `Input ${letterOf(at)}`) : ['Of', 'And']))

    return {
      kind,
      headings,
      pickPoint,
      inputDraft,
      INPUTS_MAX,
      accepts: point => point.device !== props.own && canConfirm(point) && kind.value.accepts(point),
    }
  },
  template: `
    <fieldset-list v-slot="{ item, index }" :key="draft.kind" :items="draft.inputs" noun="input" :legends="headings"
      :create="inputDraft" :min="kind.legends?.length ?? 1" :max="kind.legends?.length ?? INPUTS_MAX">
      <point-picker :clause="item" :path="'inputs[' + index + ']'" :accepts="accepts" :prefers="prefers"
        @pick="pickPoint(item, $event)" />
    </fieldset-list>`,
}

/**
 * The presets of the form, when a starting point for rules needs a new virtual point.
 * @typedef {{ title: string, kinds: string[], legends?: string[], prefers?: (point: Point) => boolean }} Preset
 */

// Edits `entry`, or makes a new point. `done` gets the name of the saved point.
export const VirtualForm = {
  components: { Field, FormulaFields, InputFields, ModeFields, NumberFields, SaveForm, TitleField },
  props: { entry: Object, preset: Object, done: Function, cancel: Function, label: String },
  /** @param {{ entry?: any, preset?: Preset, done: (name: string) => void }} props */
  setup({ entry, preset, done }) {
    const draft = reactive(virtualDraft(entry, preset?.kinds[0]))
    const naming = useNaming({ noun: 'virtual point', path: 'virtual', entry, suggestion: preset?.title })
    const store = useSaving(naming)
    const kind = computed(() => KINDS.get(draft.kind))

    const offered = [...KINDS].filter(([id]) => preset?.kinds.includes(id) ?? true)
    const groups = GROUPS
      .map(([label, isComputed]) => ({ label, kinds: offered.filter(([, it]) => Boolean(it.accepts) === isComputed) }))
      .filter(group => group.kinds.length)

    // A kind with legends takes exactly that many inputs.
    watch(kind, ({ legends }) => {
      if (legends) draft.inputs = legends.map((_, index) => draft.inputs[index] ?? inputDraft())
    })

    async function save() {
      const { name, title } = await naming.claim()
      await store({ route: 'virtual', name, wanted: { title, ...virtualJson(draft, entry) }, previous: entry })
      await virtuals.load()
      done(name)
    }

    return {
      draft, kind, groups, save,
      title: naming.title,
      own: entry && virtualId(entry.name).device,
      offersKinds: offered.length > 1,
      hasUnit: computed(() => draft.kind === 'number' || (draft.kind === 'formula' && draft.type === 'number')),
    }
  },
  template: `
    <save-form class="editor" :save="save" :cancel="cancel" :label="label ?? 'Save'">
      <fieldset>
        <legend>{{ entry ? 'Virtual point' : 'New virtual point' }}</legend>
        <title-field v-model="title" is-free />
        <field v-if="offersKinds" path="compute" label="Kind" :hint="kind.hint">
          <select v-model="draft.kind" name="kind">
            <optgroup v-for="{ label, kinds } in groups" :label="label">
              <option v-for="[id, it] in kinds" :value="id">{{ it.title }}</option>
            </optgroup>
          </select>
        </field>
        <number-fields v-if="draft.kind === 'number'" :draft="draft" />
        <mode-fields v-else-if="draft.kind === 'mode'" :draft="draft" />
        <formula-fields v-else-if="draft.kind === 'formula'" :draft="draft" />
        <field v-if="hasUnit" path="unit" label="Unit">
          <input v-model.trim="draft.unit" name="unit" maxlength="255" autocapitalize="off" placeholder="Optional">
        </field>
      </fieldset>
      <input-fields v-if="kind.accepts" :draft="draft" :own="own" :legends="preset?.legends"
        :prefers="preset?.prefers" />
    </save-form>`,
}
