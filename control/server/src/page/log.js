// The output of a task, as it comes. Strangers write it.
import { nextTick, onMounted, onUnmounted, ref, shallowRef } from './vendor/vue.js'
import { ask, follow } from './api.js'
import { attempt } from './attempt.js'
import { clean, unfinished } from './terminal.js'
import { isOpen, size, took, word } from './texts.js'

// Most characters that are kept, since a browser cannot show an endless log, and the bytes from the end with which it begins.
const KEPT = 1 << 20
const FIRST = 1 << 18
const PIECE = 1 << 14

// Text in pieces of whole lines, so that a browser draws only those that are visible.
class Text {
  pieces = []
  length = 0
  rest = ''
  decoder = new TextDecoder()
  // Offset of its first byte in the log.
  constructor(start) { this.start = start }

  add(bytes) {
    const text = this.rest + this.decoder.decode(bytes, { stream: !!bytes })
    this.rest = bytes ? unfinished(text) : ''
    const shown = clean(text.slice(0, text.length - this.rest.length))
    let last = this.pieces.at(-1)
    const end = last?.text.length > PIECE ? last.text.lastIndexOf('\n') + 1 || last.text.length : 0
    if (!last || end) {
      this.pieces.push({ id: (last?.id ?? 0) + 1, text: last?.text.slice(end) ?? '', bytes: 0 })
      if (last) last.text = last.text.slice(0, end)
      last = this.pieces.at(-1)
    }
    last.text += shown
    last.bytes += bytes?.length ?? 0
    this.length += shown.length
  }

  dropOld() {
    while (this.length > KEPT && this.pieces.length > 1) {
      const { text, bytes } = this.pieces.shift()
      this.length -= text.length
      this.start += bytes
    }
  }
}

export const TaskLog = {
  // `back` is the address that closes the view. `title` stands in place of the host's name.
  props: { task: Object, back: String, title: String },
  setup(props) {
    const { job, stage, host } = props.task
    const path = `api/jobs/${job}/log?stage=${stage}&host=${encodeURIComponent(host)}`
    const [pieces, start, isFirst, isRead, problem, box] = [shallowRef([]), ref(-FIRST), ref(false), ref(false), ref(''), ref()]
    const frame = ref()
    let reading = new AbortController()
    // Offset at which the last response ended.
    let reached
    const hasAll = () => !isOpen(props.task) && reached >= props.task.log_bytes

    function draw(text) {
      const { scrollHeight, scrollTop, clientHeight } = box.value ?? {}
      const isAtEnd = !(scrollHeight - scrollTop - clientHeight > 40)
      pieces.value = [...text.pieces]
      start.value = text.start
      if (isAtEnd && !isFirst.value) nextTick(() => box.value?.scrollTo(0, box.value.scrollHeight))
    }

    // Reads until the task has ended, or until there is enough of the beginning. Returns true then.
    // Behind a proxy, a response that is cut off can look complete, so its end alone does not tell.
    async function read(signal) {
      if (hasAll()) return true
      const isLast = isFirst.value || !isOpen(props.task)
      const response = await ask('GET', `${path}&offset=${start.value}&follow=${!isFirst.value}`, undefined, { signal })
      const text = new Text(Number(response.headers.get('log-offset')))
      const reader = response.body.getReader()
      let [offset, timer] = [text.start]
      try {
        for (;;) {
          const { done, value } = await reader.read()
          for (let from = 0; from < value?.length && !(isFirst.value && text.length > KEPT); from += PIECE) {
            text.add(value.subarray(from, from + PIECE))
          }
          offset += value?.length ?? 0
          if (done) text.add()
          if (!isFirst.value) text.dropOld()
          if (done) reached = offset
          if (done || text.length > KEPT) return isLast || hasAll()
          timer ??= setTimeout(() => {
            timer = undefined
            draw(text)
          }, 100)
        }
      } finally {
        clearTimeout(timer)
        if (!signal.aborted) draw(text)
        reader.cancel().catch(() => {})
      }
    }

    // Shows the beginning, or the end with what still comes.
    async function show(beginning) {
      reading.abort()
      reading = new AbortController()
      reached = undefined
      pieces.value = []
      start.value = beginning ? 0 : -FIRST
      isFirst.value = beginning
      isRead.value = false
      problem.value = ''
      const { signal } = reading
      try {
        await follow(signal, read)
        isRead.value ||= !signal.aborted
      } catch (error) {
        problem.value = error.message
      }
    }
    show(false)
    onMounted(() => {
      if (!props.back) return
      frame.value.focus({ preventScroll: true })
      const { top } = frame.value.getBoundingClientRect()
      if (top < 0 || top > innerHeight / 2) frame.value.scrollIntoView()
    })
    onUnmounted(() => reading.abort())

    const { failure, act } = attempt()
    const save = () => act(async () => {
      const file = URL.createObjectURL(await (await ask('GET', `${path}&offset=0`)).blob())
      Object.assign(document.createElement('a'), { href: file, download: `job-${job}-${stage}-${host}.log` }).click()
      setTimeout(() => URL.revokeObjectURL(file), 60_000)
    })
    return { pieces, start, isFirst, isRead, problem, failure, frame, box, show, save, clean, size, took, word }
  },
  template: `
    <div ref="frame" class="log" tabindex="-1">
      <p class="line">
        <b>{{ title ?? task.host }}</b> <span :class="['state', task.state]">{{ word(task) }}</span> <span>{{ took(task) }}</span>
        <span v-if="task.exit_code !== null">exit code {{ task.exit_code }}</span>
        <span v-else-if="task.reason" class="cause">{{ clean(task.reason) }}</span>
        <span v-if="task.log_bytes" class="quiet">{{ size(task.log_bytes) }}</span>
        <span class="actions">
          <button v-if="pieces[0]?.text" class="second" @click="save">Save</button>
          <a v-if="back" class="button second" :href="back">Close</a>
        </span>
      </p>
      <p v-if="isFirst" class="line cut">This is the beginning. <button class="second" @click="show(false)">Show the end</button></p>
      <p v-else-if="start > 0" class="line cut">{{ size(start) }} before this are not shown. <button class="second" @click="show(true)">Show the beginning</button></p>
      <p v-if="problem || failure" class="problem" role="alert">{{ problem || failure }}</p>
      <pre v-if="pieces[0]?.text" ref="box" tabindex="0" :aria-label="'Output of ' + task.host"><span v-for="piece in pieces" :key="piece.id">{{ piece.text }}</span></pre>
      <p v-else class="quiet">{{ task.state === 'PENDING' ? 'It has not started yet.' : isRead ? 'No output.' : 'No output yet.' }}</p>
    </div>`,
}
