// A group of hosts with its result and an excerpt of its output.
import { computed, ref } from './vendor/vue.js'
import { clean } from './terminal.js'
import { counted, isOpen, size, taskWord } from './texts.js'

// Most hosts of a folded list.
const FOLDED = 12

const logLink = ({ job, stage, host }) => `#/jobs/${job}/${stage}/${encodeURIComponent(host)}`

// Explains why a group shows no output, or not all of it.
function explain({ kind, hasText, output, tasks: [task] }, isCut) {
  if (kind === 'loading') return 'Loading the output.'
  if (kind === 'none' && task.started_at !== null) return isOpen(task) ? 'No output yet.' : 'No output.'
  if (kind === 'partial') return hasText ? 'The output may be incomplete.' : 'No output has reached the server.'
  if (kind === 'long' && isOpen(task)) return `The beginning of more than ${size(output.length)}.`
  if (kind === 'long') return `The beginning of ${size(Math.max(task.log_bytes, output.length))}, too long to compare.`
  if (isCut) return kind === 'live' ? `The end of ${size(output.length)} so far.` : `Part of ${size(output.length)}.`
}

export const HostGroup = {
  props: { group: Object },
  setup(props) {
    const isFolded = ref(true)
    const shown = computed(() => isFolded.value ? props.group.tasks.slice(0, FOLDED) : props.group.tasks)
    const excerpt = computed(() => {
      const { hasText, kind, output } = props.group
      return hasText ? output.excerpt({ whole: 'whole', live: 'end', partial: 'end' }[kind] ?? 'beginning') : {}
    })
    const note = computed(() => explain(props.group, excerpt.value.isCut))
    return { isFolded, shown, excerpt, note, clean, counted, logLink, taskWord }
  },
  template: `
    <div :class="['group', group.state]">
      <p class="line">
        <span :class="['state', group.state]">{{ taskWord(group.state) }}</span>
        <b v-if="group.tasks.length > 1">
          {{ counted(group.tasks.length, 'host') }}{{ group.kind === 'whole' ? ', same output' : '' }}</b>
        <span class="names">
          <template v-for="task in shown" :key="task.host">
            <span v-if="group.kind === 'hidden'">{{ task.host }}</span>
            <a v-else :href="logLink(task)" title="Show the full log">{{ task.host }}</a>{{ ' ' }}
          </template>
          <button v-if="group.tasks.length > ${FOLDED}" class="link" :aria-expanded="!isFolded"
            @click="isFolded = !isFolded">
            {{ isFolded ? 'and ' + (group.tasks.length - ${FOLDED}) + ' more' : 'fewer' }}</button>
        </span>
        <span v-if="group.reason && group.reason !== taskWord(group.state)" class="cause">
          {{ clean(group.reason) }}</span>
      </p>
      <pre v-if="group.hasText"><span v-if="excerpt.before !== undefined">{{ excerpt.before }}</span><span
        v-if="excerpt.isCut" class="cut" role="separator" aria-label="Lines left out"></span><span
        v-if="excerpt.after !== undefined">{{ excerpt.after }}</span></pre>
      <p v-if="note" class="quiet note">
        {{ note }} <a v-if="group.hasText" :href="logLink(group.tasks[0])">Show the full log</a>
      </p>
    </div>`,
}
