// The list of homes, and the form that adds one.
import { computed, onMounted, reactive, ref } from '../vendor/vue.js'
import { Field, SaveForm } from '../forms.js'
import { count, matcher } from '../texts.js'
import { compare } from '../traits.js'
import { More, usePaging } from '../widgets.js'
import { add } from './actions.js'
import { FACTS, STATES, column, listing, regions } from './provider.js'

const HOMES_PER_PAGE = 50
const COLUMNS = [column('Name', home => home.name), column('State', home => home.state.rank), ...FACTS]

// Unknown values come last in either direction. Equal ones stay in the order of their names.
function sorted(homes, { title, sign }) {
  const { value } = COLUMNS.find(it => it.title === title)
  return homes.toSorted((first, second) => {
    const [a, b] = [value(first) ?? null, value(second) ?? null]
    if (a === null || b === null) return Number(a === null) - Number(b === null)
    return sign * (typeof a === 'string' ? compare(a, b) : a - b)
  })
}

const HomeForm = {
  components: { Field, SaveForm },
  emits: ['close'],
  setup(_props, { emit }) {
    const [form, name, region] = [ref(), ref(''), ref('default')]
    onMounted(() => form.value.$el.querySelector('input').focus())
    return { form, name, region, regions, save: () => add(name.value, region.value).then(() => emit('close')) }
  },
  template: `
    <save-form ref="form" class="card" :save="save" :cancel="() => $emit('close')" label="Create home">
      <h2>New home</h2>
      <field path="name" label="Name" hint="Use 1 to 64 of the characters a-z, 0-9, _ and -.">
        <input v-model.trim="name" name="name" required autocomplete="off" autocapitalize="none" spellcheck="false">
      </field>
      <field v-if="regions.data?.length > 1" path="region" label="Region" hint="Its history is stored there.">
        <select v-model="region" name="region"><option v-for="it in regions.data">{{ it }}</option></select>
      </field>
    </save-form>`,
}

export const List = {
  components: { HomeForm, More },
  setup() {
    const view = reactive({ search: '', state: '', title: 'State', sign: 1 })
    const homes = computed(() => listing.data?.homes ?? [])
    const states = computed(() => STATES
      .map(state => ({ title: state.title, number: homes.value.filter(home => home.state === state).length }))
      .filter(({ title, number }) => number || title === view.state))
    const ordered = computed(() => sorted(homes.value, view))
    const found = computed(() => {
      const [matches, { state }] = [matcher(view.search), view]
      return ordered.value.filter(home => (!state || home.state.title === state) && matches(home.words))
    })
    function sortBy(title) {
      view.sign = title === view.title ? -view.sign : COLUMNS.find(it => it.title === title).sign
      view.title = title
    }
    const paging = usePaging(found, HOMES_PER_PAGE, view)
    return { view, homes, states, found, sortBy, isAdding: ref(false), count, COLUMNS, FACTS, ...paging }
  },
  template: `
    <div class="stack">
      <div class="heading">
        <h1>
          {{ found.length < homes.length ? found.length.toLocaleString('en') + ' of' : '' }}
          {{ count(homes.length, 'home') }}
        </h1>
        <button v-if="!isAdding" @click="isAdding = true">Add home</button>
      </div>
      <home-form v-if="isAdding" @close="isAdding = false" />
      <p v-if="!homes.length" class="quiet">Add a home, and start its module with the token that you get.</p>
      <template v-else>
        <div class="buttons finder">
          <input v-model="view.search" name="search" type="search" placeholder="Search"
            aria-label="Search homes" autocapitalize="none">
          <select :value="view.title" name="order" aria-label="Order" @change="sortBy($event.target.value)">
            <option v-for="{ title } in COLUMNS" :value="title">By {{ title.toLowerCase() }}</option>
          </select>
          <button v-for="{ title, number } in states" :key="title" class="second" :aria-pressed="view.state === title"
            @click="view.state = view.state === title ? '' : title"
            >{{ title }} <b>{{ number.toLocaleString('en') }}</b></button>
        </div>
        <p v-if="!found.length" class="quiet">No home matches.</p>
        <div v-else class="card homes">
          <table>
            <thead><tr>
              <th v-for="{ title, sign } in COLUMNS" :class="{ number: sign < 0 }"
                :aria-sort="title !== view.title ? null : view.sign < 0 ? 'descending' : 'ascending'">
                <button class="plain" @click="sortBy(title)">{{ title }}</button>
              </th>
            </tr></thead>
            <tbody>
              <tr v-for="home in shown" :key="home.name" :data-home="home.name">
                <td class="name"><a :href="'#/homes/' + home.name">{{ home.name }}</a></td>
                <td class="state">
                  <span :class="['tag', home.state.tone]" :title="home.held">{{ home.state.title }}</span>
                </td>
                <td v-for="{ title, sign, text } in FACTS" :data-title="title" :class="{ number: sign < 0 }">
                  <bdi class="clamp">{{ text(home) }}</bdi>
                </td>
              </tr>
            </tbody>
          </table>
        </div>
        <more :hidden="hidden" @click="showMore" />
      </template>
    </div>`,
}
