// The form that writes a rule. It also asks for the place or a channel, if the rule needs one and the home has none.
import { computed, reactive, watch } from './vendor/vue.js'
import { ChannelFields, channelDraft, saveChannel } from './channels.js'
import { ActionFields, ConditionFields, DURATION_MAX } from './clauses.js'
import {
  INTERVAL_DEFAULT, actionDraft, actionJson, actionsOf, conditionDraft, conditionsOf, isSolar, keeping, ruleJson,
} from './drafts.js'
import { EndingFields } from './endings.js'
import { DurationField, Field, SaveForm, TitleField, ensureFree, fieldError, freeTitle } from './forms.js'
import { findPoint, pointTitle } from './house.js'
import { useNaming } from './naming.js'
import { canSwitchBack, hasLimit, joinedDraft, lasting, partName, partsOf } from './pairs.js'
import { PlaceFields, placeDraft, savePlace } from './place.js'
import { Point } from './point.js'
import { replacing, useSteps } from './saving.js'
import { RuleSentence } from './sentence.js'
import { SilenceFields, useSilences } from './silences.js'
import { channels, place, rules, scenes } from './stored.js'
import { entryTitle, valueText } from './texts.js'
import { wishDraft } from './wishes.js'

/** @typedef {import('./drafts.js').Draft} Draft */

const [TRIGGERS_MAX, CONDITIONS_MAX, ACTIONS_MAX] = [10, 10, 20]

/** @param {{ kind: string }} channel The draft of a home's first channel. */
export const firstChannelName = channel => channel.kind === 'ntfy' ? 'phone' : 'webhook'

/** @param {Draft} draft */
function keepOf(draft) {
  const { isAllowed, isHarmless, isDefault } = keeping(lasting(draft), scenes.data, findPoint)
  // Keeping would merge several triggers into one, so it is not their default.
  const isWanted = draft.restore || (draft.keep ?? (isDefault && !draft.orWhen.length))
  const isOn = isAllowed && isWanted
  return { isOn, isHarmless, isOffered: !draft.restore && isAllowed }
}

/** @param {Draft} draft */
function canRestore(draft) {
  const setsSomething = draft.actions.some(action => action.kind !== 'notify')
  const { isAllowed } = keeping(lasting({ ...draft, restore: true }), scenes.data, findPoint)
  return isAllowed && (draft.restore || setsSomething)
}

/** Returns the conditions of a draft, with each `any` replaced by its members. @param {Draft} draft */
const testsOf = ({ when, orWhen, conditions }) =>
  [when, ...orWhen, ...conditions].flatMap(it => it.kind === 'any' ? it.members : [it])

/** @param {Draft} draft */
const isComplete = draft => [...testsOf(draft), ...draft.actions].every((/** @type {any} */ clause) => {
  const point = findPoint(clause.device, clause.point)
  if (clause.kind === 'lost') return point
  if (clause.kind === 'step') return point && clause.amount
  if (clause.kind !== 'point' && clause.kind !== 'set') return clause[clause.kind] !== ''
  return point && (point.type !== 'number' || typeof clause.value === 'number')
})

/** Tells what the home lacks for these rules. @param {Draft[]} drafts */
function needsOf(drafts) {
  const times = drafts.flatMap(testsOf)
    .flatMap(({ kind, at, after, before }) => kind === 'moment' ? [at] : kind === 'window' ? [after, before] : [])
  const sun = times.some(isSolar) && place.data.latitude === undefined
  const channel = !channels.data.length && drafts[0].actions.some(action => action.kind === 'notify')
  return { sun, place: sun || (times.length > 0 && !place.data.zone), channel }
}

/**
 * Returns the titles of the other rules with `keep` that set a point of this draft. Such rules can work against each
 * other, as a thermostat and a rule for an open window do, unless exactly one of them has `priority`.
 * @param {Draft} draft @param {(name: string) => boolean} isOwn
 */
function rivalsOf({ actions, restore, priority }, isOwn) {
  const isShared = ({ device, point }) =>
    actions.some(action => action.kind === 'set' && action.device === device && action.point === point)
  const rivals = rules.data.filter(rule => rule.keep && !rule.paused && !isOwn(rule.name))
    .filter(rule => Boolean(rule.priority) === (restore && priority))
  return [...new Set(rivals.filter(rule => actionsOf(rule).some(isShared)).map(entryTitle))]
}

/**
 * Returns the points that the saved rules set but the draft does not, unless they are off. Nothing will change them.
 * @param {any[]} parts @param {Draft} draft
 */
function abandonedBy(parts, { actions }) {
  const targetsOf = action => action.scene ? scenes.data.find(it => it.name === action.scene)?.set ?? [] : [action]
  const pointsSetBy = list => list.flatMap(targetsOf).map(it => findPoint(it.device, it.point)).filter(Boolean)

  const kept = pointsSetBy(actions.filter(action => action.kind !== 'notify').map(actionJson))
  // A rule with `restore` gives back what it holds.
  const former = pointsSetBy(parts.filter(part => !part.restore).flatMap(actionsOf))
  const isActive = ({ type, value }) => type !== 'action' && ![null, undefined, false, 'off'].includes(value)
  return [...new Set(former)].filter(point => isActive(point) && !kept.includes(point))
}

// The point's buttons stand inside the rule's form, and must not submit it.
const LeftOn = {
  components: { Point },
  props: { point: Object },
  setup: () => ({ pointTitle, valueText }),
  template: `
    <div class="card fields advice">
      <p role="status">
        <b><bdi>{{ pointTitle(point.device, point.id) }}</bdi></b> stays “{{ valueText(point, point.value) }}”, because
        this rule will no longer set it. You can change it here.
      </p>
      <ul @click.prevent><point :point="point" is-compact /></ul>
    </div>`,
}

/** An end that overlaps the beginning would work against it. @param {Draft} draft */
function checkGap({ when: { kind, test, value, at, direction }, back, restore, until }) {
  const end = restore ? until : back
  const isSameTime = kind === 'moment' && at === end?.at && !direction && !end.direction
  if (isSameTime) throw fieldError(restore ? 'until.at' : 'back.at', 'use another time than the first')
  if (kind !== 'point' || !back) return
  if (test === 'below' && back.value < value) throw fieldError('back.above', `use ${value} or more`)
  if (test === 'above' && back.value > value) throw fieldError('back.below', `use ${value} or less`)
}

/**
 * Returns the steps that replace the parts of a rule. The ends are saved first, so that a failure cannot leave a heater
 * that only goes on.
 * @param {{ name: string }[]} parts @param {{ name: string }[]} previous
 * @param {boolean} isMerged True if the form shows several triggers that are saved as one `any`.
 * @returns {import('./saving.js').Step[]}
 */
function partSteps(parts, previous, isMerged) {
  const renameInFirst = field => isMerged ? field.replace(/^when\.any/, 'when') : field
  const renameInEnd = field => field.replace(/^when(\.any\[0\])?/, 'back')

  const written = parts.map((part, index) => ({
    ...replacing(`rules/${part.name}`, part, previous[index]),
    rename: index ? renameInEnd : renameInFirst,
  }))
  const removed = previous.slice(parts.length).map(part => replacing(`rules/${part.name}`, null, part))
  return [...written.toReversed(), ...removed]
}

/**
 * Works out which options the choices in a draft allow, and the rules that result.
 * @param {Draft} draft @param {any[]} parts The saved rules, if any.
 */
function useOptions(draft, parts) {
  // `restore` is the usual way back. A second rule remains for a second limit, and for pairs that exist.
  const offersBack = computed(() => (parts.length > 1 || hasLimit(draft)) && canSwitchBack(draft, findPoint))
  const offersRestore = computed(() => canRestore(draft))

  const isPress = trigger => trigger.kind === 'point' && findPoint(trigger.device, trigger.point)?.type === 'event'
  const isNewButton = computed(() => !parts.length && [draft.when, ...draft.orWhen].some(isPress))

  /** @type {{ value: Draft }} */
  const whole = computed(() => ({
    ...draft,
    back: offersBack.value ? draft.back : null,
    restore: offersRestore.value && draft.restore,
    interval: draft.interval ?? (isNewButton.value ? 0 : undefined),
  }))
  const keep = computed(() => keepOf(whole.value))

  // A rule that could not be kept so far gets the default once it can.
  if (!keep.value.isOffered && !keep.value.isOn) draft.keep = null
  // What was chosen for a lamp does not carry over to a lock.
  watch(() => keep.value.isHarmless, isHarmless => { if (!isHarmless) draft.keep = null })

  const drafts = computed(() => partsOf(whole.value, keep.value.isOn))
  const losesEnd = computed(() => (draft.back && !offersBack.value) || (draft.restore && !offersRestore.value))
  return { offersBack, offersRestore, isNewButton, whole, keep, drafts, losesEnd }
}

const Clauses = {
  components: { ActionFields, ConditionFields },
  props: { draft: Object },
  /** @param {{ draft: Draft }} props */
  setup({ draft }) {
    const triggers = computed(() => [draft.when, ...draft.orWhen])
    function removeTrigger(index) {
      const [when, ...orWhen] = triggers.value.toSpliced(index, 1)
      Object.assign(draft, { when, orWhen })
    }

    const offersTrigger = computed(() => triggers.value.length < TRIGGERS_MAX)
    return {
      triggers, removeTrigger, offersTrigger, actionDraft, conditionDraft, ACTIONS_MAX, CONDITIONS_MAX,
    }
  },
  template: `
    <fieldset v-for="(clause, index) in triggers" :key="clause.key">
      <legend>{{ index ? 'Or when' : 'When' }}</legend>
      <button v-if="draft.orWhen.length" type="button" class="plain remove"
        :aria-label="'Remove trigger ' + (index + 1)" @click="removeTrigger(index)">Remove</button>
      <condition-fields :clause="clause" :path="draft.orWhen.length ? 'when[' + index + ']' : 'when'" place="when" />
    </fieldset>
    <button v-if="offersTrigger" type="button" class="plain add"
      @click="draft.orWhen.push(conditionDraft())">Add trigger</button>
    <fieldset v-for="(clause, index) in draft.conditions" :key="clause.key">
      <legend>{{ index ? 'And if' : 'Only if' }}</legend>
      <button type="button" class="plain remove" :aria-label="'Remove condition ' + (index + 1)"
        @click="draft.conditions.splice(index, 1)">Remove</button>
      <condition-fields :clause="clause" :path="'if[' + index + ']'" place="if" />
    </fieldset>
    <button v-if="draft.conditions.length < CONDITIONS_MAX" type="button" class="plain add"
      @click="draft.conditions.push(conditionDraft())">Add condition</button>
    <fieldset v-for="(clause, index) in draft.actions" :key="clause.key">
      <legend>{{ index ? 'And' : 'Then' }}</legend>
      <button v-if="draft.actions.length > 1" type="button" class="plain remove"
        :aria-label="'Remove action ' + (index + 1)" @click="draft.actions.splice(index, 1)">Remove</button>
      <action-fields :clause="clause" :path="draft.actions.length > 1 ? 'then[' + index + ']' : 'then'" />
    </fieldset>
    <button v-if="draft.actions.length < ACTIONS_MAX" type="button" class="plain add"
      @click="draft.actions.push(actionDraft())">Add action</button>`,
}

// Edits the `parts` of a rule, or makes a new one from `wish` and the virtual point that is its `subject`. The settings
// of stored.js must be loaded.
export const RuleForm = {
  components: {
    ChannelFields, Clauses, DurationField, EndingFields, Field, LeftOn, PlaceFields, RuleSentence, SaveForm,
    SilenceFields, TitleField,
  },
  props: { parts: { type: Array, default: () => [] }, wish: Object, subject: Object },
  setup({ parts, wish, subject }) {
    const [rule] = parts
    const draft = reactive(rule ? joinedDraft(parts) : wishDraft(wish, subject))
    const options = useOptions(draft, parts)
    const { whole, keep, drafts } = options

    const naming = useNaming({ noun: 'rule', entry: rule, suggestion: wish && freeTitle(wish.title, rules.data) })
    const applySteps = useSteps(naming)
    const [newPlace, newChannel] = [reactive(placeDraft()), reactive(channelDraft())]
    const needs = computed(() => needsOf(drafts.value))
    const silences = useSilences(
      () => drafts.value.flatMap(testsOf).filter(test => test.kind === 'lost'),
      parts.flatMap(conditionsOf).filter(test => 'lost' in test))

    // After a lost response these names may exist, and are still this form's.
    const claimed = new Set(parts.map(part => part.name))
    const close = () => location.replace('#/rules')
    async function save() {
      checkGap(whole.value)
      const { name, title } = await naming.claim()
      const wanted = drafts.value
        .map((part, index) => ({ name: partName(name, index), ...ruleJson({ ...part, title }, keep.value.isOn) }))
      await ensureFree('rule', ...wanted.map(part => part.name).filter(it => !claimed.has(it)))
      for (const part of wanted) claimed.add(part.name)

      if (needs.value.place) await savePlace(newPlace)
      if (needs.value.channel) await saveChannel(firstChannelName(newChannel), newChannel, true)
      const isMerged = keep.value.isOn && draft.orWhen.length > 0
      await applySteps([...silences.steps(), ...partSteps(wanted, parts, isMerged)])
      await rules.load()
      close()
    }

    return {
      ...options, rule, draft, newPlace, newChannel, needs, silences, save, close, DURATION_MAX,
      INTERVAL_DEFAULT,
      title: naming.title,
      rivals: computed(() => keep.value.isOn ? rivalsOf(whole.value, name => claimed.has(name)) : []),
      abandoned: computed(() => abandonedBy(parts, draft)),
      previews: computed(() => drafts.value.filter(isComplete).map(part => ruleJson(part, keep.value.isOn))),
      // A rule that runs at one time of day has no quick repeats.
      offersInterval: computed(() => !keep.value.isOn && (draft.interval !== undefined ||
        draft.orWhen.length > 0 || !['moment', 'window'].includes(draft.when.kind))),
    }
  },
  template: `
    <save-form class="editor" :save="save" :cancel="close" label="Save rule">
      <clauses :draft="draft" />
      <ending-fields :draft="draft" :offers-back="offersBack" :offers-restore="offersRestore" />
      <p v-if="losesEnd" class="warning">With these choices the rule no longer switches back.</p>
      <silence-fields :silences="silences" />
      <fieldset v-if="needs.place">
        <legend>Where is your home?</legend><place-fields :draft="newPlace" :has-sun="needs.sun" needs-sun />
      </fieldset>
      <fieldset v-if="needs.channel">
        <legend>Where should messages go?</legend><channel-fields :draft="newChannel" />
      </fieldset>
      <div class="card fields">
        <rule-sentence v-for="preview in previews" :rule="preview" />
        <p v-if="rivals.length" class="warning">
          Other rules set this too: <bdi>{{ rivals.join(', ') }}</bdi>. If they must not act at the same time, give one
          of them a further condition.
        </p>
        <field v-if="keep.isOffered" path="keep">
          <label class="check">
            <input type="checkbox" name="keep" :checked="keep.isOn" @change="draft.keep = $event.target.checked">
            Keep trying until it is done
          </label>
          <small>Also acts if this is the case already, or when a device is back. A later change by hand stays.</small>
        </field>
        <p v-if="keep.isOn && !keep.isHarmless" class="warning">The device may act much later, without warning.</p>
        <duration-field v-if="offersInterval" :key="isNewButton" path="min_interval" label="Shortest time between runs"
          hint="Triggers that come sooner are ignored. If this is empty, every one counts." :max="DURATION_MAX"
          :model-value="whole.interval ?? INTERVAL_DEFAULT" @update:model-value="draft.interval = $event" />
        <title-field v-model="title" is-free />
      </div>
      <left-on v-for="point in abandoned" :key="point.key" :point="point" />
    </save-form>`,
}
