// The updates that hosts have pending, and the list of patches.
import { computed, ref, shallowRef } from './vendor/vue.js'
import { get, live, send } from './api.js'
import { attempt } from './attempt.js'
import { Notes, Packages } from './packages.js'
import { operator } from './roles.js'
import { ago, counted, isOpen } from './texts.js'
import { UpdateList } from './updates.js'

// Returns why the list of a host cannot be relied on. `failure` is that of its task in the last search.
function doubt({ checked_at, outdated, problem }, failure) {
  if (failure ?? problem) return `failed: ${failure ?? problem}`
  if (!checked_at) return 'not searched yet'
  return outdated && 'packages have changed since its search'
}

export const Patches = {
  components: { Notes, Packages, UpdateList },
  props: { query: Object },
  setup({ query }) {
    const [pending, job, on] = [shallowRef(), shallowRef(), ref('')]
    const { problem, refresh } = live(async () => {
      // Read after the job, the list is at least as far as that.
      const search = job.value && isOpen(job.value) ? await get(`api/jobs/${job.value.id}`) : job.value
      pending.value = await get('api/patches/pending')
      if (job.value?.id === search?.id) job.value = search
    }, event => /^(patch|update|host)\./.test(event.what) || event.job === job.value?.id)
    const { failure, isBusy, act } = attempt()
    const search = () => act(async () => {
      job.value = await send('POST', 'api/patches/pending', { on: on.value || 'all' })
      refresh()
    })
    const hosts = computed(() => {
      const failures = new Map((job.value?.stages[0].tasks ?? []).map(({ host, reason }) => [host, reason]))
      const warnings = row => [doubt(row, failures.get(row.host))].filter(Boolean)
      return pending.value.hosts.map(row => ({ ...row, warnings: warnings(row) }))
    })
    const summary = computed(() => {
      const { packages, hosts } = pending.value
      const times = hosts.map(({ checked_at }) => checked_at).filter(Boolean)
      const count = rows => new Set(rows.map(({ name }) => name)).size
      const urgent = count(packages.filter(row => row.security))
      const found = `${counted(count(packages), 'package')}, ${urgent} for security`
      return times.length ? `${found}. The oldest search was ${ago(Math.min(...times))}.` : ''
    })
    const isSearching = computed(() => isBusy.value || !!job.value && isOpen(job.value))
    return { pending, on, problem, failure, isSearching, search, hosts, summary, after: query.get('after'),
      operates: operator() }
  },
  template: `
    <div class="title">
      <h1>Patches</h1>
      <a v-if="operates()" class="button" :href="'#/patches/new?security&on=' + encodeURIComponent(on)">New patch</a>
    </div>
    <p v-if="problem || failure" class="problem" role="alert">{{ problem || failure }}</p>
    <template v-if="pending && !after">
      <section>
        <h2>Pending updates</h2>
        <form v-if="operates()" class="line" @submit.prevent="search">
          <input v-model.trim="on" name="on" aria-label="Hosts" placeholder="all hosts" autocapitalize="off">
          <button class="second" :disabled="isSearching">
            {{ isSearching ? 'Searching…' : 'Search for updates' }}
          </button>
        </form>
        <p class="quiet" role="status">{{ summary }}</p>
        <packages v-if="pending.packages.length" :rows="pending.packages"></packages>
      </section>
      <notes :hosts="hosts"></notes>
    </template>
    <update-list family="patches" :after="after">
      <p class="empty">
        There is no patch. A patch upgrades the packages of many hosts, and rolls all back if one fails.
      </p>
    </update-list>`,
}
