// The owner's button that puts a device at the top of the overview, for the whole household.
import { computed } from './vendor/vue.js'
import { canChangeSettings, request, useTask } from './api.js'
import { takeSettings } from './house.js'
import { Icon } from './icons.js'
import { hasAddress } from './tuning.js'
import { Problem } from './widgets.js'

export const FavouriteButton = {
  components: { Icon, Problem },
  props: { thing: Object },
  /** @param {{ thing: import('./house.js').Thing }} props */
  setup(props) {
    const task = useTask()
    const isOffered = computed(() => canChangeSettings.value && props.thing.members.every(it => hasAddress(it.id)))

    const toggle = () => task.act(async () => {
      const favourite = !props.thing.isFavourite
      for (const { id } of props.thing.members) {
        takeSettings(await request('PATCH', `devices/${encodeURIComponent(id)}`, { favourite }))
      }
    })
    return { isOffered, toggle, ...task }
  },
  template: `
    <div v-if="isOffered" class="favourite">
      <button class="plain" :aria-pressed="thing.isFavourite" :aria-busy="isBusy" @click="toggle">
        <icon name="star" />Favourite
      </button>
      <problem :text="failure" />
    </div>`,
}
