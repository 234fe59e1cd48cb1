// Holds the data that the event stream does not carry: settings, and the status of rules and channels.
import { onUnmounted, shallowReactive, watch } from './vendor/vue.js'
import { request, session } from './api.js'
import { link } from './house.js'
import { entryTitle } from './texts.js'
import { virtualId } from './traits.js'

/**
 * The latest response of a route. `data` is null until one has come.
 * @typedef {{ data: any, failure: string, isLoading: boolean, load: () => Promise<void>, clear: () => void }} Resource
 */

/** @param {() => string} path @returns {Resource} */
export function resource(path) {
  let latest = 0
  const state = shallowReactive({
    data: null,
    failure: '',
    isLoading: false,
    async load() {
      const mine = ++latest
      state.isLoading = true
      const result = await request('GET', path()).then(data => ({ data }), error => ({ failure: error.message }))
      if (mine === latest) Object.assign(state, { failure: '', isLoading: false }, result)
    },
    clear() {
      latest++
      Object.assign(state, { data: null, failure: '', isLoading: false })
    },
  })
  watch([() => session.key, path], state.clear)
  return state
}

export const [rules, scenes, channels, place, skipped, ruleStatus, channelStatus] =
  ['rules', 'scenes', 'channels', 'place', 'skipped', 'status/rules', 'status/channels'].map(it => resource(() => it))
export const [virtuals, guards, guardStatus, findings] =
  ['virtual', 'guards', 'status/guards', 'status/safety'].map(it => resource(() => it))

/** Until the list is loaded, an entry's name stands in for its title. @param {Resource} list @param {string} name */
const titleIn = (list, name) => entryTitle(list.data?.find(entry => entry.name === name) ?? { name })
/** @param {string} name */
export const ruleTitle = name => titleIn(rules, name)
/** @param {string} name */
export const sceneTitle = name => titleIn(scenes, name)
/** Returns the definition of a virtual device, if the list is loaded. @param {string} device */
export const virtualOf = device => virtuals.data?.find(entry => virtualId(entry.name).device === device)

/**
 * Keeps a resource current for as long as the calling component is shown. Returns the promise of the first load.
 * @param {Resource} it
 */
export function useCurrent(it, interval = 30_000) {
  const refresh = () => link.state === 'live' && !it.isLoading && it.load()
  const timer = setInterval(refresh, interval)
  onUnmounted(() => clearInterval(timer))
  watch([() => link.state, () => session.uplink], refresh)
  return it.load()
}

/** Returns an entry of a status, unless it may be out of date. @param {Resource} status @param {string} name */
export const statusOf = ({ data, failure }, name) => data && !failure && Object.hasOwn(data, name) ? data[name] : null
