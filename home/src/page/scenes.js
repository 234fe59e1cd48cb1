// Scenes: the buttons that run them, and their form.
import { computed, reactive, shallowRef, watch } from './vendor/vue.js'
import { request, sentence, serverTime, useTask } from './api.js'
import { Collection } from './collection.js'
import { CONFIRMATION_SHOWN, LIFETIME, adopt, isFailure, isFollowed, isPending, randomId } from './commands.js'
import { actionDraft, actionJson, firstValue } from './drafts.js'
import { SaveForm, TitleField } from './forms.js'
import { findPoint, pointTitle } from './house.js'
import { useNaming } from './naming.js'
import { PointPicker, ValueField } from './pickers.js'
import { replacing, useSteps } from './saving.js'
import { SceneSentence } from './sentence.js'
import { scenes, useCurrent } from './stored.js'
import { MINUTE, entryTitle } from './texts.js'
import { Problem } from './widgets.js'

const TARGETS_MAX = 80

const RunButton = {
  components: { Problem },
  props: { name: String, label: String },
  setup(props) {
    const [result, task] = [shallowRef(null), useTask()]
    // A tap soon after a lost response is a retry, and must not act twice.
    let unanswered = null
    const run = () => task.act(async () => {
      result.value = null
      if (!unanswered || serverTime() - unanswered.at > MINUTE) unanswered = { id: randomId(), at: serverTime() }
      const path = `scenes/${props.name}/runs/${unanswered.id}`
      const { commands, failed } = await request('PUT', path, { expires_at: serverTime() + LIFETIME })
      unanswered = null
      result.value = { failed, attempts: commands.map(it => adopt(it, findPoint(it.device, it.point))) }
    })
    const problems = computed(() => result.value
      ? [...result.value.failed, ...result.value.attempts.filter(isFailure)]
        .map(it => `${pointTitle(it.device, it.point)}: ${sentence(it.reason || 'not confirmed')}`)
      : [])
    const progress = computed(() => {
      const attempts = result.value?.attempts
      if (task.isBusy.value || attempts?.some(it => isPending(it) && isFollowed(it))) return '…'
      if (!attempts || problems.value.length) return ''
      return attempts.every(it => it.state === 'confirmed') ? 'Done' : 'Sent'
    })
    watch(progress, (text, _, onCleanup) => {
      if (!text || text === '…') return
      const timer = setTimeout(() => { result.value = null }, CONFIRMATION_SHOWN)
      onCleanup(() => clearTimeout(timer))
    })
    return { run, problems, progress, ...task }
  },
  template: `
    <button class="second run" :aria-busy="progress === '…'" @click="run">
      {{ label }} <small role="status" :class="{ good: progress === 'Done' }">{{ progress }}</small>
    </button>
    <problem v-for="text in [failure, ...problems]" :text="text" />`,
}

export const SceneButtons = {
  components: { RunButton },
  setup() {
    useCurrent(scenes)
    return { scenes, entryTitle }
  },
  template: `
    <section v-if="scenes.data?.length" class="buttons scenes" aria-label="Scenes">
      <run-button v-for="scene in scenes.data" :key="scene.name" :name="scene.name" :label="entryTitle(scene)" />
    </section>`,
}

const SceneForm = {
  components: { PointPicker, SaveForm, TitleField, ValueField },
  props: { scene: Object, close: Function },
  setup({ scene, close }) {
    const targets = reactive((scene?.set ?? [{}]).map(actionDraft))
    const naming = useNaming({ noun: 'scene', entry: scene })
    const applySteps = useSteps(naming)
    const pick = (target, point) =>
      Object.assign(target, { device: point.device, point: point.id, value: point.value ?? firstValue(point) })
    async function save() {
      const { name, title } = await naming.claim()
      await applySteps([replacing(`scenes/${name}`, { title, set: targets.map(actionJson) }, scene)])
      await scenes.load()
      close()
    }
    return {
      targets, pick, save, actionDraft, entryTitle, TARGETS_MAX,
      title: naming.title,
      accepts: point => point.writable,
    }
  },
  template: `
    <save-form class="editor" :save="save" :cancel="close" label="Save scene">
      <div class="card"><title-field v-model="title" is-free /></div>
      <fieldset v-for="(target, index) in targets" :key="target.key">
        <legend>{{ index ? 'And' : 'Set' }}</legend>
        <button v-if="targets.length > 1" type="button" class="plain remove"
          :aria-label="'Remove device ' + (index + 1)" @click="targets.splice(index, 1)">Remove</button>
        <point-picker :clause="target" :path="'set[' + index + ']'" :accepts="accepts" @pick="pick(target, $event)" />
        <value-field :clause="target" :path="'set[' + index + '].value'" label="Set to" is-bounded />
      </fieldset>
      <button v-if="targets.length < TARGETS_MAX" type="button" class="plain add"
        @click="targets.push(actionDraft())">Add device</button>
    </save-form>`,
}

export const Scenes = {
  components: { Collection, RunButton, SceneForm, SceneSentence },
  setup: () => ({ scenes }),
  template: `
    <collection title="Scenes" noun="scene" :list="scenes">
      A scene sets several devices at once, from a button above the devices or from a rule.
      <template #form="{ entry, close }"><scene-form :scene="entry" :close="close" /></template>
      <template #entry="{ entry }"><scene-sentence :scene="entry" /></template>
      <template #buttons="{ entry }"><run-button :name="entry.name" label="Run" /></template>
    </collection>`,
}
