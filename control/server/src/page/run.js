// A command for some hosts.
import { computed, reactive, ref, watch } from './vendor/vue.js'
import { get, live, send } from './api.js'
import { attempt } from './attempt.js'
import { hasRole } from './roles.js'
import { byName, presence } from './texts.js'

// The server leaves the other hosts out of a job.
const operable = hosts => hosts.filter(host => hasRole('operator', host.cluster)).sort(byName)

// A form for one host, or with a choice of hosts and a plan.
export const RunForm = {
  props: { host: String, query: Object },
  setup(props) {
    const plan = reactive({ parallel: '', tolerate: 0, timeout: '1h', onFailure: 'stop' })
    const [on, line] = [ref(props.host ?? props.query?.get('on') ?? ''), ref(props.query?.get('command') ?? '')]
    // The hosts that fit `asked`, or the reason why there are none.
    const [all, asked, chosen, wrong] = [ref([]), ref(''), ref([]), ref('')]

    const { refresh } = live(async () => {
      if (props.host) return
      const text = on.value.trim()
      all.value = operable(await get('api/hosts'))
      try {
        chosen.value = text ? operable(await get(`api/hosts?on=${encodeURIComponent(text)}`)) : []
        wrong.value = text && !chosen.value.length ? 'You may operate none of these hosts.' : ''
      } catch (error) {
        [chosen.value, wrong.value] = [[], error.message]
      }
      asked.value = text
    }, event => event.host && !event.job)
    watch(on, () => refresh())

    const choices = computed(() => {
      const labels = all.value.flatMap(host => Object.entries(host.labels).map(pair => pair.join('=')))
      return ['all', ...new Set(labels.sort())].slice(0, 12)
    })
    const away = computed(() => chosen.value.filter(host => !host.connected).map(host => host.name))
    const count = computed(() => props.host ? 1 : asked.value === on.value.trim() ? chosen.value.length : 0)

    const { failure, isBusy, act } = attempt()
    const start = () => act(async () => {
      // Ctrl + Enter also submits a form whose button is disabled.
      if (!count.value) return
      const { parallel, onFailure, ...rest } = plan
      const stage = { on: on.value, parallel: parallel || 0, ...rest, exec: { command: ['sh', '-c', line.value] } }
      const name = line.value.trim().split('\n')[0].slice(0, 60)
      const spec = { name, keep_going: onFailure === 'keep-going', stage: [stage] }
      const job = await send('POST', 'api/jobs', spec)
      location.hash = `#/jobs/${job.id}`
    })
    return { plan, on, line, chosen, wrong, failure, isBusy, choices, away, count, start, presence }
  },
  template: `
    <form class="run" @submit.prevent="start" @keydown.ctrl.enter="$event.currentTarget.requestSubmit()">
      <template v-if="!host">
        <label class="wide">Hosts
          <input v-model="on" name="on" placeholder="all, web-*, role=front" required
            autocapitalize="off" autocomplete="off" spellcheck="false">
          <small>
            Names, <code>web-*</code>, <code>h[1-3]</code>, <code>label=value</code> or <code>cluster=NAME</code>.
            A comma adds hosts, <code>&amp;</code> restricts and <code>!</code> excludes:
            <code>role=web,&amp;env=test,!h3</code></small></label>
        <p class="line choices">
          <button v-for="choice in choices" type="button" class="second" :aria-pressed="on === choice" @click="on = choice">{{ choice }}</button>
        </p>
        <p v-if="wrong" class="quiet" role="status">{{ wrong }}</p>
        <ul v-if="chosen.length" class="cells small" aria-label="Chosen hosts">
          <li v-for="host in chosen" :class="['cell', host.connected ? 'here' : 'away']" :title="presence(host)">{{ host.name }}</li>
        </ul>
        <p v-if="away.length" class="warning">
          {{ away.length === 1 ? away[0] + ' is' : away.length + ' of them are' }} not connected, and will fail unless the connection returns in time.
        </p>
      </template>
      <label class="wide">{{ host ? '' : 'Command' }}
        <textarea v-model="line" name="command" rows="3" required :aria-label="host ? 'Command' : null" placeholder="systemctl restart nginx"
          autocapitalize="off" autocomplete="off" spellcheck="false"></textarea>
        <small>A shell runs it, as the user of the agent, in the folder /.</small></label>
      <template v-if="!host">
        <div class="fields">
          <label>Hosts at once <input v-model.number="plan.parallel" name="parallel" type="number" min="0" placeholder="all"></label>
          <label>On failure
            <select :value="plan.onFailure" name="on-failure" @input="plan.onFailure = $event.target.value">
              <option value="stop">Stop</option>
              <option value="keep-going">Keep going</option>
            </select>
            <small v-if="plan.onFailure !== 'stop'">The other hosts still run. Any failure fails the job.</small>
          </label>
          <label>Failures allowed <input v-model.number="plan.tolerate" name="tolerate" type="number" min="0" required>
            <small>After more, no further host starts.
              <template v-if="plan.onFailure !== 'stop'">0 means no limit.</template></small></label>
          <label>Time limit for each <input v-model.trim="plan.timeout" name="timeout" pattern="\\d+[smhd]" title="such as 30s, 5m, 1h or 2d" required></label>
        </div>
      </template>
      <p class="line">
        <button :disabled="isBusy || !count">{{ host || !count ? 'Run' : count === 1 ? 'Run on 1 host' : 'Run on ' + count + ' hosts' }}</button>
        <span class="quiet keys">Ctrl + Enter</span>
      </p>
      <p v-if="failure" class="problem" role="alert">{{ failure }}</p>
    </form>`,
}

export const Run = {
  components: { RunForm },
  props: { query: Object },
  template: `<div class="title"><h1>Run a command</h1></div> <run-form :query="query"></run-form>`,
}
