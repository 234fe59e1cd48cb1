// The page of the server: the login, or the menu beside the view that the address names.
import { computed, createApp, nextTick, reactive, ref, watch } from './vendor/vue.js'
import { enter, followEvents, needsEvents, session, warnings } from './api.js'
import { attempt } from './attempt.js'
import { MainMenu } from './menu.js'
import { placeOf } from './places.js'
import { followIdentity, identity } from './roles.js'

const Login = {
  setup() {
    document.title = 'Log in – Hearsay'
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

const Silence = {
  setup: () => ({ session }),
  template: `
    <div role="status">
      <p v-if="session.isSilent" class="silent">
        The server does not answer. This page waits, and goes on when it is back. Commands on hosts go on meanwhile.</p>
    </div>`,
}

const hash = ref(location.hash)
addEventListener('hashchange', () => { hash.value = location.hash })

// What somebody who is logged in sees.
const AppFrame = {
  components: { MainMenu, Silence },
  setup() {
    const { problem } = followIdentity()
    const place = computed(() => identity.value && placeOf(hash.value))

    watch(() => place.value?.key, async () => {
      document.title = `${place.value.title} – Hearsay`
      await nextTick()
      // People who do not see the page begin to read here.
      document.querySelector('main').focus({ preventScroll: true })
      scrollTo(0, 0)
    })
    return { place, problem, warnings }
  },
  template: `
    <div class="frame">
      <main-menu :current="place?.view"></main-menu>
      <div>
        <silence></silence>
        <div class="warnings" role="alert">
          <p v-for="text in warnings" :key="text" class="notice">
            <span><b>Warning:</b> {{ text }}</span>
            <button class="second" @click="warnings.delete(text)">Dismiss</button>
          </p>
        </div>
        <main tabindex="-1">
          <component v-if="place" :is="place.component" v-bind="place.props" :key="place.key"></component>
          <p v-else-if="problem" class="problem" role="alert">{{ problem }}</p>
        </main>
      </div>
    </div>`,
}

let events = new AbortController()
watch(() => needsEvents.value && session.token, token => {
  events.abort()
  events = new AbortController()
  if (token) followEvents(events.signal).catch(() => {})
}, { immediate: true })

createApp({
  components: { AppFrame, Login, Silence },
  setup: () => ({ session }),
  template: `
    <app-frame v-if="session.token"></app-frame>
    <main v-else><silence></silence> <login></login></main>`,
}).mount('#app')
