// The frame of the page. The address behind # is a key, or names a view, such as #/devices/lamp.
import { computed, createApp, nextTick, shallowRef, watch } from './vendor/vue.js'
import { isProvider, session, signIn, signOut, storedKey } from './api.js'
import { PinnedAlarms } from './attention.js'
import { Channels } from './channels.js'
import { attempts, isFailure } from './commands.js'
import { Device } from './device.js'
import { Devices } from './devices.js'
import { Energy } from './energy.js'
import { isLockedOut, link, thingOf } from './house.js'
import { Install } from './install.js'
import { Keys } from './keys.js'
import { Logbook } from './logbook.js'
import { Place } from './place.js'
import { Outcome, PointName, shownPoints } from './point.js'
import { Rules } from './rules.js'
import { Safety } from './safety.js'
import { Scenes } from './scenes.js'
import { Thermostats, Virtuals } from './virtual.js'
import { SignIn } from './widgets.js'

const [OWNER, MEMBERS] = [['owner'], ['owner', 'member']]
// Views with one `tab` share an entry of the menu. One with the property `words` gets the rest of its address.
const VIEWS = [
  { path: 'devices', title: 'Devices', component: Devices },
  { path: 'safety', title: 'Safety', component: Safety, roles: MEMBERS },
  { path: 'energy', title: 'Energy', component: Energy, roles: MEMBERS },
  { path: 'rules', title: 'Rules', component: Rules, roles: OWNER },
  { path: 'scenes', title: 'Scenes', tab: 'Rules', component: Scenes, roles: OWNER },
  { path: 'thermostats', title: 'Thermostats', tab: 'Rules', component: Thermostats, roles: OWNER },
  { path: 'virtual', title: 'Virtual points', tab: 'Rules', component: Virtuals, roles: OWNER },
  { path: 'activity', title: 'Logbook', component: Logbook },
  { path: 'notifications', title: 'Notifications', tab: 'Settings', component: Channels, roles: OWNER },
  { path: 'place', title: 'Place', tab: 'Settings', component: Place, roles: OWNER },
  { path: 'keys', title: 'Keys', tab: 'Settings', component: Keys, roles: OWNER },
  { path: 'app', title: 'App', tab: 'Settings', component: Install },
].map(view => ({ tab: view.title, ...view }))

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

const views = computed(() =>
  VIEWS.filter(view => view.roles?.includes(session.role) ?? true))
const menu = computed(() => views.value.filter((view, index, all) => view.tab !== all[index - 1]?.tab))
const place = computed(() => {
  const [path, ...rest] = words.value
  const [view, id] = [views.value.find(view => view.path === path) ?? VIEWS[0], rest[0]]
  const key = words.value.join('/')
  if (view.component.props?.words) return { ...view, key, props: { words: rest } }
  if (path !== 'devices' || !id) return { ...view, key: view.path }
  return { ...view, key, title: thingOf(id)?.name ?? 'Device', component: Device, props: { id } }
})
const siblings = computed(() =>
  words.value[1] && words.value[0] === 'rules' ? [] : views.value.filter(view => view.tab === place.value.tab))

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
  components: { Keys, Outcome, PinnedAlarms, PointName, SignIn },
  setup: () => ({
    session, link, menu, place, siblings, trouble, failuresElsewhere, isLockedOut, signIn, signOut, storedKey,
  }),
  template: `
    <header v-if="session.key">
      <span class="brand">Home</span>
      <span :class="['link', trouble ? 'troubled' : link.state]">
        {{ link.state === 'lost' ? 'Offline' : trouble ? 'Impaired' : link.state === 'live' ? 'Live' : 'Connecting' }}
      </span>
      <nav v-if="session.role" aria-label="Views">
        <a v-for="{ path, tab } in menu" :href="'#/' + path" :aria-current="place.tab === tab ? 'page' : null">
          {{ tab }}
        </a>
      </nav>
      <span class="who">{{ session.name }}</span>
      <button class="plain" @click="signOut()">Sign out</button>
    </header>
    <div v-if="session.isBorrowed" class="card item borrowed">
      <p>You are trying the key of <b><bdi>{{ session.name }}</bdi></b>. This browser keeps its own.</p>
      <button class="second" @click="signIn(storedKey())">Back to my key</button>
    </div>
    <div v-if="session.key" class="notices">
      <div role="status"><p v-if="trouble" class="warning">{{ trouble }}</p></div>
      <pinned-alarms />
      <outcome v-for="attempt in failuresElsewhere" :key="attempt.key" :attempt="attempt">
        <point-name :device="attempt.device" :point="attempt.point" /><br>
      </outcome>
    </div>
    <main tabindex="-1">
      <div v-if="siblings.length > 1" class="segments narrow tabs" role="navigation" :aria-label="place.tab">
        <a v-for="{ path, title } in siblings" :href="'#/' + path" :aria-current="place.path === path ? 'page' : null">
          {{ title }}
        </a>
      </div>
      <sign-in v-if="!session.key" title="Hearsay Home" label="Key or link">
        The owner's key is in the file <code>owner-key</code> in the module's data folder. Everyone else gets a link
        from the owner.
      </sign-in>
      <keys v-else-if="isLockedOut && !link.isLoaded" />
      <component v-else-if="link.isLoaded" :is="place.component" v-bind="place.props" :key="place.key" />
      <p v-else-if="!trouble" class="quiet">Loading…</p>
    </main>`,
}).mount('#app')
