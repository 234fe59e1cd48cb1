// Keeps a job up to date. It reads the job once, and all changes and output from the job's stream.
import { onUnmounted, ref, shallowRef } from './vendor/vue.js'
import { follow, get, readLines, withoutEvents } from './api.js'
import { Groups } from './groups.js'

// Bytes of output that the tasks of a job share, and the bounds for each task.
const BUDGET = 32e6
const [LEAST, MOST] = [1e3, 256e3]

// Milliseconds in which changes are collected before they are drawn.
const STEP = 100

// Returns `job`, `stages` and `problem`. A stage has `row`, `hosts`, their number `size`, and
// `view`: see `Groups.view`.
export function progress(path) {
  const [job, stages, problem] = [shallowRef(), shallowRef([]), ref('')]
  const changed = new Set()
  let limit, timer

  async function load() {
    const { stages: rows, ...rest } = await get(path)
    const tasks = rows.reduce((sum, row) => sum + row.tasks.length, 0)
    // The log view shows the output of a single task.
    limit = tasks === 1 ? 0 : Math.max(LEAST, Math.min(MOST, Math.floor(BUDGET / tasks)))
    stages.value = rows.map(({ tasks, ...row }) => {
      const groups = new Groups({ tasks, ...row }, limit)
      return { row, size: tasks.length, hosts: tasks.map(task => task.host), groups, view: shallowRef(groups.view()) }
    })
    job.value = rest
  }

  function draw() {
    clearTimeout(timer)
    timer = undefined
    changed.forEach(stage => { stage.view.value = stage.groups.view() })
    changed.clear()
  }

  function change(number) {
    const stage = stages.value[number - 1]
    changed.add(stage)
    timer ??= setTimeout(draw, STEP)
    return stage.groups
  }

  // Returns whether the stream came to its end. Behind a proxy, one that is cut off can look complete.
  async function read(signal) {
    if (!job.value) await load()
    const first = stages.value.find(stage => !stage.groups.isComplete) ?? stages.value.at(-1)
    const query = `follow=true&max_bytes=${limit}&from_stage=${first.row.number}`
    let hasEnded = false
    await readLines(`${path}/stream?${query}`, signal, frame => {
      if (frame.output) change(frame.output.stage).addOutput(frame.output)
      if (frame.task) change(frame.task.stage).setTask(frame.task)
      if (frame.job) {
        job.value = { ...job.value, ...frame.job }
        draw()
      }
      hasEnded ||= !!frame.end
    })
    return hasEnded
  }

  const reading = new AbortController()
  withoutEvents(() => follow(reading.signal, read)).catch(error => { problem.value = error.message })
  onUnmounted(() => reading.abort())
  return { job, stages, problem }
}
