// Rules, as sentences, and the form that writes them.
import { computed, nextTick, onMounted, reactive, ref, shallowRef, watch } from './vendor/vue.js'
import { isManaged, request, useTask } from './api.js'
import { orderedPoints } from './devices.js'
import { devices, findPoint, link, sortedDevices } from './house.js'
import { boolWords, valueText } from './texts.js'
import { Confirm, Managed, More, NameField, PointName, Problem, usePaging } from './widgets.js'

const RULES_PER_PAGE = 50
const TESTS = { above: 'rises above', below: 'falls below', is: 'becomes' }

const testOf = when => Object.keys(TESTS).find(test => (when[test] ?? null) !== null)

// Chooses the `device` and the `point` of a clause, among the points that pass `accepts`.
const PointPicker = {
  props: { clause: Object, name: String, accepts: Function },
  emits: ['pick'],
  setup(props, { emit }) {
    const pointsOf = id => devices.has(id) ? orderedPoints(devices.get(id)).filter(props.accepts) : []
    // Taken once, so that reports do not render the long list again.
    const choices = sortedDevices().filter(device => [...device.points.values()].some(props.accepts))
      .map(({ id, name, room }) => ({ id, text: room ? `${name} – ${room}` : name }))
    const points = shallowRef(pointsOf(props.clause.device))
    function pickDevice(device) {
      points.value = pointsOf(device)
      emit('pick', device, points.value[0]?.id ?? '')
    }
    return { choices, points, pickDevice }
  },
  template: `
    <label>Device
      <select :name="name + '-device'" :value="clause.device" required @change="pickDevice($event.target.value)">
        <option value="" disabled>Choose…</option>
        <option v-for="{ id, text } in choices" :value="id">{{ text }}</option>
      </select>
    </label>
    <label v-if="points.length">Point
      <select :name="name + '-point'" :value="clause.point" required
        @change="$emit('pick', clause.device, $event.target.value)">
        <option v-for="point in points" :value="point.id">{{ point.name }}</option>
      </select>
    </label>`,
}

const ValueField = {
  props: { clause: Object, name: String, point: Object, isBounded: Boolean },
  setup: () => ({ boolWords }),
  template: `
    <label><span class="clamp">Value<template v-if="point.unit"> in <bdi>{{ point.unit }}</bdi></template></span>
      <select v-if="point.type === 'bool'" v-model="clause.value" :name="name" required>
        <option v-for="value in [true, false]" :value="value">{{ boolWords(point)[Number(value)] }}</option>
      </select>
      <select v-else-if="point.options?.length" v-model="clause.value" :name="name" required>
        <option v-for="option in point.options" :value="option">{{ option }}</option>
      </select>
      <input v-else-if="point.type === 'number'" v-model.number="clause.value" :name="name" type="number" step="any"
        :min="isBounded ? point.min : null" :max="isBounded ? point.max : null" required>
      <input v-else v-model="clause.value" :name="name" maxlength="255">
    </label>`,
}

function pick(clause, device, id) {
  const point = findPoint(device, id)
  const value = ['bool', 'event'].includes(point?.type) || (point?.options?.[0] ?? '')
  Object.assign(clause, { device, point: id, test: point?.type === 'number' ? 'above' : 'is', value })
}

function freeName(rules) {
  const names = new Set(rules.map(rule => rule.name))
  for (let number = 1; ; number++) if (!names.has(`rule-${number}`)) return `rule-${number}`
}

const RuleForm = {
  components: { NameField, PointPicker, Problem, ValueField },
  props: { rule: Object, rules: Array },
  emits: ['saved', 'cancel'],
  setup({ rule, rules }, { emit }) {
    const form = ref()
    onMounted(() => form.value.querySelector('select').focus())
    const name = ref(rule?.name ?? freeName(rules))
    const [when, then] = [reactive({ device: '', point: '' }), reactive({ device: '', point: '', ...rule?.then })]
    if (rule) Object.assign(when, rule.when, { test: testOf(rule.when), value: rule.when[testOf(rule.when)] })
    const [source, target] = [when, then].map(clause => computed(() => findPoint(clause.device, clause.point)))
    const task = useTask()
    const save = () => task.act(async () => {
      // PUT would replace the other rule.
      const isTaken = !rule && (await request('GET', 'rules')).some(other => other.name === name.value)
      if (isTaken) throw new Error('Another rule has this name.')
      await request('PUT', `rules/${name.value}`, {
        when: { device: when.device, point: when.point, [when.test]: when.value },
        then: { device: then.device, point: then.point, value: then.value },
      })
      emit('saved')
    })
    const [isSource, isTarget] = [point => point.type !== 'action', point => point.writable]
    return { form, name, when, then, source, target, isSource, isTarget, pick, save, TESTS, ...task }
  },
  template: `
    <form ref="form" class="card fields" @submit.prevent="save">
      <h2>{{ rule ? 'Edit ' + rule.name : 'New rule' }}</h2>
      <fieldset>
        <legend>When</legend>
        <point-picker :clause="when" name="when" :accepts="isSource" @pick="(...ids) => pick(when, ...ids)" />
        <label v-if="source?.type === 'number'">Condition
          <select v-model="when.test" name="when-test">
            <option v-for="(text, test) in TESTS" :value="test">{{ text }}</option>
          </select>
        </label>
        <value-field v-if="source && source.type !== 'event'" :clause="when" name="when-value" :point="source" />
      </fieldset>
      <fieldset>
        <legend>Then set</legend>
        <point-picker :clause="then" name="then" :accepts="isTarget" @pick="(...ids) => pick(then, ...ids)" />
        <value-field v-if="target" :clause="then" name="then-value" :point="target" is-bounded />
      </fieldset>
      <name-field v-if="!rule" v-model="name" />
      <div class="buttons">
        <button :disabled="isBusy">Save rule</button>
        <button type="button" class="second" @click="$emit('cancel')">Cancel</button>
      </div>
      <problem :text="failure" />
    </form>`,
}

const Sentence = {
  components: { PointName },
  props: { rule: Object },
  setup(props) {
    const [source, target] = ['when', 'then'].map(clause =>
      computed(() => findPoint(props.rule[clause].device, props.rule[clause].point)))
    const warning = computed(() => {
      if (!source.value) return 'The point that this rule watches no longer exists.'
      if (!target.value) return 'The point that this rule sets no longer exists.'
      return target.value.writable ? '' : 'The point that this rule sets has become read-only.'
    })
    return { source, target, warning, test: computed(() => testOf(props.rule.when)), TESTS, valueText }
  },
  template: `
    <p class="sentence">
      When <point-name :device="rule.when.device" :point="rule.when.point" />
      <template v-if="source?.type === 'event'"> is triggered</template>
      <template v-else>{{ ' ' + TESTS[test] }} <b><bdi>{{ valueText(source, rule.when[test]) }}</bdi></b></template>,
      set <point-name :device="rule.then.device" :point="rule.then.point" />
      to <b><bdi>{{ valueText(target, rule.then.value) }}</bdi></b>.
    </p>
    <p v-if="warning" class="warning">{{ warning }} The rule has no effect.</p>`,
}

export const Rules = {
  components: { Confirm, Managed, More, Problem, RuleForm, Sentence },
  setup() {
    // `editing` is the name of a rule, '' for a new one, or null.
    const [rules, editing, heading] = [shallowRef(null), ref(null), ref()]
    const { failure, act } = useTask()
    const load = () => act(async () => { rules.value = await request('GET', 'rules') })
    load()
    watch(() => link.state === 'live', isLive => isLive && load())
    async function close() {
      editing.value = null
      await Promise.all([load(), nextTick()])
      heading.value?.focus({ preventScroll: true })
    }
    const remove = name => request('DELETE', `rules/${name}`).then(close)
    const paging = usePaging(computed(() => rules.value ?? []), RULES_PER_PAGE)
    return { rules, editing, heading, failure, close, remove, isManaged, ...paging }
  },
  template: `
    <div class="narrow stack">
      <div class="heading">
        <h1 ref="heading" tabindex="-1">Rules</h1>
        <button v-if="rules && editing !== '' && !isManaged" @click="editing = ''">Add rule</button>
      </div>
      <managed v-if="isManaged" subject="rules" />
      <problem :text="failure" />
      <rule-form v-if="editing === ''" :rules="rules" @saved="close" @cancel="close" />
      <p v-else-if="rules && !rules.length" class="quiet">
        No rules yet. A rule sets one point when another changes: when the door opens, it turns on the light.
      </p>
      <template v-for="rule in shown" :key="rule.name">
        <rule-form v-if="editing === rule.name" :rule="rule" :rules="rules" @saved="close" @cancel="close" />
        <article v-else class="card item">
          <div><h2>{{ rule.name }}</h2><sentence :rule="rule" /></div>
          <template v-if="!isManaged">
            <button class="second" :aria-label="'Edit ' + rule.name" @click="editing = rule.name">Edit</button>
            <confirm label="Delete" :subject="rule.name" question="Delete this rule?"
              :action="() => remove(rule.name)" />
          </template>
        </article>
      </template>
      <more :hidden="hidden" @click="showMore" />
    </div>`,
}
