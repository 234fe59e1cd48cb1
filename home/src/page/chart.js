// Draws a series with uPlot. Its legend is off: texts from devices reach only Vue's text nodes.
import { computed, onMounted, onUnmounted, ref, watch } from './vendor/vue.js'
import { isFresh } from './point.js'
import { DAY, MINUTE, boolWords, clock, date, day, exactMoment, moment, numberText, valueText } from './texts.js'

const HEIGHT = 200
const FONT = '12px system-ui, sans-serif'
const darkMode = matchMedia('(prefers-color-scheme: dark)')

const colour = name => () => getComputedStyle(document.documentElement).getPropertyValue(name).trim()

// Adds the value from before the period, and holds the last one for as long as the point is known to have had it.
function drawnRows({ rows, from, to, before, step }, point) {
  const all = before === null ? [...rows] : [[from, before, before, before], ...rows]
  const [time, ...values] = all.at(-1)
  const end = isFresh(point, to) ? to : Math.min(to, Math.max(point.at ?? 0, time + step))
  return end > time ? [...all, [end, ...values]] : all
}

function timeLabels(_plot, times, _axis, _space, increment) {
  const isDay = time => increment >= DAY || new Date(time).setHours(0, 0, 0, 0) === time
  return times.map(time => time % MINUTE ? '' : isDay(time) ? day(time) : clock(time))
}

function valueRange(_plot, min, max) {
  const margin = (max - min) / 10 || Math.abs(max) / 20 || 1
  return [min >= 0 && min < max ? Math.max(0, min - margin) : min - margin, max + margin]
}

function options(props, onCursor) {
  const isBool = props.point.type === 'bool'
  const paths = uPlot.paths.stepped({ align: 1 })
  const lines = { stroke: colour('--line'), width: 1 }
  const axis = { stroke: colour('--quiet'), font: FONT, grid: lines, ticks: { show: false } }
  const edge = { paths, stroke: 'transparent', points: { show: false } }
  const fill = isBool ? { fill: colour('--band'), fillTo: 0 } : {}
  const labels = isBool
    ? { splits: () => [0, 1], values: () => boolWords(props.point) }
    : { values: (_plot, values) => values.map(numberText) }
  const size = (_plot, texts) => 14 + 7 * Math.max(2, ...(texts ?? []).map(text => text.length))
  return {
    ms: 1,
    height: HEIGHT,
    padding: [10, 26, 0, 0],
    legend: { show: false },
    // The cursor stays where a finger or the mouse left it.
    cursor: { y: false, drag: { x: false, y: false }, points: { show: false }, bind: { mouseleave: () => null } },
    scales: {
      x: { range: () => [props.series.from, props.series.to] },
      y: { range: isBool ? [-0.1, 1.1] : valueRange },
    },
    axes: [{ ...axis, size: 28, space: 64, values: timeLabels }, { ...axis, ...labels, size }],
    series: [{}, edge, { paths, stroke: colour('--accent'), width: 2, points: { show: false }, ...fill }, edge],
    bands: [{ series: [3, 1], fill: colour('--band') }],
    hooks: { setCursor: [plot => onCursor(plot.cursor.left < 0 ? null : plot.posToVal(plot.cursor.left, 'x'))] },
  }
}

function summarize({ rows, before, step, startsLate }, point) {
  const values = [before, ...rows.flatMap(([, min, , max]) => [min, max])].filter(value => value !== null)
  const [min, max] = [Math.min(...values), Math.max(...values)]
  const text = value => valueText(point, point.type === 'bool' ? value === 1 : value)
  const sentences = []
  if (!rows.length) sentences.push(`No new reading in this period. The last one before it was ${text(min)}.`)
  else if (min === max) sentences.push(`Unchanged at ${text(min)}.`)
  else if (point.type !== 'bool') sentences.push(`Lowest ${text(min)}, highest ${text(max)}.`)
  if (startsLate) sentences.push(`This period has no readings before ${(step >= DAY ? date : moment)(rows[0][0])}.`)
  if (step && rows.some(([, low, , high]) => low !== high)) sentences.push('Line: mean. Band: lowest to highest.')
  if (rows.some(([, low]) => low === null)) sentences.push('Gaps are times without readings.')
  return sentences.join(' ')
}

// Rounds a mean to a hundredth of its bucket's range, or finer.
function roundMean(min, mean, max) {
  const decimals = 2 - Math.floor(Math.log10(max - min))
  return Number(mean.toFixed(Math.max(0, Math.min(20, decimals))))
}

// Describes the row that holds at a time.
function describe(rows, time, { step }, point) {
  const when = step >= DAY ? date : moment
  const [start, min, mean, max] = rows.findLast(row => row[0] <= time) ?? [time, null]
  if (min === null || time > rows.at(-1)[0] + 1) return { when: when(time), what: 'No reading' }
  const text = value => valueText(point, point.type === 'bool' ? value === 1 : value)
  if (min === max) return { when: step ? when(time) : exactMoment(time), what: text(min) }
  if (point.type === 'bool') return { when: when(start), what: boolWords(point).join(' and ') }
  const range = `${numberText(min)} to ${numberText(max)}`
  return { when: when(start), what: text(roundMean(min, mean, max)), range }
}

export const Chart = {
  props: { series: Object, point: Object },
  setup(props) {
    const [box, time] = [ref(), ref(null)]
    const rows = computed(() => drawnRows(props.series, props.point))
    const columns = () => [0, 1, 2, 3].map(column => rows.value.map(row => row[column]))
    let plot
    const resize = new ResizeObserver(() => plot.setSize({ width: box.value.clientWidth, height: HEIGHT }))
    const redraw = () => plot.redraw()
    onMounted(() => {
      const onCursor = value => { time.value = value }
      plot = new uPlot({ ...options(props, onCursor), width: box.value.clientWidth }, columns(), box.value)
      resize.observe(box.value)
      darkMode.addEventListener('change', redraw)
    })
    watch(() => props.series, () => plot.setData(columns()))
    onUnmounted(() => {
      darkMode.removeEventListener('change', redraw)
      resize.disconnect()
      plot.destroy()
    })

    // uPlot follows only a mouse.
    const moveTo = left => plot.setCursor({ left: Math.max(0, Math.min(plot.over.clientWidth, left)), top: 0 })
    const touch = event => moveTo(event.clientX - plot.over.getBoundingClientRect().left)
    const nudge = pixels => moveTo(plot.cursor.left < 0 ? plot.over.clientWidth : plot.cursor.left + pixels)
    const readout = computed(() => time.value && describe(rows.value, time.value, props.series, props.point))
    return { box, touch, nudge, readout, summary: computed(() => summarize(props.series, props.point)) }
  },
  template: `
    <figure>
      <p class="readout" role="status">
        <template v-if="readout">
          <time>{{ readout.when }}</time> <b><bdi>{{ readout.what }}</bdi></b> <span>{{ readout.range }}</span>
        </template>
        <span v-else>Touch or point at the chart to read a value.</span>
      </p>
      <div ref="box" class="chart" tabindex="0" role="img" :aria-label="'Chart. Arrow keys read values. ' + summary"
        @pointerdown="touch" @pointermove="touch" @keydown.left.prevent="nudge(-4)" @keydown.right.prevent="nudge(4)">
      </div>
      <figcaption>{{ summary }}</figcaption>
    </figure>`,
}
