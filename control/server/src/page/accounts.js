// Who may do what: accounts with their roles, and tokens.
import { reactive, ref } from './vendor/vue.js'
import { ask, get, leave, live, send } from './api.js'
import { attempt } from './attempt.js'
import { ClusterField } from './cluster-field.js'
import { identity, includes, isAdminOfAll } from './roles.js'
import { clean } from './terminal.js'
import { ago, moment } from './texts.js'

const place = cluster => cluster === '*' ? 'all clusters' : cluster
const roleList = roles => Object.entries(roles).map(([cluster, role]) => `${role} in ${place(cluster)}`).join(', ') || 'no role'
const purposes = { login: 'login', api: 'program', join: 'new hosts' }

const ROLE_HINTS = {
  none: 'Only runs the saved jobs that allow it.',
  viewer: 'Sees everything there.',
  operator: 'Runs commands as well.',
  admin: 'Adds and removes hosts as well.',
}

const RoleFields = {
  components: { ClusterField },
  props: { role: Object, isOptional: Boolean },
  setup: () => ({ ROLE_HINTS }),
  template: `
    <label>Role
      <select v-model="role.role" name="role">
        <option v-if="isOptional">none</option><option>viewer</option><option>operator</option><option>admin</option>
      </select>
      <small>{{ ROLE_HINTS[role.role] }}</small></label>
    <cluster-field v-if="role.role !== 'none'" v-model="role.cluster">* means all.</cluster-field>`,
}

export const Accounts = {
  components: { RoleFields },
  setup() {
    const [accounts, tokens, isOpen, token] = [ref([]), ref([]), ref(false), ref()]
    const { problem } = live(async () => {
      [accounts.value, tokens.value] = await Promise.all([get('api/accounts'), get('api/tokens')])
    }, event => /^(account|token)\./.test(event.what))
    const form = reactive({ name: '', password: '' })
    const role = reactive({ cluster: '', role: 'viewer' })
    const wish = reactive({ name: '', valid: '90d' })
    const { failure, isBusy, act } = attempt()
    const add = () => act(async () => {
      const { name, password } = form
      const roles = role.role === 'none' ? {} : { [role.cluster]: role.role }
      await ask('POST', 'api/accounts', { name, password: password || undefined, roles })
      Object.assign(form, { name: '', password: '' })
      isOpen.value = false
    })
    const addToken = () => act(async () => {
      token.value = await send('POST', 'api/tokens', { valid: wish.valid, name: wish.name || undefined })
      wish.name = ''
    })
    const removeToken = id => act(async () => {
      const consequence = id === identity.value.token.id ? 'You are logged out' : 'Whoever uses it loses access'
      if (confirm(`Remove this token? ${consequence}.`)) await ask('DELETE', `api/tokens/${id}`)
    })
    const release = (path, question) => act(async () => {
      if (confirm(`${question} It may have been taken away since the backup.`)) await ask('POST', `${path}/confirm`)
    })
    const confirmAccount = ({ name, roles }) =>
      release(`api/accounts/${encodeURIComponent(name)}`, `Give ${name} access again, with ${roleList(roles)}?`)
    const confirmToken = ({ id }) => release(`api/tokens/${id}`, 'Give this token access again?')
    return { accounts, tokens, isOpen, token, problem, form, role, wish, failure, isBusy, identity, purposes,
      add, addToken, removeToken, confirmAccount, confirmToken, ago, clean, isAdminOfAll, moment, place, roleList }
  },
  template: `
    <div class="title"><h1>{{ isAdminOfAll() ? 'Accounts' : 'Account' }}</h1></div>
    <p v-if="problem || failure" class="problem" role="alert">{{ problem || failure }}</p>
    <table>
      <thead><tr><th>Name</th><th>Roles</th><th class="took">Logs in with</th></tr></thead>
      <tbody>
        <tr v-for="account in accounts" :key="account.name">
          <td class="name"><a :href="'#/accounts/' + account.name">{{ account.name }}</a></td>
          <td>{{ roleList(account.roles) }}
            <template v-if="account.held"><span class="label warning">held</span>
              <button class="link" :aria-label="'Confirm ' + account.name" :disabled="isBusy"
                @click="confirmAccount(account)">Confirm</button></template></td>
          <td class="took">{{ account.has_password ? 'a password' : 'tokens only' }}</td>
        </tr>
      </tbody>
    </table>
    <p v-if="!isOpen && isAdminOfAll()" class="search">
      <button class="second" @click="isOpen = true">Add an account</button></p>
    <form v-else-if="isOpen" class="fields panel" @submit.prevent="add">
      <label>Name <input v-model.trim="form.name" name="name" autocomplete="off" autocapitalize="off" required></label>
      <label>Password
        <input v-model="form.password" name="password" type="password" autocomplete="new-password" minlength="8">
        <small>Without one it has tokens only.</small></label>
      <role-fields :role="role" is-optional></role-fields>
      <p class="line"><button :disabled="isBusy">Add</button>
        <button type="button" class="second" @click="isOpen = false">Cancel</button></p>
    </form>

    <section>
      <h2>Logins and tokens</h2>
      <form class="fields panel" @submit.prevent="addToken">
        <label>Name of a token for a program
          <input v-model.trim="wish.name" name="token-name" placeholder="optional" autocomplete="off"></label>
        <label>Valid for
          <input v-model.trim="wish.valid" pattern="\\d+[smhd]" title="such as 12h or 90d" required></label>
        <p class="line"><button class="second" :disabled="isBusy">Make it</button></p>
      </form>
      <div v-if="token" class="token" role="status">
        <pre tabindex="0">{{ token.token }}</pre>
        <p class="quiet">It is shown only now. Send it as <code>Authorization: Bearer …</code></p>
      </div>
      <table v-if="tokens.length" class="rows">
        <thead><tr><th>For</th><th>Whose</th><th>Last use</th><th>Until (UTC)</th><td></td></tr></thead>
        <tbody>
          <tr v-for="token in tokens" :key="token.id">
            <td class="name">{{ clean(token.name ?? purposes[token.purpose] ?? token.purpose) }}
              <span v-if="token.id === identity.token.id" class="label">this one</span>
              <template v-if="token.held"><span class="label warning">held</span>
                <button v-if="isAdminOfAll()" class="link" :aria-label="'Confirm token ' + token.id" :disabled="isBusy"
                  @click="confirmToken(token)">Confirm</button></template></td>
            <td>{{ token.account ?? [token.host, token.cluster].filter(Boolean).join(' in ') }}<template v-if="token.uses_left > 1">, {{ token.uses_left }} machines</template></td>
            <td class="detail quiet">
              {{ token.last_used_at ? 'used ' + ago(token.last_used_at) : 'no use recorded' }}</td>
            <td class="detail"><span class="narrow">until </span>{{ moment(token.expires_at).slice(0, 16) }}</td>
            <td class="when"><button class="second" :aria-label="'Remove token ' + token.id"
              :disabled="isBusy" @click="removeToken(token.id)">Remove</button></td>
          </tr>
        </tbody>
      </table>
    </section>`,
}

export const Account = {
  components: { RoleFields },
  props: { name: String },
  setup({ name }) {
    const account = ref()
    const password = reactive({ old: '', new: '', repeated: '', keepsTokens: false })
    const isOwn = name === identity.value.name
    const path = `api/accounts/${encodeURIComponent(name)}`
    async function read() {
      const found = (await get('api/accounts')).find(account => account.name === name)
      if (!found) throw Object.assign(new Error(`There is no account ${name}.`), { status: 404 })
      return found
    }
    const { problem } = live(async () => { account.value = await read() }, event => event.what.startsWith('account.'))
    const role = reactive({ cluster: '', role: 'viewer' })
    const { failure, outcome, isBusy, act } = attempt()

    // A cluster has one role, so to give one can take another away.
    const setRole = (cluster, role) => act(async () => {
      const { [cluster]: old, ...others } = (await read()).roles
      const loss = `${isOwn ? 'You lose your own' : `${name} loses the`} role ${old} in ${place(cluster)}.`
      const rest = roleList({ ...others, ...role && { [cluster]: role } })
      if (!includes(role, old) && !confirm(`${loss} What remains: ${rest}. Continue?`)) return

      // The server keeps a higher role in one cluster only if the request names it, as the question has.
      await ask('PATCH', path, { roles: { ...cluster === '*' && (await read()).roles, [cluster]: role } })
    })
    const setPassword = () => act(async () => {
      if (password.new !== password.repeated) throw new Error('The new password and its repetition differ.')
      const { new: chosen, old, keepsTokens } = password
      await ask('PATCH', path, { password: chosen, old_password: isOwn ? old : undefined, keep_tokens: keepsTokens })
      if (isOwn) return leave('Your password is changed. Log in with the new one.')

      Object.assign(password, { new: '', repeated: '' })
      return `The password is changed, and the logins ${keepsTokens ? '' : 'and tokens '}of this account have ended.`
    })
    const remove = () => act(async () => {
      const consequence = isOwn ? 'It is your own, so you lose all access' : 'Its tokens end'
      if (!confirm(`Remove the account ${name}? ${consequence}.`)) return
      await ask('DELETE', path)
      location.hash = '#/accounts'
    })
    return { account, password, outcome, problem, role, failure, isBusy, setRole, setPassword, remove,
      isOwn, isAdminOfAll, place }
  },
  template: `
    <div class="title"><h1>{{ name }}</h1></div>
    <p v-if="problem || failure" class="problem" role="alert">
      {{ problem || failure.replace('old_password: ', '') }}</p>
    <p role="status">{{ outcome }}</p>
    <template v-if="account">
      <section>
        <h2>Roles</h2>
        <p v-for="(role, cluster) in account.roles" class="line">
          <span>{{ role }} in {{ place(cluster) }}</span>
          <button v-if="isAdminOfAll()" class="second" :aria-label="'Remove ' + role + ' in ' + place(cluster)"
            :disabled="isBusy" @click="setRole(cluster, null)">Remove</button>
        </p>
        <p v-if="!Object.keys(account.roles).length" class="quiet">None. It can run the saved jobs that allow it.</p>
        <form v-if="isAdminOfAll()" class="fields panel" @submit.prevent="setRole(role.cluster, role.role)">
          <role-fields :role="role"></role-fields>
          <p class="line"><button :disabled="isBusy">Give this role</button></p>
        </form>
      </section>
      <section>
        <h2>Password</h2>
        <form class="fields panel" @submit.prevent="setPassword">
          <label v-if="isOwn">Old password
            <input v-model="password.old" name="old" type="password" autocomplete="current-password" required></label>
          <label>New password
            <input v-model="password.new" name="new" type="password" autocomplete="new-password" minlength="8" required>
          </label>
          <label>Once more
            <input v-model="password.repeated" name="repeated" type="password" autocomplete="new-password" required>
          </label>
          <label class="switch line"><input v-model="password.keepsTokens" name="keep-tokens" type="checkbox">
            Keep the tokens of programs, which otherwise end</label>
          <p class="line"><button :disabled="isBusy">Change</button></p>
        </form>
      </section>
      <button v-if="isAdminOfAll()" class="second danger" :disabled="isBusy" @click="remove"
        >Remove this account</button>
    </template>`,
}
