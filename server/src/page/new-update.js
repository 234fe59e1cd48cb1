// The form for an update: upload, preview, start.
import { computed, nextTick, onUnmounted, reactive, ref, shallowReactive, shallowRef, watch } from './vendor/vue.js'
import { attempt, newKey, send } from './api.js'
import { Preview } from './preview.js'
import { KINDS, SWITCHES, request, sections } from './release.js'
import { operator } from './roles.js'
import { size } from './texts.js'
import { upload } from './upload.js'

// Returns the field that a 400 names, and the text without it. Nobody sees the JSON to which a position refers.
function locate({ field, status, message }) {
  const [, name, text] = status === 400 && /^`?(\w+)(?:\[\d+\])?`?: (.*)/s.exec(message) || []
  return { field: field ?? name, text: (text ?? message).replace(/ at line \d+ column \d+$/, '') }
}

async function reveal(selector) {
  await nextTick()
  const element = document.querySelector(selector)
  element?.focus({ preventScroll: true })
  element?.scrollIntoView({ block: 'center' })
}

// Uploads files by field, and adds their digests to a request. `progress` tells how far the present one is.
async function attach(body, files, signal, progress) {
  for (const [field, file] of Object.entries(files)) {
    const tell = (activity, done) => { progress.value = { activity, done, name: file.name, total: file.size } }
    try {
      body[field] = await upload(file, signal, tell)
    } catch (error) {
      throw Object.assign(new Error(error.message), { field })
    } finally {
      progress.value = undefined
    }
  }
}

export const NewUpdate = {
  components: { Preview },
  setup() {
    const initial = Object.values(sections('archive')).flat().map(field => [field.name, field.initial])
    const [form, files] = [reactive({ kind: 'archive', ...Object.fromEntries(initial) }), shallowReactive({})]
    const fields = computed(() => sections(form.kind))
    // A plan is a request with its preview. Its key means the same update, also if the first response was lost.
    const [plan, progress, wrong] = [shallowRef(), shallowRef(), ref({})]
    watch(() => form.kind, () => Object.keys(files).forEach(name => delete files[name]))
    watch([form, files], () => { [plan.value, wrong.value, failure.value] = [undefined, {}, ''] })
    // Choosing the same path again, as after a rebuild, is a `cancel` event in some browsers.
    function choose(name, { files: [file] }) {
      if (file) files[name] = file
      else delete files[name]
    }

    let uploading = new AbortController()
    const stop = () => uploading.abort()
    onUnmounted(stop)
    const { failure, isBusy, act } = attempt()
    // Shows an error at its field, if the form has that.
    async function run(action) {
      if (isBusy.value) return
      uploading = new AbortController()
      wrong.value = {}
      await act(() => action(uploading.signal).catch(error => {
        if (uploading.signal.aborted) throw new Error('The upload is stopped. Preview resumes it.')
        const found = locate(error)
        if (!Object.values(fields.value).flat().some(({ name }) => name === found.field)) throw error
        wrong.value = found
      }))
      reveal(wrong.value.field ? '[aria-invalid=true]' : failure.value ? '.outcome .problem' : '.preview')
    }
    const preview = () => run(async signal => {
      plan.value = undefined
      const body = request(form)
      await attach(body, files, signal, progress)
      plan.value = { body, key: newKey(), preview: await send('POST', 'api/updates?dry_run=true', body) }
    })
    const start = () => run(async () => {
      const { id } = await send('POST', 'api/updates', plan.value.body, { 'Idempotency-Key': plan.value.key })
      location.hash = `#/updates/${id}`
    })
    const operates = operator()
    return { form, files, fields, plan, progress, wrong, failure, isBusy, choose, stop, preview, start, operates,
      KINDS, SWITCHES, size }
  },
  template: `
    <div class="title"><h1>New update</h1></div>
    <p v-if="operates() === false" class="empty">Starting an update needs the role operator.</p>
    <form v-else class="run release" @submit.prevent="preview">
      <fieldset :disabled="isBusy">
        <p class="line" role="group" aria-label="Kind">
          <button v-for="({ label }, kind) in KINDS" type="button" class="second" :aria-pressed="form.kind === kind"
            @click="form.kind = kind">{{ label }}</button>
        </p>
        <section v-for="(list, title) in fields" :key="title">
          <h2>{{ title }}</h2>
          <div :class="['fields', title.toLowerCase()]">
            <label v-for="field in list" :key="form.kind + field.name" :class="{ wide: field.isWide }">
              <span>{{ field.label }}
                <small v-if="!field.isRequired && !field.initial && !field.placeholder">optional</small></span>
              <input v-if="field.isFile" type="file" :name="field.name" :required="field.isRequired"
                :aria-invalid="wrong.field === field.name" @change="choose(field.name, $event.target)"
                @cancel="choose(field.name, $event.target)">
              <input v-else v-model="form[field.name]" :name="field.name" :required="field.isRequired"
                :placeholder="field.placeholder ?? field.initial" :aria-invalid="wrong.field === field.name"
                autocapitalize="off" autocomplete="off" spellcheck="false">
              <small v-if="wrong.field === field.name" class="problem" role="alert">{{ wrong.text }}</small>
              <small v-else>{{ field.hint }}</small>
            </label>
          </div>
        </section>
        <label v-for="(text, name) in SWITCHES" class="switch">
          <input v-model="form[name]" type="checkbox" :name="name"> {{ text }}</label>
      </fieldset>
      <div class="outcome">
        <div v-if="progress" class="panel transfer">
          <p class="line">
            <span>{{ progress.activity }} <b>{{ progress.name }}</b>{{ ' ' }}
              <span class="quiet">{{ size(progress.done) }} of {{ size(progress.total) }}</span></span>
            <button type="button" class="second" @click="stop">Stop</button>
          </p>
          <progress :value="progress.done" :max="progress.total" :aria-label="progress.activity"></progress>
        </div>
        <div v-else-if="plan" class="panel preview" tabindex="-1">
          <preview :preview="plan.preview"></preview>
          <p class="line">
            <button type="button" :disabled="isBusy" @click="start">Start</button>
            <button class="second" :disabled="isBusy">Preview again</button>
          </p>
        </div>
        <p v-else class="line">
          <button :disabled="isBusy">Preview</button>
          <span class="quiet">{{ Object.keys(files).length ? 'Uploads first. ' : '' }}No host changes yet.</span>
        </p>
        <p v-if="failure" class="problem" role="alert" tabindex="-1">{{ failure }}</p>
      </div>
    </form>`,
}
