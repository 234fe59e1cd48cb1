// The owner's settings for a device and its points.
import { computed } from './vendor/vue.js'
import { ALARM_NAMES, SILENCE_MAX, pathOf } from './alarms.js'
import { isManaged, isProvider, request } from './api.js'
import { Dependents } from './dependents.js'
import { DurationField, Field, SaveForm } from './forms.js'
import { pointsOf, removeDevice, takeSettings, things } from './house.js'
import { usePatching } from './saving.js'
import { canConfirm, compare, isVirtual } from './traits.js'
import { Confirm, Managed, NumberInput } from './widgets.js'

/** Browsers resolve these as steps of a path, even when they are percent-encoded. @param {string} id */
export const hasAddress = id => id !== '.' && id !== '..'

/** @param {import('./traits.js').Point} point */
const canBeAlarm = point => point.type === 'bool' && canConfirm(point)

/** @param {string} field */
const isText = field => field === 'name' || field === 'unit'

/** A virtual point has its name and type from its own form. @param {import('./traits.js').Point} point */
export const hasPointForm = point => !isVirtual(point.device) || canBeAlarm(point)

export const PointForm = {
  components: { DurationField, Field, SaveForm },
  props: { point: Object, close: Function },
  setup(props) {
    const { device, id, writable, type } = props.point
    const isReal = !isVirtual(device)
    const hasType = isReal && !writable && (type === 'number' || type === 'text')
    const hasAlarm = canBeAlarm(props.point)
    const hasSilence = isReal && canConfirm(props.point)

    const stored = () => ({ name: '', type: '', unit: '', alarm: '', silence_max: 0, ...props.point.custom })
    const { draft, save } = usePatching(stored, changed => {
      // The API clears a name or a unit with an empty text, and the other fields with null.
      const fields = Object.entries(changed).map(([field, value]) => [field, value || (isText(field) ? '' : null)])
      return request('PATCH', pathOf(device), { points: { [id]: Object.fromEntries(fields) } })
    })

    return {
      draft, isReal, hasType, hasAlarm, hasSilence, ALARM_NAMES, SILENCE_MAX,
      save: () => save().then(() => props.close()),
      path: `points.${id}`,
      OWN: 'As the device says',
    }
  },
  template: `
    <save-form class="history" :save="save" :cancel="close">
      <field v-if="isReal" :path="path + '.name'" label="Name">
        <input v-model.trim="draft.name" name="point.name" maxlength="255" :placeholder="OWN">
      </field>
      <field v-if="hasType" :path="path + '.type'" label="Type" hint="A number has a chart, and rules can compare it.">
        <select v-model="draft.type" name="point.type">
          <option value="">{{ OWN }}</option><option value="number">Number</option><option value="text">Text</option>
        </select>
      </field>
      <field v-if="(draft.type || point.type) === 'number' || point.custom?.unit" :path="path + '.unit'" label="Unit"
        hint="Values are not converted.">
        <input v-model.trim="draft.unit" name="point.unit" maxlength="255" autocapitalize="off" :placeholder="OWN">
      </field>
      <field v-if="hasAlarm" :path="path + '.alarm'" label="Alarm while it is on"
        hint="An alarm is shown in the overview, and sent as a notification.">
        <select v-model="draft.alarm" name="point.alarm">
          <option value="">{{ isReal ? OWN : 'As its class says' }}</option>
          <option v-for="(name, alarm) in ALARM_NAMES" :value="alarm">{{ name }}</option>
          <option value="none">No alarm</option>
        </select>
      </field>
      <duration-field v-if="hasSilence" v-model="draft.silence_max" :path="path + '.silence_max'" :max="SILENCE_MAX"
        label="Longest silence (optional)"
        hint="Without a report for this long, it counts as lost, and the device as not responding." />
    </save-form>`,
}

// A change applies to each member of a group.
export const DeviceForm = {
  components: { Confirm, Dependents, Field, Managed, NumberInput, SaveForm },
  props: { thing: Object },
  setup(props) {
    function stored() {
      const { name, room, members } = props.thing
      return { name, room, seconds: Math.max(...members.map(it => it.confirmWithin)) / 1000 || '' }
    }
    const { draft, save } = usePatching(stored, async ({ seconds, ...body }) => {
      if (seconds !== undefined) body.confirm_within = Math.round(seconds * 1000) || null
      for (const { id } of props.thing.members) takeSettings(await request('PATCH', pathOf(id), body))
    })
    async function remove() {
      for (const { id } of props.thing.members) {
        await request('DELETE', pathOf(id))
        removeDevice(id)
      }
      location.hash = '#/devices'
    }
    // A virtual point is renamed and deleted in its own form.
    const isReal = !isVirtual(props.thing.id)
    return {
      draft, save, remove, isManaged, isProvider,
      rooms: computed(() => [...new Set(things.value.map(it => it.room))].filter(Boolean).sort(compare)),
      ids: computed(() => props.thing.members.map(it => it.id)),
      isReal,
      takesTime: computed(() => isReal && pointsOf(props.thing).some(point => point.writable)),
      hasAddress,
    }
  },
  template: `
    <section class="card">
      <h2>This device</h2>
      <p v-if="!ids.every(hasAddress)">A browser cannot change a device with this id.</p>
      <managed v-else-if="isManaged" subject="names and rooms" />
      <save-form v-else :save="save">
        <field v-if="isReal" path="name" label="Name">
          <input v-model.trim="draft.name" name="name" maxlength="255" placeholder="The device's own name">
        </field>
        <field path="room" label="Room">
          <input v-model.trim="draft.room" name="room" maxlength="255" list="rooms" placeholder="No room"
            autocomplete="off">
        </field>
        <datalist id="rooms"><option v-for="room in rooms" :value="room"></option></datalist>
        <field v-if="takesTime" path="confirm_within" label="Time to confirm (seconds)"
          hint="For a slow device, such as a blind that reports only when it has arrived.">
          <number-input v-model="draft.seconds" name="confirm_within" :min="1" :max="600" placeholder="10" />
        </field>
      </save-form>
      <footer>
        <p class="quiet">Id: <code><bdi>{{ ids.join(', ') }}</bdi></code></p>
        <confirm v-if="isReal && ids.every(hasAddress) && !isProvider" label="Delete" subject="this device"
          :action="remove" question="Delete this device? It returns if it announces itself again.">
          <dependents :thing="thing" />
        </confirm>
      </footer>
    </section>`,
}
