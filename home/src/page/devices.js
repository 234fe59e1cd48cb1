// The overview: what needs attention, the scenes, the favourites, and all other devices by room.
import { computed, ref } from './vendor/vue.js'
import { session } from './api.js'
import { Attention } from './attention.js'
import { Card } from './card.js'
import { things } from './house.js'
import { SceneButtons } from './scenes.js'
import { skipped, useCurrent } from './stored.js'
import { count, matcher } from './texts.js'
import { compare } from './traits.js'
import { More, usePaging } from './widgets.js'

const CARDS_PER_PAGE = 48
// Stands for a room in the groups of cards. No real room can be confused with it.
const FAVOURITES = Symbol('favourites')

const Welcome = {
  setup() {
    if (session.role !== 'guest') useCurrent(skipped)
    return { session, skipped, count }
  },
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
      <a v-if="skipped.data?.length" class="rest" href="#/activity">
        {{ count(skipped.data.length, 'skipped message') }}
      </a>
    </section>`,
}

// They outlast a visit to a device.
const [search, room] = [ref(''), ref(null)]

const byRoom = (a, b) => !a - !b || compare(a, b)

export const Devices = {
  components: { Attention, Card, More, SceneButtons, Welcome },
  setup() {
    const all = computed(() =>
      [...things.value].sort((a, b) => b.isFavourite - a.isFavourite || byRoom(a.room, b.room)))
    const rooms = computed(() => [...new Set(all.value.map(device => device.room))].sort(byRoom))
    if (!rooms.value.includes(room.value) || rooms.value.length < 2) room.value = null
    const found = computed(() => {
      const matches = matcher(search.value)
      return all.value.filter(device => (room.value ?? device.room) === device.room && matches(device.words))
    })
    const paging = usePaging(found, CARDS_PER_PAGE, [search, room])
    const groups = computed(() => {
      const groups = new Map()
      for (const device of paging.shown.value) {
        const group = device.isFavourite ? FAVOURITES : device.room
        groups.set(group, [...groups.get(group) ?? [], device])
      }
      return groups
    })
    const headingOf = group =>
      group === FAVOURITES ? 'Favourites' : group || (rooms.value.length > 1 ? 'No room' : 'Devices')
    return { things, session, search, room, rooms, found, groups, headingOf, count, ...paging }
  },
  template: `
    <h1 class="unseen">Devices</h1>
    <welcome v-if="!things.length" />
    <template v-else>
      <attention />
      <scene-buttons v-if="session.role !== 'guest'" />
      <div class="filters" role="search">
        <input v-model="search" name="search" type="search" aria-label="Search devices"
          :placeholder="'Search ' + count(things.length, 'device')">
        <select v-if="rooms.length > 1 || room !== null" v-model="room" aria-label="Room">
          <option :value="null">All rooms</option>
          <option v-for="name in rooms" :value="name">{{ name || 'No room' }}</option>
        </select>
      </div>
      <section v-for="[name, members] in groups" :key="name" class="room">
        <h2 :class="{ unseen: !name && groups.size === 1 }"><bdi class="clamp">{{ headingOf(name) }}</bdi></h2>
        <div class="cards"><card v-for="thing in members" :key="thing.id" :thing="thing" :search="search" /></div>
      </section>
      <p v-if="!found.length" class="quiet" role="status">No device matches.</p>
      <more :hidden="hidden" @click="showMore" />
    </template>`,
}
