// The form that chooses what each meter measures, and the prices. It starts with the server's guesses.
import { computed, reactive, ref } from './vendor/vue.js'
import { request } from './api.js'
import { Field, SaveForm } from './forms.js'
import { pointTitle } from './house.js'
import { PointPicker } from './pickers.js'
import { NumberInput } from './widgets.js'

export const ROLE_NAMES = {
  import: 'From the grid',
  export: 'Into the grid',
  solar: 'Solar',
  consumer: 'Consumer',
  ignored: 'Leave out',
}

const CURRENCIES = ['EUR', 'USD', 'GBP', 'CHF', 'CAD', 'AUD']

/** @param {{ type: string, unit?: string }} point */
const isEnergy = point => point.type === 'number' && /^[mkMG]?(Wh|J)$/.test(point.unit ?? '')

/** A meter that waits for a role starts without one. @param {{ role: string, suggested?: string }} meter */
const initialRole = ({ role, suggested }) => suggested ? '' : role

/**
 * Returns the rows of the form whose roles are stored as the owner's choice. All others remain guesses.
 * @param {{ role: string }[]} rows @param {any[]} shown The server's meters, in the order of the rows.
 */
function chosenRows(rows, shown) {
  const isChanged = (row, index) => !shown[index] || row.role !== initialRole(shown[index])
  const hasChanges = rows.some(isChanged)

  return rows.filter((row, index) => {
    // A removed meter that is left out need not be remembered.
    if (row.role === 'ignored' && shown[index]?.removed) return false
    if (isChanged(row, index) || !shown[index].guessed) return true

    // The first choice ends the guessing of grid and solar, so those that the owner has left as they are go with it.
    return hasChanges && ['import', 'export', 'solar'].includes(row.role)
  })
}

export const EnergyForm = {
  components: { Field, NumberInput, PointPicker, SaveForm },
  // `house` is a response of /api/energy.
  props: { house: Object },
  emits: ['done'],
  setup({ house }, { emit }) {
    const meters = reactive(house.meters.map(it => ({ device: it.device, point: it.point, role: initialRole(it) })))
    const chosen = computed(() => chosenRows(meters, house.meters))
    const prices = reactive({ price: house.price, export_price: house.export_price, currency: house.currency })
    const picked = ref(null)

    function addPicked() {
      const { device, id: point } = picked.value
      const isListed = meters.some(meter => meter.device === device && meter.point === point)
      if (!isListed) meters.push({ device, point, role: 'consumer' })
      picked.value = null
    }

    async function save() {
      const filled = Object.entries(prices).filter(([, value]) => value !== '')
      await request('PUT', 'energy/setup', { meters: chosen.value, ...Object.fromEntries(filled) })
      emit('done')
    }

    return { meters, chosen, prices, picked, addPicked, save, isEnergy, pointTitle, ROLE_NAMES, CURRENCIES }
  },
  template: `
    <save-form class="editor" :save="save" :cancel="() => $emit('done')">
      <fieldset>
        <legend>Price</legend>
        <div class="pair whole">
          <field path="price" label="Per kWh bought">
            <number-input v-model="prices.price" name="price" :min="0" />
          </field>
          <field path="export_price" label="Per kWh sold">
            <number-input v-model="prices.export_price" name="export_price" :min="0" />
          </field>
        </div>
        <field path="currency" label="Currency" hint="Prices are optional, and apply to all of the past too.">
          <input v-model.trim="prices.currency" name="currency" list="currencies" maxlength="8" autocomplete="off">
          <datalist id="currencies"><option v-for="it in CURRENCIES" :value="it"></option></datalist>
        </field>
      </fieldset>
      <fieldset>
        <legend>What each meter measures</legend>
        <p v-if="!meters.length" class="quiet whole">No device says that it counts energy.</p>
        <field v-for="(meter, index) in meters" :path="'meters[' + chosen.indexOf(meter) + ']'"
          :label="pointTitle(meter.device, meter.point)" :hint="house.meters[index]?.removed ? 'Removed' : ''">
          <select v-model="meter.role" :name="meter.device + '/' + meter.point">
            <option v-if="house.meters[index]?.suggested" value="">Needs a role</option>
            <option v-for="(name, role) in ROLE_NAMES" :value="role">{{ name }}</option>
          </select>
        </field>
        <template v-if="picked">
          <point-picker :clause="{ device: picked.device, point: picked.id }" path="added" :accepts="isEnergy"
            @pick="picked = $event" />
          <div class="buttons whole">
            <button type="button" class="second" :disabled="!picked.id" @click="addPicked">Add this meter</button>
            <button type="button" class="plain" @click="picked = null">Never mind</button>
          </div>
        </template>
        <button v-else type="button" class="plain add whole" @click="picked = {}">Another meter</button>
        <small class="whole">
          For a plug that reports only watts, first make a virtual point that adds its power up to energy.
        </small>
      </fieldset>
    </save-form>`,
}
