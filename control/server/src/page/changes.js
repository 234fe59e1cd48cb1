// What a configuration changes, once for all hosts on which that is equal.
import { computed, ref } from './vendor/vue.js'
import { groups } from './attention.js'
import { Names } from './preview.js'
import { clean } from './terminal.js'
import { counted } from './texts.js'

// Lines of a group, and groups, before a click.
const ROOM = 12

const ChangeGroup = {
  components: { Names },
  props: { hosts: Array },
  setup: () => ({ isWhole: ref(false), ROOM, clean, counted }),
  template: `
    <li>
      <span class="subject"><b><names :hosts="hosts"></names></b></span>
      <span class="quiet when">{{ counted(hosts.length, 'host') }}</span>
      <code v-for="line in isWhole ? hosts[0].changes : hosts[0].changes.slice(0, ROOM)">{{ clean(line) }}</code>
      <button v-if="!isWhole && hosts[0].changes.length > ROOM" class="link" @click="isWhole = true">
        and {{ hosts[0].changes.length - ROOM }} more</button>
    </li>`,
}

export const Changes = {
  components: { ChangeGroup },
  props: { hosts: Array },
  setup(props) {
    const equal = computed(() => groups(props.hosts.filter(row => row.changes?.length), row => row.changes.join('\n'))
      .sort((one, other) => other.length - one.length))
    return { equal, room: ref(ROOM) }
  },
  template: `
    <section v-if="equal.length" class="changes">
      <h2 class="line">Changes <span class="aside quiet">what differed before the apply</span></h2>
      <ul class="entries">
        <change-group v-for="same in equal.slice(0, room)" :key="same[0].host" :hosts="same"></change-group>
      </ul>
      <p v-if="equal.length > room">
        <button class="second" @click="room = equal.length">Show more ({{ equal.length - room }})</button></p>
    </section>`,
}
