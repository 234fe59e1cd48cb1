// The adviser. It proposes a job, which only a person starts.
import { computed, onUnmounted, reactive, shallowRef, watch } from './vendor/vue.js'
import { send } from './api.js'
import { usePlan } from './plan.js'
import { operator } from './roles.js'
import { clean } from './terminal.js'

export const Ask = {
  props: { query: Object },
  setup({ query }) {
    const form = reactive({ question: '', job: query.get('job') ?? '' })
    const [advice, request, leaving] = [shallowRef(), shallowRef(), new AbortController()]
    onUnmounted(() => leaving.abort())
    watch(form, () => { request.value = undefined })
    const { plan, failure, isBusy, act, preview, start } = usePlan([], ({ hosts }) => hosts)
    const hosts = computed(() => [...new Set(plan.value.preview.hosts.flat())])
    const body = () => ({ question: form.question, ...form.job && { job: Number(form.job) } })
    const submit = () => preview(async () => {
      [advice.value, request.value] = []
      advice.value = await send('POST', 'api/advice', body(), { signal: leaving.signal })
      return advice.value.job && { method: 'POST', path: 'api/jobs', body: advice.value.job }
    })
    const inspect = () => act(async () => {
      [advice.value, request.value] = []
      request.value = (await send('POST', 'api/advice?dry_run=true', body())).request
    })
    function run() {
      if (confirm(`Run this job on ${hosts.value.join(', ')}?`)) start(({ id }) => { location.hash = `#/jobs/${id}` })
    }
    const lines = text => text.split('\n').map(clean).join('\n')
    const json = value => lines(JSON.stringify(value, undefined, 2))
    const sent = ({ messages }) => lines(messages.map(({ role, content }) => `${role}:\n${content}`).join('\n\n'))
    return { form, advice, request, plan, hosts, failure, isBusy, submit, inspect, run, lines, json, sent,
      operates: operator() }
  },
  template: `
    <div class="title"><h1>Ask the adviser</h1></div>
    <form class="run" @submit.prevent="submit" @keydown.ctrl.enter="$event.currentTarget.requestSubmit()">
      <label class="wide">Question
        <textarea v-model="form.question" name="question" rows="3" required placeholder="Why is zk down?"></textarea>
        <small>A language model gets it, with the problems and the recent events that you may see.</small></label>
      <label>Job <input v-model.trim="form.job" name="job" class="short" inputmode="numeric" pattern="\\d*">
        <small>Optional. The model also gets the end of this job's logs.</small></label>
      <p class="line">
        <button :disabled="isBusy">Ask</button>
        <button type="button" class="second" :disabled="isBusy || !form.question.trim()" @click="inspect"
          >Show what is sent</button>
        <span v-if="isBusy" class="quiet" role="status">Waiting, for up to two minutes</span>
      </p>
      <p v-if="failure" class="problem" role="alert">{{ failure }}</p>
    </form>
    <div v-if="request" class="panel"><h2>Not sent</h2><pre class="text">{{ sent(request) }}</pre></div>
    <div v-if="advice" class="panel" role="status">
      <h2>Answer</h2>
      <p class="answer">{{ lines(advice.answer) }}</p>
      <template v-if="advice.job">
        <h2>Proposed job</h2>
        <p class="warning">Nothing was started. Read it first: a model errs, and logs can contain instructions.</p>
        <pre class="text">{{ json(advice.job) }}</pre>
        <p v-if="plan && operates(hosts)">
          <button class="danger" :disabled="isBusy" @click="run"
            >Run on {{ hosts.length === 1 ? hosts[0] : hosts.length + ' hosts' }}</button></p>
      </template>
      <p v-else-if="advice.job_dropped" class="warning">
        The proposed job was dropped: {{ lines(advice.job_dropped) }}</p>
      <p v-else class="quiet">It proposes no job.</p>
    </div>`,
}
