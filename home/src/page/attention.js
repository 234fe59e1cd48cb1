// Lists what needs attention: alarms, then protection, rules and channels that fail, low batteries and dead devices.
import { computed, ref, watch } from './vendor/vue.js'
import { ALARM_NAMES, Acknowledge, acknowledgementOf } from './alarms.js'
import { sentence, session } from './api.js'
import { isDead, pointsOf, things } from './house.js'
import { isTroubled } from './rules.js'
import { channelStatus, findings, ruleStatus, ruleTitle, rules, statusOf, useCurrent } from './stored.js'
import { alertText, deviceLink, titleOf } from './texts.js'
import { DANGERS, meaningOf } from './traits.js'
import { More, usePaging } from './widgets.js'

const ALARMS_PINNED = 2
const THREATS_TO_LIFE = ['smoke', 'carbon_monoxide', 'gas']
const WARNINGS_PER_PAGE = 4
const STATUS_INTERVAL = 10_000

/**
 * `points` are those whose alarms the notice is about.
 * @typedef {{ what: string, where: string, href: string, points?: import('./traits.js').Point[] }} Notice
 */

/** @param {import('./house.js').Thing} thing @param {string} what @returns {Notice} */
const about = ({ id, name, room }, what) =>
  ({ what, where: name.includes(room) ? name : `${name}, ${room}`, href: deviceLink(id) })

/** A switch that is an alarm has no words of its own for that. @param {import('./traits.js').Point} point */
const textOf = point => point.writable ? ALARM_NAMES[point.alarm] : alertText(point)

/** @param {import('./traits.js').Point} point */
const isDanger = point => [...DANGERS, 'heat', 'cold'].includes(point.alarm ?? point.class)

/** @param {(point: import('./traits.js').Point) => boolean} test */
const alerts = test => things.value.filter(thing => thing.members.some(it => it.hasAlert)).flatMap(thing => {
  const points = pointsOf(thing).filter(test)
  const texts = [...new Set(points.map(textOf))].sort()
  if (!points.length) return []

  // A battery may report both its level and that it is low.
  return [points[0].alert === 'battery' ? about(thing, texts[0]) : { ...about(thing, texts.join(', ')), points }]
})

/** @returns {Notice[]} */
const failures = (status, fails, describe, title, href) => Object.keys(status.data ?? {})
  .filter(name => fails(statusOf(status, name)))
  .map(name => ({ what: describe(status.data[name]), where: title(name), href }))

/** Returns 0 for the most urgent notices. Unacknowledged ones go before all else. @param {Notice} notice */
function urgencyRank({ points }) {
  const rankOf = point => (acknowledgementOf(point) ? 2 : 0) + (THREATS_TO_LIFE.includes(meaningOf(point)) ? 0 : 1)
  return Math.min(...points.map(rankOf))
}

/** @param {(point: import('./traits.js').Point) => boolean} test */
const alarmsByUrgency = test =>
  alerts(point => point.alert === 'alarm' && test(point)).sort((a, b) => urgencyRank(a) - urgencyRank(b))

// These stay in sight in every view. A loose cover may report tampering for months, so lesser alarms do not.
const dangers = computed(() => alarmsByUrgency(isDanger))
const areAllPinned = ref(false)
const pinned = computed(() => areAllPinned.value ? dangers.value : dangers.value.slice(0, ALARMS_PINNED))
const unpinned = computed(() => dangers.value.slice(pinned.value.length))
const alarms = computed(() => [...unpinned.value, ...alarmsByUrgency(point => !isDanger(point))])

/** Returns what leaves the home unprotected. An owner sees failing rules in any case. @returns {Notice[]} */
function gaps() {
  const known = findings.failure ? [] : findings.data ?? []
  const failing = known.filter(it => it.kind === 'failing' && !isTroubled(statusOf(ruleStatus, it.rule)))
  const isUnheard = known.some(it => it.kind === 'unheard')
  const unheard = isUnheard ? [{ what: 'No messages', where: 'Alarms reach nobody' }] : []
  return [...failing.map(it => ({ what: 'Protection fails', where: sentence(it.text) })), ...unheard]
    .map(notice => ({ ...notice, href: '#/safety' }))
}

const warnings = computed(() => [
  ...gaps(),
  ...failures(ruleStatus, isTroubled, it => `Rule ${it.state}`, ruleTitle, '#/rules'),
  ...failures(channelStatus, it => it?.error, () => 'Messages fail', titleOf, '#/notifications'),
  ...alerts(point => point.alert === 'battery'),
  ...things.value.filter(isDead).map(it => about(it, 'Not responding')),
])

const NoticeLink = {
  props: { what: String, where: String, href: String },
  template: `<a class="notice" :href="href"><b class="clamp">{{ what }}</b> <bdi class="clamp">{{ where }}</bdi></a>`,
}

export const Notice = {
  components: { Acknowledge, NoticeLink },
  props: { what: String, where: String, href: String, points: Array },
  template: `
    <div v-if="points" class="alarm-row">
      <notice-link :what="what" :where="where" :href="href" />
      <acknowledge :key="href" :points="points" :subject="what + ': ' + where" />
    </div>
    <notice-link v-else :what="what" :where="where" :href="href" />`,
}

// The banner of every view. It counts the dangers for which it has no room, and unfolds to show them.
export const PinnedAlarms = {
  components: { Notice },
  setup() {
    const surplus = computed(() => Math.max(0, dangers.value.length - ALARMS_PINNED))
    watch(surplus, count => { if (!count) areAllPinned.value = false })

    const summary = computed(() => {
      const kinds = [...new Set(unpinned.value.map(notice => notice.what))].join(', ')
      return `${surplus.value} more ${surplus.value === 1 ? 'alarm' : 'alarms'}: ${kinds}`
    })
    return { pinned, areAllPinned, surplus, summary }
  },
  template: `
    <div class="alarms" role="alert">
      <notice v-for="it in pinned" :key="it.href" v-bind="it" />
      <button v-if="surplus" class="second danger further-alarms" :aria-expanded="areAllPinned"
        @click="areAllPinned = !areAllPinned">{{ areAllPinned ? 'Show fewer alarms' : summary }}</button>
    </div>`,
}

export const Attention = {
  components: { More, Notice },
  setup() {
    if (session.role !== 'guest') useCurrent(findings, STATUS_INTERVAL)
    if (session.role === 'owner') {
      for (const status of [ruleStatus, channelStatus]) useCurrent(status, STATUS_INTERVAL)
      // The rules are needed only for the titles of those that fail.
      watch(() => Object.values(ruleStatus.data ?? {}).some(isTroubled), needsTitles => needsTitles && rules.load(),
        { immediate: true })
    }
    return { alarms, ...usePaging(warnings, WARNINGS_PER_PAGE) }
  },
  template: `
    <section v-if="alarms.length || shown.length" class="attention" aria-label="Needs attention">
      <div class="alarms"><notice v-for="it in alarms" v-bind="it" /></div>
      <div class="cards"><notice v-for="it in shown" v-bind="it" /></div>
      <more :hidden="hidden" @click="showMore" />
    </section>`,
}
