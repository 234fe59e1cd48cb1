// The view of a list of named settings, of which one at a time is edited in place.
import { computed, ref, shallowRef, watch } from './vendor/vue.js'
import { canChangeGuards, canChangeSettings, session } from './api.js'
import { removeEntry } from './saving.js'
import { useCurrent } from './stored.js'
import { entryTitle } from './texts.js'
import { Confirm, Managed, Problem } from './widgets.js'

// The slots `form`, `tag`, `entry` and `buttons` get an entry. `top` stands above the list, unless a form is open. The
// default slot explains an empty list. `path` is the list's route, if that is not the plural of `noun`.
// The `words` after the view's `address` open a form at once: new, or edit/NAME. `filter` chooses a part of the list.
// `isGuard` marks a list of guards or thermostats.
export const Collection = {
  components: { Confirm, Managed, Problem },
  props: {
    title: String, noun: String, path: String, list: Object, address: String, words: Array, filter: Function,
    isGuard: Boolean,
  },
  setup({ noun, path = `${noun}s`, list, address, words: [verb, name] = [], filter = () => true, isGuard }) {
    // `editing` is the name of an entry, '' for a new one, or null.
    const [editing, heading] = [ref(null), ref()]
    // A form that opens with an outdated entry would end in a conflict.
    const isOpening = ref(Boolean(verb))
    useCurrent(list).then(() => {
      isOpening.value = false
      if (!verb || !canEdit.value) return
      if (verb === 'new' || entries.value.some(entry => entry.name === name)) editing.value = verb === 'new' ? '' : name
    })
    const entries = computed(() => isOpening.value ? undefined : list.data?.filter(filter))
    // The entry may have been deleted elsewhere. Its form stays, and says so when it is saved.
    const edited = shallowRef(null)
    watch(editing, name => { edited.value = entries.value?.find(entry => entry.name === name) }, { flush: 'sync' })
    const shown = computed(() => {
      // A form that an address has opened stands alone, so that it is in sight.
      const others = verb && editing.value !== null ? [] : entries.value
      const isMissing = edited.value && !others?.some(entry => entry.name === editing.value)
      return isMissing ? [edited.value, ...others ?? []] : others
    })

    function close() {
      if (verb) return location.replace(address)
      editing.value = null
      heading.value?.focus()
    }
    const remove = name => removeEntry(`${path}/${encodeURIComponent(name)}`).then(list.load)
    const mayChange = isGuard ? canChangeGuards : canChangeSettings
    const canEdit = computed(() => list.data && mayChange.value)
    return { editing, heading, shown, close, remove, canEdit, mayChange, entryTitle, session }
  },
  template: `
    <div class="narrow stack">
      <div class="heading">
        <h1 ref="heading" tabindex="-1">{{ title }}</h1>
        <button v-if="canEdit && editing === null" @click="editing = ''">Add {{ noun }}</button>
      </div>
      <managed v-if="!mayChange && session.role === 'owner'" :subject="noun + 's'" />
      <problem :text="list.failure" />
      <slot v-if="editing === null && shown" name="top" />
      <slot v-if="editing === ''" name="form" :close="close" />
      <p v-else-if="shown?.length === 0" class="quiet">No {{ noun }}s yet. <slot v-if="canEdit" /></p>
      <template v-for="entry in shown" :key="entry.name">
        <slot v-if="editing === entry.name" name="form" :entry="entry" :close="close" />
        <article v-else class="card entry-card" :data-name="entry.name">
          <div class="heading"><h2><bdi>{{ entryTitle(entry) }}</bdi></h2><slot name="tag" :entry="entry" /></div>
          <slot name="entry" :entry="entry" />
          <div class="buttons">
            <slot name="buttons" :entry="entry" />
            <template v-if="canEdit && editing === null">
              <button class="second" :aria-label="'Edit ' + entryTitle(entry)"
                @click="editing = entry.name">Edit</button>
              <confirm label="Delete" :subject="entryTitle(entry)" :question="'Delete this ' + noun + '?'"
                :action="() => remove(entry.name)" />
            </template>
          </div>
        </article>
      </template>
    </div>`,
}
