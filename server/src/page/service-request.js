// The way from a form to an operation: upload, preview, start.
import { nextTick, onUnmounted, ref, shallowRef, watch } from './vendor/vue.js'
import { attempt, newKey, send } from './api.js'
import { size } from './texts.js'
import { upload } from './upload.js'

// A change of one of the `sources` drops the preview, so that what starts is what was seen.
export function requests(sources, onStart) {
  const [planned, progress, uploading] = [shallowRef(), ref(''), new AbortController()]
  const { failure, isBusy, act } = attempt()
  watch(sources, () => { [planned.value, failure.value] = [undefined, ''] })
  onUnmounted(() => uploading.abort())

  async function reveal() {
    await nextTick()
    if (planned.value || failure.value) document.querySelector('.outcome')?.scrollIntoView({ block: 'nearest' })
  }
  async function preview(method, path, body, file) {
    planned.value = undefined
    await act(async () => {
      const tell = (activity, done) => { progress.value = `${activity} ${size(done)} of ${size(file.size)}` }
      if (file) body.package = await upload(file, uploading.signal, tell).finally(() => { progress.value = '' })
      // The same key means the same operation, also if the first response was lost.
      planned.value = { method, path, body, key: newKey(), plan: await send(method, `${path}?dry_run=true`, body) }
    })
    await reveal()
  }
  const start = () => act(async () => {
    const { method, path, body, key } = planned.value
    const operation = await send(method, path, body, { 'Idempotency-Key': key })
    planned.value = undefined
    onStart(operation)
  })
  return { planned, progress, failure, isBusy, act, preview, reveal, start }
}
