// The view of a list of named settings, of which one at a time is edited in place.
import { computed, ref, watch } from './vendor/vue.js'
import { isManaged, request } from './api.js'
import { useCurrent } from './stored.js'
import { entryTitle } from './texts.js'
import { Confirm, Managed, Problem } from './widgets.js'

// The slots `form`, `entry` and `buttons` get an entry. The default slot explains an empty list.
// `path` is the list's route, if that is not the plural of `noun`. `opened` names an entry to edit at once.
export const Collection = {
  components: { Confirm, Managed, Problem },
  props: { title: String, noun: String, path: String, list: Object, opened: String },
  setup({ noun, path = `${noun}s`, list, opened }) {
    useCurrent(list)
    // `editing` is the name of an entry, '' for a new one, or null.
    const [editing, heading] = [ref(opened || null), ref()]
    // The entry may have been deleted elsewhere. Its form would never close, and hide all buttons.
    watch(() => list.data, entries => {
      if (editing.value && !entries?.some(entry => entry.name === editing.value)) editing.value = null
    })
    function close() {
      editing.value = null
      heading.value?.focus()
    }
    const remove = name => request('DELETE', `${path}/${name}`).then(list.load)
    const canEdit = computed(() => list.data && !isManaged.value)
    return { editing, heading, close, remove, canEdit, isManaged, entryTitle }
  },
  template: `
    <div class="narrow stack">
      <div class="heading">
        <h1 ref="heading" tabindex="-1">{{ title }}</h1>
        <button v-if="canEdit && editing === null" @click="editing = ''">Add {{ noun }}</button>
      </div>
      <managed v-if="isManaged" :subject="title.toLowerCase()" />
      <problem :text="list.failure" />
      <slot v-if="editing === ''" name="form" :close="close" />
      <p v-else-if="list.data?.length === 0" class="quiet">No {{ noun }}s yet. <slot v-if="canEdit" /></p>
      <template v-for="entry in list.data" :key="entry.name">
        <slot v-if="editing === entry.name" name="form" :entry="entry" :close="close" />
        <article v-else class="card entry-card" :data-name="entry.name">
          <h2><bdi>{{ entryTitle(entry) }}</bdi></h2>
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
