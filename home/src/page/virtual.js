// The lists of virtual points and of thermostats, and what the page of such a device says about it.
import { computed, watch } from './vendor/vue.js'
import { canChangeGuards, canChangeSettings, session } from './api.js'
import { Collection } from './collection.js'
import { findPoint } from './house.js'
import { Brief, Point } from './point.js'
import { VirtualSentence } from './sentence.js'
import { place, skipped, useCurrent, virtualOf, virtuals } from './stored.js'
import { deviceLink } from './texts.js'
import { ThermostatForm } from './thermostat-form.js'
import { virtualId } from './traits.js'
import { VirtualForm } from './virtual-form.js'
import { Problem } from './widgets.js'

const REASONS_INTERVAL = 5000

// Keeps the reasons for missing values current. The module lists them among the skipped messages.
function useReasons() {
  useCurrent(skipped, REASONS_INTERVAL)
  watch(() => virtuals.data, skipped.load)
}

// Says why a computed point has no value. A component around it must call `useReasons`.
const MissingValue = {
  props: { name: String },
  /** @param {{ name: string }} props */
  setup: props => ({
    reason: computed(() => {
      const { device, point } = virtualId(props.name)
      const { available, value } = findPoint(device, point) ?? {}
      return available && value !== null ? undefined : skipped.data?.find(it => it.topic === device)?.reason
    }),
  }),
  template: `<p v-if="reason" class="warning" role="status">{{ reason }}</p>`,
}

const Entry = {
  components: { Brief, MissingValue, Point, VirtualSentence },
  props: { entry: Object },
  /** @param {{ entry: { name: string } }} props */
  setup(props) {
    const { device, point } = virtualId(props.entry.name)
    return {
      point: computed(() => findPoint(device, point)),
      briefs: computed(() => ['action', 'temperature'].flatMap(id => findPoint(device, id) ?? [])),
      link: deviceLink(device),
    }
  },
  template: `
    <virtual-sentence :entry="entry" />
    <missing-value :name="entry.name" />
    <ul v-if="point">
      <point :point="point" is-compact>
        <template #title>
          <a class="rest" :href="link">{{ entry.thermostat ? 'Mode' : 'Value' }} and history</a>
          <small class="briefs"><brief v-for="it in briefs" :key="it.key" :point="it" /></small>
        </template>
      </point>
    </ul>`,
}

export const Virtuals = {
  components: { Collection, Entry, VirtualForm },
  props: { words: Array },
  setup() {
    useReasons()
    return { virtuals }
  },
  template: `
    <collection title="Virtual points" noun="virtual point" path="virtual" :list="virtuals" address="#/virtual"
      :words="words" :filter="entry => !entry.thermostat">
      A virtual point remembers something, such as “Away”, or computes it, such as the mean of three thermometers.
      It appears among your devices, and rules can use it.
      <template #form="{ entry, close }"><virtual-form :entry="entry" :done="close" :cancel="close" /></template>
      <template #entry="{ entry }"><entry :entry="entry" /></template>
    </collection>`,
}

export const Thermostats = {
  components: { Collection, Entry, Problem, ThermostatForm },
  props: { words: Array },
  setup() {
    useCurrent(place)
    return { place, virtuals }
  },
  template: `
    <collection title="Thermostats" noun="thermostat" path="virtual" :list="virtuals" address="#/thermostats"
      :words="words" :filter="entry => entry.thermostat" is-guard>
      A thermostat switches heaters by a thermometer. It appears among your devices, where everyone can turn its dial.
      <template #form="{ entry, close }">
        <thermostat-form v-if="place.data" :entry="entry" :close="close" />
        <problem v-else :text="place.failure" />
      </template>
      <template #entry="{ entry }"><entry :entry="entry" /></template>
    </collection>`,
}

// Says on a virtual device's page what it is, and leads to its form.
export const VirtualNote = {
  components: { MissingValue, VirtualSentence },
  props: { device: String },
  /** @param {{ device: string }} props */
  setup(props) {
    if (session.role !== 'guest') {
      useCurrent(virtuals)
      useReasons()
    }

    return { entry: computed(() => virtualOf(props.device)), canChangeGuards, canChangeSettings }
  },
  template: `
    <template v-if="entry">
      <virtual-sentence :entry="entry" class="quiet" />
      <missing-value :name="entry.name" />
      <a v-if="entry.thermostat ? canChangeGuards : canChangeSettings" class="rest"
        :href="(entry.thermostat ? '#/thermostats/edit/' : '#/virtual/edit/') + entry.name">
        Change this {{ entry.thermostat ? 'thermostat' : 'virtual point' }}
      </a>
    </template>`,
}
