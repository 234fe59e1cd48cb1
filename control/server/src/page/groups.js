// Sorts the tasks of a stage into groups of hosts with equal result and equal output.
import { Output } from './output.js'
import { inOrder, isOpen } from './texts.js'

// Outcomes in the order of their display.
const OUTCOMES = ['FAILED', 'SUCCESSFUL', 'RUNNING', 'CANCELED', 'SKIPPED', 'PENDING']

// A group's `kind` says what is known about its output:
//   none      there is none, so far or for good
//   hidden    this account may not read it
//   loading   the task has ended, and the stream has not reached it
//   live      the task runs, and all its output so far is here
//   whole     all of it is here
//   long      it is longer than the limit
//   partial   some of it may not have reached the server
// Only `whole` output is compared. A task with any other output is a group by itself.
export class Groups {
  // By host, in the order of names: `task`, `output`, and `group` when nothing more will come.
  #entries = new Map()
  // Groups of ended tasks by result and hash.
  #ended = new Map()
  #limit
  #isHidden

  // `limit` is the number of bytes that the stream has of each output.
  constructor({ tasks, output_hidden }, limit) {
    this.#limit = limit
    this.#isHidden = output_hidden
    for (const task of tasks.toSorted((one, other) => inOrder(one.host, other.host))) {
      this.#entries.set(task.host, { task, output: new Output() })
      if (task.started_at === null) this.setTask(task)
    }
  }

  get isComplete() {
    return [...this.#entries.values()].every(entry => entry.group)
  }

  addOutput(frame) {
    const entry = this.#entries.get(frame.host)
    if (!entry.group) entry.output.add(frame)
  }

  // Takes a task's state. A final one must follow all its output.
  setTask(task) {
    const entry = this.#entries.get(task.host)
    if (entry.group) return
    entry.task = task
    if (isOpen(task)) return
    const group = this.#describe(entry, this.#finalKind(entry))
    const key = group.kind === 'whole' ? `${group.result} ${entry.output.hash()}` : group.key
    const candidates = this.#ended.get(key) ?? []
    entry.group = candidates.find(other => other.output.equals(entry.output))
    if (!entry.group) this.#ended.set(key, [...candidates, entry.group = group])
    entry.output = entry.group.output
  }

  #finalKind({ task, output }) {
    if (this.#isHidden) return 'hidden'
    if (task.started_at === null) return 'none'
    if (output.length >= this.#limit && output.length !== task.log_bytes) return 'long'
    if (task.reported_at === null || output.length !== task.log_bytes) return 'partial'
    return output.length ? 'whole' : 'none'
  }

  #openKind({ task, output }) {
    if (this.#isHidden) return 'hidden'
    if (!isOpen(task)) return 'loading'
    return !output.length ? 'none' : output.length < this.#limit ? 'live' : 'long'
  }

  #describe({ task, output }, kind) {
    const [state, reason] = [task.skipped ? 'SKIPPED' : task.state, task.common_reason ?? '']
    const result = JSON.stringify([state, reason, task.exit_code, task.started_at === null])
    const hasText = output.length > 0 && kind !== 'loading'
    return { key: `${result} ${hasText ? `of ${task.host}` : kind}`, result, state, reason, kind, output, hasText }
  }

  // Returns `tasks` by host, and `sections`: for each outcome its `count` of hosts and its `groups`, largest first.
  view() {
    const [tasks, groups] = [new Map(), new Map()]
    for (const [host, entry] of this.#entries) {
      const group = entry.group ?? this.#describe(entry, this.#openKind(entry))
      if (!groups.has(group.key)) groups.set(group.key, { ...group, tasks: [] })
      groups.get(group.key).tasks.push(entry.task)
      tasks.set(host, entry.task)
    }
    const sorted = [...groups.values()].sort((one, other) => other.tasks.length - one.tasks.length)
    const sections = OUTCOMES.map(state => {
      const groups = sorted.filter(group => group.state === state)
      return { state, groups, count: groups.reduce((sum, group) => sum + group.tasks.length, 0) }
    })
    return { tasks, sections: sections.filter(section => section.count) }
  }
}
