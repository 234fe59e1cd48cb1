// All devices, by room.
import { computed, ref } from './vendor/vue.js'
import { session } from './api.js'
import { compare, devices, skipped, sortedDevices } from './house.js'
import { Point } from './point.js'
import { count, deviceLink, matcher } from './texts.js'
import { More, usePaging } from './widgets.js'

const CARDS_PER_PAGE = 48
const POINTS_PER_CARD = 4

// Controls come first, and what a device reports about itself comes last.
const DIAGNOSTIC = /battery|devicepower|linkquality|rssi|signal|uptime/i
const rank = point => point.writable ? 0 : DIAGNOSTIC.test(point.id) ? 2 : 1
export const orderedPoints = device =>
  [...device.points.values()].sort((a, b) => rank(a) - rank(b) || compare(a.id, b.id))

const Card = {
  components: { Point },
  props: { device: Object, search: String },
  setup(props) {
    // Points that the search names come first.
    const points = computed(() => {
      const words = props.search.toLowerCase().split(/\s+/).filter(Boolean)
      const isNamed = point => words.some(word => point.name.toLowerCase().includes(word))
      return orderedPoints(props.device).sort((a, b) => isNamed(b) - isNamed(a)).slice(0, POINTS_PER_CARD)
    })
    return { points, count, deviceLink }
  },
  template: `
    <article class="card device" :data-device="device.id">
      <h3><a :href="deviceLink(device.id)"><bdi class="clamp">{{ device.name }}</bdi></a></h3>
      <ul><point v-for="point in points" :key="point.id" :device="device" :point="point" /></ul>
      <a v-if="device.points.size > points.length" class="rest" :href="deviceLink(device.id)">
        {{ count(device.points.size - points.length, 'more point') }}
      </a>
    </article>`,
}

const Welcome = {
  setup: () => ({ session, skipped, count }),
  template: `
    <section v-if="session.role === 'guest'" class="card narrow">
      <h2>No devices</h2>
      <p>The devices of this key no longer exist. Ask the owner of the home for a new link.</p>
    </section>
    <section v-else class="card narrow welcome">
      <h2>No devices yet</h2>
      <p>Devices appear here by themselves once they connect to the module's MQTT broker.</p>
      <dl>
        <dt>Broker</dt>
        <dd>The network address of the module's machine, port <code>1883</code> by default</dd>
        <dt>User</dt><dd><code>devices</code></dd>
        <dt>Password</dt><dd>In the file <code>mqtt-password</code> in the module's data folder</dd>
      </dl>
      <p>If the module runs with <code>--broker</code>, connect the devices to that broker instead.</p>
      <dl>
        <dt>Zigbee2MQTT</dt><dd>Turn on its Home Assistant integration.</dd>
        <dt>ESPHome</dt><dd>Add an <code>mqtt:</code> section; discovery is on by default.</dd>
        <dt>Tasmota</dt><dd>Enter the broker under Configuration, MQTT.</dd>
        <dt>Shelly</dt><dd>Second generation or later: turn on MQTT with RPC status notifications.</dd>
      </dl>
      <p>To try it without devices, start the module with <code>--demo</code>.</p>
      <a v-if="skipped.length" class="rest" href="#/activity">{{ count(skipped.length, 'skipped description') }}</a>
    </section>`,
}

// They outlast a visit to a device.
const [search, room] = [ref(''), ref(null)]

const byRoom = (a, b) => !a - !b || compare(a, b)

export const Devices = {
  components: { Card, More, Welcome },
  setup() {
    const all = computed(() => sortedDevices().sort((a, b) => byRoom(a.room, b.room)))
    const rooms = computed(() => [...new Set(all.value.map(device => device.room))])
    if (!rooms.value.includes(room.value) || rooms.value.length < 2) room.value = null
    const found = computed(() => {
      const matches = matcher(search.value)
      return all.value.filter(device => (room.value ?? device.room) === device.room && matches(device.words))
    })
    const paging = usePaging(found, CARDS_PER_PAGE, [search, room])
    const groups = computed(() => {
      const groups = new Map()
      for (const device of paging.shown.value) groups.set(device.room, [...groups.get(device.room) ?? [], device])
      return groups
    })
    return { devices, search, room, rooms, found, groups, count, ...paging }
  },
  template: `
    <h1 class="unseen">Devices</h1>
    <welcome v-if="!devices.size" />
    <template v-else>
      <div class="filters" role="search">
        <input v-model="search" name="search" type="search" aria-label="Search devices"
          :placeholder="'Search ' + count(devices.size, 'device')">
        <select v-if="rooms.length > 1 || room !== null" v-model="room" aria-label="Room">
          <option :value="null">All rooms</option>
          <option v-for="name in rooms" :value="name">{{ name || 'No room' }}</option>
        </select>
      </div>
      <section v-for="[name, members] in groups" :key="name" class="room">
        <h2 :class="{ unseen: !name && rooms.length === 1 }"><bdi class="clamp">{{ name || 'No room' }}</bdi></h2>
        <div class="cards"><card v-for="device in members" :key="device.id" :device="device" :search="search" /></div>
      </section>
      <p v-if="!found.length" class="quiet" role="status">No device matches.</p>
      <more :hidden="hidden" @click="showMore" />
    </template>`,
}
