// The list of virtual points, and what the page of such a device says about it. #/virtual/NAME opens a point's form.
import { computed, watch } from './vendor/vue.js'
import { isManaged, session } from './api.js'
import { Collection } from './collection.js'
import { findPoint } from './house.js'
import { Point } from './point.js'
import { VirtualSentence } from './sentence.js'
import { skipped, useCurrent, virtualOf, virtuals } from './stored.js'
import { deviceLink } from './texts.js'
import { virtualId } from './traits.js'
import { VirtualForm } from './virtual-form.js'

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
  components: { MissingValue, Point, VirtualSentence },
  props: { entry: Object },
  /** @param {{ entry: { name: string } }} props */
  setup(props) {
    const { device, point } = virtualId(props.entry.name)
    return { point: computed(() => findPoint(device, point)), link: deviceLink(device) }
  },
  template: `
    <virtual-sentence :entry="entry" />
    <missing-value :name="entry.name" />
    <ul v-if="point">
      <point :point="point" is-compact>
        <template #title><a class="rest" :href="link">Value and history</a></template>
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
    <collection title="Virtual points" noun="virtual point" path="virtual" :list="virtuals" :opened="words[0]">
      A virtual point remembers something, such as “Away”, or computes it, such as the mean of three thermometers.
      It appears among your devices, and rules can use it.
      <template #form="{ entry, close }"><virtual-form :entry="entry" :done="close" :cancel="close" /></template>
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

    return {
      entry: computed(() => virtualOf(props.device)),
      canEdit: computed(() => session.role === 'owner' && !isManaged.value),
    }
  },
  template: `
    <template v-if="entry">
      <virtual-sentence :entry="entry" class="quiet" />
      <missing-value :name="entry.name" />
      <a v-if="canEdit" class="rest" :href="'#/virtual/' + entry.name">Change this virtual point</a>
    </template>`,
}
