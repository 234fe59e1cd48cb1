// A stage of a job: its action and options, and the groups of its hosts.
import { computed, reactive } from './vendor/vue.js'
import { HostGroup } from './result.js'
import { TaskLog } from './log.js'
import { clean } from './terminal.js'
import { counted, deed, size, taskWord } from './texts.js'

// Groups of each outcome that a click adds.
const MORE = 100

export function plan({ parallel, tolerate, timeout }) {
  return [parallel && `${parallel} at once`, tolerate && `${tolerate} may fail`, `at most ${timeout} each`]
    .filter(Boolean).join(', ')
}

// Returns the options that are set, as pairs of name and value.
function settings({ action: { exec, file }, options }) {
  return Object.entries({
    user: options.user,
    directory: options.cwd,
    variables: options.env_names?.filter(name => !name.startsWith('HEARSAY_MASK_')).join(', '),
    secrets: Object.entries(options.secrets ?? {}).map(([variable, name]) => `${variable} from ${name}`).join(', '),
    'variables from': exec?.env_file,
    input: options.stdin_bytes !== undefined && size(options.stdin_bytes),
    script: options.script === undefined && options.script_bytes !== undefined && size(options.script_bytes),
    owner: options.owner,
    mode: file?.mode,
    check: file?.check,
  }).filter(([, value]) => value)
}

export const StageSettings = {
  props: { row: Object },
  setup: () => ({ clean, settings, size }),
  template: `
    <p v-if="settings(row).length" class="line settings">
      <span v-for="[name, value] in settings(row)" class="label">{{ name }} <code>{{ clean(value) }}</code></span>
    </p>
    <details v-if="row.options.script !== undefined">
      <summary>Script, {{ size(row.options.script_bytes) }}</summary>
      <pre tabindex="0">{{ clean(row.options.script) }}</pre>
    </details>`,
}

export const JobStage = {
  components: { HostGroup, StageSettings, TaskLog },
  props: {
    stage: Object,
    jobName: String,
    isNumbered: Boolean,
    // The job has only this task, so its log stands in place of a group.
    isSingle: Boolean,
    // The host whose log is open.
    host: String,
    // Part of the names of the hosts to show.
    search: String,
    // Groups of each outcome that are shown without a click.
    room: Number,
  },
  setup(props) {
    const { row, view } = props.stage
    const added = reactive({})
    const counts = computed(() => view.value.sections
      .map(({ state, count }) => `${count} ${state === 'SUCCESSFUL' ? 'succeeded' : taskWord(state)}`).join(', '))
    const sections = computed(() => view.value.sections.map(({ state, groups }) => {
      const fits = task => task.host.toLowerCase().includes(props.search.toLowerCase())
      const found = !props.search ? groups
        : groups.map(group => ({ ...group, tasks: group.tasks.filter(fits) })).filter(group => group.tasks.length)
      const room = props.room + (added[state] ?? 0)
      const left = found.slice(room).reduce((sum, group) => sum + group.tasks.length, 0)
      return { state, groups: found.slice(0, room), left }
    }))
    const opened = computed(() => {
      if (row.output_hidden) return undefined
      return props.isSingle ? view.value.tasks.values().next().value : view.value.tasks.get(props.host)
    })
    // The command of a step is internal.
    const action = row.step ?? deed(row.action)
    const more = state => { added[state] = (added[state] ?? 0) + MORE }
    return { row, counts, sections, opened, more, action, clean, counted, plan }
  },
  template: `
    <section :id="'stage-' + row.number" class="stage" tabindex="-1">
      <h2 v-if="isNumbered || row.name || action !== jobName">
        <span v-if="isNumbered" class="quiet">{{ row.number }}</span>
        <span v-if="row.name">{{ clean(row.name) }}</span>
        <span v-if="row.step">{{ clean(action) }}</span>
        <code v-else>{{ clean(action) }}</code>
      </h2>
      <p class="quiet">{{ counts }}; {{ plan(row) }}</p>
      <stage-settings :row="row"></stage-settings>
      <p v-if="row.action.file?.dry_run" class="warning">
        Dry run: this stage changes no file.
        <template v-if="row.output_hidden">
          Its output shows the content of files, so only operators can read it.</template>
      </p>
      <task-log v-if="opened" :key="opened.host" :task="opened" :back="isSingle ? undefined : '#/jobs/' + row.job">
      </task-log>
      <template v-if="!(isSingle && opened)">
        <template v-for="{ state, groups, left } in sections" :key="state">
          <host-group v-for="group in groups" :key="group.key" :group="group"></host-group>
          <p v-if="left" :class="['group', 'rest', state]">
            <button class="link" @click="more(state)">Show more results ({{ counted(left, 'host') }})</button>
          </p>
        </template>
        <p v-if="sections.every(section => !section.groups.length)" class="quiet">No host matches.</p>
      </template>
    </section>`,
}
