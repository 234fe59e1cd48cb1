// One physical device: its functions, settings and diagnostics, each with its history.
import { computed, ref } from './vendor/vue.js'
import { AlarmAdvice } from './alarms.js'
import { canChangeSettings, session } from './api.js'
import { Consumption } from './consumption.js'
import { FavouriteButton } from './favourite.js'
import { DeviceGuards } from './guards.js'
import { History } from './history.js'
import { isDead, pointsOf, thingOf } from './house.js'
import { Point } from './point.js'
import { durationText, matcher } from './texts.js'
import { canConfirm, isVirtual, sections } from './traits.js'
import { DeviceForm, PointForm, hasAddress, hasPointForm } from './tuning.js'
import { VirtualNote } from './virtual.js'
import { More, usePaging } from './widgets.js'

const POINTS_PER_PAGE = 30

/** @param {import('./traits.js').Point} point */
const canEdit = point => canChangeSettings.value && hasAddress(point.device)

const Row = {
  components: { Consumption, Point, PointForm, PointHistory: History },
  props: { point: Object, isFirst: Boolean },
  setup(props) {
    const panels = computed(() => session.role === 'guest' ? [] : [
      props.point.counter && 'Consumption',
      canConfirm(props.point) && 'History',
      canEdit(props.point) && hasPointForm(props.point) && 'Edit',
    ].filter(Boolean))
    // A chart below a control would push the other controls off a phone's screen.
    const opened = ref(props.isFirst && !props.point.writable ? panels.value[0] : null)
    return { panels, opened, durationText, close: () => { opened.value = null } }
  },
  template: `
    <point :point="point">
      <small v-if="point.custom?.silence_max">
        Counts as lost after a silence of {{ durationText(point.custom.silence_max) }}.
      </small>
      <div class="panels">
        <button v-for="panel in panels" class="disclose" :aria-expanded="opened === panel"
          :aria-label="panel + ': ' + point.name" @click="opened = opened === panel ? null : panel">{{ panel }}</button>
      </div>
      <point-history v-if="opened === 'History'" :key="point.type" :point="point" />
      <consumption v-else-if="opened === 'Consumption'" :point="point" />
      <point-form v-else-if="opened === 'Edit'" :point="point" :close="close" />
    </point>`,
}

// A list with a title is folded, unless `isOpen`.
const Rows = {
  components: { More, Row },
  props: { points: Array, title: String, isOpen: Boolean },
  setup: props => ({ choice: ref(null), ...usePaging(computed(() => props.points), POINTS_PER_PAGE) }),
  template: `
    <section v-if="points.length" class="card rows">
      <h2 v-if="title">
        <button class="disclose" :aria-expanded="choice ?? isOpen" @click="choice = !(choice ?? isOpen)">
          {{ title }} ({{ points.length }})
        </button>
      </h2>
      <template v-if="!title || (choice ?? isOpen)">
        <ul><row v-for="(point, index) in shown" :key="point.key" :point="point" :is-first="!title && !index" /></ul>
        <more :hidden="hidden" @click="showMore" />
      </template>
    </section>`,
}

export const Device = {
  components: { AlarmAdvice, DeviceForm, DeviceGuards, FavouriteButton, Rows, VirtualNote },
  props: { id: String },
  setup(props) {
    const [thing, search] = [computed(() => thingOf(props.id)), ref('')]
    const points = computed(() => thing.value ? pointsOf(thing.value).filter(point => !point.same_as) : [])
    const advised = computed(() => points.value.filter(canEdit))
    const lists = computed(() => {
      const [matches, { main, settings, diagnostics }] = [matcher(search.value), sections(points.value)]
      return Object.entries({ '': main, 'Settings': settings, 'Diagnostics': diagnostics }).map(([title, list]) => ({
        title,
        points: list.filter(it => matches(`${it.name} ${it.id}`.toLowerCase())),
        isOpen: search.value !== '' || !main.length || list.some(point => point.alert),
      }))
    })
    const hasUpdate = computed(() => points.value.some(it => it.component === 'update' && it.value === true))
    return { thing, search, points, advised, lists, hasUpdate, isDead, isVirtual, session }
  },
  template: `
    <favourite-button v-if="thing" :thing="thing" />
    <a class="back" href="#/devices">All devices</a>
    <template v-if="thing">
      <h1><bdi class="clamp">{{ thing.name }}</bdi></h1>
      <p v-if="thing.room" class="quiet"><bdi class="clamp">{{ thing.room }}</bdi></p>
      <virtual-note v-if="isVirtual(thing.id)" :device="thing.id" />
      <p v-else-if="isDead(thing)" class="warning">This device does not respond. Check its power or its battery.</p>
      <p v-if="hasUpdate" class="quiet">An update is available. Install it with the device's own software.</p>
      <div class="columns">
        <div class="stack">
          <alarm-advice v-if="advised.length" :points="advised" />
          <input v-if="points.length > 15 || search" v-model="search" type="search" placeholder="Search this device"
            aria-label="Search this device">
          <rows v-for="list in lists" :key="list.title" v-bind="list" />
          <p v-if="lists.every(list => !list.points.length)" class="quiet" role="status">Nothing matches.</p>
        </div>
        <div v-if="session.role !== 'guest'" class="stack">
          <device-guards :thing="thing" />
          <device-form v-if="session.role === 'owner'" :thing="thing" />
        </div>
      </div>
    </template>
    <template v-else>
      <h1>No such device</h1>
      <p>It was removed, or this key does not include it.</p>
    </template>`,
}
