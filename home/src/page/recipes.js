// Automations that take several rules, and have a short form of their own. The API knows only the rules, so a recipe
// is recognised by them: `read` takes the form's fields from the rules, and `write` must give the same rules again.
import { actionDraft, actionJson, conditionDraft, ruleDraft, ruleText } from './drafts.js'
import { MINUTE } from './texts.js'
import { virtualId } from './traits.js'

/**
 * @typedef {{ name: string, title?: string, paused?: boolean }} Header What the rules of one recipe have in common.
 * @typedef {import('./drafts.js').Condition} Condition
 * @typedef {object} Recipe
 * @property {string} suffix Follows the first rule's name in that of the second.
 * @property {() => any} blank Returns the fields of a new form.
 * @property {(first: any, second: any) => any} read
 * @property {(header: Header, fields: any) => any[]} write
 */

export const RUNNING_SUFFIX = '-running'

/** @param {{ device: string, point: string }} clause */
const idOf = ({ device, point }) => ({ device, point })

/** @param {string} test @param {Condition} sensor @param {Condition} limit */
const limitOf = (test, sensor, { value, duration }) =>
  ({ ...idOf(sensor), [test]: value, ...(duration && { for: duration }) })

/** @param {Header} header @param {object} fields @param {any} actions */
// biome-ignore lint/suspicious/noThenProperty: the API's name, and never a function
const ruleOf = (header, fields, actions) => ({ ...header, ...fields, then: actions })

/**
 * One message when a washer has run and gone idle. A virtual switch remembers that it has run, so that its door lamp
 * sends nothing. The rules have `keep`, so that a restart of the module loses neither the start nor the message.
 * @type {Recipe}
 */
export const APPLIANCE = {
  suffix: '-start',

  blank: () => ({
    busy: conditionDraft({ above: 20, for: MINUTE / 2 }),
    idle: conditionDraft({ below: 5, for: 3 * MINUTE }),
    message: actionDraft({ notify: '' }),
  }),

  read: (finish, start) => ({
    busy: ruleDraft(start).triggers[0],
    idle: ruleDraft(finish).triggers[0],
    message: ruleDraft(finish).actions[0],
  }),

  write(header, { busy, idle, message }) {
    const running = virtualId(header.name + RUNNING_SUFFIX)
    const finish = ruleOf(header, { when: limitOf('below', busy, idle), if: [{ ...running, is: true }], keep: true },
      [actionJson({ ...message, kind: 'notify' }), { ...running, value: false }])
    const start = ruleOf(header, { name: header.name + this.suffix, when: limitOf('above', busy, busy), keep: true },
      { ...running, value: true })
    return [finish, start]
  },
}

/**
 * Two buttons of a remote raise and lower a value. Every press counts, however quickly it follows the last.
 * @type {Recipe}
 */
export const DIMMER = {
  suffix: '-down',

  blank: () => ({ up: conditionDraft(), down: conditionDraft(), target: actionDraft({ step: 10 }) }),

  read: (up, down) =>
    ({ up: ruleDraft(up).triggers[0], down: ruleDraft(down).triggers[0], target: ruleDraft(up).actions[0] }),

  write(header, { up, down, target }) {
    const pressOf = button => ({ when: { ...idOf(button), is: true }, min_interval: 0 })
    return [
      ruleOf(header, pressOf(up), { ...idOf(target), step: target.amount }),
      ruleOf({ ...header, name: header.name + this.suffix }, pressOf(down), { ...idOf(target), step: -target.amount }),
    ]
  },
}

/** @param {string} test */
export const oppositeOf = test => test === 'below' ? 'above' : 'below'

/**
 * A fan or a pump goes on at one limit, and off at another.
 * @type {Recipe}
 */
export const LIMITS = {
  suffix: '-end',

  blank: () => ({ on: conditionDraft({ above: '' }), off: conditionDraft({ below: '' }), target: actionDraft() }),

  read: (on, off) =>
    ({ on: ruleDraft(on).triggers[0], off: ruleDraft(off).triggers[0], target: ruleDraft(on).actions[0] }),

  write(header, { on, off, target }) {
    const offTest = oppositeOf(on.test)
    return [
      ruleOf(header, { when: limitOf(oppositeOf(offTest), on, on), keep: true }, { ...idOf(target), value: true }),
      ruleOf(header, { name: header.name + this.suffix, when: limitOf(offTest, on, off), keep: true },
        { ...idOf(target), value: false }),
    ]
  },
}

/** @typedef {{ parts: any[], recipe?: Recipe }} Group Rules that are shown, paused and deleted together. */

/**
 * Returns the group that begins with a rule. A recipe's rules must be exactly what its form would write, so that
 * editing loses nothing.
 * @param {any} first @param {Map<string, any>} rules @returns {Group}
 */
function groupOf(first, rules) {
  const { name, title, paused } = first
  for (const recipe of [APPLIANCE, DIMMER, LIMITS]) {
    const parts = [first, rules.get(name + recipe.suffix)]
    if (!parts[1]) continue

    const wanted = recipe.write({ name, title, paused }, recipe.read(parts[0], parts[1]))
    if (parts.every((part, index) => ruleText(part) === ruleText(wanted[index]))) return { recipe, parts }
  }

  // NAME-end and NAME-end-2 switch back what NAME switches, and NAME must never be left without them.
  const isEnd = rule => rule.name.startsWith(name) && /^-end(-\d+)?$/.test(rule.name.slice(name.length)) &&
    rule.title === title && rule.paused === paused
  return { parts: [first, ...[...rules.values()].filter(isEnd)] }
}

/** @param {any[]} rules @returns {Group[]} */
export function grouped(rules) {
  const rest = new Map(rules.map(rule => [rule.name, rule]))
  return [...rest.keys()].sort().flatMap(name => {
    if (!rest.has(name)) return []

    const group = groupOf(rest.get(name), rest)
    for (const part of group.parts) rest.delete(part.name)
    return [group]
  })
}
