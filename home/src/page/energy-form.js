// The form that chooses what each meter measures, and the prices. It starts with the server's guesses.
import { reactive, ref } from './vendor/vue.js'
import { request } from './api.js'
import { Field, SaveForm } from './forms.js'
import { pointTitle } from './house.js'
import { PointPicker } from './pickers.js'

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

export const EnergyForm = {
  components: { Field, PointPicker, SaveForm },
  // `house` is a response of /api/energy.
  props: { house: Object },
  emits: ['done'],
  setup({ house }, { emit }) {
    const meters = reactive(house.meters.map(({ device, point, role }) => ({ device, point, role })))
    const prices = reactive({ price: house.price, export_price: house.export_price, currency: house.currency })
    const picked = ref(null)

    function addPicked() {
      const { device, id: point } = picked.value
      const isListed = meters.some(meter => meter.device === device && meter.point === point)
      if (!isListed) meters.push({ device, point, role: 'consumer' })
      picked.value = null
    }

    async function save() {
      // A removed meter that is left out need not be remembered.
      const kept = meters.filter((meter, index) => meter.role !== 'ignored' || !house.meters[index]?.removed)
      const filled = Object.entries(prices).filter(([, value]) => value !== '')
      await request('PUT', 'energy/setup', { meters: kept, ...Object.fromEntries(filled) })
      emit('done')
    }

    return { meters, prices, picked, addPicked, save, isEnergy, pointTitle, ROLE_NAMES, CURRENCIES }
  },
  template: `
    <save-form class="editor" :save="save" :cancel="() => $emit('done')">
      <fieldset>
        <legend>Price</legend>
        <div class="pair whole">
          <field path="price" label="Per kWh bought">
            <input v-model.number="prices.price" name="price" type="number" min="0" step="any" inputmode="decimal">
          </field>
          <field path="export_price" label="Per kWh sold">
            <input v-model.number="prices.export_price" name="export_price" type="number" min="0" step="any"
              inputmode="decimal">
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
        <field v-for="(meter, index) in meters" :path="'meters[' + index + ']'"
          :label="pointTitle(meter.device, meter.point)" :hint="house.meters[index]?.removed ? 'Removed' : ''">
          <select v-model="meter.role" :name="meter.device + '/' + meter.point">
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
