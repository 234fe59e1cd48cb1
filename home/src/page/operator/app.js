// The frame of the operator's page. The address behind # is a key, or names a home, such as #/homes/smith.
import { computed, createApp, nextTick, ref, watch } from '../vendor/vue.js'
import { access } from '../parts.js'
import { keepOperatorKey, operatorKey, session, signIn, signOut } from '../api.js'
import { exactMoment } from '../texts.js'
import { Secret, SignIn } from '../widgets.js'
import { outcomes, tokens } from './actions.js'
import { Home } from './home.js'
import { List } from './list.js'
import { health, listing } from './provider.js'

session.server = 'provider'
access.refused = 'This key is not valid. It may have been replaced.'
watch(() => session.key, keepOperatorKey)

const chosen = ref('')

function readAddress() {
  const fragment = location.hash.slice(1)
  if (fragment && !fragment.startsWith('/')) {
    history.replaceState(null, '', `${location.pathname}#/`)
    signIn(fragment)
  }
  chosen.value = /^#\/homes\/([\w-]+)$/.exec(location.hash)?.[1] ?? ''
}

addEventListener('hashchange', readAddress)
readAddress()
if (!session.key && !session.problem && operatorKey()) signIn(operatorKey())

watch(() => session.key ? chosen.value || 'Homes' : 'Sign in',
  title => { document.title = `${title} – Hearsay Provider` }, { immediate: true })

// The list keeps its position during a visit to a home.
let listPosition = 0
history.scrollRestoration = 'manual'
watch(chosen, async (name, previous) => {
  if (!previous) listPosition = scrollY
  await nextTick()
  document.querySelector('main').focus({ preventScroll: true })
  scrollTo(0, name ? 0 : listPosition)
})

const trouble = computed(() => {
  const age = listing.failure && listing.data ? `The homes are shown as of ${exactMoment(listing.data.at)}.` : ''
  return [...new Set([health.failure, listing.failure, age])].join(' ').trim()
})

const condition = computed(() => {
  if (health.failure) return health.failure === access.silent ? 'Offline' : 'Unhealthy'
  if (listing.failure) return 'Impaired'
  return health.data ? 'Healthy' : 'Connecting'
})

// Behind a balancer, the health is that of the site that has responded.
const site = computed(() => !health.failure && health.data?.site)

createApp({
  components: { Home, List, Secret, SignIn },
  setup: () => ({ session, chosen, site, listing, trouble, condition, outcomes, tokens, signOut }),
  template: `
    <template v-if="session.key">
      <header>
        <span class="brand">Provider</span>
        <span :class="['link', { troubled: trouble, live: condition === 'Healthy' }]">{{ condition }}</span>
        <span class="who">{{ site && site !== 'default' ? 'Site ' + site : '' }}</span>
        <button class="plain" @click="signOut()">Sign out</button>
      </header>
      <div class="notices" role="status">
        <p v-if="trouble" class="warning">{{ trouble }}</p>
        <div v-for="[name, { tone, text, stop, control }] in outcomes" :key="name" :class="['result', tone]">
          <a :href="'#/homes/' + name">{{ name }}</a>
          <p>{{ text }}</p>
          <button v-if="tone !== 'pending'" class="plain" @click="outcomes.delete(name)">Dismiss</button>
          <button v-else-if="stop" class="plain" @click="control.abort()">{{ stop }}</button>
        </div>
      </div>
    </template>
    <main tabindex="-1">
      <secret v-for="[name, { token, uplinks }] in tokens" :key="token" :class="{ narrow: chosen }"
        :title="'Token for ' + name" noun="token" :text="token" @done="tokens.delete(name)">
        It is shown only this once. Start the module with <code>--provider TOKEN</code>.
        <template #note><p class="quiet">The module must be able to reach {{ uplinks.join(' or ') }}.</p></template>
      </secret>
      <sign-in v-if="!session.key" title="Hearsay Provider" label="Operator's key">
        It is in the file <code>operator-key</code> in the provider's data folder.
      </sign-in>
      <template v-else-if="listing.data">
        <home v-if="chosen" :key="chosen" :name="chosen" />
        <keep-alive><list v-if="!chosen" /></keep-alive>
      </template>
      <p v-else-if="!listing.failure" class="quiet">Loading…</p>
    </main>`,
}).mount('#app')
