// A device in the overview. It takes one line for each thing that it switches, and mentions its further values beneath
// its name. A favourite also shows its further controls, such as a lamp's brightness or a sensor's switch.
import { computed } from './vendor/vue.js'
import { pointsOf } from './house.js'
import { Icon, iconOf } from './icons.js'
import { Brief, Point } from './point.js'
import { deviceLink } from './texts.js'
import { cardPoints, isThermostat, mainControls, sideSwitches } from './traits.js'

/**
 * @typedef {import('./traits.js').Point} PointData
 * @typedef {import('./house.js').Thing} Thing
 */

const FOUND_PER_CARD = 3
const PLAIN_NAMES = ['light', 'switch', 'value']

/**
 * Returns further points that the search names, or one for an empty card. They may be settings, so they have no
 * controls.
 * @param {Thing} thing @param {PointData[]} shown @param {string} search
 * @returns {PointData[]}
 */
function foundPoints(thing, shown, search) {
  const title = `${thing.name} ${thing.room}`.toLowerCase()
  const words = search.toLowerCase().split(/\s+/).filter(word => !title.includes(word))
  const others = pointsOf(thing).filter(point => !shown.includes(point))

  const named = others.filter(point => words.some(word => point.name.toLowerCase().includes(word)))
  if (shown.length || named.length) return named.slice(0, FOUND_PER_CARD)

  const known = others.filter(point => point.value !== null)
  return known.sort((a, b) => Number(Boolean(a.category)) - Number(Boolean(b.category))).slice(0, 1)
}

/**
 * Divides the points of a card: the `lead` shares a line with the device's name, `briefs` stand beneath that name, and
 * each of the `lines` has a line of its own.
 * @param {PointData[]} points @param {boolean} hasAllControls
 * @returns {{ lead?: PointData, briefs: PointData[], lines: PointData[] }}
 */
function layoutOf(points, hasAllControls) {
  const main = mainControls(points)
  const lead = main.length > 1 ? undefined : main[0] ?? points.find(point => point.alert === 'alarm') ?? points[0]

  const others = points.filter(point => point !== lead)
  const hasLine = point => hasAllControls ? point.writable : main.includes(point)
  // A lamp that is off may not know its brightness, which is not worth a mention.
  // Neither is a thermostat's mode, as long as its action says the same.
  const isTrivial = point => point.writable && (isThermostat(point) ? point.value !== 'away' : point.value === null)
  const briefs = others.filter(point => !hasLine(point) && !isTrivial(point))
  return { lead, briefs, lines: others.filter(hasLine) }
}

/**
 * “Hall window” need not repeat “Window”, and 21 °C needs no “Temperature”.
 * @param {Thing} thing @param {PointData} point
 */
function addsMeaning(thing, point) {
  if (point.type === 'event' && !point.at) return false
  if (point.name.toLowerCase() === point.class && point.unit && point.unit !== '%') return false

  const name = point.name.toLowerCase()
  const isOnlyFunction = point.writable && point.component !== 'switch' && point.component !== 'scene'
  return !isOnlyFunction && !PLAIN_NAMES.includes(name) && !thing.name.toLowerCase().includes(name)
}

/** @param {PointData} point */
const isOn = point => point.type === 'bool' ? point.value === true : isThermostat(point) && point.value === 'heating'

const Heading = {
  components: { Brief, Icon },
  props: { thing: Object, icon: String, isActive: Boolean, subject: String, briefs: Array },
  /** @param {{ briefs: PointData[] }} props */
  setup: props => ({
    // Such as the import and the export of a meter, which their unit does not tell apart.
    sharesUnit: point =>
      Boolean(point.unit) && props.briefs.some(other => other !== point && other.unit === point.unit),
    deviceLink,
  }),
  template: `
    <icon :name="icon" :class="{ active: isActive }" />
    <h3><a :href="deviceLink(thing.id)"><bdi class="clamp">{{ thing.name }}</bdi></a></h3>
    <small v-if="subject || briefs.length" class="briefs">
      <bdi v-if="subject">{{ subject }}</bdi>
      <brief v-for="point in briefs" :key="point.key" :point="point" :is-named="sharesUnit(point)" />
    </small>`,
}

export const Card = {
  components: { Heading, Point },
  props: { thing: Object, search: String },
  /** @param {{ thing: Thing, search: string }} props */
  setup(props) {
    const points = computed(() => cardPoints(pointsOf(props.thing)))
    const switches = computed(() => {
      const hasRoom = props.thing.isFavourite && !points.value.some(point => point.writable)
      return hasRoom ? sideSwitches(pointsOf(props.thing)) : []
    })
    const found = computed(() => foundPoints(props.thing, [...points.value, ...switches.value], props.search))
    const layout = computed(() => layoutOf(points.value, props.thing.isFavourite))

    const heading = computed(() => {
      const { lead, briefs } = layout.value
      return {
        thing: props.thing,
        icon: iconOf(points.value),
        isActive: points.value.some(point => point.available && isOn(point)),
        subject: lead && addsMeaning(props.thing, lead) ? lead.name : '',
        briefs,
      }
    })
    return { found, layout, switches, heading }
  },
  template: `
    <article class="card device" :data-device="thing.id">
      <ul>
        <point v-if="layout.lead" :key="layout.lead.key" class="head" :point="layout.lead" is-compact>
          <template #title><heading v-bind="heading" /></template>
        </point>
        <li v-else class="head"><div class="line"><div class="title"><heading v-bind="heading" /></div></div></li>
        <point v-for="point in [...layout.lines, ...switches]" :key="point.key" :point="point" is-compact />
        <point v-for="point in found" :key="point.key" :point="point" is-read-only />
      </ul>
    </article>`,
}
