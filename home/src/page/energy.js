// The energy of the whole house: grid, solar and the largest consumers in kWh, and the counters of gas and water.
import { computed, ref, shallowRef, watch } from './vendor/vue.js'
import { isManaged, serverTime, session } from './api.js'
import { Bars, Consumption, PeriodChoice, shortAmount, spanQuery, useZone } from './consumption.js'
import { Corrections, PeriodCorrection, canCorrect, localStart, periodLabel, useCorrected } from './corrections.js'
import { EnergyForm, ROLE_NAMES } from './energy-form.js'
import { EnergyNotes, meterTitle } from './energy-notes.js'
import { findPoint, pointTitle, pointsOf, things } from './house.js'
import { PointPicker } from './pickers.js'
import { browserZone } from './place.js'
import { place, resource } from './stored.js'
import { DAY, HOUR, deviceLink, numberText } from './texts.js'
import { sections } from './traits.js'
import { Managed, More, Problem, usePaging } from './widgets.js'

const CONSUMERS_PER_PAGE = 8
const COUNTERS_PER_PAGE = 6

/** @param {Intl.DateTimeFormatOptions} options */
const localFormat = options => new Intl.DateTimeFormat(undefined, { timeZone: 'UTC', ...options })

// For each length of period: how long a page of them is at least, the next shorter one, the formats of a column and of
// a page, every how many columns have a label, and the kWh that one meter of a household hardly ever reaches.
const LENGTHS = {
  hour: {
    page: DAY,
    tick: localFormat({ hour: 'numeric' }),
    range: localFormat({ month: 'short', day: 'numeric' }),
    tickEvery: 6,
    implausible: 50,
  },
  day: {
    page: 31 * DAY - HOUR,
    shorter: 'hour',
    tick: localFormat({ month: 'short', day: 'numeric' }),
    range: localFormat({ month: 'short', day: 'numeric', year: 'numeric' }),
    tickEvery: 7,
    implausible: 300,
  },
  month: {
    page: 360 * DAY,
    shorter: 'day',
    tick: localFormat({ month: 'short' }),
    range: localFormat({ month: 'short', year: 'numeric' }),
    tickEvery: 2,
    implausible: 4000,
  },
}

/** @param {?number} amount */
const energyText = amount => amount === null ? '–' : `${numberText(shortAmount(amount))}\u00a0kWh`

/** @param {?number} amount @param {string} [currency] */
function moneyText(amount, currency) {
  if (amount === null) return '–'
  if (/^[A-Za-z]{3}$/.test(currency ?? '')) return amount.toLocaleString(undefined, { style: 'currency', currency })
  const number = amount.toLocaleString(undefined, { minimumFractionDigits: 2, maximumFractionDigits: 2 })
  return currency ? `${number}\u00a0${currency}` : number
}

/** Returns a meter's point, or a stand-in if it has been removed. @param {{ device: string, point: string }} meter */
const pointOf = ({ device, point }) => findPoint(device, point) ?? { device, id: point }

/** @param {any} house @param {string} role */
const hasRole = (house, role) => house.meters.some(meter => meter.role === role)

/** Returns the figures for the whole page or one period. @param {any} house @param {any} balance */
function tilesOf(house, balance) {
  const hasGrid = hasRole(house, 'import')
  const hasExport = hasRole(house, 'export') || house.total.export !== null
  // Without a meter of the grid, only the consumers have a known cost.
  const consumersCost = balance.consumers === null ? null : balance.consumers * house.price
  const cost = moneyText(hasGrid ? balance.cost : consumersCost, house.currency)
  return [
    hasGrid && { id: 'use', name: 'Used', text: house.missing ? 'Unknown' : energyText(balance.use) },
    !hasGrid && { id: 'consumers', name: 'Used by consumers', text: energyText(balance.consumers) },
    hasGrid && { id: 'import', name: ROLE_NAMES.import, text: energyText(balance.import) },
    hasRole(house, 'solar') && { id: 'solar', name: ROLE_NAMES.solar, text: energyText(balance.solar) },
    hasExport && { id: 'export', name: ROLE_NAMES.export, text: energyText(balance.export) },
    house.price !== undefined && { id: 'cost', name: 'Cost', text: cost },
  ].filter(Boolean)
}

/** Returns the largest amount of a meter that is absurd for a household, and for that meter. */
function findSuspect(house, by) {
  const suspects = house.meters.flatMap(meter => {
    const amounts = meter.amounts.filter(Boolean).map(Math.abs).sort((a, b) => a - b)
    const largest = amounts.pop() ?? 0
    const usual = amounts[amounts.length >> 1] ?? 0
    if (largest < LENGTHS[by].implausible || largest < 10 * usual) return []
    const period = house.periods[meter.amounts.findIndex(amount => Math.abs(amount) === largest)]
    return [{ meter, period, amount: largest }]
  })
  return suspects.sort((a, b) => b.amount - a.amount)[0]
}

// Above the axis is what the house has used, by its source. Below it is what went into the grid.
const Columns = {
  props: { house: Object, by: String, chosen: Number },
  emits: ['choose'],
  setup(props, { emit }) {
    const chart = computed(() => {
      const hasGrid = hasRole(props.house, 'import')
      const stacks = props.house.periods.map(period => ({
        bought: Math.max(0, hasGrid ? period.import : period.consumers),
        ownSolar: hasGrid ? Math.max(0, period.solar - period.export) : 0,
        // Without a meter of the grid, nobody knows where the solar energy went, so all of it is drawn below.
        below: Math.max(0, hasGrid ? period.export : period.solar),
      }))
      const above = Math.max(...stacks.map(stack => stack.bought + stack.ownSolar))
      const below = Math.max(...stacks.map(stack => stack.below))
      const percent = amount => `${100 * amount / (above + below || 1)}%`

      const { tick, tickEvery } = LENGTHS[props.by]
      const columns = stacks.map((stack, index) => ({
        parts: [
          ['empty', above - stack.bought - stack.ownSolar],
          ['solar', stack.ownSolar],
          [hasGrid ? 'import' : 'consumers', stack.bought],
          [hasGrid ? 'export' : 'solar', stack.below],
        ].map(([kind, amount]) => ({ kind, height: percent(amount) })),
        tick: index % tickEvery || index > stacks.length - tickEvery / 2
          ? ''
          : tick.format(localStart(props.house.periods[index])),
      }))
      return { columns, top: energyText(above), axis: percent(above) }
    })

    const lastIndex = () => props.house.periods.length - 1
    function tap(event) {
      const { left, width } = event.currentTarget.getBoundingClientRect()
      const index = Math.min(lastIndex(), Math.floor((event.clientX - left) / width * (lastIndex() + 1)))
      emit('choose', index === props.chosen ? null : index)
    }
    function move(steps) {
      const index = props.chosen === null ? lastIndex() : props.chosen + steps
      emit('choose', Math.max(0, Math.min(lastIndex(), index)))
    }
    return { chart, tap, move }
  },
  template: `
    <small>{{ chart.top }}</small>
    <div class="energy-chart" tabindex="0" role="img" aria-label="Chart of the energy. Arrow keys choose a period."
      @click="tap" @keydown.left.prevent="move(-1)" @keydown.right.prevent="move(1)"
      @keydown.esc="$emit('choose', null)">
      <div v-for="({ parts, tick }, index) in chart.columns" :class="{ faded: chosen !== null && index !== chosen }">
        <span v-for="{ kind, height } in parts" :class="kind" :style="{ height }"></span>
        <small v-if="tick">{{ tick }}</small>
      </div>
      <hr :style="{ top: chart.axis }">
    </div>`,
}

// Meters with their amounts. Each opens to its own periods.
const MeterList = {
  components: { Bars, More },
  props: { rows: Array, span: Object, zone: String },
  setup(props) {
    const most = computed(() => Math.max(...props.rows.map(row => Math.abs(row.amount))) || 1)
    const paging = usePaging(computed(() => props.rows), CONSUMERS_PER_PAGE)
    return { most, opened: ref(null), energyText, pointOf, ...paging }
  },
  template: `
    <ol class="amounts">
      <li v-for="{ key, meter, title, note, amount } in shown" :key="key" :data-meter="meter?.device">
        <component :is="meter ? 'button' : 'div'" class="row" :aria-expanded="meter ? opened === key : null"
          @click="opened = opened === key ? null : key">
          <span><bdi class="clamp">{{ title }}</bdi> <small v-if="note">{{ note }}</small></span>
          <bdi class="amount">{{ energyText(amount) }}</bdi>
          <span :class="['bar', meter?.role ?? 'unmetered']"
            :style="{ width: 100 * Math.abs(amount) / most + '%' }"></span>
        </component>
        <div v-if="meter && opened === key" class="opened">
          <bars :key="JSON.stringify(span)" :point="pointOf(meter)" :span="span" :zone="zone" :scale="meter.scale" />
        </div>
      </li>
    </ol>
    <more :hidden="hidden" @click="showMore" />`,
}

// Devices also count their uptime and their restarts.
function countersOf(thing) {
  const { main, diagnostics } = sections(pointsOf(thing))
  return [...main, ...diagnostics.filter(point => point.class === 'energy')].filter(point => point.counter)
}

// The counters that are no meters of energy, such as those of gas and water.
const OtherCounters = {
  components: { Consumption, More, PointPicker },
  props: { meters: Array },
  setup(props) {
    const counters = shallowRef([])
    // Reports do not make the list again.
    watch(things, all => { counters.value = all.flatMap(countersOf) }, { immediate: true })
    const isMeter = point => props.meters.some(meter => meter.device === point.device && meter.point === point.id)
    const paging = usePaging(computed(() => counters.value.filter(point => !isMeter(point))), COUNTERS_PER_PAGE)
    return { other: shallowRef(null), accepts: point => point.type === 'number', deviceLink, pointTitle, ...paging }
  },
  template: `
    <div class="cards">
      <article v-for="point in shown" :key="point.key" class="card counter" :data-counter="point.device">
        <h2>
          <a :href="deviceLink(point.device)"><bdi class="clamp">{{ pointTitle(point.device, point.id) }}</bdi></a>
        </h2>
        <consumption :point="point" />
      </article>
      <section class="card fields other-meter">
        <h2>Another meter</h2>
        <p class="quiet">Any number that counts up can be read as a meter.</p>
        <point-picker :clause="{ device: other?.device, point: other?.id }" path="meter" :accepts="accepts"
          @pick="other = $event" />
        <consumption v-if="other" :point="other" />
      </section>
    </div>
    <more :hidden="hidden" @click="showMore" />`,
}

/** Returns the rows of the meters with these roles, for the whole page or the period with the index `chosen`. */
function meterRows(house, chosen, roles) {
  return house.meters.filter(meter => roles.includes(meter.role)).map(meter => ({
    key: JSON.stringify([meter.device, meter.point]),
    meter,
    title: meterTitle(meter),
    amount: chosen === null ? meter.total : meter.amounts[chosen],
  }))
}

/** Returns the consumers, the largest first, and what the house has used besides. */
function consumerRows(house, chosen) {
  const rows = meterRows(house, chosen, ['consumer']).sort((a, b) => b.amount - a.amount)
  const { use, consumers, import: bought } = house.periods[chosen] ?? house.total
  if (use > consumers && rows.length) rows.push({ key: 'rest', title: 'Everything else', amount: use - consumers })

  // Solar energy is free, so each consumer pays for the house's share of energy from the grid.
  const price = house.price * (use > 0 ? Math.min(1, bought / use) : 1)
  const noteOf = ({ amount }) => [
    use > 0 && amount !== null && amount <= use && `${Math.round(100 * amount / use)}\u00a0%`,
    house.price !== undefined && amount !== null && moneyText(amount * price, house.currency),
  ].filter(Boolean).join(' · ')
  return rows.map(row => ({ ...row, note: noteOf(row) }))
}

/** Loads the house for a span of periods, and moves between spans. @param {string} zone */
function useHouse(zone) {
  /** @type {{ value: import('./consumption.js').Span }} */
  const span = shallowRef({ by: 'day' })
  const chosen = ref(null)
  const loaded = resource(() => `energy?${spanQuery(span.value, { zone })}`)
  useCorrected(loaded)

  // The former periods stay until the new ones have come, so that the page does not jump.
  const shown = shallowRef(null)
  watch(() => loaded.data, house => {
    if (!house) return
    if (shown.value?.span !== span.value) chosen.value = null
    shown.value = { house, span: span.value }
  })
  // The resource clears itself when its path changes, which would cancel a load that began before.
  watch(span, loaded.load, { flush: 'post' })

  const periods = () => shown.value.house.periods
  const show = next => { span.value = next }
  const showEarlier = () => show({ by: shown.value.span.by, to: periods()[0].from })
  function showLater() {
    const { by } = shown.value.span
    const from = periods().at(-1).to
    const to = from + LENGTHS[by].page
    show(to > serverTime() ? { by } : { by, from, to })
  }
  function showInside() {
    const { from, to } = periods()[chosen.value]
    show({ by: LENGTHS[shown.value.span.by].shorter, from, to: Math.min(to, serverTime()) })
  }
  return { loaded, shown, chosen, show, showEarlier, showLater, showInside }
}

// The figures of today, whichever periods the chart shows.
const Today = {
  props: { zone: String },
  emits: ['open'],
  setup({ zone }) {
    const openedAt = Math.floor(serverTime()) - HOUR
    const loaded = resource(() => `energy?${spanQuery({ by: 'day', from: openedAt }, { zone })}`)
    useCorrected(loaded)
    const today = computed(() => loaded.data?.periods.at(-1))
    return { today, tiles: computed(() => today.value ? tilesOf(loaded.data, today.value) : []) }
  },
  template: `
    <section class="card today">
      <div class="title">
        <h2>Today</h2>
        <button class="second" :disabled="!today" @click="$emit('open', today)">By hour</button>
      </div>
      <dl class="tiles">
        <div v-for="{ id, name, text } in tiles" :key="id" :data-today="id">
          <dt><span :class="['key', id]"></span>{{ name }}</dt>
          <dd>{{ text }}</dd>
        </div>
      </dl>
    </section>`,
}

const House = {
  components: {
    Columns, Corrections, EnergyForm, EnergyNotes, Managed, MeterList, OtherCounters, PeriodChoice, PeriodCorrection,
    Problem, Today,
  },
  props: { zone: String },
  setup({ zone }) {
    const state = useHouse(zone)
    const view = computed(() => {
      if (!state.shown.value) return null
      const { house, span } = state.shown.value
      const chosen = state.chosen.value
      const period = house.periods[chosen]
      const sources = meterRows(house, chosen, ['import', 'export', 'solar'])
      return {
        house,
        span,
        period,
        range: LENGTHS[span.by].range.formatRange(localStart(house.periods[0]), localStart(house.periods.at(-1))),
        isLatest: house.periods.at(-1).to >= serverTime(),
        shorter: LENGTHS[span.by].shorter,
        hasMeters: house.meters.some(meter => meter.role !== 'ignored'),
        tiles: tilesOf(house, period ?? house.total),
        suspect: findSuspect(house, span.by),
        consumers: consumerRows(house, chosen),
        sources: sources.map(row => ({ ...row, note: ROLE_NAMES[row.meter.role] })),
        roles: house.meters.map(meter => meter.role).join(),
      }
    })

    const isEditing = ref(false)
    async function closeForm() {
      await state.loaded.load()
      isEditing.value = false
      scrollTo(0, 0)
    }
    const helpers = { energyText, periodLabel, pointOf, meterTitle, browserZone, canCorrect, isManaged, session }
    return { ...state, ...helpers, view, isEditing, closeForm, isChecking: ref(false) }
  },
  template: `
    <div v-if="isEditing" class="narrow stack">
      <div class="heading"><h1>Meters and price</h1></div>
      <energy-form :house="view.house" @done="closeForm" />
    </div>
    <div v-else class="stack energy">
      <div class="heading">
        <h1>Energy</h1>
        <button v-if="view && canCorrect" class="second" @click="isEditing = true">Meters and price</button>
      </div>
      <problem :text="loaded.failure" />
      <p v-if="!view && !loaded.failure" class="quiet">Loading…</p>
      <energy-notes v-if="view" :house="view.house" @edit="isEditing = true" @saved="loaded.load" />
      <p v-if="view && !view.hasMeters" class="quiet">No meter counts the energy of this house yet.</p>
      <template v-if="view?.hasMeters">
        <div v-if="view.suspect" class="card suspect">
          <div class="item">
            <p>
              <bdi>{{ meterTitle(view.suspect.meter) }}</bdi> shows
              {{ energyText(view.suspect.amount) }} for {{ periodLabel(view.suspect.period) }}. A reading may be false.
            </p>
            <button v-if="canCorrect && !isChecking" class="second" @click="isChecking = true">Check it</button>
          </div>
          <period-correction v-if="isChecking" :key="view.suspect.period.date + view.suspect.meter.device"
            :point="pointOf(view.suspect.meter)" :period="view.suspect.period" :zone="zone"
            :scale="view.suspect.meter.scale" @done="isChecking = false" />
        </div>
        <today :key="view.roles" :zone="zone" @open="show({ by: 'hour', from: $event.from, to: $event.to })" />
        <div class="columns">
          <section class="card" :aria-busy="loaded.isLoading">
            <period-choice :by="view.span.by" @choose="show({ by: $event })" />
            <div class="stepper">
              <button class="plain earlier" aria-label="Earlier" @click="showEarlier"></button>
              <h2>{{ view.period ? periodLabel(view.period) : view.range }}</h2>
              <button class="plain later" aria-label="Later" :disabled="view.isLatest" @click="showLater"></button>
            </div>
            <dl class="tiles" aria-live="polite">
              <div v-for="{ id, name, text } in view.tiles" :key="id" :data-flow="id">
                <dt><span :class="['key', id]"></span>{{ name }}</dt>
                <dd>{{ text }}</dd>
              </div>
            </dl>
            <columns :house="view.house" :by="view.span.by" :chosen="chosen" @choose="chosen = $event" />
            <div class="buttons choice">
              <template v-if="view.period">
                <button v-if="view.shorter" class="second" @click="showInside">Show its {{ view.shorter }}s</button>
                <button class="second" @click="chosen = null">Show the total</button>
              </template>
              <small v-else>Choose a column to see its figures.</small>
            </div>
            <small v-if="zone !== browserZone">Time zone: {{ zone }}</small>
          </section>
          <div class="stack">
            <section v-if="view.consumers.length" class="card consumers-list">
              <h2>Largest consumers</h2>
              <meter-list :rows="view.consumers" :span="view.span" :zone="zone" />
            </section>
            <section v-if="view.sources.length" class="card">
              <h2>Grid and solar</h2>
              <meter-list :rows="view.sources" :span="view.span" :zone="zone" />
            </section>
          </div>
        </div>
      </template>
      <template v-if="view">
        <corrections :zone="zone" />
        <other-counters :meters="view.house.meters" />
        <managed v-if="session.role === 'owner' && isManaged" subject="meters, prices and corrections" />
      </template>
    </div>`,
}

export const Energy = {
  components: { House, Problem },
  setup: () => ({ place, zone: useZone() }),
  template: `
    <house v-if="zone" :key="zone" :zone="zone" />
    <problem v-else :text="place.failure" />`,
}
