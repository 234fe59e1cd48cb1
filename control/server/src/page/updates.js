// The list of updates, below a summary of what they have installed.
import { ref, shallowRef } from './vendor/vue.js'
import { get, live } from './api.js'
import { explain } from './flags.js'
import { HealthSummary, components } from './health.js'
import { operator } from './roles.js'
import { UpdateState, hostCounts, titleOf } from './rollout.js'
import { ago, moment } from './texts.js'

// Each update comes with all its hosts, so pages are short.
const PAGE = 20

// One page of updates or of patches. The slot says that there is none.
export const UpdateList = {
  components: { UpdateState },
  props: { family: String, after: String },
  setup({ family, after }) {
    const [updates, hasOlder] = [shallowRef(), ref(false)]
    const { problem } = live(async () => {
      const found = await get(`api/${family}?${new URLSearchParams({ limit: PAGE + 1, ...after && { after } })}`)
      hasOlder.value = found.length > PAGE
      updates.value = found.slice(0, PAGE).map(update => ({
        ...update,
        hosts: hostCounts(update).map(({ count, word }) => `${count} ${word}`).join(', '),
      }))
    }, event => /^(update|patch)\./.test(event.what))
    return { updates, hasOlder, problem, ago, explain, moment, titleOf }
  },
  template: `
    <p v-if="problem" class="problem" role="alert">{{ problem }}</p>
    <section v-if="updates?.length">
      <h2>{{ after ? 'Older' : 'Latest' }} {{ family }}</h2>
      <table class="rows">
        <thead>
          <tr><th>Number</th><th>Release</th><th>State</th><th>Hosts</th><th class="author">By</th><th>Started</th></tr>
        </thead>
        <tbody>
          <tr v-for="update in updates" :key="update.id">
            <td class="when"><a :href="'#/' + family + '/' + update.id">{{ update.id }}</a></td>
            <td class="name">
              <a :href="'#/' + family + '/' + update.id" tabindex="-1">{{ titleOf(update) }}</a></td>
            <td><update-state :state="update.state"></update-state></td>
            <td class="detail">{{ update.hosts }}<small v-if="update.reason">{{ explain(update.reason) }}</small></td>
            <td class="author">{{ update.author }}</td>
            <td class="when" :title="moment(update.created_at) + ' UTC'">{{ ago(update.created_at) }}</td>
          </tr>
        </tbody>
      </table>
      <p v-if="hasOlder" class="search">
        <a :href="'#/' + family + '?after=' + updates.at(-1).id">Older {{ family }}</a></p>
    </section>
    <slot v-else-if="updates"></slot>`,
}

export const Updates = {
  components: { HealthSummary, UpdateList },
  props: { query: Object },
  setup: ({ query }) => ({ after: query.get('after'), ...components(), operates: operator() }),
  template: `
    <div class="title"><h1>Updates</h1> <a v-if="operates()" class="button" href="#/updates/new">New update</a></div>
    <p v-if="problem" class="problem" role="alert">{{ problem }}</p>
    <section v-if="rows?.length && !after">
      <h2 class="line">Health <a class="aside" href="#/health">Show each host</a>
        <a v-if="rows.some(row => row.fingerprint)" class="aside" href="#/drift">Show drift</a></h2>
      <health-summary :rows="rows"></health-summary>
    </section>
    <update-list family="updates" :after="after">
      <p class="empty">
        There is no update. An update installs a version on many hosts, and rolls all of them back if one fails.
      </p>
    </update-list>`,
}
