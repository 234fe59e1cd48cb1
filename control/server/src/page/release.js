// The fields of an update: which kind has which, and how their texts become a request.
import { splitList } from './texts.js'
import { joinWords, splitWords } from './words.js'

const artifact = (label, hint, isRequired) => ({ name: 'artifact', isFile: true, label, hint, isRequired })
const module = hint => ({ name: 'module', label: 'Kernel module', hint })

const names = { parse: splitList, format: list => list.join(', ') }

const APT_SWITCHES = {
  repack: 'Rebuild installed Debian packages that no repository has, for the rollback',
  no_needrestart: 'Keep needrestart from restarting daemons',
}

const PREVIOUS = { name: 'previous', isFile: true, isMultiple: true, label: 'Files of installed versions',
  hint: 'For the rollback, if no cache or repository has them.' }

const packages = (label, extension) => ({
  label,
  hints: { name: 'The name of the package.', version: 'The version of the package, with its release.' },
  fields: [
    artifact(`Package file (${extension})`, 'Without one the hosts use their repositories.'),
    PREVIOUS,
    module('Only for a DKMS package.'),
  ],
})

export const KINDS = {
  archive: {
    label: 'Archive',
    fields: [
      artifact('Archive (tar or zip)',
        'With install_update.sh, health_check.sh and rollback.sh, or with a folder.', true),
      { name: 'into', label: 'Folder', hint: 'Such as /opt/web, which gets releases/VERSION and the link current.' },
      { name: 'shared', label: 'Shared paths', ...names,
        hint: 'With a folder: what lasts across versions, such as var, uploads.' },
    ],
    switches: {
      keep_top: 'Keep a top folder of the archive (with a folder)',
      keep_owners: 'Keep the owners that the archive names (with a folder)',
      no_keep_owners: 'Give all files to the user of the agent (with a folder)',
      leave_files: 'Leave files behind that the program has written into its old release',
      outside_links: 'Accept links that lead out of the archive',
    },
  },
  apt: { ...packages('apt package', '.deb'), switches: APT_SWITCHES },
  dnf: packages('dnf package', '.rpm'),
  container: {
    label: 'Container',
    hints: { name: 'The name of the container.' },
    fields: [
      { name: 'image', label: 'Image', isRequired: true, hint: 'Such as nginx:1.27.' },
      artifact('Saved image', 'From docker save. Without one the hosts pull the image.'),
      { name: 'arguments', label: 'Options of docker run', parse: splitWords, format: joinWords,
        hint: 'Such as -p 80:8080 -e "A=b c". A command may follow after --.' },
    ],
    switches: {
      no_pull: 'Use the image that each host has, without pulling',
      prune: 'Remove old images that no rollback needs',
    },
  },
  driver: {
    label: 'Driver',
    fields: [artifact('Module file (.ko)', 'Built for the kernel of the hosts.', true), module('By default the name.')],
  },
}

// A text that is no number goes to the server, which explains what it takes.
const number = text => /^\d+$/.test(text) ? Number(text) : text

function count(text) {
  if (!/^\d{1,9}$/.test(text)) throw new Error('Write a number of hosts, such as 1, or 0 for none.')
  return Number(text)
}

// The API takes the number of a patch, or a choice of hosts.
const like = {
  parse: text => /^\d+$/.test(text) ? { patch: Number(text) } : { hosts: text },
  format: ({ patch, hosts }) => String(patch ?? hosts),
}

const rollout = timeout => [
  { name: 'on', label: 'Hosts', isRequired: true, hint: 'Such as all, web-* or role=front,!h3.' },
  { name: 'canary', label: 'Canaries', initial: '1', parse: count, hint: 'So many hosts go first.' },
  { name: 'parallel', label: 'Hosts at once', placeholder: 'a tenth', parse: number, hint: 'Such as 5 or 25%.' },
  { name: 'timeout', label: 'Time limit', initial: timeout, hint: 'For each step on a host.' },
]

const CHECKS = [
  { name: 'check', label: 'Check', isWide: true,
    hint: 'A further shell command that must succeed, such as curl -f localhost.' },
  { name: 'ready', label: 'Healthy within', initial: '1m', hint: 'After the installation.' },
  { name: 'soak', label: 'Stays healthy for', initial: '10s', hint: 'Before the host counts as updated.' },
]

// Returns the sections of the form for a kind. `initial` is the server's default.
export const sections = kind => kind === 'patch' ? {
  Packages: [
    { name: 'packages', label: 'Packages', placeholder: 'all', ...names,
      hint: 'Such as openssl, libssl* or NAME=VERSION.' },
    { name: 'exclude', label: 'Except', ...names, hint: 'Such as linux-*.' },
    { name: 'like', label: 'Versions tested by', placeholder: 'nobody: the newest', ...like,
      hint: 'The number of a successful patch, or hosts such as env=test.' },
    { name: 'restart', label: 'Restart', ...names, hint: 'Units of systemd, where they run.' },
    PREVIOUS,
  ],
  Rollout: rollout('30m'),
  Health: CHECKS,
} : {
  Release: [
    { name: 'name', label: 'Name', isRequired: true, hint: KINDS[kind].hints?.name ?? 'Such as web.' },
    { name: 'version', label: 'Version', isRequired: true, hint: KINDS[kind].hints?.version ?? 'Such as 2.0.' },
    ...KINDS[kind].fields,
  ],
  Rollout: rollout('10m'),
  Health: [
    { name: 'services', label: 'Services', ...names, isWide: true,
      hint: 'Units of systemd that are stopped for the installation, and must be active after it.' },
    ...CHECKS,
    { name: 'every', label: 'Then check every', initial: '1m', hint: 'A later failure is only reported.' },
  ],
}

const INHERITED = { archive: ', and its shared paths', container: ', and the options of its container' }

// Returns the check boxes of the form for a kind.
export const switches = kind => ({
  ...kind === 'patch' ? {
    security: 'Only security updates',
    restart_stale: 'Restart the units that use replaced libraries',
    reboot: 'Reboot the hosts that need it',
    reboot_always: 'Reboot every host',
    no_refresh: 'Use the package lists as they are',
    ...APT_SWITCHES,
  } : {
    inherit: `Keep each host's services and check${INHERITED[kind] ?? ''}`,
    ...KINDS[kind].switches,
  },
  skip_absent: 'Skip hosts that are not connected',
  ignore_services: 'Ignore services: a quorum may be lost',
  force: 'Force: install over an inconsistent component',
  no_rollback: 'Never roll back: a failure leaves each host as it is',
})

// Returns the texts and the stored files of the form for an earlier update or patch, or for its next version.
export function earlier(update, isNext) {
  if (update.kind === 'configuration') throw new Error(`${update.name} is a configuration: use \`hearsay apply\`.`)

  const values = { ...update, ...update.patch, force: false, ignore_services: false, leave_files: false }
  values.inherit ??= true
  values.no_keep_owners = values.keep_owners === false
  values.reboot_always = values.reboot === 'always'
  values.on ??= update.hosts.map(({ host }) => host).join(',')
  values.canary = update.hosts.filter(({ canary }) => canary).length
  const form = { kind: update.kind }
  for (const { name, isFile, format = String } of Object.values(sections(update.kind)).flat()) {
    if (!isFile && values[name] != null) form[name] = format(values[name])
  }
  for (const name in switches(update.kind)) form[name] = !!values[name]
  if (isNext) return { form: { ...form, version: '', inherit: true }, stored: {} }
  return { form, stored: update.artifact ? { artifact: [update.artifact] } : {} }
}

// Returns the body of a request, without its files. An error has the `field` that is wrong.
export function request(form) {
  const body = form.kind === 'patch' ? {} : { kind: form.kind }
  for (const { name, isFile, parse = text => text } of Object.values(sections(form.kind)).flat()) {
    const text = !isFile && form[name]?.trim()
    try {
      if (text) body[name] = parse(text)
    } catch (error) {
      throw Object.assign(error, { field: name })
    }
  }
  for (const name in switches(form.kind)) body[name] = !!form[name]

  // Two check boxes each stand for the fields `reboot` and `keep_owners`, which the server decides if neither is set.
  const { reboot, reboot_always, keep_owners, no_keep_owners, ...rest } = body
  if (keep_owners && no_keep_owners) throw new Error('Choose the owners of the archive or the agent\'s user.')
  return {
    ...rest,
    ...(reboot || reboot_always) && { reboot: reboot_always ? 'always' : 'needed' },
    ...(keep_owners || no_keep_owners) && { keep_owners },
  }
}

// The settings of an update or a preview.
export const Settings = {
  props: { update: Object },
  setup: () => ({
    pairs: update => Object.entries({
      Kind: !update.patch && (KINDS[update.kind]?.label ?? update.kind),
      'Commit or digest': update.kind === 'configuration' && update.version,
      Packages: update.patch &&
        (update.patch.packages.join(', ') || 'all') + (update.patch.security ? ', for security' : ''),
      Except: update.patch?.exclude.join(', '),
      Restarts: update.patch &&
        [...update.patch.restart, ...update.patch.restart_stale ? ['stale units'] : []].join(', '),
      Versions: update.patch?.like && (update.patch.like.hosts
        ? `as tested on ${update.patch.like.hosts}` : `as tested by patch ${update.patch.like.patch}`),
      Reboots: { needed: 'the hosts that need it', always: 'every host' }[update.patch?.reboot],
      'SHA-256': update.kind !== 'configuration' && update.artifact,
      'Installed files': [update.previous, ...update.more_previous ?? []].filter(Boolean).join(', '),
      'Missing files': update.repack && 'rebuilt from the hosts',
      needrestart: update.no_needrestart && 'suspended',
      Folder: update.into,
      Shared: update.shared?.join(', '),
      Owners: { true: 'as in the archive', false: 'the user of the agent' }[update.keep_owners],
      'Written files': update.leave_files && 'stay in the old release',
      Image: update.image && `${update.image}${update.no_pull ? ', without pulling' : ''}`,
      Options: update.arguments && joinWords(update.arguments),
      Module: update.module,
      Services: update.services.join(', '),
      Check: update.check,
      Inherits: update.inherit && `services and check${INHERITED[update.kind] ?? ''}`,
      'At once': update.parallel,
      Health: `within ${update.ready}, for ${update.soak}${update.patch ? '' : `, then every ${update.every}`}`,
      'Time limit': update.timeout,
      Ignores: update.ignore_services && 'the services on its hosts',
      Force: update.force && 'installs over an inconsistent component',
    }).filter(([, value]) => value),
  }),
  template: `
    <dl><template v-for="[key, value] in pairs(update)"><dt>{{ key }}</dt><dd>{{ value }}</dd></template></dl>`,
}
