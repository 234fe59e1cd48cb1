// The form for a patch.
import { NewUpdate } from './new-update.js'

export const NewPatch = {
  components: { NewUpdate },
  props: { query: Object },
  setup: ({ query }) => ({
    start: { kind: 'patch', on: query.get('on') ?? '', security: query.has('security'), restart_stale: true },
  }),
  template: `<new-update :query="query" :start="start"></new-update>`,
}
