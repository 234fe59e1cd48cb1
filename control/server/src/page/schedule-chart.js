// The past runs of a schedule, as a chart of their durations and as a table. A result has a sign and a word besides its
// colour, and the bar of a run that did not succeed is hatched.
import { computed, ref } from './vendor/vue.js'
import { now } from './api.js'
import { UpdateState, describeState } from './rollout.js'
import { runLink, runTitle } from './schedule-parts.js'
import { clean } from './terminal.js'
import { ago, moment, span } from './texts.js'

/** The most runs that are shown. Their bars still fit a phone. */
export const RUNS_MAX = 20

/** The rows of the table before a click. */
const FIRST_ROWS = 5

/**
 * @typedef {{ job: number, state: string, started_at: number, ended_at: ?number, started_by: string,
 *   detail: string }} Run
 */

/**
 * Returns the milliseconds that a run took, or has taken so far.
 * @param {Run} run
 */
const durationOf = ({ started_at, ended_at }) => Math.max(0, (ended_at ?? now.value) - started_at)

/**
 * Short runs get a decimal, because bars of different heights would otherwise all say "0 s".
 * @param {number} milliseconds
 */
const durationText = milliseconds =>
  milliseconds < 10_000 ? `${(milliseconds / 1000).toFixed(1)} s` : span(milliseconds / 1000)

export const PastRuns = {
  components: { UpdateState },
  props: { schedule: Object, runs: Array, mayOpenRuns: Boolean },
  setup(props) {
    const longest = computed(() => Math.max(1, ...props.runs.map(durationOf)))

    const rows = computed(() => props.runs.map(run => {
      const { word, tone } = describeState(run.state)
      const title = runTitle(props.schedule, run.job)
      const took = durationText(durationOf(run))
      const time = `${moment(run.started_at)} UTC`
      return {
        ...run, word, tone, title, took, time,
        // The row has the run's number already.
        detail: run.detail.replace(/^started \w+ \d+,? ?/, ''),
        link: props.mayOpenRuns ? runLink(props.schedule, run.job) : null,
        label: [title, word, took, time].join(', '),
        height: `${100 * durationOf(run) / longest.value}%`,
      }
    }))

    const summary = computed(() => {
      const counts = new Map()
      for (const { word } of rows.value) counts.set(word, (counts.get(word) ?? 0) + 1)
      return [...counts].map(([word, count]) => `${count} ${word}`).join(', ')
    })

    return { longest, rows, summary, isWhole: ref(false), FIRST_ROWS, ago, clean, durationText }
  },
  template: `
    <section class="past-runs">
      <h2 class="line">Past runs
        <a v-if="schedule.may.view && schedule.kind === 'job'" class="aside" :href="'#/jobs?schedule=' + schedule.name"
          >All its jobs</a></h2>
      <figure class="chart">
        <div class="scale" aria-hidden="true"><small>{{ durationText(longest) }}</small> <small>0</small></div>
        <ol aria-label="Durations, the oldest run first">
          <li v-for="row in rows.toReversed()" :class="['state', row.tone]">
            <a :href="row.link" :role="row.link ? null : 'img'" :title="row.label" :aria-label="row.label">
              <span class="track"><span class="bar" :style="{ height: row.height }"></span></span>
            </a>
          </li>
        </ol>
        <figcaption><small>Duration of each run, the newest on the right: {{ summary }}.</small></figcaption>
      </figure>
      <table class="rows">
        <thead><tr><th>Run</th><th>Result</th><th>By</th><th>Took</th><th>Started</th></tr></thead>
        <tbody>
          <tr v-for="row in isWhole ? rows : rows.slice(0, FIRST_ROWS)">
            <td class="when"><a v-if="row.link" :href="row.link">{{ row.title }}</a>
              <template v-else>{{ row.title }}</template></td>
            <td class="detail"><update-state :state="row.state"></update-state>
              <small v-if="row.detail" class="why">{{ clean(row.detail) }}</small></td>
            <td>{{ row.started_by }}</td>
            <td class="when">{{ row.took }}</td>
            <td class="when quiet" :title="row.time">{{ ago(row.started_at) }}</td>
          </tr>
        </tbody>
      </table>
      <p v-if="!isWhole && rows.length > FIRST_ROWS">
        <button class="link" @click="isWhole = true">Show {{ rows.length - FIRST_ROWS }} more</button></p>
    </section>`,
}
