// The form that chooses what each meter measures, and the prices. It starts with the server's suggestions.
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
const isEnergy = point => point.type === 'number' && /^[mkMGT]?(Wh|J|cal)$/.test(point.unit ?? '')

const METERS_MAX = 200
const PRICE_FIELDS = ['price', 'export_price', 'currency']

/** @typedef {{ device: string, point: string, role: string }} Row */

/** Returns a row for each meter, with the role that its name suggests. @param {any} house @returns {Row[]} */
export const rowsOf = house =>
  house.meters.map(({ device, point, role, suggested }) => ({ device, point, role: suggested ?? role }))

/** @param {Row} one @param {Row} other */
const isSameMeter = (one, other) => one.device === other.device && one.point === other.point

/**
 * Returns the rows that are stored as the owner's choice: all that fit, except removed meters that are left out.
 * @param {any} house @param {Row[]} rows
 */
function chosenRows(house, rows) {
  const kept = rows.filter((row, index) => row.role !== 'ignored' || !house.meters[index]?.removed)
  const isLeftOut = row => Number(row.role === 'ignored')
  return kept.sort((a, b) => isLeftOut(a) - isLeftOut(b)).slice(0, METERS_MAX)
}

/**
 * Saves roles and prices. What the owner has left as `house` showed it gives way to what was saved elsewhere since.
 * @param {any} house @param {Row[]} rows @param {Record<string, any>} [prices]
 */
export async function saveSetup(house, rows, prices = house) {
  const { meters: stored, ...setup } = await request('GET', 'energy/setup')
  for (const field of PRICE_FIELDS.filter(field => prices[field] !== house[field])) {
    setup[field] = prices[field] === '' ? undefined : prices[field]
  }

  const shown = rowsOf(house)
  const isUntouched = row => shown.some(it => isSameMeter(it, row) && it.role === row.role)
  const current = row => (isUntouched(row) && stored.find(it => isSameMeter(it, row))) || row
  const unseen = stored.filter(meter => !rows.some(row => isSameMeter(row, meter)))
  await request('PUT', 'energy/setup', { ...setup, meters: [...chosenRows(house, rows).map(current), ...unseen] })
}

export const EnergyForm = {
  components: { Field, NumberInput, PointPicker, SaveForm },
  // `house` is a response of /api/energy.
  props: { house: Object },
  emits: ['done'],
  setup({ house }, { emit }) {
    const meters = reactive(rowsOf(house))
    const chosen = computed(() => chosenRows(house, meters))
    const prices = reactive({ price: house.price, export_price: house.export_price, currency: house.currency })
    const picked = ref(null)

    function addPicked() {
      const { device, id: point } = picked.value
      const isListed = meters.some(meter => meter.device === device && meter.point === point)
      if (!isListed) meters.push({ device, point, role: 'consumer' })
      picked.value = null
    }

    async function save() {
      await saveSetup(house, meters, prices)
      emit('done')
    }

    const hintOf = meter => meter?.removed ? 'Removed' : meter?.suggested ? 'Suggested by its name' : ''
    return { meters, chosen, prices, picked, addPicked, save, hintOf, isEnergy, pointTitle, ROLE_NAMES, CURRENCIES }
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
          :label="pointTitle(meter.device, meter.point)" :hint="hintOf(house.meters[index])">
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
