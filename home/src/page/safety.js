// The page “Safety”: the gaps in the home's protection, and its guards. #/safety/edit/NAME opens a guard's form, and
// #/safety/new/DEVICE/POINT/APPLIANCE that of a new one. Its last three words are optional.
import { computed, ref, watch } from './vendor/vue.js'
import { canChangeGuards, canChangeSettings, sentence, session } from './api.js'
import { Collection } from './collection.js'
import { GuardForm } from './guard-form.js'
import { GuardDetails, GuardTag, LiftButton, newGuardLink, useGuards } from './guards.js'
import { findPoint } from './house.js'
import { findings, guards, place, useCurrent, virtuals } from './stored.js'
import { deviceLink } from './texts.js'
import { virtualId } from './traits.js'
import { More, Problem, usePaging } from './widgets.js'

/**
 * @typedef {{ kind: string, text: string, device?: string, point?: string, rule?: string, guard?: string,
 *   thermostat?: string }} Finding
 */

const FINDINGS_INTERVAL = 5000
const FINDINGS_PER_PAGE = 6

/** Returns the link to what helps, if this key can use one. @param {Finding} finding */
function remedyOf({ kind, device, point, rule, guard, thermostat }) {
  if (kind === 'unguarded' && canChangeGuards.value) return { text: 'Add a guard', href: newGuardLink(device, point) }
  if (canChangeSettings.value) {
    if (kind === 'unwatched') return { text: 'Watch it', href: deviceLink(device) }
    if (kind === 'unheard') return { text: 'Set up messages', href: '#/notifications' }
  }
  if (rule && session.role === 'owner') return { text: 'Show the rules', href: '#/rules' }
  if (thermostat) return { text: 'Show the thermostat', href: deviceLink(virtualId(thermostat).device) }

  const guarded = guards.data?.find(entry => entry.name === guard)
  // A guard whose device is gone can only be changed.
  if (guarded && canChangeGuards.value && !findPoint(guarded.device, guarded.point)) {
    return { text: 'Edit the guard', href: `#/safety/edit/${guard}` }
  }
  const shown = device ?? guarded?.device
  return shown && { text: 'Show the device', href: deviceLink(shown) }
}

const Findings = {
  components: { More, Problem },
  setup() {
    useCurrent(findings, FINDINGS_INTERVAL)
    watch(() => JSON.stringify(guards.data), findings.load)
    const list = computed(() => findings.failure ? [] : findings.data ?? [])
    return { findings, remedyOf, sentence, ...usePaging(list, FINDINGS_PER_PAGE) }
  },
  template: `
    <p v-if="findings.failure" class="warning">Whether the home is protected is unknown. {{ findings.failure }}</p>
    <p v-else-if="findings.data?.length === 0" class="card good">The module has found no gap in the protection.</p>
    <div v-for="finding in shown" :key="finding.text" :class="['card', 'item', 'finding', finding.kind]">
      <p>{{ sentence(finding.text) }}</p>
      <a v-if="remedyOf(finding)" class="button second" :href="remedyOf(finding).href">{{ remedyOf(finding).text }}</a>
    </div>
    <more :hidden="hidden" @click="showMore" />`,
}

export const Safety = {
  components: { Collection, Findings, GuardDetails, GuardForm, GuardTag, LiftButton, Problem },
  props: { words: Array },
  /** @param {{ words: string[] }} props */
  setup({ words: [verb, device, point, appliance] }) {
    useGuards()
    useCurrent(place)
    const isVirtualsCurrent = ref(false)
    // A heater's guard is proposed only once, so the list must not be an old one.
    virtuals.load().then(() => { isVirtualsCurrent.value = true })

    const preset = verb === 'new' ? { point: findPoint(device, point), appliance } : {}
    return { guards, place, virtuals, isVirtualsCurrent, preset }
  },
  template: `
    <collection title="Safety" noun="guard" :list="guards" :words="words" address="#/safety" is-guard>
      A guard keeps a heater off or the water closed, whatever rules, people and buttons do.
      <template #top><findings /></template>
      <template #form="{ entry, close }">
        <guard-form v-if="place.data && virtuals.data && isVirtualsCurrent" :guard="entry" v-bind="preset"
          :close="close" />
        <problem v-else :text="place.failure || virtuals.failure" />
      </template>
      <template #tag="{ entry }"><guard-tag :name="entry.name" /></template>
      <template #entry="{ entry }"><guard-details :guard="entry" /></template>
      <template #buttons="{ entry }"><lift-button :name="entry.name" /></template>
    </collection>`,
}
