// The server words its remedies for the command line. This file puts the page's controls in place of their flags.
import { clean } from './terminal.js'

/** The beginning of the label of each flag's control. */
const LABELS = new Map(Object.entries({
  'accept-loss': 'Accept a loss',
  cluster: 'Cluster',
  force: 'Force',
  'ignore-services': 'Ignore services',
  into: 'Folder',
  'keep-owners': 'Keep the owners',
  'keep-top': 'Keep a top folder',
  'leave-files': 'Leave files behind',
  'no-keep-owners': 'Give all files to the user of the agent',
  'no-pull': 'Use the image that each host has',
  'no-rollback': 'Never roll back',
  on: 'Hosts',
  'outside-links': 'Accept links that lead out',
  package: 'Package',
  param: 'Save a value',
  previous: 'Files of installed versions',
  repack: 'Rebuild installed Debian packages',
  role: 'Hosts',
  secret: 'Add a secret',
  shared: 'Shared paths',
  'skip-absent': 'Skip hosts that are not connected',
  stack: 'Version of the stack',
  unset: 'Unset',
  use: 'Service of',
}))

/** What precedes a flag in a remedy. It tells such flags from those in the output of other programs. */
const LEAD_IN = /(?:\b(?:add|and|needs|Only|or|see|unless|use|with|without)|[.,:]) /.source

/** A whole command in backticks, which stays, or a flag with its placeholder and its name in the API. */
const FLAG = new RegExp(`\`[^\`]*\`|(?<=${LEAD_IN})--([a-z-]+)(?: \\S*[A-Z]{4,})?(?: \\(\`\\w+\`\\))?`, 'g')

/** @param {string} text An error, a warning or a reason from the server. */
export const explain = text => clean(text)
  .replace(/(?<=with )--old-data (keep|set-aside)/g, (_, choice) => `"Old data: ${choice.replace('-', ' ')}"`)
  .replace('add it to [parameters]', 'add that parameter')
  .replace(' in a job that has [parameters], which may be empty', '')
  .replace('use it in `secret_env` or `stdin`', 'pass it only in a variable of the kind "Masked text"')
  .replace('use them in `env`, or as the names of `secrets`', 'pass it in a variable of the kind "Text"')
  .replace(/add --param \S+=VALUE/, 'enter a value for it')
  .replace(/add --replace \(`replace`\)/, 'edit that one')
  .replace('leave out --no-inherit', 'choose "Keep each host\'s services and check"')
  .replace(FLAG, (whole, flag) => LABELS.has(flag) ? `"${LABELS.get(flag)}"` : whole)
