// The parts that the views of schedules share. A schedule is a saved job, patch or sync, with or without times.
import { now } from './api.js'
import { UpdateState } from './rollout.js'
import { clean } from './terminal.js'
import { ago, span } from './texts.js'

/** The view of each kind's runs, and their noun. */
const KINDS = {
  job: { view: 'jobs', noun: 'job' },
  patch: { view: 'patches', noun: 'patch' },
  sync: { view: 'updates', noun: 'update' },
}

/** @param {string} name */
export const schedulePath = name => `api/schedules/${encodeURIComponent(name)}`

/** @type {(schedule: { kind: string }, job: number) => string} */
export const runLink = ({ kind }, job) => `#/${KINDS[kind].view}/${job}`

/** @type {(schedule: { kind: string }, job: number) => string} */
export const runTitle = ({ kind }, job) => `${KINDS[kind].noun} ${job}`

/** @param {{ what: string }} event */
export const concernsSchedules = event => /^(schedule|job|update|patch|account|secret)\./.test(event.what)

export const NextRun = {
  props: { schedule: Object },
  setup: () => ({ now, span }),
  template: `
    <span v-if="schedule.paused" class="state WARNING">paused</span>
    <span v-else-if="schedule.next.length" :title="schedule.next[0].local"
      >in {{ span((schedule.next[0].at - now) / 1000) }}</span>`,
}

export const LastRun = {
  components: { UpdateState },
  props: { schedule: Object },
  setup: () => ({ ago, clean, runLink, runTitle }),
  template: `
    <template v-if="schedule.last_skip?.at > (schedule.last_run?.ended_at ?? schedule.last_run?.at ?? 0)">
      <span class="state WARNING">skipped</span> <span class="quiet">{{ ago(schedule.last_skip.at) }}</span>
      <small class="why" :title="clean(schedule.last_skip.detail)">{{ clean(schedule.last_skip.detail) }}</small>
    </template>
    <template v-else-if="schedule.last_run">
      <template v-if="schedule.last_run.state">
        <update-state :state="schedule.last_run.state"></update-state>{{ ' ' }}
        <a v-if="schedule.may.view || schedule.kind === 'job'" :href="runLink(schedule, schedule.last_run.job)"
          >{{ runTitle(schedule, schedule.last_run.job) }}</a>
      </template>
      <template v-else>{{ schedule.last_run.job ? 'deleted' : 'no host was lagging' }}</template>
      <span class="quiet">{{ ' ' + ago(schedule.last_run.at) }}</span>
    </template>
    <span v-else class="quiet">no run yet</span>`,
}

export const When = {
  props: { schedule: Object },
  template: `
    <template v-if="schedule.cron"><code>{{ schedule.cron }}</code> {{ schedule.zone }}</template>
    <template v-else>on request</template>`,
}
