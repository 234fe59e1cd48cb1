// One update or patch, as it goes on.
import { computed, shallowRef } from './vendor/vue.js'
import { ask, get, live, sleep } from './api.js'
import { attempt } from './attempt.js'
import { Changes } from './changes.js'
import { explain } from './flags.js'
import { Notes, Packages } from './packages.js'
import { Settings } from './release.js'
import { operator } from './roles.js'
import {
  UpdateState, changedHosts, familyOf, hasLeftovers, isActive, isApplied, isOnlyReboot, isRolledBack, nounOf, replaces,
  titleOf,
} from './rollout.js'
import { clean } from './terminal.js'
import { ago, counted, isOpen, moment, took } from './texts.js'
import { UpdateHosts, getJob } from './update-hosts.js'

// Milliseconds for each host between two readings, which grow with the hosts.
const PAUSE = 3

const DEEDS = { patch: 'Packages were upgraded', configuration: 'Changes were made' }

const canBeUndone = update => isRolledBack(update)
  ? update.hosts.some(hasLeftovers)
  : (isApplied(update) || update.state === 'INCONSISTENT') && !update.no_rollback && !update.unchanged

// Returns the newest update that rules out the rollback of this one.
async function successor(update) {
  const name = update.kind === 'patch' ? {} : { name: update.name }
  const newest = limit => get(`api/${familyOf(update)}?${new URLSearchParams({ ...name, limit })}`)
  if (!canBeUndone(update) || (await newest(1))[0]?.id === update.id) return undefined
  return (await newest(20)).find(later => replaces(later, update))
}

// Says what a state means for the hosts.
function meaning({ kind, state, reason, hosts, no_rollback, patch }) {
  const count = (...states) => hosts.filter(host => states.includes(host.state)).length
  const some = (...states) => counted(count(...states), 'host')
  const isWaiting = hosts.some(host => host.state === 'owed' && host.deferred)
  const unchanged = hosts.filter(host => host.state === 'updated' && host.unchanged).length
  const changed = counted(count('updated') - unchanged, 'host')
  const result = `${DEEDS[kind] ?? 'The new version was installed'} on ${changed}`
  const rebooted = hosts.filter(host => host.rebooted).length
  const rest = [[unchanged, 'unchanged'], [count('skipped'), 'skipped'], [rebooted, 'rebooted']]
    .filter(([n]) => n).map(it => it.join(' '))
  const incomplete = hosts.filter(hasLeftovers)
  const kept = clean([...new Set(incomplete.flatMap(host => host.kept ?? []))].join(', ')) || 'see the notes'
  const restored = incomplete.length
    ? `Not restored on ${counted(incomplete.length, 'host')}: ${kept}. Remove the cause, and roll back again.`
    : `All changed hosts are restored${count('removed') ? `, except ${count('removed')} removed` : ''}.`
      + (hosts.some(host => host.different_files) ? ' Some files stay different: see the notes.' : '')
  return {
    RUNNING: reason && 'It is stopping. Installations that have begun run to their end.',
    SUCCESSFUL: isOnlyReboot({ patch }) ? `${counted(rebooted, 'host')} rebooted.` : `${[result, ...rest].join('; ')}.`,
    INCOMPLETE: `${[result, ...rest].join('; ')}. Some of the chosen work is not done: see the notes.`,
    FAILED: no_rollback && count('touched', 'updated')
      ? `It changed ${some('touched', 'updated')}, and was started without rollback.` : 'No host was changed.',
    ROLLING_BACK: `${some('owed')} must still be restored.${isWaiting ? ' The server keeps trying by itself.' : ''}`,
    ROLLED_BACK: restored,
    ROLLBACK_INCOMPLETE: incomplete.length ? restored : 'Not everything is restored: see the notes.',
    INCONSISTENT: `The version on ${some('inconsistent')} is uncertain. Remove the cause that the logs show and roll `
      + 'back again, or start a new update that installs over it.',
  }[state]
}

// Returns the stages of an update's job: each with `name`, `tone`, and how many of its hosts are `done`.
const phases = ({ stages }) => stages.map(({ step, tasks }, index) => {
  const verb = stage => stage?.step.split(' ')[0]
  const has = state => tasks.some(task => task.state === state)
  return {
    name: verb(stages[index + 1]) === 'install' && step.startsWith('install') ? 'canaries' : verb({ step }),
    tone: ['FAILED', 'RUNNING', 'PENDING', 'CANCELED', 'SUCCESSFUL'].find(has),
    done: `${tasks.filter(task => task.state === 'SUCCESSFUL').length}/${tasks.length}`,
  }
})

export const Update = {
  components: { Changes, Notes, Packages, Settings, UpdateHosts, UpdateState },
  props: { id: String, host: String, family: String },
  setup(props) {
    const path = `api/${props.family}/${encodeURIComponent(props.id)}`
    const [update, job, later] = [shallowRef(), shallowRef(), shallowRef()]
    const { problem } = live(async () => {
      const found = await get(path)
      // Read after the update, the job is at least as far as that.
      const own = job.value && !isOpen(job.value) ? job.value : await getJob(found.id)
      ;[update.value, job.value, later.value] = [found, own, await successor(found)]
      await sleep(PAUSE * found.hosts.length)
    }, event => /^(update|patch)\./.test(event.what) || !update.value || isActive(update.value))

    const operates = operator()
    const mayAct = computed(() => operates(update.value.hosts.map(({ host }) => host)))
    const mayCancel = computed(() => mayAct.value && update.value.state === 'RUNNING' && !update.value.reason)
    const mayRollBack = computed(() => mayAct.value && canBeUndone(update.value) && !later.value)
    // A restore waits for a service that cannot spare its member, and fails if it would remove a member's program.
    const isHeldByService = ({ state, waits, reason }) =>
      state === 'owed' && waits || state === 'inconsistent' && reason?.includes('--ignore-services')
    const mayIgnore = computed(() => mayAct.value
      && (update.value.hosts.some(isHeldByService) || mayRollBack.value && !!update.value.rollback_refusal))
    const { failure, isBusy, act } = attempt()
    const order = (what, question) => act(async () => {
      if (confirm(question)) await ask('POST', `${path}/${what}`)
    })
    function cancel() {
      const then = update.value.no_rollback ? 'Hosts that have it keep it.' : 'Hosts that have it are rolled back.'
      order('cancel', `Cancel ${titleOf(update.value)}? Running installations end first. ${then}`)
    }
    function rollBack() {
      const names = new Set(changedHosts(update.value))
      const changed = update.value.hosts
        .filter(row => names.has(row.host) && (row.state !== 'restored' || hasLeftovers(row)))
      const fresh = changed.filter(host => !host.previous).length
      const removal = fresh ? ` It is removed from ${counted(fresh, 'host')} without an earlier version.` : ''
      const question = `Roll back ${titleOf(update.value)} on ${counted(changed.length, 'host')}?`
      const effect = update.value.kind === 'configuration'
        ? ' What it has changed becomes as it was before.'
        : `${removal} This restores software, not data.`
      order('rollback', question + effect)
    }
    const ignoreServices = () => order('rollback?ignore_services=true',
      'Restore the hosts without regard to their services? A service may lose its quorum or its program.')
    return { update, job, later, problem, mayAct, mayCancel, mayRollBack, failure, isBusy, cancel, rollBack,
      mayIgnore, ignoreServices, ago, explain, isActive, isApplied, meaning, moment, nounOf, phases, titleOf, took }
  },
  template: `
    <div class="title">
      <h1>{{ update ? titleOf(update) : (family === 'patches' ? 'Patch ' : 'Update ') + id }}</h1>
      <template v-if="update">
        <template v-if="mayAct && !isActive(update) && update.kind !== 'configuration'">
          <a class="button second" :href="'#/' + family + '/new?from=' + id">Repeat</a>
          <a v-if="family === 'updates'" class="button second" :href="'#/updates/new?next&from=' + id">Next version</a>
        </template>
        <button v-if="mayCancel" class="danger" :disabled="isBusy" @click="cancel">Cancel</button>
        <button v-if="mayRollBack" class="danger" :disabled="isBusy" @click="rollBack">
          {{ isApplied(update) ? 'Roll back' : 'Roll back again' }}</button>
        <button v-if="mayIgnore" class="danger" :disabled="isBusy" @click="ignoreServices">Ignore services</button>
      </template>
    </div>
    <p v-if="problem" class="problem" role="alert">{{ problem }}</p>
    <template v-if="update">
      <p class="line">
        <b role="status"><update-state :state="update.state"></update-state></b>
        <span v-if="!update.succeeded_at || isApplied(update)">
          {{ took({ started_at: update.created_at, ended_at: update.ended_at }) }}</span>
        <span v-if="update.no_rollback" class="label">no rollback</span>
        <span class="quiet">{{ nounOf(update) }} {{ update.id }} by {{ update.author }},
          <span :title="moment(update.created_at) + ' UTC'">{{ ago(update.created_at) }}</span></span>
      </p>
      <p v-if="update.reason" class="cause">{{ explain(update.reason) }}</p>
      <p v-if="update.rollback_refusal" class="warning">
        It was not rolled back: {{ explain(update.rollback_refusal) }}</p>
      <p v-if="meaning(update)" class="reason">{{ meaning(update) }}</p>
      <p v-if="job?.state === 'PENDING'" class="warning">{{ explain(job.reason ?? 'It waits for other jobs.') }}</p>
      <p v-for="copy in update.copies" class="warning">
        {{ copy.name }} {{ copy.version }} is still on {{ copy.hosts.join(', ') }}, from the sync in
        <a :href="'#/updates/' + copy.update">update {{ copy.update }}</a>.
      </p>
      <p v-if="later" class="reason">
        It was followed by <a :href="'#/' + family + '/' + later.id">{{ nounOf(later) }} {{ later.id }}</a>, so it
        cannot be rolled back.
      </p>
      <p v-if="failure" class="problem" role="alert">{{ failure }}</p>
      <ol v-if="job" class="index" aria-label="Stages">
        <li v-for="{ name, tone, done } in phases(job)">
          <a :class="['cell', tone]" :href="'#/jobs/' + job.id">{{ name }} {{ done }}</a></li>
      </ol>
      <notes :hosts="update.hosts"></notes>
      <changes :hosts="update.hosts"></changes>
      <update-hosts :update="update" :job="job" :host="host"></update-hosts>
      <section v-if="update.packages?.length"><h2>Packages</h2><packages :rows="update.packages"></packages></section>
      <section><h2>Settings</h2><settings :update="update"></settings></section>
    </template>`,
}
