// Who may do what: accounts with their roles, and tokens.
import { reactive, ref } from './vendor/vue.js'
import { ask, attempt, get, live, send } from './api.js'
import { identity, isAdminOfAll } from './roles.js'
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
  props: { role: Object, isOptional: Boolean },
  setup: () => ({ ROLE_HINTS }),
  template: `
    <label>Role
      <select v-model="role.role" name="role">
        <option v-if="isOptional">none</option><option>viewer</option><option>operator</option><option>admin</option>
      </select>
      <small>{{ ROLE_HINTS[role.role] }}</small></label>
    <label v-if="role.role !== 'none'">Cluster
      <input v-model.trim="role.cluster" name="cluster" required> <small>* means all.</small></label>`,
}

export const Accounts = {
  components: { RoleFields },
  setup() {
    const [accounts, tokens, isOpen, token] = [ref([]), ref([]), ref(false), ref()]
    const { problem, refresh } = live(async () => {
      [accounts.value, tokens.value] = await Promise.all([get('api/accounts'), get('api/tokens')])
    }, event => /^(account|token)\./.test(event.what))
    const form = reactive({ name: '', password: '' })
    const role = reactive({ cluster: '*', role: 'viewer' })
    const wish = reactive({ name: '', valid: '90d' })
    const { failure, act } = attempt()
    const add = () => act(async () => {
      const { name, password } = form
      const roles = role.role === 'none' ? {} : { [role.cluster]: role.role }
      await ask('POST', 'api/accounts', { name, password: password || undefined, roles })
      Object.assign(form, { name: '', password: '' })
      isOpen.value = false
      refresh()
    })
    const addToken = () => act(async () => {
      token.value = await send('POST', 'api/tokens', { valid: wish.valid, name: wish.name || undefined })
      wish.name = ''
      refresh()
    })
    const removeToken = id => act(async () => {
      await ask('DELETE', `api/tokens/${id}`)
      refresh()
    })
    return { accounts, tokens, isOpen, token, problem, form, role, wish, failure, identity, purposes,
      add, addToken, removeToken, ago, clean, isAdminOfAll, moment, place, roleList }
  },
  template: `
    <div class="title"><h1>{{ isAdminOfAll() ? 'Accounts' : 'Account' }}</h1></div>
    <p v-if="problem || failure" class="problem" role="alert">{{ problem || failure }}</p>
    <table>
      <thead><tr><th>Name</th><th>Roles</th><th class="took">Logs in with</th></tr></thead>
      <tbody>
        <tr v-for="account in accounts" :key="account.name">
          <td class="name"><a :href="'#/accounts/' + account.name">{{ account.name }}</a></td>
          <td>{{ roleList(account.roles) }}</td>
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
      <p class="line"><button>Add</button> <button type="button" class="second" @click="isOpen = false">Cancel</button></p>
    </form>

    <section>
      <h2>Logins and tokens</h2>
      <form class="fields panel" @submit.prevent="addToken">
        <label>Name of a token for a program
          <input v-model.trim="wish.name" name="token-name" placeholder="optional" autocomplete="off"></label>
        <label>Valid for
          <input v-model.trim="wish.valid" pattern="\\d+[smhd]" title="such as 12h or 90d" required></label>
        <p class="line"><button class="second">Make it</button></p>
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
              <span v-if="token.id === identity.token.id" class="label">this one</span></td>
            <td>{{ token.account ?? [token.host, token.cluster].filter(Boolean).join(' in ') }}<template v-if="token.uses_left > 1">, {{ token.uses_left }} machines</template></td>
            <td class="detail quiet">
              {{ token.last_used_at ? 'used ' + ago(token.last_used_at) : 'no use recorded' }}</td>
            <td class="detail"><span class="narrow">until </span>{{ moment(token.expires_at).slice(0, 16) }}</td>
            <td class="when"><button class="second" :aria-label="'Remove token ' + token.id"
              @click="removeToken(token.id)">Remove</button></td>
          </tr>
        </tbody>
      </table>
    </section>`,
}

export const Account = {
  components: { RoleFields },
  props: { name: String },
  setup({ name }) {
    const [account, password, saved] = [ref(), ref(''), ref('')]
    const path = `api/accounts/${encodeURIComponent(name)}`
    const { problem, refresh } = live(async () => {
      account.value = (await get('api/accounts')).find(account => account.name === name)
      if (!account.value) throw Object.assign(new Error(`There is no account ${name}.`), { status: 404 })
    }, event => event.what.startsWith('account.'))
    const role = reactive({ cluster: '*', role: 'viewer' })
    const { failure, act } = attempt()
    const change = (body, text) => act(async () => {
      saved.value = ''
      await ask('PATCH', path, body)
      saved.value = text
      refresh()
    })
    async function setPassword() {
      await change({ password: password.value }, 'The password is changed, and the logins of this account have ended.')
      password.value = ''
    }
    const remove = () => act(async () => {
      if (!confirm(`Remove the account ${name}? Its tokens end.`)) return
      await ask('DELETE', path)
      location.hash = '#/accounts'
    })
    return { account, password, saved, problem, role, failure, change, setPassword, remove, isAdminOfAll, place }
  },
  template: `
    <div class="title"><h1>{{ name }}</h1></div>
    <p v-if="problem || failure" class="problem" role="alert">{{ problem || failure }}</p>
    <p role="status">{{ saved }}</p>
    <template v-if="account">
      <section>
        <h2>Roles</h2>
        <p v-for="(role, cluster) in account.roles" class="line">
          <span>{{ role }} in {{ place(cluster) }}</span>
          <button v-if="isAdminOfAll()" class="second" :aria-label="'Remove ' + role + ' in ' + place(cluster)"
            @click="change({ roles: { [cluster]: null } })">Remove</button>
        </p>
        <p v-if="!Object.keys(account.roles).length" class="quiet">None. It can run the saved jobs that allow it.</p>
        <form v-if="isAdminOfAll()" class="fields panel"
          @submit.prevent="change({ roles: { [role.cluster]: role.role } })">
          <role-fields :role="role"></role-fields>
          <p class="line"><button>Give this role</button></p>
        </form>
      </section>
      <section>
        <h2>Password</h2>
        <form class="line" @submit.prevent="setPassword">
          <input v-model="password" type="password" aria-label="New password" autocomplete="new-password" minlength="8" required>
          <button>Change</button>
        </form>
      </section>
      <button v-if="isAdminOfAll()" class="second danger" @click="remove">Remove this account</button>
    </template>`,
}
