// One home, with the operator's actions.
import { computed, ref } from '../vendor/vue.js'
import { sentence } from '../api.js'
import { ago, exactMoment } from '../texts.js'
import { Confirm } from '../widgets.js'
import { download, isBusy, move, outcomes, remove, renew, resume, resync, suspend } from './actions.js'
import { FACTS, listing, regions } from './provider.js'

const Action = {
  props: { title: String, about: String },
  template: `<section class="item"><div><h2>{{ title }}</h2><p class="quiet">{{ about }}</p></div><slot /></section>`,
}

// By the flag of the request.
const WAYS = {
  '': { title: 'With its history', effect: 'New readings wait at the module during the copy.' },
  overwrite: { title: 'Overwrite history', effect: 'Any history that it has in the new region is lost.' },
  without_history: { title: 'Without history', effect: 'Its history stays behind, except for what the module has.' },
}

const Move = {
  components: { Action, Confirm },
  props: { home: Object },
  setup(props) {
    const choice = ref(outcomes.get(props.home.name)?.region)
    const others = computed(() => regions.data?.filter(region => region !== props.home.region) ?? [])
    const target = computed(() => others.value.includes(choice.value) ? choice.value : others.value[0])
    return { choice, way: ref(''), others, target, move, WAYS }
  },
  // The region changes before the former store is emptied. From then on there is nothing to undo.
  template: `
    <action v-if="home.moving_to" title="Region" :about="'The move to ' + home.moving_to + ' is not finished.'">
      <button class="second" @click="move(home.name, home.moving_to)">Check progress</button>
      <confirm v-if="home.moving_to !== home.region" label="Undo move" :subject="'of ' + home.name"
        :action="() => move(home.name, home.region)" :question="'Keep ' + home.name + ' in ' + home.region + '?'" />
    </action>
    <action v-else-if="others.length" title="Region" about="Move it to the store of another region.">
      <select :value="target" name="region" aria-label="New region" @change="choice = $event.target.value">
        <option v-for="region in others">{{ region }}</option>
      </select>
      <select v-model="way" name="way" aria-label="History">
        <option v-for="({ title }, flag) in WAYS" :value="flag">{{ title }}</option>
      </select>
      <confirm label="Move" :subject="home.name" :action="() => move(home.name, target, way)"
        :question="'Move ' + home.name + ' from ' + home.region + ' to ' + target + '? ' + WAYS[way].effect" />
    </action>`,
}

const Deletion = {
  props: { name: String },
  setup(props) {
    const place = computed(() => /\?retire=([\w:.,-]*[\w-])/.exec(outcomes.get(props.name)?.text)?.[1])
    return { typed: ref(''), retires: ref(false), place, remove }
  },
  template: `
    <form class="fields" @submit.prevent="remove(name, retires ? place : '')">
      <div>
        <h2>Deletion</h2>
        <p class="quiet">Delete its history, settings and keys at the provider for good. The module keeps its own.</p>
      </div>
      <label><span>Type <b>{{ name }}</b> to confirm</span>
        <input v-model.trim="typed" name="confirmation" autocomplete="off" autocapitalize="none" spellcheck="false">
      </label>
      <label v-if="place" class="check">
        <input v-model="retires" name="retire" type="checkbox">
        <span>Retire <code>{{ place }}</code>: this and later deletions leave out any data there</span>
      </label>
      <div class="buttons"><button class="danger" :disabled="typed !== name">Delete home</button></div>
    </form>`,
}

export const Home = {
  components: { Action, Confirm, Deletion, Move },
  props: { name: String },
  setup(props) {
    const home = computed(() => listing.data?.homes.find(it => it.name === props.name))
    // The last step of a deletion can fail after the home has left the list.
    const isUnfinished = computed(() => {
      const outcome = outcomes.get(props.name)
      return outcome?.isDeletion && outcome.tone !== 'done'
    })
    return { home, isUnfinished, isBusy, download, renew, resume, resync, suspend, ago, exactMoment, sentence, FACTS }
  },
  // The key of the fieldset closes its questions when an action begins.
  template: `
    <div class="narrow stack">
      <a class="back" href="#/">All homes</a>
      <div class="heading">
        <h1>{{ name }}</h1>
        <span v-if="home" :class="['tag', home.state.tone]">{{ home.state.title }}</span>
      </div>
      <p v-if="!home" class="quiet">No home has this name.</p>
      <template v-else>
        <p v-if="home.deleting" class="warning">Its token is void, but data remain until a deletion succeeds.</p>
        <p v-else-if="home.held" class="warning">{{ sentence(home.held) }}</p>
        <div class="card">
          <dl class="facts">
            <div v-for="{ title, text } in FACTS"><dt>{{ title }}</dt><dd><bdi>{{ text(home) }}</bdi></dd></div>
          </dl>
          <small>
            <template v-if="home.backlog && home.last_contact">
              The backlog counts the readings that waited at the module on {{ exactMoment(home.last_contact) }}.
            </template>
            <template v-if="home.size">Stored readings were counted {{ ago(home.size.at) }}.</template>
            {{ home.size?.bytes ? 'Their size is an estimate.' : '' }}
          </small>
        </div>
      </template>
      <fieldset v-if="home || isUnfinished" :key="isBusy(name)" class="card actions" :disabled="isBusy(name)">
        <template v-if="home && !home.deleting">
          <action title="Suspension"
            about="While it is suspended, the provider refuses its keys and its module. The module keeps its readings.">
            <button v-if="home.suspended" class="second" @click="resume(name)">Resume</button>
            <confirm v-else label="Suspend" :subject="name" :action="() => suspend(name)"
              question="Suspend it? The household loses its access from outside." />
          </action>
          <action title="Token" about="A replacement module needs a new token. The history stays.">
            <confirm label="Replace token" :subject="'of ' + name" :action="() => renew(name)"
              question="Replace the token? The module is locked out until it has the new one." />
          </action>
          <action title="Export" about="Download its data as one file.">
            <button class="second" @click="download(name)">Export</button>
          </action>
          <action title="Resynchronisation" about="Ask the module to send all readings that it still has again.">
            <button class="second" @click="resync(name)">Resynchronise</button>
          </action>
          <move :key="home.region" :home="home" />
        </template>
        <deletion :name="name" />
      </fieldset>
    </div>`,
}
