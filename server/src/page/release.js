// The fields of an update: which kind has which, and how their texts become a request.
import { deed } from './texts.js'

const artifact = (label, hint, isRequired) => ({ name: 'artifact', isFile: true, label, hint, isRequired })
const module = hint => ({ name: 'module', label: 'Kernel module', hint })

const packages = (label, extension) => ({
  label,
  hints: { name: 'The name of the package.', version: 'The version of the package, with its release.' },
  fields: [
    artifact(`Package file (${extension})`, 'Without one the hosts use their repositories.'),
    { name: 'previous', isFile: true, label: 'File of the installed version',
      hint: 'For the rollback, if no cache or repository has it.' },
    module('Only for a DKMS package.'),
  ],
})

export const KINDS = {
  archive: {
    label: 'Archive',
    fields: [artifact('Archive (.tar or .tar.gz)', 'With install_update.sh, health_check.sh and rollback.sh.', true)],
  },
  apt: packages('apt package', '.deb'),
  dnf: packages('dnf package', '.rpm'),
  container: {
    label: 'Container',
    hints: { name: 'The name of the container.' },
    fields: [
      { name: 'image', label: 'Image', isRequired: true, hint: 'Such as nginx:1.27.' },
      artifact('Saved image', 'From docker save. Without one the hosts pull the image.'),
      { name: 'arguments', label: 'Options of docker run', parse: words,
        hint: 'Such as -p 80:8080 -e "A=b c". A command may follow after --.' },
    ],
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

// Returns the sections of the form for a kind. `initial` is the server's default.
export const sections = kind => ({
  Release: [
    { name: 'name', label: 'Name', isRequired: true, hint: KINDS[kind].hints?.name ?? 'Such as web.' },
    { name: 'version', label: 'Version', isRequired: true, hint: KINDS[kind].hints?.version ?? 'Such as 2.0.' },
    ...KINDS[kind].fields,
  ],
  Rollout: [
    { name: 'on', label: 'Hosts', isRequired: true, hint: 'Such as all, web-* or role=front,!h3.' },
    { name: 'canary', label: 'Canaries', initial: '1', parse: count, hint: 'So many hosts go first.' },
    { name: 'parallel', label: 'Hosts at once', placeholder: 'a tenth', parse: number, hint: 'Such as 5 or 25%.' },
    { name: 'timeout', label: 'Time limit', initial: '10m', hint: 'For each step on a host.' },
  ],
  Health: [
    { name: 'services', label: 'Services', parse: text => text.split(/[\s,]+/).filter(Boolean), isWide: true,
      hint: 'Units of systemd that are stopped for the installation, and must be active after it.' },
    { name: 'check', label: 'Check', isWide: true,
      hint: 'A further shell command that must succeed, such as curl -f localhost.' },
    { name: 'ready', label: 'Healthy within', initial: '1m', hint: 'After the installation.' },
    { name: 'soak', label: 'Stays healthy for', initial: '10s', hint: 'Before the host counts as updated.' },
    { name: 'every', label: 'Then check every', initial: '1m', hint: 'A later failure is only reported.' },
  ],
})

export const SWITCHES = {
  skip_absent: 'Skip hosts that are not connected',
  force: 'Install over an inconsistent component',
  no_rollback: 'Never roll back: a failure leaves each host as it is',
}

// Splits a line at spaces. Quotes and backslashes work as in a shell, but nothing is expanded.
function words(line) {
  const PIECE = /\s+|'([^']*)'|"((?:\\.|[^"\\])*)"|\\(\S)|\\ (?!\s*-)|([^\s'"\\]+)/y
  const found = []
  for (let isNew = true; PIECE.lastIndex < line.length;) {
    const [piece, single, double, escaped, plain] = PIECE.exec(line) ?? []
    if (!piece) throw new Error('A quote is not closed, or a backslash ends a line: write all on one line.')
    const isSpace = /^\s/.test(piece)
    const text = single ?? double?.replace(/\\(["\\$`])/g, '$1') ?? escaped ?? plain ?? ' '
    if (!isSpace) found.push((isNew ? '' : found.pop()) + text)
    isNew = isSpace
  }
  return found
}

// Returns the body of a request, without its files. An error has the `field` that is wrong.
export function request(form) {
  const body = { kind: form.kind }
  for (const { name, isFile, parse = text => text } of Object.values(sections(form.kind)).flat()) {
    const text = !isFile && form[name]?.trim()
    try {
      if (text) body[name] = parse(text)
    } catch (error) {
      throw Object.assign(error, { field: name })
    }
  }
  for (const name in SWITCHES) body[name] = !!form[name]
  return body
}

// The settings of an update or a preview.
export const Settings = {
  props: { update: Object },
  setup: () => ({
    pairs: update => Object.entries({
      Kind: KINDS[update.kind]?.label ?? update.kind,
      'SHA-256': update.artifact,
      'Installed file': update.previous,
      Image: update.image,
      Options: update.arguments && deed({ exec: { command: update.arguments } }),
      Module: update.module,
      Services: update.services.join(', '),
      Check: update.check,
      'At once': update.parallel,
      Health: `within ${update.ready}, for ${update.soak}, then every ${update.every}`,
      'Time limit': update.timeout,
      Force: update.force && 'installs over an inconsistent component',
    }).filter(([, value]) => value),
  }),
  template: `
    <dl><template v-for="[key, value] in pairs(update)"><dt>{{ key }}</dt><dd>{{ value }}</dd></template></dl>`,
}
