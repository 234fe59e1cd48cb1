// The first step of a starting point that needs a virtual point, such as a mode: take one that exists, or make one.
import { computed } from './vendor/vue.js'
import { freeTitle } from './forms.js'
import { RUNNING_SUFFIX } from './recipes.js'
import { virtuals } from './stored.js'
import { entryTitle } from './texts.js'
import { kindOf } from './virtual-drafts.js'
import { VirtualForm } from './virtual-form.js'

export const SubjectChoice = {
  components: { VirtualForm },
  props: { wish: Object },
  /** @param {{ wish: import('./wishes.js').Wish }} props */
  setup({ wish: { id, subject } }) {
    const linkTo = name => `#/rules/new/${id}/${name}`
    // An appliance's switch belongs to its rules, and is no mode.
    const suits = entry => subject.kinds.includes(kindOf(entry)) && !entry.name.endsWith(RUNNING_SUFFIX)

    return {
      linkTo,
      entryTitle,
      existing: computed(() => virtuals.data.filter(suits)),
      preset: { ...subject, title: freeTitle(subject.title, virtuals.data) },
      proceed: name => location.replace(linkTo(name)),
      cancel: () => location.replace('#/rules'),
    }
  },
  template: `
    <p>{{ wish.subject.text }}</p>
    <div v-if="existing.length" class="cards wishes">
      <a v-for="entry in existing" class="card" :href="linkTo(entry.name)">
        <b>Use “<bdi>{{ entryTitle(entry) }}</bdi>”</b>
      </a>
    </div>
    <virtual-form :preset="preset" :done="proceed" :cancel="cancel" label="Create and continue" />`,
}
