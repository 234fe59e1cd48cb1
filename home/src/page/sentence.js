// Rules, scenes, guards and virtual points in words.
import { h } from './vendor/vue.js'
import { ALARM_NAMES } from './alarms.js'
import { DAYS, INTERVAL_DEFAULT, actionsOf, testOf } from './drafts.js'
import { findPoint, pointTitle } from './house.js'
import { sceneTitle } from './stored.js'
import { boolWords, durationText, monthName, numberText, safeValueText, titleOf, valueText } from './texts.js'
import { formulaOf, kindOf, letterOf } from './virtual-drafts.js'

const CHANGES = { above: 'rises above', below: 'falls below', is: 'changes to' }
const STATES = { above: 'is above', below: 'is below', is: 'shows' }
const COMPUTATIONS = {
  sum: 'the sum of ', mean: 'the mean of ', min: 'the lowest of ', max: 'the highest of ',
  any: 'any of ', all: 'all of ', energy: 'the energy counted from ',
}

/** @param {string} text */
const strong = text => h('b', null, [h('bdi', null, text)])
const named = ({ device, point }) => strong(pointTitle(device, point))
/** @param {any[]} parts */
const listed = (parts, word = 'and') =>
  parts.map((part, index) => [!index ? '' : index < parts.length - 1 ? ', ' : ` ${word} `, part])

function onDays(days = DAYS) {
  if (days.length === DAYS.length) return []
  const word = { 'mon,tue,wed,thu,fri': 'weekdays', 'sat,sun': 'weekends' }[days.join()]
  return [' on ', strong(word ?? (days.map(titleOf).join(', ') || 'no day'))]
}

function period({ after, before, days, months }) {
  const dates = [onDays(days), months ? [' in ', strong(months.map(monthName).join(', '))] : []]
  if (after && before) return ['between ', strong(after), ' and ', strong(before), dates]
  return [after ? ['after ', strong(after)] : before ? ['before ', strong(before)] : 'any time', dates]
}

function condition(it, verbs) {
  const duration = it.for ? [' for ', strong(durationText(it.for))] : []
  if (it.any) {
    const members = listed(it.any.map(member => condition(member, STATES)), 'or')
    return it.any.length > 1 ? ['either ', members, it.for ? ',' : '', duration] : [members, duration]
  }
  if (it.alarm) return ['any detector reports ', strong(ALARM_NAMES[it.alarm] ?? it.alarm)]
  if (!('device' in it)) return ['it is ', period(it)]
  if (it.changes) return [named(it), ' changes']
  if ('lost' in it) return [named(it), ' is ', strong(it.lost ? 'lost' : 'not lost'), duration]

  const [point, test] = [findPoint(it.device, it.point), testOf(it)]
  if (point?.type === 'event') return [named(it), ' is triggered']
  return [named(it), ` ${verbs[test]} `, strong(valueText(point, it[test])), duration]
}

function conditions(list) {
  const parts = list.map(it => condition(it, STATES))
  // “If either A or B and C” could be read in two ways.
  if (list.some(it => it.any)) return parts.map((part, index) => [index ? ', and if ' : ', if ', part])
  return parts.length ? [', if ', listed(parts)] : []
}

/** The first of a rule's triggers begins the sentence. */
function trigger(when, isFirst, { keep, restore }) {
  const { at, offset, days } = when
  const opening = word => `${isFirst ? titleOf(word) : word} `
  if (!at) return [opening(restore ? 'while' : 'when'), condition(when, keep || when.for ? STATES : CHANGES)]

  const lead = offset ? [strong(durationText(Math.abs(offset))), offset < 0 ? ' before ' : ' after '] : opening('at')
  return [lead, strong(at), days ? onDays(days) : ' every day']
}

/** Returns the further sentences for a rule's options, if they need any. */
function options({ restore, linger, priority, min_interval: interval = INTERVAL_DEFAULT }) {
  if (restore) {
    const time = linger ? [strong(durationText(linger)), ' after'] : 'when'
    return ['. Undo that ', time, ' it ends', priority ? '. Other rules wait until then' : '']
  }
  if (interval === INTERVAL_DEFAULT) return []
  return interval ? ['. At most once in ', strong(durationText(interval))] : '. Quick repeats count too'
}

function action(it) {
  if ('scene' in it) return ['run the scene ', strong(sceneTitle(it.scene))]
  if ('notify' in it) return ['send “', strong(it.notify), '”', it.channel ? ` to ${titleOf(it.channel)}` : '']
  if (it.toggle) return ['toggle ', named(it)]
  if (it.from) return ['set ', named(it), ' to the value of ', named(it.from)]
  const point = findPoint(it.device, it.point)
  if ('step' in it) {
    const amount = numberText(Math.abs(it.step)) + (point?.unit ? `\u00a0${point.unit}` : '')
    return [it.step < 0 ? 'lower ' : 'raise ', named(it), ' by ', strong(amount)]
  }
  if (point?.type === 'bool' && boolWords(point)[1] === 'On') return [it.value ? 'turn on ' : 'turn off ', named(it)]
  return ['set ', named(it), ' to ', strong(valueText(point, it.value))]
}

/** @param {any[]} parts */
const paragraph = (...parts) => h('p', { class: 'sentence' }, [...parts.flat(Infinity), '.'])

export const RuleSentence = {
  props: { rule: Object },
  render({ rule }) {
    const triggers = [rule.when].flat().map((when, index) => [index ? ', or ' : '', trigger(when, !index, rule)])
    const actions = actionsOf(rule)
    const point = actions.map(it => findPoint(it.device, it.point)).find(Boolean)
    const safe = 'safe' in rule ? ['. The safe value is ', strong(valueText(point, rule.safe))] : []
    return paragraph(triggers, conditions(rule.if ?? []), ', ', listed(actions.map(action)), options(rule), safe)
  },
}

export const SceneSentence = {
  props: { scene: Object },
  render: ({ scene }) => paragraph(listed(scene.set.map(action))),
}

export const GuardSentence = {
  props: { guard: Object },
  render({ guard }) {
    const safe = () => strong(safeValueText(findPoint(guard.device, guard.point), guard.safe))
    const isAlways = it => Object.keys(it).join() === 'days' && it.days.length === DAYS.length
    const causes = guard.while?.some(isAlways)
      ? ' at all times'
      : guard.while?.map((it, index) => [index ? ', or while ' : ' while ', condition(it, STATES)])

    const duties = [
      causes && ['stays ', safe(), causes],
      guard.longest && ['returns to ', safe(), ' after at most ', strong(durationText(guard.longest))],
      guard.shortest_pause &&
        ['stays ', safe(), ' for at least ', strong(durationText(guard.shortest_pause)), ' at a time'],
    ].filter(Boolean)
    return paragraph(duties.map((duty, index) => [index ? '. It ' : [named(guard), ' '], duty]))
  },
}

function thermostat({ thermostat: { sensor, heaters, windows, week = [] }, unit }) {
  const turn = ({ at, days, target }) => [strong(valueText({ unit }, target)), ' from ', strong(at), onDays(days)]
  return [
    'heats with ', listed(heaters.map(named)), ', as measured by ', named(sensor),
    windows ? ['. It is off while ', listed(windows.map(named), 'or'), ' is open'] : [],
    week.length ? ['. Its plan is ', listed(week.map(turn))] : [],
  ]
}

function definition(entry) {
  if (entry.thermostat) return thermostat(entry)

  const kind = kindOf(entry)
  const inputs = entry.inputs?.map(named)

  if (kind === 'mode') return ['a mode: ', listed(entry.options.map(strong), 'or')]
  if (!inputs) return `a ${kind} that people and rules set`
  if (kind === 'difference') return [inputs[0], ' minus ', inputs[1]]
  if (kind !== 'formula') return [COMPUTATIONS[kind], listed(inputs)]

  const letters = listed(inputs.map((input, index) => [`${letterOf(index)} is `, input]))
  return ['the formula ', h('code', null, formulaOf(entry.template)), ', where ', letters]
}

export const VirtualSentence = {
  props: { entry: Object },
  render: ({ entry }) => paragraph(definition(entry)),
}
