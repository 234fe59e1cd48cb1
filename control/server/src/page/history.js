// What happened, as it happens. It begins with what people did, because each job adds several events for each host.
import { computed, reactive, ref, shallowRef, watch } from './vendor/vue.js'
import { get, live } from './api.js'
import { clean } from './terminal.js'
import { clock, moment, word } from './texts.js'

// Events that are shown at first, and that a click adds.
const ROOM = 200

// Events in one response, and the most responses that one refresh reads in search of older events.
const PAGE = 1000
const PAGES_MAX = 5

const BAD = /dead|FAILED|disconnected|late|unknown|\.skipped|\.unhealthy|\.drifted|\.inconsistent|INCONSISTENT|INCOMPLETE|\.rolling_back|ROLLED_BACK/
const GOOD = /alive|\.connected|\.healthy|SUCCESSFUL/

const isTask = ({ what }) => what.startsWith('task.') || what === 'job.started'

// A schedule submits its jobs in the name of its owner, who did nothing. `schedule.started` names the real cause.
const isByPerson = (event, scheduledJobs) => !isTask(event)
  && !['server', 'membership', event.host].includes(event.who)
  && !(event.what === 'job.submitted' && scheduledJobs.has(event.job))

// The server sums up the jobs of one host.
const canSumUp = ({ host, job }) => Boolean(host) && !job

// The times that one can look back.
const PERIODS = {
  '': 'any',
  '1h': 'the last hour',
  '1d': 'the last day',
  '7d': 'the last 7 days',
  '30d': 'the last 30 days',
}

// Files, packages and units of a job that are shown before a click.
const DETAILS = 3

const LEVELS = {
  summaries: { text: 'One line per job', shows: () => true },
  people: { text: 'By people', shows: isByPerson },
  main: { text: 'Without tasks', shows: event => !isTask(event) },
  all: { text: 'Everything', shows: () => true },
}

// Returns `read` with the events that have happened since, and with older ones until it has `room` of them.
// `read` has the `events` that fit, the newest first, and the range of numbers that has been searched. Older
// events are searched only once for each wish (`wantsOlder`), since a rare kind would cost many requests each time.
async function readMore(read, { level, search, ...filter }, room) {
  // A summary costs the server more than an event, and none is filtered out here.
  const [limit, summaries] = level === 'summaries' ? [ROOM, { summaries: true, search }] : [PAGE, {}]
  const wanted = Object.entries({ ...filter, ...summaries, limit }).filter(([, value]) => value)
  const fetchPage = async range =>
    (await get(`api/events?${new URLSearchParams([...wanted, ...Object.entries(range)])}`)).reverse()
  let { events, newest, oldest, hasOlder } = read

  const scheduledJobs = new Set()
  function select(candidates) {
    for (const { what, job } of candidates) if (what === 'schedule.started') scheduledJobs.add(job)
    // The newest summary of a job replaces the earlier ones.
    const summedUp = new Set()
    const isNewest = ({ job, summary }) => !summary || !summedUp.has(job) && summedUp.add(job)
    return candidates.filter(event => LEVELS[level].shows(event, scheduledJobs) && isNewest(event))
  }

  let hasNewer = newest !== undefined
  while (hasNewer) {
    const page = await fetchPage({ after: newest })
    events = select([...page, ...events])
    newest = page[0]?.id ?? newest
    hasNewer = page.length === limit
  }

  for (let pages = 0; read.wantsOlder && hasOlder && events.length < room && pages < PAGES_MAX; pages++) {
    const page = await fetchPage(oldest ? { before: oldest } : {})
    events = select([...events, ...page])
    newest ??= page[0]?.id ?? 0
    oldest = page.at(-1)?.id
    hasOlder = page.length === limit
  }

  // A page that stays open must not grow without end.
  if (events.length <= room) return { events, newest, oldest, hasOlder }
  return { events: events.slice(0, room), newest, oldest: events[room - 1].id, hasOlder: true }
}

const JobDetails = {
  props: { lines: Array },
  setup: () => ({ isWhole: ref(false), DETAILS, clean }),
  template: `
    <small v-for="line in isWhole ? lines : lines.slice(0, DETAILS)" class="why">{{ clean(line) }}</small>
    <button v-if="!isWhole && lines.length > DETAILS" class="link" @click="isWhole = true">
      and {{ lines.length - DETAILS }} more</button>`,
}

export const History = {
  components: { JobDetails },
  props: { query: Object },
  setup({ query }) {
    const filter = reactive({
      host: query.get('host') ?? '',
      job: query.get('job') ?? '',
      who: query.get('who') ?? '',
      since: '',
      search: '',
      level: query.has('job') ? 'all' : query.has('host') ? 'summaries' : 'people',
    })
    const levels = computed(() => Object.entries(LEVELS).filter(([level]) => level !== 'summaries' || canSumUp(filter)))
    watch(() => canSumUp(filter), can => {
      if (can) filter.level = 'summaries'
      else if (filter.level === 'summaries') filter.level = filter.job ? 'all' : 'people'
    }, { flush: 'sync' })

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
    return { filter, page, read, events, problem, showOlder, tone, levels, clean, clock, moment, word, PERIODS }
  },
  template: `
    <div class="title"><h1>History</h1></div>
    <form class="fields" @submit.prevent>
      <label>Host <input v-model.trim="filter.host" name="host" type="search"></label>
      <label>Job <input v-model.trim="filter.job" type="search" inputmode="numeric" pattern="\\d*"></label>
      <label>Person <input v-model.trim="filter.who" type="search"></label>
      <label>Time <select v-model="filter.since" name="since">
        <option v-for="(text, period) in PERIODS" :value="period">{{ text }}</option></select></label>
      <label v-if="filter.level === 'summaries'">Path or text
        <input v-model.trim="filter.search" name="search" type="search" maxlength="200"></label>
      <p class="line" role="group" aria-label="Events to show">
        <button v-for="[level, { text }] in levels" type="button" class="second" :aria-pressed="filter.level === level"
          @click="filter.level = level">{{ text }}</button>
      </p>
    </form>
    <p v-if="problem" class="problem" role="alert">{{ problem }}</p>
    <table v-if="events?.length" class="history">
      <thead><tr>
        <th>Time (UTC)</th><th>Who</th><th>What</th><th>Job</th><th v-if="!filter.host">Host</th>
        <th class="detail">Detail</th>
      </tr></thead>
      <tbody>
        <tr v-for="event in events" :key="event.id">
          <td><time :title="moment(event.at)">{{ clock(event.at) }}</time></td>
          <td>{{ event.summary?.who ?? event.who }}</td>
          <td v-if="event.summary" class="result">
            <span :class="['state', event.summary.state]">{{ word(event.summary) }}</span>
            <span v-if="event.summary.effect" :class="['label', { warning: event.summary.effect !== 'unchanged' }]"
              >{{ event.summary.effect.replace('_', ' ') }}</span></td>
          <td v-else :class="tone(event)">{{ event.what }}</td>
          <td class="number"><a v-if="event.job" :href="page(event)">{{ event.job }}</a></td>
          <td v-if="!filter.host"><a v-if="event.host" :href="'#/hosts/' + event.host">{{ event.host }}</a></td>
          <td v-if="event.summary" class="detail">
            <a :href="page(event)">{{ clean(event.summary.name) }}</a>
            <small v-if="event.summary.schedule && event.summary.schedule !== event.summary.name">
              schedule {{ event.summary.schedule }}</small>
            <small v-if="event.summary.reason" class="why bad">{{ clean(event.summary.reason) }}</small>
            <job-details :lines="event.summary.details"></job-details></td>
          <td v-else class="detail">{{ event.detail }}</td>
        </tr>
      </tbody>
    </table>
    <p v-else-if="events" class="quiet search">
      Nothing that fits{{ read.hasOlder ? ' among the newest events' : '' }}.</p>
    <p v-if="events && read.hasOlder" class="search">
      <button class="second" :disabled="read.wantsOlder" @click="showOlder">Older events</button></p>`,
}
