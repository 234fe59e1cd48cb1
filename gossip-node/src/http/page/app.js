// The page of an agent: its members, and what happens.
import { createApp, ref } from './vendor/vue.js'
import { DataTable, call, read } from './parts.js'

const EVENTS_MAX = 200
// A request can have a megabyte, which would bury all other events.
const TEXT_CHARS_MAX = 2000
const columns = { name: 'Name', address: 'Address', state: 'State', rtt: 'Round trip', tags: 'Tags' }
// Counts of things that should not happen.
const trouble = /foreign|other_|damaged|malformed|sealed|plain|unknown_key|forged|refused|overflow|errors|lost|missed|stalls/

const me = ref()
const members = ref([])
const events = ref([])
const troubles = ref([])
const answers = ref()
const problem = ref('')

const payload = ({ payload, payload_base64 }) => payload ?? `${payload_base64} (base64)`
const tagList = tags => Object.entries(tags).map(([key, value]) => `${key}=${value}`).join(' ')

function text(event) {
  if (event.what === 'gap' && event.who) return `${event.missed} of its events were missed`
  if (event.what === 'gap') return event.missed ? `${event.missed} events are missing` : 'the agent was restarted'
  if (event.address) return `${event.address} ${tagList(event.tags)}`

  const whole = [event.name, payload(event)].filter(Boolean).join(' ')
  return whole.length > TEXT_CHARS_MAX ? `${whole.slice(0, TEXT_CHARS_MAX)}…` : whole
}

const get = async path => (await call('GET', path)).json()

async function refresh() {
  const [self, list, counters] = await Promise.all(['api/self', 'api/members', 'api/counters'].map(get))
  me.value = self
  document.title = `${self.name} – Hearsay`
  members.value = list.map(row => ({ ...row, tags: tagList(row.tags), rtt: row.rtt_ms ? `${row.rtt_ms.toFixed(1)} ms` : '' }))
  troubles.value = Object.entries(counters).filter(([name, count]) => count && trouble.test(name))
}

// Many changes at once lead to one refresh.
let isRefreshDue = false
function refreshSoon() {
  if (!isRefreshDue) setTimeout(() => { isRefreshDue = false; refresh().catch(() => {}) }, 200)
  isRefreshDue = true
}

function show(event) {
  events.value.unshift(event)
  events.value.length = Math.min(events.value.length, EVENTS_MAX)
  if (event.what.startsWith('member') || event.what === 'gap') refreshSoon()
}

// Follows the events for as long as the page is open.
async function follow() {
  for (;;) {
    try {
      if (!events.value.length) events.value = (await get('api/events?limit=100&observe=true')).reverse()
      const after = events.value[0]?.id ?? 0
      const stream = await call('GET', `api/events?after=${after}&observe=true`, undefined, 'text/event-stream')
      await refresh()
      problem.value = ''
      await read(stream, show)
      problem.value = 'The agent has ended.'
    } catch (error) {
      problem.value = error.message
    }
    await new Promise(resolve => setTimeout(resolve, 2000))
  }
}

const sendEvent = (name, payload) => call('POST', 'api/events', { name, payload })

async function ask(name, payload) {
  const stream = await call('POST', 'api/queries', { name, payload }, 'text/event-stream')
  answers.value = { name, members: 0, list: [] }
  await read(stream, part => {
    if ('members' in part) answers.value.members = part.members
    else answers.value.list.push(part)
  })
}

// A name and a payload to send. Sending empties the form, so that a second click finds nothing to send.
const SendForm = {
  props: { label: String, action: String, submit: Function },
  data: () => ({ name: '', payload: '', problem: '', busy: false }),
  methods: {
    async send() {
      this.busy = true
      try {
        await this.submit(this.name, this.payload)
        Object.assign(this, { name: '', payload: '', problem: '' })
      } catch (error) {
        this.problem = error.message
      }
      this.busy = false
    },
  },
  template: `
    <form @submit.prevent="send">
      <label>{{ label }} <input v-model="name" name="name" placeholder="name" :readonly="busy"></label>
      <input v-model="payload" name="payload" placeholder="payload" aria-label="payload" :readonly="busy">
      <button :disabled="busy || !name">{{ action }}</button>
      <p v-if="problem" class="problem" role="alert">{{ problem }}</p>
    </form>`,
}

const app = createApp({
  setup: () => ({ me, members, events, troubles, answers, problem, columns, payload, text, sendEvent, ask }),
})
app.component('data-table', DataTable).component('send-form', SendForm).mount('#app')
follow()
setInterval(refreshSoon, 10_000)
// The token stands behind #, and a browser does not load the page again if only that part changes.
addEventListener('hashchange', () => location.reload())
