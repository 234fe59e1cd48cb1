// What happened, as it happens.
import { computed, reactive, ref, watch } from './vendor/vue.js'
import { get, live } from './api.js'
import { clock, moment } from './texts.js'

const EVENTS = 200

const BAD = /dead|FAILED|disconnected|late|unknown|\.skipped|\.unhealthy|\.inconsistent|INCONSISTENT|\.rolling_back|ROLLED_BACK/
const GOOD = /alive|\.connected|\.healthy|SUCCESSFUL/

export const History = {
  props: { query: Object },
  setup({ query }) {
    const filter = reactive({ host: query.get('host') ?? '', job: query.get('job') ?? '', who: query.get('who') ?? '' })
    const events = ref()
    const { problem, refresh } = live(async () => {
      const wanted = Object.entries(filter).filter(([, value]) => value)
      events.value = (await get(`api/events?${new URLSearchParams([['limit', EVENTS], ['kinds', 'all'], ...wanted])}`)).reverse()
    })
    watch(filter, () => refresh())
    const isFull = computed(() => events.value?.length === EVENTS)
    const tone = ({ what, detail }) => BAD.test(what + detail) ? 'bad' : GOOD.test(what + detail) ? 'good' : ''
    const page = ({ what, job }) =>
      `#/${{ update: 'updates', component: 'updates', patch: 'patches' }[what.split('.')[0]] ?? 'jobs'}/${job}`
    return { filter, page, events, problem, isFull, tone, clock, moment }
  },
  template: `
    <div class="title"><h1>History</h1></div>
    <form class="fields" @submit.prevent>
      <label>Host <input v-model.trim="filter.host" type="search"></label>
      <label>Job <input v-model.trim="filter.job" type="search" inputmode="numeric" pattern="\\d*"></label>
      <label>Person <input v-model.trim="filter.who" type="search"></label>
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
    <p v-else-if="events" class="quiet">Nothing that fits.</p>
    <p v-if="isFull" class="quiet">These are the newest ${EVENTS}. A filter finds older ones.</p>`,
}
