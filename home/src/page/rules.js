// The rules with their status. #/rules/new offers starting points; #/rules/new/WISH and #/rules/edit/NAME are forms.
// A starting point that needs a virtual point first asks for it, and continues at #/rules/new/WISH/POINT.
import { computed, ref, shallowRef, watchEffect } from './vendor/vue.js'
import { isManaged, request, sentence, useTask } from './api.js'
import { actionsOf } from './drafts.js'
import { findPoint, pointTitle } from './house.js'
import { RECIPE_FORMS } from './recipe-forms.js'
import { APPLIANCE, RUNNING_SUFFIX, grouped } from './recipes.js'
import { RuleForm } from './rule-form.js'
import { removeEntry } from './saving.js'
import { RuleSentence } from './sentence.js'
import {
  channels, place, resource, ruleStatus, ruleTitle, rules, scenes, statusOf, useCurrent, virtuals,
} from './stored.js'
import { SubjectChoice } from './subjects.js'
import { ago, entryTitle, exactMoment, matcher, moment, titleOf } from './texts.js'
import { compare, virtualId } from './traits.js'
import { Confirm, Managed, More, Problem, usePaging } from './widgets.js'
import { WISHES } from './wishes.js'

const RULES_PER_PAGE = 50
const STATUS_INTERVAL = 3000
// Of the states of its parts, a rule shows the first in this list.
const STATES = ['stopped', 'failing', 'paused', 'acting', 'waiting', 'done', 'idle']
const RESULTS = { running: 'Still trying', overridden: 'Replaced by a later change' }

/** @param {?{ state: string }} status */
export const isTroubled = status => status?.state === 'failing' || status?.state === 'stopped'
/** @param {{ result: string }} run */
const resultText = run => RESULTS[run.result] ?? titleOf(run.result)

function warningOf(rule) {
  const fixed = actionsOf(rule).find(it => findPoint(it.device, it.point)?.writable === false)
  return fixed ? `${pointTitle(fixed.device, fixed.point)} can no longer be set.` : ''
}

const Runs = {
  components: { Problem },
  props: { name: String },
  setup(props) {
    const status = resource(() => `status/rules/${props.name}`)
    useCurrent(status, STATUS_INTERVAL)
    return { status, exactMoment, resultText, sentence }
  },
  template: `
    <problem :text="status.failure" />
    <ol class="records runs">
      <li v-for="run in status.data?.runs">
        <p class="quiet">
          <span :class="['tag', run.result]">{{ resultText(run) }}</span>
          {{ exactMoment(run.at) }}{{ run.times > 1 ? ', ' + run.times + ' times' : '' }}
        </p>
        <p v-if="run.detail" class="quiet">{{ sentence(run.detail) }}</p>
      </li>
    </ol>`,
}

const Part = {
  components: { RuleSentence, Runs },
  props: { rule: Object },
  setup: props => ({
    status: computed(() => statusOf(ruleStatus, props.rule.name)),
    warning: computed(() => warningOf(props.rule)),
    isOpen: ref(false), ago, isTroubled, moment, resultText, sentence,
  }),
  template: `
    <div class="part" :data-part="rule.name">
      <rule-sentence :rule="rule" />
      <p v-if="warning" class="warning">{{ warning }}</p>
      <p v-else-if="status?.detail && !rule.paused" :class="isTroubled(status) ? 'warning' : 'quiet'">
        {{ sentence(status.detail) }}
      </p>
      <p v-if="status?.next" class="quiet">Next: {{ moment(status.next) }}</p>
      <template v-if="status?.runs.length">
        <button class="disclose" :aria-expanded="isOpen" @click="isOpen = !isOpen">
          Last run: {{ resultText(status.runs[0]).toLowerCase() }}, {{ ago(status.runs[0].at) }}
        </button>
        <runs v-if="isOpen" :name="rule.name" />
      </template>
      <p v-else-if="status" class="quiet">It has not run yet.</p>
      <slot />
    </div>`,
}

/** An appliance's virtual switch goes with its rules, unless something else uses it. @param {string} rule */
const removeSwitch = rule => removeEntry(`virtual/${rule}${RUNNING_SUFFIX}`).catch(error => {
  if (error.status !== 409) throw error
})

// A rule and those that switch it back are changed together. None is ever left to switch on without its ends.
const Rule = {
  components: { Confirm, Part, Problem },
  props: { parts: Array, recipe: Object },
  setup(props) {
    const [rule, task] = [computed(() => props.parts[0]), useTask()]
    const stateOf = part => part.paused ? 'paused' : statusOf(ruleStatus, part.name)?.state
    const reload = () => Promise.all([rules.load(), ruleStatus.load()])
    // Someone else may have changed or deleted them since the list was loaded.
    const current = async () => (await request('GET', 'rules')).filter(it => props.parts.some(p => p.name === it.name))
    async function forEach(parts, change) {
      for (const part of parts) await change(part)
      await reload()
    }
    const pause = paused => task.act(async () => {
      const parts = await current()
      if (!parts.length) throw new Error('Someone has deleted this rule meanwhile.')
      await forEach(paused ? parts : parts.reverse(), it => request('PUT', `rules/${it.name}`, { ...it, paused }))
    })
    async function remove() {
      for (const { name } of await current()) await removeEntry(`rules/${name}`)
      if (props.recipe === APPLIANCE) await removeSwitch(rule.value.name)
      await reload()
    }
    return {
      rule, pause, remove, ...task, isManaged, titleOf,
      title: computed(() => entryTitle(rule.value)),
      question: props.recipe === APPLIANCE
        ? 'Delete this rule? Its virtual switch goes too, unless something else uses it.'
        : 'Delete this rule?',
      isEditedInParts: computed(() => props.parts.length > 1 && !props.recipe),
      state: computed(() => STATES.find(state => props.parts.some(part => stateOf(part) === state))),
      restart: () => task.act(() => forEach(props.parts, it => request('POST', `status/rules/${it.name}/resume`))),
    }
  },
  template: `
    <article class="card entry-card" :data-rule="rule.name">
      <div class="heading">
        <h2><bdi>{{ title }}</bdi></h2>
        <span v-if="state" :class="['tag', state]">{{ state === 'idle' ? 'Ready' : titleOf(state) }}</span>
      </div>
      <p v-if="rule.keep && !rule.restore && !recipe" class="quiet">Keeps trying until it is done.</p>
      <part v-for="it in parts" :key="it.name" :rule="it">
        <a v-if="isEditedInParts && !isManaged" class="rest" :href="'#/rules/edit/' + it.name">Edit this part</a>
      </part>
      <div class="buttons">
        <button v-if="state === 'stopped'" :disabled="isBusy" @click="restart">Resume</button>
        <a v-if="!isManaged && !isEditedInParts" class="button second" :href="'#/rules/edit/' + rule.name"
          :aria-label="'Edit ' + title">Edit</a>
        <button class="second" :disabled="isBusy" @click="pause(!rule.paused)">
          {{ rule.paused ? 'Resume' : 'Pause' }}
        </button>
        <confirm v-if="!isManaged" label="Delete" :subject="title" :question="question" :action="remove" />
      </div>
      <problem :text="failure" />
    </article>`,
}

const List = {
  components: { Managed, More, Problem, Rule },
  setup() {
    useCurrent(rules)
    useCurrent(scenes)
    useCurrent(ruleStatus, STATUS_INTERVAL)
    const search = ref('')
    // Taken once, so that no rule moves under a finger.
    const troubled = Object.keys(ruleStatus.data ?? {}).filter(name => isTroubled(statusOf(ruleStatus, name)))
    const rank = ({ parts }) => parts.some(part => troubled.includes(part.name)) ? 0 : 1
    const groups = computed(() => grouped(rules.data ?? []))
    const titleOfGroup = ({ parts }) => entryTitle(parts[0])
    const found = computed(() => groups.value
      .filter(group => matcher(search.value)(titleOfGroup(group).toLowerCase()))
      .sort((a, b) => rank(a) - rank(b) || compare(titleOfGroup(a), titleOfGroup(b))))
    return { rules, ruleStatus, search, isManaged, ...usePaging(found, RULES_PER_PAGE, search) }
  },
  template: `
    <div class="heading">
      <h1>Rules</h1>
      <a v-if="!isManaged" class="button" href="#/rules/new">Add rule</a>
    </div>
    <managed v-if="isManaged" subject="rules" />
    <problem :text="rules.failure" />
    <p v-if="ruleStatus.failure && !rules.failure" class="quiet">The last runs are unknown. {{ ruleStatus.failure }}</p>
    <p v-if="rules.data?.length === 0" class="quiet">
      No rules yet. A rule acts for you: when the door opens or the sun sets, it turns on the light.
    </p>
    <input v-if="rules.data?.length > 10 || search" v-model="search" type="search" placeholder="Search rules"
      aria-label="Search rules">
    <rule v-for="group in shown" :key="group.parts[0].name" v-bind="group" />
    <more :hidden="hidden" @click="showMore" />`,
}

const Wishes = {
  setup: () => ({ wishes: WISHES }),
  template: `
    <h1>What should happen?</h1>
    <div class="cards wishes">
      <a v-for="{ id, title, text, href } in wishes" class="card" :href="href ?? '#/rules/new/' + id">
        <b>{{ title }}</b><small>{{ text }}</small>
      </a>
    </div>`,
}

// Opens the form once with fresh settings. Later loads leave its draft alone.
const Editor = {
  components: { Problem, RuleForm, SubjectChoice },
  props: { name: String, wish: Object, subjectName: String },
  setup(props) {
    const needed = [rules, scenes, channels, place, virtuals]
    for (const it of needed) useCurrent(it)

    const opened = shallowRef(null)
    watchEffect(() => {
      if (opened.value || needed.some(it => it.isLoading || it.failure || !it.data)) return
      const isEdited = rule => rule.name === props.name
      const group = grouped(rules.data).find(({ parts }) => parts.some(isEdited))
      const form = RECIPE_FORMS.get(group?.recipe ?? props.wish?.recipe)
      opened.value = { form, parts: group?.parts, rule: rules.data.find(isEdited) }
    })

    const subjectId = virtualId(props.subjectName)
    return {
      opened, ruleTitle,
      subject: computed(() => props.subjectName && findPoint(subjectId.device, subjectId.point)),
      failure: computed(() => needed.find(it => it.failure)?.failure),
    }
  },
  template: `
    <h1><bdi>{{ wish?.title ?? ruleTitle(name) }}</bdi></h1>
    <problem v-if="!opened" :text="failure" />
    <subject-choice v-else-if="wish?.subject && !subjectName" :wish="wish" />
    <p v-else-if="subjectName && !subject" role="status">Waiting for the virtual point to appear…</p>
    <component v-else-if="opened.form" :is="opened.form" :parts="opened.parts" :wish="wish" :subject="subject" />
    <rule-form v-else-if="wish || opened.rule" :rule="opened.rule" :wish="wish" :subject="subject" />
    <p v-else>This rule no longer exists.</p>`,
}

export const Rules = {
  components: { Editor, List, Wishes },
  props: { words: Array },
  setup: ({ words: [verb, name, subjectName] }) =>
    ({ verb, name, subjectName, wish: WISHES.find(it => it.id === name && !it.href), isManaged }),
  template: `
    <div class="narrow stack">
      <list v-if="!verb || isManaged" />
      <template v-else>
        <a class="back" href="#/rules">All rules</a>
        <editor v-if="verb === 'edit' && name" :name="name" />
        <editor v-else-if="wish" :wish="wish" :subject-name="subjectName" />
        <wishes v-else />
      </template>
    </div>`,
}
