// Asks within a form for the home's place or its first channel, if the form needs one and the home has none.
import { computed, reactive } from './vendor/vue.js'
import { ChannelFields, addChannel, channelDraft } from './channels.js'
import { isSolar } from './drafts.js'
import { PlaceFields, usePlaceDraft } from './place.js'
import { channels, place } from './stored.js'

/**
 * The place must be loaded, and for a form that sends messages the channels too.
 * @param {() => string[]} times Returns the times of day in the form.
 * @param {() => boolean} sendsMessage
 */
export function usePrerequisites(times, sendsMessage = () => false) {
  const newPlace = usePlaceDraft()
  const newChannel = reactive(channelDraft())
  const lacksSun = computed(() => times().some(isSolar) && place.data.latitude === undefined)
  const lacksPlace = computed(() => lacksSun.value || (times().length > 0 && !place.data.zone))
  const lacksChannel = computed(() => sendsMessage() && !channels.data.length)

  async function save() {
    if (lacksPlace.value) await newPlace.save()
    if (lacksChannel.value) await addChannel(newChannel.kind === 'ntfy' ? 'phone' : 'webhook', newChannel)
  }
  return reactive({ newPlace: newPlace.draft, newChannel, lacksSun, lacksPlace, lacksChannel, save })
}

export const PrerequisiteFields = {
  components: { ChannelFields, PlaceFields },
  props: { needs: Object },
  template: `
    <fieldset v-if="needs.lacksPlace">
      <legend>Where is your home?</legend><place-fields :draft="needs.newPlace" :has-sun="needs.lacksSun" needs-sun />
    </fieldset>
    <fieldset v-if="needs.lacksChannel">
      <legend>Where should messages go?</legend><channel-fields :draft="needs.newChannel" />
    </fieldset>`,
}
