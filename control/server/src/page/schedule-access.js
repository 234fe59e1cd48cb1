// Who is behind a schedule: its owner, whose roles each run uses, and its grantees, who may run it without any role.
import { computed, ref, shallowRef } from './vendor/vue.js'
import { ask, get, live, session } from './api.js'
import { attempt } from './attempt.js'
import { isAdminOfAll } from './roles.js'
import { schedulePath } from './schedule-parts.js'

export const ScheduleAccess = {
  props: { schedule: Object },
  setup(props) {
    const path = schedulePath(props.schedule.name)
    const newGrantee = ref('')
    const newOwner = ref('')

    // Only an admin of all clusters can list the accounts. Other admins type a name.
    const accounts = shallowRef([])
    live(async () => {
      if (isAdminOfAll()) accounts.value = await get('api/accounts')
    }, event => event.what.startsWith('account.'))

    // An owner that was removed may have had the caller's name, which only the obstacle tells.
    const mayTakeOver = computed(() => {
      const { may, owner, obstacle } = props.schedule
      return may.edit && (owner !== session.name || Boolean(obstacle))
    })

    const { failure, isBusy, act } = attempt()
    const setGrantee = (method, account) => act(async () => {
      await ask(method, `${path}/grants/${encodeURIComponent(account)}`)
      newGrantee.value = ''
    })
    const setOwner = owner => act(async () => {
      if (!confirm(`Make ${owner} the owner? Runs then choose their hosts with the roles of ${owner}.`)) return
      await ask('PATCH', path, { owner })
      newOwner.value = ''
    })

    return { accounts, newGrantee, newOwner, mayTakeOver, failure, isBusy, setGrantee, setOwner, isAdminOfAll, session }
  },
  template: `
    <section class="access">
      <h2>Who may run it</h2>
      <p class="quiet">The operators of its hosts{{ schedule.grantees?.length ? ', and these accounts:' : '.' }}</p>
      <ul v-if="schedule.grantees?.length" class="entries">
        <li v-for="grantee in schedule.grantees" :key="grantee">
          <span class="subject">{{ grantee }}</span>
          <button v-if="schedule.may.grant" class="link" :aria-label="'Deny ' + grantee" :disabled="isBusy"
            @click="setGrantee('DELETE', grantee)">Deny</button>
        </li>
      </ul>
      <template v-if="schedule.may.grant">
        <form @submit.prevent="setGrantee('PUT', newGrantee)">
          <input v-model.trim="newGrantee" name="grantee" list="accounts" placeholder="account" required
            aria-label="Account to allow" autocomplete="off" autocapitalize="off">
          <button class="second" :disabled="isBusy">Allow</button>
        </form>
        <p><small>It may then run this and read the output, and needs no role.</small></p>
      </template>
      <template v-if="mayTakeOver || isAdminOfAll()">
        <h2>Owner</h2>
        <p class="line">
          <span class="quiet">Runs have the rights of {{ schedule.owner }}.</span>
          <button v-if="mayTakeOver" class="second" :disabled="isBusy" @click="setOwner(session.name)">
            Take over</button>
        </p>
        <form v-if="isAdminOfAll()" @submit.prevent="setOwner(newOwner)">
          <input v-model.trim="newOwner" name="owner" list="accounts" placeholder="account" required
            aria-label="New owner" autocomplete="off" autocapitalize="off">
          <button class="second" :disabled="isBusy">Make owner</button>
        </form>
      </template>
      <datalist id="accounts"><option v-for="{ name } in accounts" :value="name"></option></datalist>
      <p v-if="failure" class="problem" role="alert">{{ failure }}</p>
    </section>`,
}
