// One device: all its points with their history, and its settings.
import { computed, reactive, ref, watch } from './vendor/vue.js'
import { isManaged, isProvider, request, session, useTask } from './api.js'
import { orderedPoints } from './devices.js'
import { History } from './history.js'
import { compare, devices, removeDevice, takeDevice } from './house.js'
import { Point } from './point.js'
import { matcher } from './texts.js'
import { Confirm, Managed, More, Problem, usePaging } from './widgets.js'

const POINTS_PER_PAGE = 30

const Settings = {
  components: { Confirm, Managed, Problem },
  props: { device: Object },
  setup({ device }) {
    const path = `devices/${encodeURIComponent(device.id)}`
    const form = reactive({ name: device.name, room: device.room })
    for (const field of ['name', 'room']) watch(() => device[field], value => { form[field] = value })
    const rooms = computed(() => [...new Set([...devices.values()].map(it => it.room))].filter(Boolean).sort(compare))
    const [isSaved, task] = [ref(false), useTask()]
    const save = () => task.act(async () => {
      isSaved.value = false
      // An unchanged name is left out, so that it keeps following the device's own.
      const changes = Object.entries(form).filter(([field, value]) => value !== device[field])
      if (changes.length) {
        const { name, room } = await request('PATCH', path, Object.fromEntries(changes))
        // The stream may already have brought newer values than the response has.
        takeDevice({ id: device.id, name, room, points: Object.fromEntries(device.points) })
      }
      Object.assign(form, { name: device.name, room: device.room })
      isSaved.value = true
    })
    async function remove() {
      await request('DELETE', path)
      removeDevice(device.id)
      location.hash = '#/devices'
    }
    // Browsers resolve these as steps of a path, even when they are percent-encoded.
    const hasNoAddress = device.id === '.' || device.id === '..'
    return { form, rooms, isSaved, save, remove, hasNoAddress, isManaged, isProvider, ...task }
  },
  template: `
    <section class="card">
      <h2>Settings</h2>
      <p v-if="hasNoAddress">A browser cannot change a device with this id.</p>
      <managed v-else-if="isManaged" subject="names and rooms" />
      <form v-else class="fields" @submit.prevent="save" @input="isSaved = false">
        <label>Name
          <input v-model.trim="form.name" name="name" maxlength="255" placeholder="The device's own name">
        </label>
        <label>Room
          <input v-model.trim="form.room" name="room" maxlength="255" list="rooms" placeholder="No room"
            autocomplete="off">
        </label>
        <datalist id="rooms"><option v-for="room in rooms" :value="room"></option></datalist>
        <div class="buttons">
          <button :disabled="isBusy">Save</button>
          <span class="good" role="status">{{ isSaved ? 'Saved' : '' }}</span>
        </div>
        <problem :text="failure" />
      </form>
      <footer>
        <p class="quiet">Id: <code><bdi>{{ device.id }}</bdi></code></p>
        <confirm v-if="!hasNoAddress && !isProvider" label="Delete" subject="this device" :action="remove"
          question="Delete this device? It returns if it announces itself again." />
      </footer>
    </section>`,
}

export const Device = {
  components: { PointHistory: History, More, Point, Settings },
  props: { id: String },
  setup(props) {
    const device = computed(() => devices.get(props.id))
    const search = ref('')
    const points = computed(() => {
      const matches = matcher(search.value)
      return device.value ? orderedPoints(device.value).filter(it => matches(`${it.name} ${it.id}`.toLowerCase())) : []
    })
    const hasHistory = point => session.role !== 'guest' && point.type !== 'action'
    const opened = reactive(new Set(points.value.filter(hasHistory).slice(0, 1).map(point => point.id)))
    const toggle = id => opened.delete(id) || opened.add(id)
    return { device, search, session, hasHistory, opened, toggle, ...usePaging(points, POINTS_PER_PAGE, search) }
  },
  template: `
    <a class="back" href="#/devices">All devices</a>
    <template v-if="device">
      <h1><bdi class="clamp">{{ device.name }}</bdi></h1>
      <p v-if="device.room" class="quiet"><bdi class="clamp">{{ device.room }}</bdi></p>
      <div class="columns">
        <section aria-label="Points">
          <input v-if="device.points.size > 10 || search" v-model="search" type="search" class="search"
            placeholder="Search points" aria-label="Search points">
          <ul class="stack">
            <point v-for="point in shown" :key="point.id" class="card" :device="device" :point="point">
              <template v-if="hasHistory(point)">
                <button class="disclose" :aria-expanded="opened.has(point.id)" :aria-label="'History of ' + point.name"
                  @click="toggle(point.id)">History</button>
                <point-history v-if="opened.has(point.id)" :key="point.type" :device="id" :point="point" />
              </template>
            </point>
          </ul>
          <p v-if="!shown.length" class="quiet" role="status">No point matches.</p>
          <more :hidden="hidden" @click="showMore" />
        </section>
        <settings v-if="session.role === 'owner'" :device="device" />
      </div>
    </template>
    <template v-else>
      <h1>No such device</h1>
      <p>It was removed, or this key does not include it.</p>
    </template>`,
}
