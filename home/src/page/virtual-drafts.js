// A virtual point as its form holds it, and the way from and to the API's JSON.

/**
 * @typedef {import('./traits.js').Point} Point
 * @typedef {ReturnType<typeof virtualDraft>} VirtualDraft
 * @typedef {object} Kind
 * @property {string} title
 * @property {string} hint
 * @property {(point: Point) => boolean} [accepts] Tells which points can be inputs. Only computed kinds have it.
 * @property {string[]} [legends] The headings of the inputs, if their number is fixed.
 */

export const INPUTS_MAX = 20

/** @param {Point} point */
const isNumber = point => point.type === 'number'
/** @param {Point} point */
const isBool = point => point.type === 'bool'

/** @type {Map<string, Kind>} The ids of computed kinds, except `formula`, are the API's values for `compute`. */
export const KINDS = new Map(Object.entries({
  switch: { title: 'Switch', hint: 'On or off, such as “Away” or “Guests”.' },
  number: { title: 'Number', hint: 'Such as a wanted temperature.' },
  mode: { title: 'Mode', hint: 'One of several choices, such as Home, Away and Night.' },
  text: { title: 'Text', hint: 'Any short text.' },
  difference: {
    title: 'Difference',
    hint: 'One value minus another.',
    accepts: isNumber,
    legends: ['Take', 'Minus'],
  },
  sum: { title: 'Sum', hint: 'Such as the power of several plugs.', accepts: isNumber },
  mean: { title: 'Mean', hint: 'Such as the temperature of a floor.', accepts: isNumber },
  min: { title: 'Lowest', hint: 'Such as the coldest room.', accepts: isNumber },
  max: { title: 'Highest', hint: 'Such as the dampest room.', accepts: isNumber },
  any: { title: 'Any', hint: 'Yes while at least one is on, open or detected.', accepts: isBool },
  all: { title: 'All', hint: 'Yes while every one is on, open or detected.', accepts: isBool },
  energy: {
    title: 'Energy from power',
    hint: 'Counts kWh for a device that reports only watts.',
    accepts: point => isNumber(point) && ['W', 'kW'].includes(point.unit),
    legends: ['From the power of'],
  },
  formula: { title: 'Formula', hint: 'For anything else.', accepts: point => point.type !== 'event' },
}))

let keys = 0

export const inputDraft = ({ device = '', point = '' } = {}) => ({ key: keys++, device, point })
/** Returns the name of an input in a formula. @param {number} index */
export const letterOf = index => String.fromCharCode('a'.charCodeAt(0) + index)

/** @param {Record<string, any>} entry A virtual point of the API. @returns {string} */
export function kindOf({ compute, template, type, options }) {
  if (compute) return compute
  if (template !== undefined) return 'formula'
  if (type === 'bool') return 'switch'
  return options?.length ? 'mode' : type
}

/** @param {string} text */
const hasTags = text => /\{[{%#]/.test(text)

/** A template that is a single expression is shown without its braces. @param {string} template */
export function formulaOf(template) {
  const expression = /^\{\{ (\S(?:.*\S)?) \}\}$/s.exec(template)?.[1]
  return expression && !hasTags(expression) ? expression : template
}

/** @param {Record<string, any>} [entry] @param {string} kind The kind of a new point. */
export function virtualDraft(entry, kind = 'switch') {
  const { min = '', max = '', step = '', unit = '', template, type, initial } = entry ?? {}
  return {
    kind: entry ? kindOf(entry) : kind,
    min, max, step, unit,
    initial: typeof initial === 'number' ? initial : '',
    options: entry?.options?.length ? [...entry.options] : ['Home', 'Away', 'Night'],
    inputs: (entry?.inputs ?? [{}, {}]).map(inputDraft),
    formula: formulaOf(template ?? ''),
    type: (template !== undefined && type) || 'number',
  }
}

/**
 * Returns the API's JSON without the title.
 * @param {VirtualDraft} draft
 * @param {Record<string, any>} [entry] The edited point. What the form does not show stays, unless the kind changes.
 */
export function virtualJson(draft, entry) {
  const { kind, min, max, step, unit, initial, options, formula, type } = draft
  const { name: _name, title: _title, ...kept } = entry && kindOf(entry) === kind ? entry : /** @type {any} */ ({})
  const filled = fields =>
    Object.fromEntries(Object.entries({ ...kept, ...fields }).filter(([, value]) => value !== ''))

  // An input that stays keeps the unit that the API has recorded for it.
  const inputs = draft.inputs.map(({ device, point }) =>
    kept.inputs?.find(input => input.device === device && input.point === point) ?? { device, point })

  switch (kind) {
    case 'switch':
      return { ...kept, type: 'bool' }
    case 'text':
      return { ...kept, type: 'text' }
    case 'number':
      return filled({ type: 'number', min, max, step, unit, initial })
    case 'mode':
      return filled({ type: 'text', options, initial: options.includes(kept.initial) ? kept.initial : '' })
    case 'formula': {
      const isUnchanged = kept.template !== undefined && formula === formulaOf(kept.template)
      const template = isUnchanged ? kept.template : hasTags(formula) ? formula : `{{ ${formula} }}`
      const statedType = type === 'number' && !kept.type ? '' : type
      return filled({ template, type: statedType, unit: type === 'number' ? unit : '', inputs })
    }
    default: {
      // The API derives unit and class from the inputs. With wholly new inputs it has to do that again.
      const hasFormerInput = inputs.some(input => kept.inputs?.includes(input))
      return { ...(hasFormerInput && kept), compute: kind, inputs }
    }
  }
}
