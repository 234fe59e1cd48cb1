// What happened, as it happens. It begins with what people did, because each job adds several events for each host.
import { computed, reactive, ref, shallowRef, watch } from './vendor/vue.js'
import { get, live } from './api.js'
import { clock, moment } from './texts.js'

// Events that are shown at first, and that a click adds.
const ROOM = 200

// Events in one response, and the most responses that one refresh reads in search of older events.
const PAGE = 1000
const PAGES_MAX = 5

const BAD = /dead|FAILED|disconnected|late|unknown|\.skipped|\.unhealthy|\.inconsistent|INCONSISTENT|INCOMPLETE|\.rolling_back|ROLLED_BACK/
const GOOD = /alive|\.connected|\.healthy|SUCCESSFUL/

const isTask = ({ what }) => what.startsWith('task.') || what === 'job.started'

// A schedule submits its jobs in the name of its owner, who did nothing. `schedule.started` names the real cause.
const isByPerson = (event, scheduledJobs) => !isTask(event)
  && !['server', 'membership', event.host].includes(event.who)
  && !(event.what === 'job.submitted' && scheduledJobs.has(event.job))

const LEVELS = {
  people: { text: 'By people', shows: isByPerson },
  main: { text: 'Without tasks', shows: event => !isTask(event) },
  all: { text: 'Everything', shows: () => true },
}

// Returns `read` with the events that have happened since, and with older ones until it has `room` of them.
// `read` has the `events` that fit, the newest first, and the range of numbers that has been searched. Older
// events are searched only once for each wish (`wantsOlder`), since a rare kind would cost many requests each time.
async function readMore(read, { level, ...filter }, room) {
  const wanted = Object.entries({ ...filter, limit: PAGE }).filter(([, value]) => value)
  const fetchPage = async range =>
    (await get(`api/events?${new URLSearchParams([...wanted, ...Object.entries(range)])}`)).reverse()
  let { events, newest, oldest, hasOlder } = read

  const scheduledJobs = new Set()
  function select(candidates) {
    for (const { what, job } of candidates) if (what === 'schedule.started') scheduledJobs.add(job)
    return candidates.filter(event => LEVELS[level].shows(event, scheduledJobs))
  }

  let hasNewer = newest !== undefined
  while (hasNewer) {
    const page = await fetchPage({ after: newest })
    events = select([...page, ...events])
    newest = page[0]?.id ?? newest
    hasNewer = page.length === PAGE
  }

  for (let pages = 0; read.wantsOlder && hasOlder && events.length < room && pages < PAGES_MAX; pages++) {
    const page = await fetchPage(oldest ? { before: oldest } : {})
    events = select([...events, ...page])
    newest ??= page[0]?.id ?? 0
    oldest = page.at(-1)?.id
    hasOlder = page.length === PAGE
  }

  // A page that stays open must not grow without end.
  if (events.length <= room) return { events, newest, oldest, hasOlder }
  return { events: events.slice(0, room), newest, oldest: events[room - 1].id, hasOlder: true }
}

export const History = {
  props: { query: Object },
  setup({ query }) {
    const filter = reactive({
      host: query.get('host') ?? '',
      job: query.get('job') ?? '',
      who: query.get('who') ?? '',
      level: query.has('host') || query.has('job') ? 'all' : 'people',
    })
    const unread = () => ({ events: [], hasOlder: true, wantsOlder: true })
    const read = shallowRef(unread())
    const room = ref(ROOM)

    const { problem, refresh } = live(async () => {
      const before = read.value
      const after = await readMore(before, { ...filter }, room.value)
      // The filter may have changed meanwhile.
      if (read.value === before) read.value = after
    })
    watch(filter, () => {
      read.value = unread()
      room.value = ROOM
      refresh()
    })
    function showOlder() {
      room.value = read.value.events.length + ROOM
      read.value = { ...read.value, wantsOlder: true }
      refresh()
    }

    const events = computed(() => read.value.newest === undefined ? undefined : read.value.events)
    const tone = ({ what, detail }) => BAD.test(what + detail) ? 'bad' : GOOD.test(what + detail) ? 'good' : ''
    const page = ({ what, job }) =>
      `#/${{ update: 'updates', component: 'updates', patch: 'patches' }[what.split('.')[0]] ?? 'jobs'}/${job}`
    return { filter, page, read, events, problem, showOlder, tone, clock, moment, LEVELS }
  },
  template: `
    <div class="title"><h1>History</h1></div>
    <form class="fields" @submit.prevent>
      <label>Host <input v-model.trim="filter.host" type="search"></label>
      <label>Job <input v-model.trim="filter.job" type="search" inputmode="numeric" pattern="\\d*"></label>
      <label>Person <input v-model.trim="filter.who" type="search"></label>
      <p class="line" role="group" aria-label="Events to show">
        <button v-for="({ text }, level) in LEVELS" type="button" class="second" :aria-pressed="filter.level === level"
          @click="filter.level = level">{{ text }}</button>
      </p>
    </form>
    <p v-if="problem" class="problem" role="alert">{{ problem }}</p>
    <table v-if="events?.length" class="history">
      <thead><tr><th>Time (UTC)</th><th>Who</th><th>What</th><th>Job</th><th>Host</th><th class="detail">Detail</th></tr></thead>
      <tbody>
        <tr v-for="event in events" :key="event.id">
          <td><time :title="moment(event.at)">{{ clock(event.at) }}</time></td>
          <td>{{ event.who }}</td>
          <td :class="tone(event)">{{ event.what }}</td>
          <td class="number"><a v-if="event.job" :href="page(event)">{{ event.job }}</a></td>
          <td><a v-if="event.host" :href="'#/hosts/' + event.host">{{ event.host }}</a></td>
          <td class="detail">{{ event.detail }}</td>
        </tr>
      </tbody>
    </table>
    <p v-else-if="events" class="quiet search">
      Nothing that fits{{ read.hasOlder ? ' among the newest events' : '' }}.</p>
    <p v-if="events && read.hasOlder" class="search">
      <button class="second" :disabled="read.wantsOlder" @click="showOlder">Older events</button></p>`,
}
