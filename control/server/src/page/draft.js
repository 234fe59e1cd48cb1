// A *draft* is what a form holds while it edits something that the server has saved. Every such form uses one.
//
// An untouched draft follows the server. An edited one stays as it is, and what somebody else saves meanwhile is a
// *conflict*: the form shows it, and saves nothing until its user has decided.
import { computed, reactive, shallowRef, watch } from './vendor/vue.js'
import { live } from './api.js'
import { isSame, merge, theirChanges } from './json.js'
import { clean } from './terminal.js'

/**
 * Returns a draft, whose `form` is undefined until the first reading. `saved` is the reading on which it is based.
 * @param {() => Promise<any>} read Returns what is saved now.
 * @param {(saved: any) => object} toForm Returns the fields for that, and shares no edited object with it.
 * @param {(event: any) => boolean} concerns Tells which events may change it.
 */
export function useDraft(read, toForm, concerns) {
  const latest = shallowRef()
  const { problem } = live(async () => { latest.value = await read() }, concerns)

  const draft = reactive({
    form: undefined,
    saved: undefined,
    problem,
    isEdited: computed(() => Boolean(draft.form) && !isSame(draft.form, toForm(draft.saved))),
    conflicts: computed(() => draft.form ? theirChanges(toForm(draft.saved), draft.form, toForm(latest.value)) : []),

    discardChanges() {
      Object.assign(draft, { form: toForm(latest.value), saved: latest.value })
    },
    keepChanges() {
      Object.assign(draft, { form: merge(toForm(draft.saved), draft.form, toForm(latest.value)), saved: latest.value })
    },
    /** Must precede a save, because the event of another change may still be on its way. */
    async refuseConflicts() {
      latest.value = await read()
      // The error needs no text, since `DraftConflicts` has it.
      if (draft.conflicts.length) throw new Error()
    },
  })

  watch(latest, saved => {
    const theirs = toForm(saved)
    if (draft.form && [draft.form, toForm(draft.saved)].some(form => isSame(form, theirs))) draft.saved = saved
    else if (!draft.isEdited) draft.discardChanges()
  }, { flush: 'sync' })
  return draft
}

/** Describes the new value of a field. Lists of tables, such as stages, are too long for that. */
function describe(value) {
  if (value === undefined) return 'removed'
  if (typeof value === 'boolean') return value ? 'yes' : 'no'
  const parts = [value].flat()
  return parts.some(part => part instanceof Object) ? 'changed' : clean(parts.join(', ')) || 'empty'
}

export const DraftConflicts = {
  props: { draft: Object },
  setup: () => ({ describe, inWords: name => name.replace(/(?<=[a-z])[A-Z]/g, letter => ` ${letter.toLowerCase()}`) }),
  template: `
    <p v-if="draft.problem" class="problem" role="alert">{{ draft.problem }}</p>
    <div v-if="draft.conflicts.length" class="notice conflict" role="alert">
      <b>Somebody has changed this meanwhile.</b> Nothing is saved until you decide.
      <ul>
        <li v-for="{ name, value, isContested } in draft.conflicts">
          {{ inWords(name) }}: <b>{{ describe(value) }}</b>{{ isContested ? ' (you have changed it too)' : '' }}</li>
      </ul>
      <p class="line">
        <button type="button" class="second" @click="draft.keepChanges">Keep my changes</button>
        <button type="button" class="second" @click="draft.discardChanges">Discard my changes</button>
      </p>
    </div>`,
}
