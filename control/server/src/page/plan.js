// The way from a form to work on hosts: upload, preview, start. A *plan* is a request with the result of its dry run.
import { nextTick, onUnmounted, shallowRef, watch } from './vendor/vue.js'
import { send } from './api.js'
import { attempt } from './attempt.js'
import { isSame } from './json.js'
import { size } from './texts.js'
import { upload } from './upload.js'

/** @typedef {{ method: string, path: string, body: object }} Request */

/** @param {Request} request */
const planFor = async ({ method, path, body }) =>
  ({ method, path, body, key: Symbol(), preview: await send(method, `${path}?dry_run=true`, body) })

/**
 * What starts is what was seen: a change of one of the `sources` drops the plan, and a start repeats the dry run.
 * @param {any[]} sources
 * @param {(preview: any) => unknown} essence Returns the part of a preview that must not have changed.
 */
export function usePlan(sources, essence = preview => preview) {
  const plan = shallowRef()
  const transfer = shallowRef()
  const action = attempt()
  watch(sources, () => {
    plan.value = undefined
    action.error.value = undefined
  })
  onUnmounted(() => transfer.value?.stop())

  /** Uploads the file of a field, and returns its digest. */
  async function attach(field, file) {
    const uploading = new AbortController()
    const stop = () => uploading.abort()
    const tell = (activity, done) => { transfer.value = { activity, done, file, stop } }
    tell('Reading', 0)
    try {
      return await upload(file, uploading.signal, tell)
    } catch (error) {
      if (uploading.signal.aborted) throw new Error('The upload is stopped. Preview resumes it.')
      throw Object.assign(new Error(error.message), { field })
    } finally {
      transfer.value = undefined
    }
  }

  /** Runs an action, and brings its result into view. */
  async function act(work) {
    await action.act(work)
    await nextTick()
    const shown = ['[aria-invalid=true]', '.outcome .problem', '.preview'].map(it => document.querySelector(it))
    const element = /** @type {HTMLElement} */ (shown.find(Boolean))
    element?.focus({ preventScroll: true })
    element?.scrollIntoView({ block: 'center' })
  }

  /** @param {() => Promise<Request | undefined>} makeRequest */
  const preview = makeRequest => act(async () => {
    plan.value = undefined
    const request = await makeRequest()
    plan.value = request && await planFor(request)
  })

  /** @param {(response: any, request: Request) => void} onStart */
  const start = onStart => act(async () => {
    const seen = plan.value
    // After a lost response the work may run already, and a dry run would object to it.
    if (!seen.wasSent) {
      const fresh = await planFor(seen)
      if (!isSame(essence(fresh.preview), essence(seen.preview))) {
        plan.value = fresh
        throw new Error('Nothing was started, because the preview was out of date. This is the present one.')
      }
    }

    const response = await send(seen.method, seen.path, seen.body).catch(error => {
      seen.wasSent ||= !error.status
      throw error
    })
    plan.value = undefined
    onStart(response, seen)
  })

  return { ...action, act, plan, transfer, attach, preview, start }
}

export const TransferProgress = {
  props: { transfer: Object },
  setup: () => ({ size }),
  template: `
    <div class="panel transfer">
      <p class="line">
        <span>{{ transfer.activity }} <b>{{ transfer.file.name }}</b>{{ ' ' }}
          <span class="quiet">{{ size(transfer.done) }} of {{ size(transfer.file.size) }}</span></span>
        <button type="button" class="second" @click="transfer.stop">Stop</button>
      </p>
      <progress :value="transfer.done" :max="transfer.file.size" :aria-label="transfer.activity"></progress>
    </div>`,
}
