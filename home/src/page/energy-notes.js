// The questions and warnings that the page of energy shows until its figures can be trusted.
import { computed } from './vendor/vue.js'
import { useTask } from './api.js'
import { canCorrect } from './corrections.js'
import { rowsOf, saveSetup } from './energy-form.js'
import { pointTitle } from './house.js'
import { browserZone, usePlaceDraft } from './place.js'
import { place } from './stored.js'
import { Problem } from './widgets.js'

// Meters differ by a few percent, and report at different moments.
const EXCESS_SHARE_MAX = 0.05
const EXCESS_KWH_MAX = 0.5

const QUESTIONS = {
  import: 'measures what comes from the grid',
  export: 'measures what goes into the grid',
  solar: 'measures solar energy',
}

/** On this page, the name “Energy” says nothing. @param {{ device: string, point: string }} meter */
export const meterTitle = ({ device, point }) => pointTitle(device, point).replace(/ \(Energy\)$/, '')

/** Returns why the figures of a house do not add up, or an empty text. @param {any} house */
function doubtOf({ missing, total: { use, consumers } }) {
  if (missing === 'solar') {
    return 'What the house has used is unknown: it feeds energy into the grid that no meter for solar energy explains.'
  }
  if (use !== null && consumers > use * (1 + EXCESS_SHARE_MAX) + EXCESS_KWH_MAX) {
    return 'The consumers have used more than the whole house. A meter may have the wrong role, or contain another one.'
  }
  return ''
}

export const EnergyNotes = {
  components: { Problem },
  // `house` is a response of /api/energy.
  props: { house: Object },
  emits: ['edit', 'saved'],
  setup(props, { emit }) {
    const task = useTask()
    const accept = () => task.act(async () => {
      await saveSetup(props.house, rowsOf(props.house))
      emit('saved')
    })
    const useBrowserZone = () => task.act(() => usePlaceDraft().save())

    const waiting = computed(() => props.house.meters.filter(meter => meter.suggested))
    const doubt = computed(() => doubtOf(props.house))
    const lacksZone = computed(() => !place.data?.zone && browserZone !== 'UTC')
    const helpers = { QUESTIONS, browserZone, canCorrect, meterTitle }
    return { ...task, ...helpers, accept, useBrowserZone, waiting, doubt, lacksZone }
  },
  template: `
    <section v-if="waiting.length" class="card needs-role">
      <h2>{{ canCorrect ? 'Is this right?' : 'Left out until the owner confirms' }}</h2>
      <p v-for="meter in waiting"><bdi>{{ meterTitle(meter) }}</bdi> {{ QUESTIONS[meter.suggested] }}.</p>
      <div v-if="canCorrect" class="buttons">
        <button :disabled="isBusy" @click="accept">Yes</button>
        <button class="second" @click="$emit('edit')">Change</button>
      </div>
    </section>
    <div v-if="doubt" class="card doubt">
      <div class="item">
        <p>{{ doubt }}</p>
        <button v-if="canCorrect" class="second" @click="$emit('edit')">Check the roles</button>
      </div>
    </div>
    <div v-if="lacksZone" class="card no-zone">
      <div class="item">
        <p>The home has no time zone, so its days begin at midnight UTC.</p>
        <button v-if="canCorrect" class="second" :disabled="isBusy" @click="useBrowserZone">
          Use {{ browserZone }}
        </button>
      </div>
    </div>
    <problem :text="failure" />`,
}
