// The list of schedules. It reads one page at a time, so that its speed does not depend on their number.
import { computed, ref, shallowRef, watch } from './vendor/vue.js'
import { get, live } from './api.js'
import { hasRoleSomewhere } from './roles.js'
import { LastRun, NextRun, When, concernsSchedules } from './schedule-parts.js'

const PAGE_LENGTH = 50

export const Schedules = {
  components: { LastRun, NextRun, When },
  setup() {
    const search = ref('')
    /** The last name of each page before the one that is shown. */
    const pageEnds = shallowRef([])
    const found = shallowRef()

    const { problem, refresh } = live(async () => {
      // One more row tells whether another page follows.
      const query = new URLSearchParams({ limit: String(PAGE_LENGTH + 1), obstacles: 'true' })
      if (search.value) query.set('search', search.value)
      if (pageEnds.value.length) query.set('after', pageEnds.value.at(-1))
      found.value = { rows: await get(`api/schedules?${query}`), isFiltered: query.size > 2 }
    }, concernsSchedules)
    watch(search, () => { pageEnds.value = [] })
    watch(pageEnds, () => refresh())

    const schedules = computed(() => found.value?.rows.slice(0, PAGE_LENGTH))
    const hasNext = computed(() => found.value?.rows.length > PAGE_LENGTH)

    function showNext() {
      const end = schedules.value.at(-1).name
      // A second click may come before the next page does.
      if (end !== pageEnds.value.at(-1)) pageEnds.value = [...pageEnds.value, end]
      scrollTo(0, 0)
    }

    function showPrevious() {
      pageEnds.value = pageEnds.value.slice(0, -1)
      scrollTo(0, 0)
    }

    return { search, pageEnds, found, schedules, hasNext, problem, showNext, showPrevious, hasRoleSomewhere }
  },
  template: `
    <div class="title">
      <h1>{{ hasRoleSomewhere('viewer') ? 'Schedules' : 'Saved jobs' }}</h1>
      <a v-if="hasRoleSomewhere('operator')" class="button" href="#/new-schedule">New saved job</a>
    </div>
    <input v-if="schedules?.length || found?.isFiltered" v-model.trim="search" name="search" type="search"
      placeholder="Find by name" aria-label="Find by name">
    <p v-if="problem" class="problem" role="alert">{{ problem }}</p>
    <table v-if="schedules?.length" class="rows schedules">
      <thead>
        <tr>
          <th>Name</th><th class="author">Owner</th><th>When</th><th class="last">Last run</th>
          <th class="when">Next run</th>
        </tr>
      </thead>
      <tbody>
        <tr v-for="schedule in schedules" :key="schedule.name">
          <td class="name">
            <a :href="'#/schedules/' + schedule.name">{{ schedule.name }}</a>{{ ' ' }}
            <span v-if="schedule.kind !== 'job'" class="label">{{ schedule.kind }}</span>
          </td>
          <td class="author">{{ schedule.owner }}</td>
          <td class="detail"><when :schedule="schedule"></when></td>
          <td class="detail"><last-run :schedule="schedule"></last-run></td>
          <td class="when">
            <span v-if="schedule.obstacle" class="problem" :title="schedule.obstacle">cannot run</span>
            <next-run v-else :schedule="schedule"></next-run>
          </td>
        </tr>
      </tbody>
    </table>
    <p v-else-if="found?.isFiltered" class="empty">Nothing that fits.</p>
    <p v-else-if="found && hasRoleSomewhere('viewer')" class="empty">
      There is no schedule. A schedule is a saved job that runs on request, or at set times.</p>
    <p v-else-if="found" class="empty">No saved job allows this account to run it yet. An admin can change that.</p>
    <p v-if="pageEnds.length || hasNext" class="line search">
      <button class="second" :disabled="!pageEnds.length" @click="showPrevious">Previous page</button>
      <span class="quiet">Page {{ pageEnds.length + 1 }}</span>
      <button class="second" :disabled="!hasNext" @click="showNext">Next page</button>
    </p>`,
}
