// The page of the server. The address behind # names the view, such as #/jobs/7.
import { createApp, nextTick, reactive, shallowRef, watch } from './vendor/vue.js'
import { attempt, enter, followEvents, leave, needsEvents, session } from './api.js'
import { Account, Accounts } from './accounts.js'
import { AddHost, Host, Hosts } from './hosts.js'
import { Ask } from './ask.js'
import { Batch, Batches } from './batches.js'
import { Health } from './health.js'
import { History } from './history.js'
import { Job } from './job.js'
import { Jobs } from './jobs.js'
import { NewPatch } from './new-patch.js'
import { NewService } from './new-service.js'
import { NewUpdate } from './new-update.js'
import { Overview } from './overview.js'
import { Patches } from './patches.js'
import { Run } from './run.js'
import { Schedule, Schedules } from './schedules.js'
import { Service } from './service.js'
import { Services } from './services.js'
import { Update } from './update.js'
import { Updates } from './updates.js'

const Login = {
  setup() {
    const form = reactive({ name: 'admin', password: '' })
    const { failure, isBusy, act } = attempt()
    const submit = () => act(() => enter(form.name, form.password))
    return { form, failure, isBusy, session, submit }
  },
  template: `
    <form class="login" @submit.prevent="submit">
      <h1>Hearsay</h1>
      <label>Name <input v-model.trim="form.name" name="name" autocomplete="username" autocapitalize="off" required></label>
      <label>Password <input v-model="form.password" name="password" type="password" autocomplete="current-password" required autofocus></label>
      <button :disabled="isBusy">Log in</button>
      <p v-if="failure || session.problem" class="problem" role="alert">{{ failure || session.problem }}</p>
    </form>`,
}

const menu = {
  overview: 'Overview', hosts: 'Hosts', run: 'Run', jobs: 'Jobs', batches: 'Batches', schedules: 'Schedules',
  updates: 'Updates', patches: 'Patches', services: 'Services', ask: 'Ask', history: 'History', accounts: 'Accounts',
}

function read() {
  const [path, query] = location.hash.slice(1).split('?')
  let words = []
  try {
    words = path.split('/').filter(Boolean).map(decodeURIComponent)
  } catch { /* A damaged address is that of the first view. */ }
  const [view = 'overview', first, second, third] = words
  const parameters = new URLSearchParams(query)
  const [component, props] = {
    hosts: first ? [Host, { name: first }] : [Hosts],
    add: [AddHost],
    run: [Run, { query: parameters }],
    jobs: first ? [Job, { id: first, stage: second, host: third }] : [Jobs],
    batches: first ? [Batch, { id: first }] : [Batches, { query: parameters }],
    schedules: first ? [Schedule, { name: first }] : [Schedules],
    updates: first === 'new' ? [NewUpdate, { query: parameters }]
      : first ? [Update, { id: first, host: second, family: view }] : [Updates, { query: parameters }],
    patches: first === 'new' ? [NewPatch, { query: parameters }]
      : first ? [Update, { id: first, host: second, family: view }] : [Patches, { query: parameters }],
    services: second ? [Service, { cluster: first, name: second }] : first ? [NewService] : [Services],
    ask: [Ask, { query: parameters }],
    health: [Health, { query: parameters }],
    history: [History, { query: parameters }],
    accounts: first ? [Account, { name: first }] : [Accounts],
  }[view] ?? [Overview]
  const entry = { add: 'hosts', health: 'updates' }[view] ?? view
  const name = view === 'services' && second || first
  const title = [name, menu[entry]].filter(Boolean).join(' – ')
  return { view: entry, key: `${view}/${first}/${name}?${query}`, title, component, props }
}

const place = shallowRef(read())
addEventListener('hashchange', () => { place.value = read() })
watch(() => [place.value.key, session.token], async () => {
  document.title = `${session.token ? place.value.title : 'Log in'} – Hearsay`
  await nextTick()
  // People who do not see the page begin to read here.
  document.querySelector('main').focus({ preventScroll: true })
  scrollTo(0, 0)
})

let events = new AbortController()
watch(() => needsEvents.value && session.token, token => {
  events.abort()
  events = new AbortController()
  if (token) followEvents(events.signal).catch(() => {})
}, { immediate: true })

createApp({ components: { Login }, setup: () => ({ menu, place, session, leave }) }).mount('#app')
