// Loads the history of a point. Readings are stored on change, so each value holds until the next, or an outage.
import { request } from './api.js'
import { DAY, HOUR, MINUTE } from './texts.js'

export const periods = [
  { name: 'Hour', length: HOUR, step: MINUTE / 2 },
  { name: 'Day', length: DAY, step: 10 * MINUTE },
  { name: 'Week', length: 7 * DAY, step: HOUR },
  { name: 'Month', length: 30 * DAY, step: 4 * HOUR },
  { name: 'Year', length: 365 * DAY, step: DAY },
]

// A point that keeps reporting has a reading at least this often.
const READING_INTERVAL = 16 * MINUTE
const FEW_BUCKETS = 20
const SPAN_MIN = 2 * MINUTE

const query = (source, range) => request('GET', `history?${new URLSearchParams({ ...source, ...range })}`)

// Returns the value that held at `from`, or null if none is found.
async function valueBefore(source, from) {
  for (const length of [HOUR, DAY, 30 * DAY]) {
    const { readings, next } = await query(source, { from: from - length, to: from })
    if (readings.length) return next === null ? Number(readings.at(-1)[1]) : null
  }
  return null
}

// A bucket does not tell which of its values came last, so the value in the empty buckets after it may be unknown.
const hidesNext = ([time, min, , max], next, step) => min !== max && next > time + step

// Adds a row without values where each outage begins. In buckets, that is after the last one with readings.
function withOutages(rows, gaps, from, step) {
  const startOf = time => step && time > from ? time - (time - from) % step + step : time + 1
  const endOf = time => step ? time - (time - from) % step : time
  const visible = gaps.filter(([start, end]) => startOf(start) < endOf(end))
  const empty = visible.map(([start]) => [startOf(start), null, null, null])
  return [...rows, ...empty.filter(([time]) => !rows.some(row => row[0] === time))].sort((a, b) => a[0] - b[0])
}

// Returns rows [time, min, mean, max], and their step, which is 0 for single readings.
async function loadRows(source, type, from, to, step) {
  const { buckets, gaps = [] } = await query(source, { from, to, step })
  const isSparse = buckets.some((bucket, index) => hidesNext(bucket, buckets[index + 1]?.[0] ?? to, step))
  const needsDetail = buckets.length < FEW_BUCKETS || (step < DAY && (type === 'bool' || isSparse))
  if (buckets.length && needsDetail) {
    const { readings, next } = await query(source, { from, to })
    const numbers = readings.filter(([, value]) => typeof value !== 'string')
    // Summaries outlive the readings.
    const isWhole = next === null && numbers[0]?.[0] < buckets[0][0] + step
    const rows = numbers.map(([time, value]) => [time, +value, +value, +value])
    if (isWhole) return { step: 0, rows: withOutages(rows, gaps, from, 0), gaps }
  }
  const withGap = (bucket, index) => hidesNext(bucket, buckets[index + 1]?.[0] ?? to, step)
    ? [bucket, [bucket[0] + step, null, null, null]]
    : [bucket]
  return { step, rows: buckets.length ? withOutages(buckets.flatMap(withGap), gaps, from, step) : [], gaps }
}

// Returns the series of a number or a bool. `before` is the value that it began with, if that was looked up.
export async function loadSeries(source, type, { length, step }, to) {
  // Aligned buckets keep their values from one refresh to the next.
  const from = Math.floor((to - length) / step) * step
  const { gaps, ...series } = await loadRows(source, type, from, to, step)
  const first = series.rows[0]?.[0] ?? to
  const beginsInOutage = gaps[0]?.[0] === from
  const before = first - from > READING_INTERVAL && !beginsInOutage ? await valueBefore(source, from) : null
  const startsLate = before === null && first - from > READING_INTERVAL
  // The first minutes of a new point would be less than a pixel of a day.
  return { ...series, from: startsLate ? Math.min(first, to - SPAN_MIN) : from, to, before, startsLate }
}

// Returns the readings of a text or an event, newest first. If there are too many, `from` moves closer to `to`.
export async function loadList(source, type, { length }, to) {
  for (let span = length; ; span = Math.ceil(span / 4)) {
    const { readings, next } = await query(source, { from: to - span, to })
    if (next !== null && span > 1) continue
    const changes = readings.filter(([, value], index) => type === 'event' || value !== readings[index - 1]?.[1])
    return { from: to - span, isCut: span < length, readings: changes.reverse() }
  }
}
