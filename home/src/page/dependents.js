// Names what needs a device, before the device is deleted.
import { computed } from './vendor/vue.js'
import { pointsOf } from './house.js'
import { guards, rules, scenes, virtuals } from './stored.js'
import { entryTitle } from './texts.js'
import { Problem } from './widgets.js'

const LISTS = Object.entries({ Guard: guards, Rule: rules, Scene: scenes, 'Virtual point': virtuals })

/** Tells whether JSON has an object that passes a test, at any depth. @param {any} json @param {Function} test */
const contains = (json, test) =>
  typeof json === 'object' && json !== null && (test(json) || Object.values(json).some(part => contains(part, test)))

export const Dependents = {
  components: { Problem },
  props: { thing: Object },
  /** @param {{ thing: import('./house.js').Thing }} props */
  setup({ thing }) {
    for (const [, list] of LISTS) list.load()

    const isOwn = part => thing.members.some(member => member.id === part.device) ||
      (part.alarm && pointsOf(thing).some(point => point.alarm === part.alarm))
    const isNeed = part => isOwn(part) ||
      (part.scene && contains(scenes.data?.find(scene => scene.name === part.scene), isOwn))
    const namesIn = ([noun, list]) => (list.data ?? []).filter(entry => contains(entry, isNeed))
      .map(entry => `${entry.thermostat ? 'Thermostat' : noun} “${entryTitle(entry)}”`)

    return {
      names: computed(() => new Set(LISTS.flatMap(namesIn))),
      isLoading: computed(() => LISTS.some(([, list]) => list.isLoading)),
      failure: computed(() => LISTS.map(([, list]) => list.failure).find(Boolean)),
    }
  },
  template: `
    <div v-if="names.size" class="warning dependents" role="status">
      These need it:
      <ul><li v-for="name in names"><bdi>{{ name }}</bdi></li></ul>
    </div>
    <p v-else-if="isLoading" class="quiet">Checking what needs it…</p>
    <problem :text="failure && 'What else needs it is unknown. ' + failure" />`,
}
