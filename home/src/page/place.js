// The home's time zone and coordinates.
import { reactive, shallowRef, watchEffect } from './vendor/vue.js'
import { isManaged, useTask } from './api.js'
import { Field, SaveForm } from './forms.js'
import { useSaving } from './saving.js'
import { place, useCurrent } from './stored.js'
import { Managed, NumberInput, Problem } from './widgets.js'

export const browserZone = Intl.DateTimeFormat().resolvedOptions().timeZone

// The place must be loaded.
export function usePlaceDraft() {
  let previous = place.data
  const draft = reactive({ zone: browserZone, latitude: '', longitude: '', ...previous })
  const store = useSaving()

  async function save() {
    const wanted = Object.fromEntries(Object.entries(draft).filter(([, value]) => value !== ''))
    await store({ route: 'place', wanted, previous })
    await place.load()
    previous = place.failure ? wanted : place.data
    Object.assign(draft, { latitude: '', longitude: '' }, previous)
  }
  return { draft, save }
}

/** @returns {Promise<GeolocationPosition>} */
const position = () => new Promise((resolve, reject) => {
  const fail = () => reject(new Error('The browser gave no position. Enter the numbers from a map.'))
  navigator.geolocation.getCurrentPosition(resolve, fail, { timeout: 20_000 })
})

export const PlaceFields = {
  components: { Field, NumberInput, Problem },
  props: { draft: Object, hasSun: Boolean, needsSun: Boolean },
  setup(props) {
    const task = useTask()
    const locate = () => task.act(async () => {
      const { coords } = await position()
      // About a kilometre, which is exact enough for the sun.
      for (const field of ['latitude', 'longitude']) props.draft[field] = Number(coords[field].toFixed(2))
    })
    return { locate, browserZone, zones: Intl.supportedValuesOf('timeZone'), canLocate: isSecureContext, ...task }
  },
  template: `
    <field path="zone" label="Time zone" class="whole">
      <input v-model.trim="draft.zone" name="zone" list="zones" required autocomplete="off" spellcheck="false">
      <datalist id="zones"><option v-for="zone in zones" :value="zone"></option></datalist>
    </field>
    <button v-if="draft.zone !== browserZone" type="button" class="second whole" @click="draft.zone = browserZone">
      Use {{ browserZone }}
    </button>
    <template v-if="hasSun">
      <div class="pair whole">
        <field path="latitude" label="Latitude">
          <number-input v-model="draft.latitude" name="latitude" :required="needsSun" />
        </field>
        <field path="longitude" label="Longitude">
          <number-input v-model="draft.longitude" name="longitude" :required="needsSun" />
        </field>
      </div>
      <small class="whole">For sunrise and sunset. South and west are negative: New York is 40.7 and -74.</small>
      <button v-if="canLocate" type="button" class="second whole" :disabled="isBusy" @click="locate">
        Use my position
      </button>
      <problem :text="failure" />
    </template>`,
}

export const Place = {
  components: { Managed, PlaceFields, Problem, SaveForm },
  setup() {
    const form = shallowRef(null)
    useCurrent(place)
    watchEffect(() => { if (place.data && !place.isLoading) form.value ??= usePlaceDraft() })
    return { form, place, isManaged }
  },
  template: `
    <div class="narrow stack">
      <div class="heading"><h1>Place</h1></div>
      <managed v-if="isManaged" subject="the place" />
      <problem :text="place.failure" />
      <p v-if="isManaged" class="card">Time zone: {{ place.data?.zone ?? 'not set' }}</p>
      <save-form v-else-if="form" class="card" :save="form.save">
        <p>Schedules and the days of consumption follow the home's clock, wherever you are.</p>
        <p v-if="!place.data?.zone" class="warning">No place is saved yet.</p>
        <place-fields :draft="form.draft" has-sun />
      </save-form>
    </div>`,
}
