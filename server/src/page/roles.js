// What this account may do. The server decides; the page only leaves out what would be refused.
import { shallowRef } from './vendor/vue.js'
import { get, live, session } from './api.js'

const operates = role => role === 'operator' || role === 'admin'

// Returns a function that tells whether the account operates all these hosts, or without names any cluster.
// That returns undefined until the roles are known.
export function operator() {
  const known = shallowRef()
  live(async () => {
    const roles = (await get('api/accounts')).find(({ name }) => name === session.name)?.roles ?? {}
    const clusters = Object.keys(roles).filter(cluster => operates(roles[cluster]))
    const hosts = clusters.length && !clusters.includes('*') ? await get('api/hosts') : []
    const own = hosts.filter(host => clusters.includes(host.cluster))
    known.value = { clusters, hosts: new Set(own.map(host => host.name)) }
  }, event => event.what.startsWith('account.'))
  return (names = []) => {
    const { clusters, hosts } = known.value ?? {}
    return clusters && (clusters.includes('*') || clusters.length > 0 && names.every(name => hosts.has(name)))
  }
}
