// The menu, in groups. It has only the entries that the account can use, and folds up in a narrow window.
import { computed, ref } from './vendor/vue.js'
import { logOut, session } from './api.js'
import { hasRoleSomewhere, identity, isAdminOfAll } from './roles.js'

/** @typedef {{ view: string, text: string, isOffered: boolean }} MenuEntry */

/** @returns {{ title: string, entries: MenuEntry[] }[]} */
function menuGroups() {
  const isViewer = hasRoleSomewhere('viewer')
  const isOperator = hasRoleSomewhere('operator')
  const entry = (view, text, isOffered = isViewer) => ({ view, text, isOffered })

  return [
    {
      title: 'Status',
      entries: [
        entry('overview', 'Overview'),
        entry('hosts', 'Hosts'),
        entry('history', 'History'),
        entry('ask', 'Ask', isViewer && Boolean(identity.value?.adviser)),
      ],
    },
    {
      title: 'Work',
      entries: [
        entry('run', 'Run', isOperator),
        // An account without a role only runs what others have saved, so times mean little to it.
        entry('schedules', isViewer ? 'Schedules' : 'Saved jobs', true),
        entry('jobs', 'Jobs'),
        entry('batches', 'Batches'),
      ],
    },
    {
      title: 'Software',
      entries: [entry('updates', 'Updates'), entry('patches', 'Patches'), entry('services', 'Services')],
    },
    {
      title: 'Settings',
      entries: [
        entry('secrets', 'Secrets', isOperator),
        entry('webhooks', 'Webhooks', isAdminOfAll()),
        entry('accounts', isAdminOfAll() ? 'Accounts' : 'Account', true),
      ],
    },
  ]
}

/**
 * @param {string} view
 * @returns {MenuEntry | undefined}
 */
export const menuEntry = view => menuGroups().flatMap(group => group.entries).find(entry => entry.view === view)

export const MainMenu = {
  props: { current: String },
  setup() {
    const groups = computed(() => menuGroups()
      .map(({ title, entries }) => ({ title, entries: entries.filter(entry => entry.isOffered) }))
      .filter(group => group.entries.length))
    return { groups, isOpen: ref(false), logOut, session }
  },
  template: `
    <header :class="{ open: isOpen }" @keydown.esc="isOpen = false">
      <a class="brand" href="#/" @click="isOpen = false">Hearsay</a>
      <button class="second unfold" aria-controls="menu" :aria-expanded="isOpen" @click="isOpen = !isOpen">Menu</button>
      <nav id="menu" aria-label="Views">
        <div v-for="{ title, entries } in groups" :key="title" role="group" :aria-label="title">
          <small aria-hidden="true">{{ title }}</small>
          <a v-for="{ view, text } in entries" :key="view" :href="'#/' + view"
            :aria-current="current === view ? 'page' : null" @click="isOpen = false">{{ text }}</a>
        </div>
      </nav>
      <p class="who"><span>{{ session.name }}</span> <button class="second" @click="logOut">Log out</button></p>
    </header>`,
}
