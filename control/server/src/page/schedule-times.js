// The times in the form of a schedule, with a preview. The server computes it, so it has the rules of the real runs.
import { shallowRef, watch } from './vendor/vue.js'
import { live, send } from './api.js'
import { schedulePath } from './schedule-parts.js'

const PREVIEWED_RUNS = 5

const EXAMPLES = {
  Hourly: '0 * * * *',
  Nightly: '30 2 * * *',
  'Working days': '0 7 * * mon-fri',
  Weekly: '0 4 * * sun',
  Monthly: '0 4 1 * *',
}

/** A dry run needs valid work, and that of the form may be unfinished. */
const STAND_IN_JOB = { stage: [{ on: 'all', exec: { command: ['true'] } }] }

/**
 * Returns the next due times, and saves nothing.
 * @param {{ cron: string, zone: string }} times
 * @param {{ name: string, paused: boolean }} [schedule] The schedule that is being edited.
 * @returns {Promise<{ local: string }[]>}
 */
async function nextRuns(times, schedule) {
  // A full server refuses even the dry run of a new schedule, while a paused one has no next runs.
  const { next } = schedule && !schedule.paused
    ? await send('PATCH', `${schedulePath(schedule.name)}?dry_run=true`, times)
    : await send('POST', 'api/schedules?dry_run=true', { name: `preview-${Date.now()}`, ...times, job: STAND_IN_JOB })
  return next.slice(0, PREVIEWED_RUNS)
}

export const TimesFields = {
  props: { draft: Object, schedule: Object },
  setup(props) {
    const preview = shallowRef({})
    const { refresh } = live(async () => {
      const { timed, cron, zone } = props.draft
      try {
        preview.value = timed && cron && zone ? { next: await nextRuns({ cron, zone }, props.schedule) } : {}
      } catch (error) {
        preview.value = { problem: error.message }
      }
    }, () => false)
    watch(() => [props.draft.timed, props.draft.cron, props.draft.zone], () => {
      preview.value = {}
      refresh()
    })

    return { preview, zones: new Set(['UTC', ...Intl.supportedValuesOf('timeZone')]), EXAMPLES }
  },
  template: `
    <label class="switch"><input v-model="draft.timed" name="timed" type="checkbox">
      <span>Also run at set times, besides on request</span></label>
    <fieldset v-if="draft.timed" class="card" aria-label="Times">
      <p class="line">
        <button v-for="(cron, text) in EXAMPLES" type="button" class="second" :aria-pressed="draft.cron === cron"
          @click="draft.cron = cron">{{ text }}</button>
      </p>
      <div class="fields">
        <label>Cron expression <input v-model.trim="draft.cron" name="cron" placeholder="30 2 * * *" required>
          <small>Minute, hour, day, month, weekday.</small></label>
        <label>Time zone <input v-model.trim="draft.zone" name="zone" list="zones" required></label>
        <label>Catch up within <input v-model.trim="draft.catchUp" name="catch-up" placeholder="never">
          <small>Such as 2h. A missed run then starts once, at most this late.</small></label>
      </div>
      <datalist id="zones"><option v-for="zone in zones" :value="zone"></option></datalist>
      <div class="next-runs" role="status">
        <p v-if="preview.problem" class="warning">{{ preview.problem }}</p>
        <template v-else-if="preview.next">
          <b>Next runs{{ schedule?.paused ? ', if it is resumed' : '' }}</b>
          <ol><li v-for="due in preview.next"><time>{{ due.local }}</time></li></ol>
        </template>
      </div>
    </fieldset>`,
}
