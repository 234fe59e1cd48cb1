// The list of batches, and one batch with its items.
import { computed, ref, shallowRef } from './vendor/vue.js'
import { ask, get, live } from './api.js'
import { attempt } from './attempt.js'
import { operator } from './roles.js'
import { StageSettings } from './stage.js'
import { clean } from './terminal.js'
import { ago, counted, deed, isOpen, moment, word } from './texts.js'

const PAGE = 50

// Milliseconds between two readings of an open batch. Its items have no events.
const PAUSE = 1000

const STATES = ['FAILED', 'RUNNING', 'PENDING', 'CANCELED', 'SUCCESSFUL']

const concernsBatches = event => event.what.startsWith('batch.')

export const commandOf = ({ command }) => deed({ exec: { command } })

const tally = batch => STATES.map(state => ({ state, count: batch[state.toLowerCase()] })).filter(({ count }) => count)

export const itemCounts = batch => tally(batch).map(row => `${row.count} ${word(row)}`).join(', ')

const limits = ({ retries, timeout, max_failures }) =>
  `${counted(retries + 1, 'attempt')} of at most ${timeout} for each item` +
  (max_failures ? `; it stops after ${counted(max_failures, 'failure')}` : '')

export const Batches = {
  props: { query: Object },
  setup({ query }) {
    const [batches, hasOlder, after] = [shallowRef(), ref(false), query.get('after')]
    const { problem } = live(async () => {
      const found = await get(`api/batches?${new URLSearchParams({ limit: String(PAGE + 1), ...after && { after } })}`)
      hasOlder.value = found.length > PAGE
      batches.value = found.slice(0, PAGE)
    }, concernsBatches)
    return { batches, hasOlder, problem, ago, clean, commandOf, itemCounts, moment, word }
  },
  template: `
    <div class="title"><h1>Batches</h1></div>
    <p v-if="problem" class="problem" role="alert">{{ problem }}</p>
    <table v-if="batches?.length" class="rows">
      <thead>
        <tr><th>Batch</th><th>State</th><th>Command</th><th>Items</th><th class="author">By</th><th>Started</th></tr>
      </thead>
      <tbody>
        <tr v-for="batch in batches" :key="batch.id">
          <td class="when"><a :href="'#/batches/' + batch.id">{{ batch.id }}</a></td>
          <td><span :class="['state', batch.state]">{{ word(batch) }}</span></td>
          <td class="detail">
            <a class="short" :href="'#/batches/' + batch.id" tabindex="-1">{{ clean(commandOf(batch)) }}</a></td>
          <td class="detail">{{ itemCounts(batch) }}</td>
          <td class="author">{{ batch.author }}</td>
          <td class="when" :title="moment(batch.created_at) + ' UTC'">{{ ago(batch.created_at) }}</td>
        </tr>
      </tbody>
    </table>
    <p v-else-if="batches" class="empty">
      There is no batch. <code>hearsay batch run</code> spreads many items over the free hosts.</p>
    <p v-if="hasOlder" class="search"><a :href="'#/batches?after=' + batches.at(-1).id">Older batches</a></p>`,
}

export const Batch = {
  components: { StageSettings },
  props: { id: String },
  setup({ id }) {
    const path = `api/batches/${encodeURIComponent(id)}`
    const [batch, items, choice] = [shallowRef(), shallowRef([]), ref({ state: undefined, from: 0 })]
    // Without a choice, the failed items are shown if there are any.
    const state = computed(() => choice.value.state ?? (batch.value?.failed ? 'FAILED' : ''))
    let timer
    const { problem, refresh } = live(async () => {
      batch.value = await get(path)
      const filter = state.value && `&state=${state.value}`
      items.value = await get(`${path}/items?limit=${PAGE + 1}&from=${choice.value.from}${filter}`)
      clearTimeout(timer)
      if (isOpen(batch.value)) timer = setTimeout(refresh, PAUSE)
    }, concernsBatches)
    function choose(state, from = 0) {
      choice.value = { state, from }
      refresh()
    }
    const operates = operator()
    const mayAct = computed(() => operates(batch.value.hosts))
    const { failure, isBusy, act } = attempt()
    const order = (what, question) => act(async () => {
      if (confirm(question)) await ask('POST', `${path}/${what}`)
    })
    const cancel = () => order('cancel', `Cancel the items of batch ${id} that have not ended?`)
    const retry = () => order('retry', `Run ${counted(batch.value.count - batch.value.successful, 'item')} again?`)
    const filters = { '': 'All', FAILED: 'Failed', RUNNING: 'Running', SUCCESSFUL: 'Successful' }
    return { batch, items, choice, state, problem, failure, isBusy, mayAct, cancel, retry, choose, filters, PAGE,
      ago, clean, commandOf, counted, isOpen, limits, moment, tally, word }
  },
  template: `
    <div class="title">
      <h1>Batch {{ id }}</h1>
      <template v-if="batch && mayAct">
        <button v-if="isOpen(batch)" class="danger" :disabled="isBusy" @click="cancel">Cancel</button>
        <button v-else-if="batch.state !== 'SUCCESSFUL'" :disabled="isBusy" @click="retry">Retry</button>
      </template>
    </div>
    <p v-if="problem || failure" class="problem" role="alert">{{ problem || failure }}</p>
    <template v-if="batch">
      <p class="line">
        <b role="status"><span :class="['state', batch.state]">{{ word(batch) }}</span></b>
        <span class="quiet">{{ counted(batch.count, 'item') }} on {{ counted(batch.hosts.length, 'host') }}
          by {{ batch.author }},
          <span :title="moment(batch.created_at) + ' UTC'">{{ ago(batch.created_at) }}</span></span>
      </p>
      <p v-if="batch.reason" class="reason">{{ clean(batch.reason) }}</p>
      <section class="stage">
        <h2><code>{{ clean(commandOf(batch)) }}</code></h2>
        <p class="quiet">{{ limits(batch) }}</p>
        <stage-settings :row="{ action: { exec: batch }, options: batch.options ?? {} }"></stage-settings>
        <p class="line counts">
          <span v-for="row in tally(batch)" :class="['state', row.state]">{{ row.count }} {{ word(row) }}</span></p>
      </section>
      <p class="line">
        <button v-for="(text, value) in filters" class="second" :aria-pressed="state === value"
          @click="choose(value)">{{ text }}</button>
      </p>
      <table v-if="items.length" class="rows">
        <thead><tr><th>Number</th><th>Item</th><th>State</th><th>Host</th><th>Reason</th><th></th></tr></thead>
        <tbody>
          <tr v-for="item in items.slice(0, PAGE)" :key="item.number">
            <td class="quiet when">{{ item.number }}</td>
            <td class="name"><span class="short">{{ clean(item.item) }}</span></td>
            <td><span :class="['state', item.state]">{{ word(item) }}</span></td>
            <td><a :href="'#/hosts/' + item.host">{{ item.host }}</a></td>
            <td class="detail">{{ clean(item.reason ?? '') }}</td>
            <td class="when"><a :href="'#/jobs/' + item.job">Output</a></td>
          </tr>
        </tbody>
      </table>
      <p v-else class="quiet search">No such item has started.</p>
      <p class="line search">
        <button v-if="choice.from" class="second" @click="choose(state)">First items</button>
        <button v-if="items.length > PAGE" class="second" @click="choose(state, items[PAGE].number)">Next items</button>
      </p>
    </template>`,
}
