// The form for an update or a patch: upload, preview, start.
import { computed, reactive, shallowReactive, shallowRef, watch } from './vendor/vue.js'
import { get } from './api.js'
import { Notes } from './packages.js'
import { TransferProgress, usePlan } from './plan.js'
import { Preview } from './preview.js'
import { KINDS, earlier, request, sections, switches } from './release.js'
import { familyOf, nounOf } from './rollout.js'

// Returns the field that a 400 names, and the text without it. Nobody sees the JSON to which a position refers.
function locate({ field, status, message }) {
  const [, name, text] = status === 400 && /^`?(\w+)(?:\[\d+\])?`?: (.*)/s.exec(message) || []
  return { field: field ?? name, text: (text ?? message).replace(/ at line \d+ column \d+$/, '') }
}

// The hosts and the versions of a preview, which a start must find unchanged.
const essence = ({ hosts, patch }) => [hosts.map(({ host, state, previous }) => [host, state, previous]), patch?.tested]

// Returns the fields of a request for lists of digests.
function attached(kind, { artifact, previous }) {
  if (kind === 'patch') return { previous }
  const more = previous?.length > 1 && { more_previous: previous.slice(1) }
  return { artifact: artifact?.[0], previous: previous?.[0], ...more }
}

export const NewUpdate = {
  components: { Notes, Preview, TransferProgress },
  // `query` may have `from`, the number of an earlier one, and `next`. `start` has the first values of the form.
  props: { query: Object, start: { type: Object, default: () => ({ kind: 'archive', inherit: true }) } },
  setup({ query, start: first }) {
    const initial = Object.values(sections(first.kind)).flat().map(field => [field.name, field.initial])
    const [form, files] = [reactive({ ...Object.fromEntries(initial), ...first }), shallowReactive({})]
    const [fields, boxes] = [computed(() => sections(form.kind)), computed(() => switches(form.kind))]
    // The files of the earlier update, which the server has.
    const [stored, family] = [shallowRef({}), familyOf(form)]
    watch(() => form.kind, () => {
      Object.keys(files).forEach(name => delete files[name])
      stored.value = {}
    }, { flush: 'sync' })
    // Choosing the same path again, as after a rebuild, is a `cancel` event in some browsers.
    function choose(name, { files: [...chosen] }) {
      if (chosen.length) files[name] = chosen
      else delete files[name]
    }

    const { plan, transfer, error, failure, isBusy, act, attach, preview, start } = usePlan([form, files], essence)
    if (query.has('from')) {
      act(async () => {
        const found = earlier(await get(`api/${family}/${encodeURIComponent(query.get('from'))}`), query.has('next'))
        Object.assign(form, found.form)
        stored.value = found.stored
      })
    }
    // An error stands at its field, if the form has that.
    const wrong = computed(() => {
      const found = error.value && locate(error.value)
      return Object.values(fields.value).flat().some(({ name }) => name === found?.field) ? found : {}
    })
    const submit = () => preview(async () => {
      const body = request(form)
      const digests = { ...stored.value }
      for (const [field, list] of Object.entries(files)) {
        digests[field] = []
        for (const file of list) digests[field].push(await attach(field, file))
      }
      return { method: 'POST', path: `api/${family}`, body: { ...body, ...attached(form.kind, digests) } }
    })
    const apply = () => start(({ id }) => { location.hash = `#/${family}/${id}` })
    return { form, files, fields, plan, transfer, wrong, failure, isBusy, choose, submit, apply,
      boxes, stored, KINDS, nounOf }
  },
  template: `
    <div class="title"><h1>New {{ nounOf(form) }}</h1></div>
    <form class="run release" @submit.prevent="submit">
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
        <transfer-progress v-if="transfer" :transfer="transfer"></transfer-progress>
        <div v-else-if="plan" class="panel preview" tabindex="-1">
          <preview :key="plan.key" :preview="plan.preview"></preview>
          <notes :hosts="plan.preview.hosts"></notes>
          <p class="line">
            <button type="button" :disabled="isBusy" @click="apply">Start</button>
            <button class="second" :disabled="isBusy">Preview again</button>
          </p>
        </div>
        <p v-else class="line">
          <button :disabled="isBusy">Preview</button>
          <span class="quiet">{{ Object.keys(files).length ? 'Uploads first. ' : '' }}No host changes yet.</span>
        </p>
        <p v-if="failure && !wrong.field" class="problem" role="alert" tabindex="-1">{{ failure }}</p>
      </div>
    </form>`,
}
