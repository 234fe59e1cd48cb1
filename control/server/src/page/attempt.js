// Does what somebody has asked for. Every form and button that sends a request goes through `attempt`.
import { computed, ref, shallowRef } from './vendor/vue.js'

/** True if the first click of the present double click has begun an action. */
let hasActed = false

// A quick response comes before the second click, which would then hit what has taken the button's place.
addEventListener('click', event => {
  if (event.detail === 1) hasActed = false
  if (event.detail < 2 || !hasActed) return
  event.preventDefault()
  event.stopPropagation()
}, { capture: true })

/**
 * `act` runs one action at a time. If that throws, `failure` tells why. If it returns a text, that is the `outcome`,
 * so no success is shown before the server has confirmed it, or beside a later failure.
 */
export function attempt() {
  const error = shallowRef()
  const outcome = ref('')
  const isBusy = ref(false)

  /** @param {() => Promise<unknown>} action */
  async function act(action) {
    if (isBusy.value) return
    hasActed = true
    isBusy.value = true
    error.value = undefined
    outcome.value = ''

    try {
      const result = await action()
      if (typeof result === 'string') outcome.value = result
    } catch (cause) {
      error.value = cause
    }
    isBusy.value = false
  }
  return { error, failure: computed(() => error.value?.message ?? ''), outcome, isBusy, act }
}
