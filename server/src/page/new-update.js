// The form for an update or a patch: upload, preview, start.
import { computed, nextTick, onUnmounted, reactive, ref, shallowReactive, shallowRef, watch } from './vendor/vue.js'
import { attempt, get, newKey, send } from './api.js'
import { Notes } from './packages.js'
import { Preview } from './preview.js'
import { KINDS, earlier, request, sections, switches } from './release.js'
import { familyOf, nounOf } from './rollout.js'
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

// Uploads lists of files by field. Returns their digests by field. `progress` tells how far the present one is.
async function uploadAll(files, signal, progress) {
  const digests = {}
  for (const [field, file] of Object.entries(files).flatMap(([field, list]) => list.map(file => [field, file]))) {
    const tell = (activity, done) => { progress.value = { activity, done, name: file.name, total: file.size } }
    try {
      digests[field] = [...digests[field] ?? [], await upload(file, signal, tell)]
    } catch (error) {
      throw Object.assign(new Error(error.message), { field })
    } finally {
      progress.value = undefined
    }
  }
  return digests
}

// Returns the fields of a request for lists of digests.
function attached(kind, { artifact, previous }) {
  if (kind === 'patch') return { previous }
  const more = previous?.length > 1 && { more_previous: previous.slice(1) }
  return { artifact: artifact?.[0], previous: previous?.[0], ...more }
}

export const NewUpdate = {
  components: { Notes, Preview },
  // `query` may have `from`, the number of an earlier one, and `next`. `start` has the first values of the form.
  props: { query: Object, start: { type: Object, default: () => ({ kind: 'archive', inherit: true }) } },
  setup({ query, start: first }) {
    const initial = Object.values(sections(first.kind)).flat().map(field => [field.name, field.initial])
    const [form, files] = [reactive({ ...Object.fromEntries(initial), ...first }), shallowReactive({})]
    const [fields, boxes] = [computed(() => sections(form.kind)), computed(() => switches(form.kind))]
    // The files of the earlier update, which the server has.
    const [stored, family] = [shallowRef({}), familyOf(form)]
    // A plan is a request with its preview. Its key means the same update, also if the first response was lost.
    const [plan, progress, wrong] = [shallowRef(), shallowRef(), ref({})]
    watch(() => form.kind, () => {
      Object.keys(files).forEach(name => delete files[name])
      stored.value = {}
    }, { flush: 'sync' })
    watch([form, files], () => { [plan.value, wrong.value, failure.value] = [undefined, {}, ''] })
    // Choosing the same path again, as after a rebuild, is a `cancel` event in some browsers.
    function choose(name, { files: [...chosen] }) {
      if (chosen.length) files[name] = chosen
      else delete files[name]
    }

    let uploading = new AbortController()
    const stop = () => uploading.abort()
    onUnmounted(stop)
    const { failure, isBusy, act } = attempt()
    if (query.has('from')) {
      act(async () => {
        const found = earlier(await get(`api/${family}/${encodeURIComponent(query.get('from'))}`), query.has('next'))
        Object.assign(form, found.form)
        stored.value = found.stored
      })
    }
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
      Object.assign(body, attached(form.kind, { ...stored.value, ...await uploadAll(files, signal, progress) }))
      plan.value = { body, key: newKey(), preview: await send('POST', `api/${family}?dry_run=true`, body) }
    })
    const start = () => run(async () => {
      const { id } = await send('POST', `api/${family}`, plan.value.body, { 'Idempotency-Key': plan.value.key })
      location.hash = `#/${family}/${id}`
    })
    return { form, files, fields, plan, progress, wrong, failure, isBusy, choose, stop, preview, start,
      boxes, stored, KINDS, nounOf, size }
  },
  template: `
    <div class="title"><h1>New {{ nounOf(form) }}</h1></div>
    <form class="run release" @submit.prevent="preview">
      <fieldset :disabled="isBusy">
        <p v-if="form.kind !== 'patch'" class="line" role="group" aria-label="Kind">
          <button v-for="({ label }, kind) in KINDS" type="button" class="second" :aria-pressed="form.kind === kind"
            @click="form.kind = kind">{{ label }}</button>
        </p>
        <section v-for="(list, title) in fields" :key="title">
          <h2>{{ title }}</h2>
          <div :class="['fields', title.toLowerCase()]">
            <label v-for="field in list" :key="form.kind + field.name" :class="{ wide: field.isWide }">
              <span>{{ field.label }}
                <small v-if="!field.isRequired && !field.initial && !field.placeholder">optional</small></span>
              <input v-if="field.isFile" type="file" :name="field.name" :multiple="field.isMultiple"
                :required="field.isRequired && !stored[field.name]"
                :aria-invalid="wrong.field === field.name" @change="choose(field.name, $event.target)"
                @cancel="choose(field.name, $event.target)">
              <input v-else v-model="form[field.name]" :name="field.name" :required="field.isRequired"
                :placeholder="field.placeholder ?? field.initial" :aria-invalid="wrong.field === field.name"
                autocapitalize="off" autocomplete="off" spellcheck="false">
              <small v-if="wrong.field === field.name" class="problem" role="alert">{{ wrong.text }}</small>
              <small v-else-if="stored[field.name] && !files[field.name]">Without one the earlier file is used.</small>
              <small v-else>{{ field.hint }}</small>
            </label>
          </div>
        </section>
        <label v-for="(text, name) in boxes" class="switch">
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
          <notes :hosts="plan.preview.hosts"></notes>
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
