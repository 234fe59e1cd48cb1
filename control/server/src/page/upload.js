// Makes an artifact of a file. The file is never in memory as a whole, and an interrupted upload resumes.
import { access } from './parts.js'
import { ask, isFromProxy, sleep } from './api.js'
import { Sha256 } from './sha256.js'
import { size } from './texts.js'

// The server's limit. Checking it here saves reading such a file.
const SIZE_MAX = 64 * 2 ** 30

// Bytes that are hashed between two chances for the page to react.
const SLICE = 1 << 20

// Sizes of parts, in the order in which they are tried. By default nginx refuses a body above 1 MB.
const PARTS = [16 << 20, 768 << 10, 64 << 10]

// Milliseconds without progress after which a part is sent again, and after which a server that answers has failed.
// The latter outlasts a lost upload, during which the server refuses another.
const [STALL, PATIENCE] = [70_000, 150_000]

const digests = new WeakMap()

const read = (file, at, length) => file.slice(at, at + length).arrayBuffer().catch(() => {
  throw new Error(`${file.name} cannot be read, or has changed since you chose it: choose it again.`)
})

async function hash(file, signal, tell) {
  const sum = new Sha256()
  for (let at = 0; at < file.size; at += SLICE) {
    signal.throwIfAborted()
    tell('Reading', at)
    sum.add(new Uint8Array(await read(file, at, SLICE)))
  }
  return sum.finish()
}

// Returns the `status`, which is 0 without a response, and the fields of the response. `fetch` reports no progress.
const put = (path, part, signal, onProgress) => new Promise(resolve => {
  const request = new XMLHttpRequest()
  const abort = () => request.abort()
  let timer = setTimeout(abort, STALL)
  request.upload.onprogress = ({ loaded }) => {
    clearTimeout(timer)
    timer = setTimeout(abort, STALL)
    onProgress(loaded)
  }
  request.onloadend = () => {
    clearTimeout(timer)
    signal.removeEventListener('abort', abort)
    resolve({ detail: request.statusText, ...request.response, status: request.status })
  }
  signal.addEventListener('abort', abort)
  request.open('PUT', path)
  request.responseType = 'json'
  request.setRequestHeader('Authorization', `Bearer ${access.token}`)
  request.setRequestHeader('Content-Type', 'application/octet-stream')
  request.send(part)
})

// Returns the number of bytes that the server has, and whether it had to be waited for.
async function resume(path, file, signal, onWait) {
  for (let hasWaited = false; ; hasWaited = true) {
    try {
      const { size, received } = await (await ask('GET', path, undefined, { signal })).json()
      return [size === file.size ? received : 0, hasWaited]
    } catch (error) {
      signal.throwIfAborted()
      if (error.status === 404) return [0, hasWaited]
      if (error.status) throw error
    }
    onWait()
    await sleep(1000)
  }
}

// Throws unless sending again can help. A 413 with a field is the server's own.
function judge({ status, field, detail }, file, part) {
  if (status === 413 && !field) {
    if (part > PARTS.at(-1)) return
    throw new Error(`A proxy refuses even ${size(part)} of ${file.name} at once: raise its limit for request bodies.`)
  }
  if ([0, 401, 408, 409].includes(status) || isFromProxy({ status, message: detail })) return
  throw new Error(`${file.name} was not uploaded: ${detail || `the response has the status ${status}`}`)
}

async function transmit(file, path, signal, tell) {
  let [level, reached, movedAt] = [0, 0, performance.now()]
  const onWait = () => tell('Waiting for the server, to resume', reached)
  let [offset] = await resume(path, file, signal, onWait)
  for (;;) {
    signal.throwIfAborted()
    tell('Uploading', reached = offset)
    // The last part may be empty. Only its 201 proves that the server has verified the file.
    const part = file.slice(offset, offset + PARTS[level])
    const onProgress = sent => tell('Uploading', offset + sent)
    const response = await put(`${path}?offset=${offset}&size=${file.size}`, part, signal, onProgress)
    if (response.status === 201) return
    if (response.status === 202 && response.received > offset) {
      [offset, movedAt] = [response.received, performance.now()]
      continue
    }
    judge(response, file, PARTS[level])
    // A file that has changed looks like a lost connection.
    await read(file, 0, 1)
    const [received, hasWaited] = await resume(path, file, signal, onWait)
    offset = received
    if (hasWaited || offset > reached) movedAt = performance.now()
    // A proxy may close the connection before the browser has read its 413.
    else if ([0, 413].includes(response.status)) level = Math.min(level + 1, PARTS.length - 1)
    if (performance.now() - movedAt > PATIENCE) {
      throw new Error(`The upload of ${file.name} makes no progress: ${response.detail || 'the connection breaks'}`)
    }
    if (response.status === 409) tell('Waiting for another upload of', offset)
    if (response.status !== 413) await sleep(1000)
  }
}

// Returns the file's SHA-256 once the server has the file. `tell` gets the present activity and its number of bytes.
export async function upload(file, signal, tell) {
  if (!file.size) throw new Error(`${file.name} is empty: choose another file.`)
  if (file.size > SIZE_MAX) throw new Error(`${file.name} has ${size(file.size)}, and may have ${size(SIZE_MAX)}.`)
  // The digest of a file that was rebuilt since would name its old content.
  await read(file, 0, 1)
  if (!digests.has(file)) digests.set(file, await hash(file, signal, tell))
  await transmit(file, `api/artifacts/${digests.get(file)}`, signal, tell)
  return digests.get(file)
}
