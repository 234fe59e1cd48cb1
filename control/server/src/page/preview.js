// What an update would do.
import { computed, ref } from './vendor/vue.js'
import { Settings } from './release.js'
import { titleOf } from './rollout.js'
import { clean } from './terminal.js'
import { counted, inOrder } from './texts.js'

// Most hosts of a folded list.
const FOLDED = 12

export const Names = {
  props: { hosts: Array },
  setup(props) {
    const isFolded = ref(true)
    const names = computed(() => props.hosts.map(row => row.host ?? row).sort(inOrder))
    return { isFolded, names }
  },
  template: `
    {{ (isFolded ? names.slice(0, ${FOLDED}) : names).join(', ') }}
    <button v-if="names.length > ${FOLDED}" type="button" class="link" :aria-expanded="!isFolded"
      @click="isFolded = !isFolded">{{ isFolded ? 'and ' + (names.length - ${FOLDED}) + ' more' : 'fewer' }}</button>`,
}

export const Preview = {
  components: { Names, Settings },
  props: { preview: Object },
  setup({ preview }) {
    const skipped = preview.hosts.filter(host => host.state === 'skipped')
    const chosen = preview.hosts.filter(host => host.state !== 'skipped')
    const [canaries, rest] = [true, false].map(isCanary => chosen.filter(host => host.canary === isCanary))
    const versions = [...new Set(chosen.map(host => host.previous))]
      .map(version => [version, chosen.filter(host => host.previous === version)])
    const services = [...new Set(chosen.flatMap(host => host.services ?? []))]
      .map(service => [service, chosen.filter(host => host.services?.includes(service))])
    const tested = Object.entries(preview.patch?.tested ?? {})
      .map(([system, versions]) => [system, Object.entries(versions).map(pair => pair.join('='))])
    return { skipped, chosen, canaries, rest, services, tested, versions, clean, counted, titleOf }
  },
  template: `
    <h2>{{ titleOf(preview) }} on {{ counted(chosen.length, 'host') }}</h2>
    <dl>
      <dt>Canaries</dt>
      <dd v-if="!canaries.length" class="warning">none</dd>
      <dd v-else-if="services.length">{{ canaries.length }}, chosen once the leaders are known</dd>
      <dd v-else><names :hosts="canaries"></names></dd>
      <template v-if="rest.length && !services.length"><dt>Then</dt><dd><names :hosts="rest"></names></dd></template>
      <dt v-if="services.length">Take turns</dt>
      <dd v-if="services.length">
        <div v-for="[service, hosts] in services"><b>{{ service }}</b> on <names :hosts="hosts"></names></div>
      </dd>
      <dt v-if="tested.length">Tested</dt>
      <dd v-if="tested.length">
        <div v-for="[system, packages] in tested"><b>{{ clean(system) }}</b>: <names :hosts="packages"></names></div>
      </dd>
      <template v-if="skipped.length">
        <dt>Skipped</dt><dd class="warning">not connected: <names :hosts="skipped"></names></dd>
      </template>
      <dt v-if="!preview.patch">Installed now</dt>
      <dd v-if="!preview.patch">
        <div v-for="[version, hosts] in versions">
          <b v-if="version">{{ clean(version) }}</b><template v-else>no known version</template>
          on <template v-if="versions.length === 1">{{ hosts.length > 1 ? 'all of them' : hosts[0].host }}</template>
          <names v-else :hosts="hosts"></names>
        </div>
      </dd>
      <dt>Waits for</dt>
      <dd>
        <div v-for="job in preview.waits_for" class="warning">{{ clean(job) }}</div>
        <template v-if="!preview.waits_for.length">nothing</template>
      </dd>
      <dt>If a host fails</dt>
      <dd v-if="preview.no_rollback" class="warning">the update stops, and no host is rolled back</dd>
      <dd v-else>all hosts are rolled back</dd>
    </dl>
    <settings :update="preview"></settings>`,
}
