// What this account may do. The server decides; the page only leaves out what would be refused.
import { shallowRef } from './vendor/vue.js'
import { get, live, session } from './api.js'

const operates = role => role === 'operator' || role === 'admin'

const ownRoles = async () => (await get('api/accounts')).find(({ name }) => name === session.name)?.roles ?? {}

const concernsAccounts = event => event.what.startsWith('account.')

export const isAdminOfAll = async () => (await ownRoles())['*'] === 'admin'

// Returns a function that tells whether the account operates all these clusters.
export function clusterOperator() {
  const roles = shallowRef({})
  live(async () => { roles.value = await ownRoles() }, concernsAccounts)
  return clusters => operates(roles.value['*']) || clusters.every(cluster => operates(roles.value[cluster]))
}

// Returns a function that tells whether the account operates all these hosts, or without names any cluster.
// That returns undefined until the roles are known.
export function operator() {
  const known = shallowRef()
  live(async () => {
    const roles = await ownRoles()
    const clusters = Object.keys(roles).filter(cluster => operates(roles[cluster]))
    const hosts = clusters.length && !clusters.includes('*') ? await get('api/hosts') : []
    const own = hosts.filter(host => clusters.includes(host.cluster))
    known.value = { clusters, hosts: new Set(own.map(host => host.name)) }
  }, concernsAccounts)
  return (names = []) => {
    const { clusters, hosts } = known.value ?? {}
    return clusters && (clusters.includes('*') || clusters.length > 0 && names.every(name => hosts.has(name)))
  }
}
