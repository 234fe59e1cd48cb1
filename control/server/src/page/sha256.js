// SHA-256 of FIPS 180-4. The browser's own cannot take its input in pieces, and is absent on plain HTTP.

const PRIMES = []
for (let number = 2; PRIMES.length < 64; number++) if (PRIMES.every(prime => number % prime)) PRIMES.push(number)

// Returns the first 32 bits after the point of a root. Integers make it exact in every browser.
function fraction(prime, degree) {
  let root = 0n
  for (let bit = 1n << 36n; bit; bit >>= 1n) if ((root | bit) ** degree <= BigInt(prime) << 32n * degree) root |= bit
  return Number(BigInt.asIntN(32, root))
}

const INITIAL = Int32Array.from(PRIMES.slice(0, 8), prime => fraction(prime, 2n))
const ROUND = Int32Array.from(PRIMES, prime => fraction(prime, 3n))
const BLOCK = 64

const schedule = new Int32Array(64)
const turn = (word, bits) => word >>> bits | word << 32 - bits

function compress(state, bytes, at) {
  for (let i = 0; i < 16; i++, at += 4) {
    schedule[i] = bytes[at] << 24 | bytes[at + 1] << 16 | bytes[at + 2] << 8 | bytes[at + 3]
  }
  for (let i = 16; i < 64; i++) {
    const far = schedule[i - 15], near = schedule[i - 2]
    schedule[i] = (schedule[i - 16] + (turn(far, 7) ^ turn(far, 18) ^ far >>> 3) | 0)
      + (schedule[i - 7] + (turn(near, 17) ^ turn(near, 19) ^ near >>> 10) | 0)
  }
  let a = state[0], b = state[1], c = state[2], d = state[3], e = state[4], f = state[5], g = state[6], h = state[7]
  for (let i = 0; i < 64; i++) {
    const first = h + (turn(e, 6) ^ turn(e, 11) ^ turn(e, 25)) + (e & f ^ ~e & g) + ROUND[i] + schedule[i] | 0
    const second = (turn(a, 2) ^ turn(a, 13) ^ turn(a, 22)) + (a & b ^ a & c ^ b & c) | 0
    h = g; g = f; f = e; e = d + first | 0
    d = c; c = b; b = a; a = first + second | 0
  }
  state[0] += a; state[1] += b; state[2] += c; state[3] += d
  state[4] += e; state[5] += f; state[6] += g; state[7] += h
}

export class Sha256 {
  #state = INITIAL.slice()
  // The bytes after the last whole block.
  #rest = new Uint8Array(BLOCK)
  #length = 0

  add(bytes) {
    const kept = this.#length % BLOCK
    this.#length += bytes.length
    let at = 0
    if (kept) {
      at = Math.min(BLOCK - kept, bytes.length)
      this.#rest.set(bytes.subarray(0, at), kept)
      if (kept + at < BLOCK) return this
      compress(this.#state, this.#rest, 0)
    }
    for (; at + BLOCK <= bytes.length; at += BLOCK) compress(this.#state, bytes, at)
    this.#rest.set(bytes.subarray(at))
    return this
  }

  // Returns the hexadecimal digest. Nothing can be added afterwards.
  finish() {
    const padding = new Uint8Array(BLOCK - (this.#length + 8) % BLOCK + 8)
    padding[0] = 0x80
    new DataView(padding.buffer).setBigUint64(padding.length - 8, BigInt(this.#length) * 8n)
    this.add(padding)
    return Array.from(this.#state, word => (word >>> 0).toString(16).padStart(8, '0')).join('')
  }
}
