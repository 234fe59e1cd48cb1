// Scenes: the buttons that run them, and their form.
import { computed, reactive, shallowRef, watch } from './vendor/vue.js'
import { request, sentence, serverTime, useTask } from './api.js'
import { Collection } from './collection.js'
import { CONFIRMATION_SHOWN, LIFETIME, adopt, isFailure, isFollowed, isPending, randomId } from './commands.js'
import { actionDraft, actionJson, firstValue } from './drafts.js'
import { entranceQuestion } from './entrances.js'
import { FieldsetList, SaveForm, TitleField } from './forms.js'
import { findPoint, pointTitle } from './house.js'
import { useNaming } from './naming.js'
import { PointPicker, ValueField } from './pickers.js'
import { useSaving } from './saving.js'
import { SceneSentence } from './sentence.js'
import { scenes, useCurrent } from './stored.js'
import { MINUTE, entryTitle } from './texts.js'
import { Problem, Question } from './widgets.js'

const TARGETS_MAX = 80

const RunButton = {
  components: { Problem, Question },
  props: { name: String, label: String },
  setup(props) {
    const [result, asking, task] = [shallowRef(null), shallowRef(null), useTask()]
    // A tap soon after a lost response is a retry, and must not act twice.
    let unanswered = null
    async function run() {
      result.value = null
      asking.value = null
      if (!unanswered || serverTime() - unanswered.at > MINUTE) unanswered = { id: randomId(), at: serverTime() }
      const path = `scenes/${props.name}/runs/${unanswered.id}`
      const { commands, failed } = await request('PUT', path, { expires_at: serverTime() + LIFETIME })
      unanswered = null
      result.value = { failed, attempts: commands.map(it => adopt(it, findPoint(it.device, it.point))) }
    }
    // The scene may have gained a lock since the list was loaded.
    const start = () => task.act(async () => {
      const scene = (await request('GET', 'scenes')).find(it => it.name === props.name)
      asking.value = entranceQuestion(scene?.set ?? [])
      if (!asking.value) await run()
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
    return { start, run, asking, problems, progress, ...task }
  },
  template: `
    <button class="second run" :aria-busy="progress === '…'" @click="start">
      {{ label }} <small role="status" :class="{ good: progress === 'Done' }">{{ progress }}</small>
    </button>
    <question v-if="asking" v-bind="asking" :action="() => act(run)" @cancel="asking = null" />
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
  components: { FieldsetList, PointPicker, SaveForm, TitleField, ValueField },
  props: { scene: Object, close: Function },
  setup({ scene, close }) {
    const targets = reactive((scene?.set ?? [{}]).map(actionDraft))
    const naming = useNaming({ noun: 'scene', entry: scene })
    const store = useSaving(naming)
    const pick = (target, point) =>
      Object.assign(target, { device: point.device, point: point.id, value: point.value ?? firstValue(point) })
    async function save() {
      const { name, title } = await naming.claim()
      await store({ route: 'scenes', name, wanted: { title, set: targets.map(actionJson) }, previous: scene })
      await scenes.load()
      close()
    }
    return {
      targets, pick, save, actionDraft, TARGETS_MAX,
      title: naming.title,
      accepts: point => point.writable,
    }
  },
  template: `
    <save-form class="editor" :save="save" :cancel="close" label="Save scene">
      <div class="card"><title-field v-model="title" is-free /></div>
      <fieldset-list v-slot="{ item, index }" :items="targets" noun="device" :legends="['Set', 'And']"
        :create="actionDraft" :min="1" :max="TARGETS_MAX">
        <point-picker :clause="item" :path="'set[' + index + ']'" :accepts="accepts" @pick="pick(item, $event)" />
        <value-field :clause="item" :path="'set[' + index + '].value'" label="Set to" is-bounded />
      </fieldset-list>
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
