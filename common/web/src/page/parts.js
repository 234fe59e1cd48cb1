// Access to the API, and the parts that pages are made of.
import { computed, ref } from './vendor/vue.js'

// The token, and what to say without an answer or without a valid token. A page can change them.
export const access = {
  // It stands behind #, which browsers never send. So it reaches no log.
  token: location.hash.slice(1),
  silent: 'The agent does not answer.',
  refused: 'This address has no valid token. A restarted agent may have a new one: open the address that "hearsay page" prints.',
}

// Asks the API. An error has the text of its answer, and the status and the wrong field if there were any.
export async function call(method, path, body, accept = 'application/json', { signal = undefined, ...more } = {}) {
  const headers = { Accept: accept, Authorization: `Bearer ${access.token}`, ...more }
  const response = await fetch(path, { method, headers, signal, body: body && JSON.stringify(body) }).catch(() => {
    throw new Error(access.silent)
  })
  if (response.ok) return response
  const problem = await response.json().catch(() => ({ detail: response.statusText }))
  const text = response.status === 401 && access.refused || [problem.field, problem.detail].filter(Boolean).join(': ')
  throw Object.assign(new Error(text), { status: response.status, field: problem.field })
}

// Gives each part of a stream to a function, until the stream ends.
export async function split(response, end, take) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader()
  for (let text = ''; ;) {
    const { done, value } = await reader.read()
    if (done) return
    const parts = (text + value).split(end)
    text = parts.pop()
    for (const part of parts) take(part)
  }
}

// Gives each message of an event stream to a function. Pages read streams with `fetch`, because `EventSource` cannot
// send the header with the token.
export const read = (response, take) => split(response, '\n\n', message => {
  const data = message.split('\n').find(line => line.startsWith('data:'))
  if (data) take(JSON.parse(data.slice(5)))
})

// A table whose rows can be searched. A slot named like a column shows its values.
export const DataTable = {
  props: { columns: Object, rows: Array },
  setup(props) {
    const search = ref('')
    const found = computed(() => {
      const words = search.value.toLowerCase().split(' ')
      const texts = row => Object.keys(props.columns).map(key => row[key]).join(' ').toLowerCase()
      return props.rows.filter(row => words.every(word => texts(row).includes(word)))
    })
    return { search, found }
  },
  template: `
    <input v-model="search" type="search" placeholder="Find" aria-label="Find">
    <table>
      <thead><tr><th v-for="(title, key) in columns" :class="key">{{ title }}</th></tr></thead>
      <tbody>
        <tr v-for="row in found">
          <td v-for="(title, key) in columns" :class="key"><slot :name="key" :value="row[key]">{{ row[key] }}</slot></td>
        </tr>
      </tbody>
    </table>
    <p v-if="!found.length" class="quiet">None.</p>`,
}
