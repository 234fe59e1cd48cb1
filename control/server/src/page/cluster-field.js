// The field for a cluster. It proposes one only if there is no choice, and never all of them.
import { shallowRef } from './vendor/vue.js'
import { get } from './api.js'
import { clustersWith, hasRole } from './roles.js'

export const ClusterField = {
  props: { modelValue: String, label: { type: String, default: 'Cluster' } },
  emits: ['update:modelValue'],
  setup(props, { emit }) {
    const clusters = shallowRef([])
    get('api/hosts').then(hosts => {
      const names = new Set([...hosts.map(host => host.cluster), ...clustersWith('admin')])
      clusters.value = [...names].filter(name => name !== '*' && hasRole('admin', name)).sort()
      if (!props.modelValue && clusters.value.length < 2) emit('update:modelValue', clusters.value[0] ?? 'default')
    }, () => {})
    return { clusters }
  },
  template: `
    <label>{{ label }}
      <input :value="modelValue" :name="label.toLowerCase()" list="clusters" required autocomplete="off"
        autocapitalize="off" @change="$emit('update:modelValue', $event.target.value.trim())"
        @input="$emit('update:modelValue', $event.target.value)">
      <datalist id="clusters"><option v-for="name in clusters" :value="name"></option></datalist>
      <small><slot></slot></small></label>`,
}
