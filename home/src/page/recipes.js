// Automations that take several rules, and have a short form of their own. The API knows only the rules, so a recipe
// is recognised by them: `read` takes the form's fields from the rules, and `write` must give the same rules again.
import { actionDraft, actionJson, conditionDraft, ruleDraft, ruleText } from './drafts.js'
import { MINUTE } from './texts.js'
import { virtualId } from './traits.js'

/**
 * @typedef {{ name: string, title?: string, paused?: boolean }} Header What the rules of one recipe have in common.
 * @typedef {object} Recipe
 * @property {string} suffix Follows the first rule's name in that of the second.
 * @property {() => any} blank Returns the fields of a new form.
 * @property {(first: any, second: any) => any} read
 * @property {(header: Header, fields: any) => any[]} write
 */

export const RUNNING_SUFFIX = '-running'

/** @param {{ device: string, point: string }} clause */
const idOf = ({ device, point }) => ({ device, point })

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
    busy: ruleDraft(start).when,
    idle: ruleDraft(finish).when,
    message: ruleDraft(finish).actions[0],
  }),

  write(header, { busy, idle, message }) {
    const running = virtualId(header.name + RUNNING_SUFFIX)
    const power = (test, { value, duration }) => ({ ...idOf(busy), [test]: value, ...(duration && { for: duration }) })

    const finish = ruleOf(header, { when: power('below', idle), if: [{ ...running, is: true }], keep: true },
      [actionJson({ ...message, kind: 'notify' }), { ...running, value: false }])
    const start = ruleOf(header, { name: header.name + this.suffix, when: power('above', busy), keep: true },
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

  read: (up, down) => ({ up: ruleDraft(up).when, down: ruleDraft(down).when, target: ruleDraft(up).actions[0] }),

  write(header, { up, down, target }) {
    const pressOf = button => ({ when: { ...idOf(button), is: true }, min_interval: 0 })
    return [
      ruleOf(header, pressOf(up), { ...idOf(target), step: target.amount }),
      ruleOf({ ...header, name: header.name + this.suffix }, pressOf(down), { ...idOf(target), step: -target.amount }),
    ]
  },
}

/**
 * Returns the recipe that begins with this rule, and its rules. They must be exactly what its form would write, so
 * that editing loses nothing.
 * @param {any} first @param {(name: string) => any} findRule
 * @returns {{ recipe: Recipe, parts: any[] } | undefined}
 */
export function recognise(first, findRule) {
  const { name, title, paused } = first
  for (const recipe of [APPLIANCE, DIMMER]) {
    const parts = [first, findRule(name + recipe.suffix)]
    if (!parts[1]) continue

    const wanted = recipe.write({ name, title, paused }, recipe.read(parts[0], parts[1]))
    if (parts.every((part, index) => ruleText(part) === ruleText(wanted[index]))) return { recipe, parts }
  }
}
