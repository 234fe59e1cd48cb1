// What this account may do. The server decides; the page only leaves out what would be refused.
import { shallowRef } from './vendor/vue.js'
import { get, live } from './api.js'

// The roles, each of which includes those before it.
const ROLES = ['viewer', 'operator', 'admin']

// Returns whether a role includes another. No role, which is undefined or null, includes none.
export const includes = (role, other) => ROLES.indexOf(role) >= ROLES.indexOf(other)

// The response of `GET /api/whoami`. No view is shown until it is known.
export const identity = shallowRef()

const concernsAccounts = event => event.what.startsWith('account.')

// Keeps `identity` up to date for as long as the calling component exists.
export function followIdentity() {
  identity.value = undefined
  return live(async () => { identity.value = await get('api/whoami') }, concernsAccounts)
}

// Returns the clusters in which the account has at least this role. `*` stands for all clusters.
export function clustersWith(role) {
  const roles = Object.entries(identity.value?.roles ?? {})
  return roles.filter(([, own]) => includes(own, role)).map(([cluster]) => cluster)
}

export const hasRole = (role, cluster) => clustersWith(role).some(own => own === '*' || own === cluster)
export const hasRoleSomewhere = role => clustersWith(role).length > 0
export const isAdminOfAll = () => hasRole('admin', '*')

// Returns a function that tells whether the account operates all these hosts, or without names any cluster.
export function operator() {
  const hosts = shallowRef([])
  live(async () => {
    if (hasRoleSomewhere('operator') && !hasRole('operator', '*')) hosts.value = await get('api/hosts')
  }, event => concernsAccounts(event) || event.what.startsWith('host.'))

  return (names = []) => {
    if (hasRole('operator', '*')) return true

    const own = new Set(hosts.value.filter(host => hasRole('operator', host.cluster)).map(host => host.name))
    return hasRoleSomewhere('operator') && names.every(name => own.has(name))
  }
}
