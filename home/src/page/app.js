// The frame of the page. The address behind # is a key, or names a view, such as #/devices/lamp.
import { computed, createApp, nextTick, ref, shallowRef, watch } from './vendor/vue.js'
import { Activity } from './activity.js'
import { isProvider, session, signIn, signOut, storedKey } from './api.js'
import { attempts, isFailure } from './commands.js'
import { Device } from './device.js'
import { Devices } from './devices.js'
import { devices, link } from './house.js'
import { Keys } from './keys.js'
import { Outcome, shownPoints } from './point.js'
import { Rules } from './rules.js'
import { PointName, Problem } from './widgets.js'

const VIEWS = [
  { path: 'devices', title: 'Devices', component: Devices },
  { path: 'rules', title: 'Rules', component: Rules, isForOwner: true },
  { path: 'keys', title: 'Keys', component: Keys, isForOwner: true },
  { path: 'activity', title: 'Activity', component: Activity },
]

const SignIn = {
  components: { Problem },
  setup: () => ({ text: ref(''), session, signIn }),
  template: `
    <form class="card fields sign-in" @submit.prevent="signIn(text)">
      <h1>Hearsay Home</h1>
      <problem :text="session.problem" />
      <label>Key or link
        <input v-model="text" name="key" type="password" autocomplete="current-password" required>
        <small>
          The owner's key is in the file <code>owner-key</code> in the module's data folder. Everyone else gets a link
          from the owner.
        </small>
      </label>
      <button>Sign in</button>
    </form>`,
}

const words = shallowRef([])

function readAddress() {
  const fragment = location.hash.slice(1)
  if (fragment && !fragment.startsWith('/')) {
    history.replaceState(null, '', `${location.pathname}#/devices`)
    signIn(fragment)
  }
  try {
    words.value = location.hash.split('/').slice(1).map(decodeURIComponent)
  } catch {
    words.value = []
  }
}

const menu = computed(() => VIEWS.filter(view => !view.isForOwner || session.role === 'owner'))
const place = computed(() => {
  const [path, id] = words.value
  const view = menu.value.find(view => view.path === path) ?? VIEWS[0]
  if (path !== 'devices' || !id) return { ...view, key: view.path }
  return { path, key: `devices/${id}`, title: devices.get(id)?.name ?? 'Device', component: Device, props: { id } }
})

const trouble = computed(() => {
  if (link.state === 'lost') {
    const cause = link.problem ? `No live updates. ${link.problem}` : `No connection to the ${session.server}.`
    return `${cause} ${link.isLoaded ? 'Values may be out of date. ' : ''}Trying again…`
  }
  if (isProvider.value && !session.uplink) {
    return 'The home is not connected to the provider. Values may be out of date, and commands from here fail.'
  }
  if (!session.connected) return 'The module has lost its MQTT broker. Values may be out of date, and commands fail.'
  return session.writable ? '' : 'The module cannot write its database. Readings are not stored, and commands fail.'
})

// A command can fail after the user has left its point.
const failuresElsewhere = computed(() => [...attempts.values()].filter(it => isFailure(it) && !shownPoints.has(it.key)))

addEventListener('hashchange', readAddress)
readAddress()
if (!session.key && !session.problem && storedKey()) signIn(storedKey())

watch(() => session.key ? place.value.title : 'Sign in', title => { document.title = `${title} – Hearsay Home` },
  { immediate: true })

// The list of devices keeps its position during a visit to one of them.
let listPosition = 0
history.scrollRestoration = 'manual'
watch(() => session.key && place.value.key, async (key, previous) => {
  if (previous === 'devices') listPosition = scrollY
  await nextTick()
  // Screen readers begin to read here.
  document.querySelector('main').focus({ preventScroll: true })
  scrollTo(0, key === 'devices' ? listPosition : 0)
})

createApp({
  components: { Outcome, PointName, SignIn },
  setup: () => ({ session, link, menu, place, trouble, failuresElsewhere, signOut }),
  template: `
    <header v-if="session.key">
      <span class="brand">Home</span>
      <span :class="['link', trouble ? 'troubled' : link.state]">
        {{ link.state === 'lost' ? 'Offline' : trouble ? 'Impaired' : link.state === 'live' ? 'Live' : 'Connecting' }}
      </span>
      <nav v-if="session.role" aria-label="Views">
        <a v-for="{ path, title } in menu" :href="'#/' + path" :aria-current="place.path === path ? 'page' : null">
          {{ title }}
        </a>
      </nav>
      <span class="who">{{ session.name }}</span>
      <button class="plain" @click="signOut()">Sign out</button>
    </header>
    <div v-if="session.key" class="notices">
      <div role="status"><p v-if="trouble" class="warning">{{ trouble }}</p></div>
      <outcome v-for="attempt in failuresElsewhere" :key="attempt.key" :attempt="attempt">
        <point-name :device="attempt.device" :point="attempt.point" /><br>
      </outcome>
    </div>
    <main tabindex="-1">
      <sign-in v-if="!session.key" />
      <component v-else-if="link.isLoaded" :is="place.component" v-bind="place.props" :key="place.key" />
      <p v-else-if="!trouble" class="quiet">Loading…</p>
    </main>`,
}).mount('#app')
