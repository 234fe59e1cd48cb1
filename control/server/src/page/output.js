// The beginning of a task's output: its bytes for comparison, and an excerpt for display.
import { clean, unfinished } from './terminal.js'

// Most lines and characters at each end of an excerpt.
const LINES = 12
const CHARACTERS = 1500

// Bytes that are decoded for one end alone. Escape sequences count here, but not among the characters.
const WINDOW = 8 * CHARACTERS

const head = text => text.slice(0, CHARACTERS).split('\n', LINES).join('\n')
const tail = text => text.slice(-CHARACTERS).split('\n').slice(-LINES).join('\n')

function decode(bytes, isWhole) {
  const text = new TextDecoder().decode(bytes, { stream: !isWhole })
  return clean(isWhole ? text : text.slice(0, text.length - unfinished(text).length)).replace(/\n$/, '')
}

export class Output {
  length = 0
  #buffer = new Uint8Array()
  #excerpt = {}

  get bytes() {
    return this.#buffer.subarray(0, this.length)
  }

  // Takes an `output` frame. It drops what a resumed stream repeats, and all that follows a gap.
  add({ offset, text, base64 }) {
    if (offset > this.length) return
    const bytes = text === undefined
      ? Uint8Array.from(atob(base64), character => character.charCodeAt(0))
      : new TextEncoder().encode(text)
    const end = offset + bytes.length
    if (end > this.#buffer.length) {
      const old = this.bytes
      this.#buffer = new Uint8Array(Math.max(end, 2 * this.length))
      this.#buffer.set(old)
    }
    this.#buffer.set(bytes, offset)
    this.length = Math.max(this.length, end)
  }

  // FNV-1a. It only finds candidates for `equals`.
  hash() {
    const bytes = this.bytes
    let hash = 0x811c9dc5 | 0
    for (let index = 0; index < bytes.length; index++) hash = Math.imul(hash ^ bytes[index], 0x01000193)
    return hash
  }

  equals(other) {
    const [ours, theirs] = [this.bytes, other.bytes]
    if (ours.length !== theirs.length) return false
    for (let index = 0; index < ours.length; index++) if (ours[index] !== theirs[index]) return false
    return true
  }

  // Returns the texts `before` and `after` a cut, and `isCut`. `part` is 'beginning', 'end' or 'whole'.
  excerpt(part) {
    const key = `${part} ${this.length}`
    if (this.#excerpt.key !== key) this.#excerpt = { key, ...this.#cut(part) }
    return this.#excerpt
  }

  #cut(part) {
    if (part === 'whole') {
      const text = decode(this.bytes, true)
      const [before, after] = [head(text), tail(text)]
      const isCut = text.length - before.length - after.length > 80
      return isCut ? { before, after, isCut } : { before: text, isCut }
    }
    const text = decode(part === 'end' ? this.bytes.subarray(-WINDOW) : this.bytes.subarray(0, WINDOW), false)
    const shown = part === 'end' ? tail(text) : head(text)
    return { [part === 'end' ? 'after' : 'before']: shown, isCut: this.length > WINDOW || shown.length < text.length }
  }
}
