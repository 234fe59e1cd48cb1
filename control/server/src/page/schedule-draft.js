// Converts between a schedule's JSON and its *draft*, which is what the form holds. It does no IO.
//
// A job may have much that the form does not show. So each stage and parameter keeps its saved JSON, and only the
// edited fields are written over it. A value that the server does not show is *withheld*: the JSON has a marker in
// its place, which keeps the saved value when it is sent back, also in a stage that has moved.
import { isSame } from './json.js'
import { joinWords, splitWords } from './words.js'

/**
 * @typedef {Record<string, any>} Json
 * @typedef {{ key: symbol, name: string, source: string, value: string, isWithheld: boolean }} VariableDraft
 *   `source` is the key of `exec` that holds the variable. `key` tells rows apart while they are added and moved.
 * @typedef {ReturnType<typeof stageDraft>} StageDraft
 * @typedef {ReturnType<typeof parameterDraft>} ParameterDraft
 * @typedef {ReturnType<typeof scheduleDraft>} ScheduleDraft
 */

const VARIABLE_SOURCES = ['env', 'secret_env', 'secrets']
const CODE_KEYS = ['command', 'shell', 'script', 'script_name', 'args']

const isWithheld = value => value?.withheld === true
const copyOf = json => JSON.parse(JSON.stringify(json))

/**
 * Sets a key, or removes it if the value is empty, so that the server's default applies.
 * @type {(json: Json, key: string, value: unknown) => void}
 */
function setOrRemove(json, key, value) {
  if (value === '' || value === false || isSame(value, []) || isSame(value, {})) delete json[key]
  else json[key] = value
}

/**
 * Throws an error if two rows have the same name, since one would silently replace the other.
 * @type {(rows: { name: string }[], noun: string) => void}
 */
function requireUniqueNames(rows, noun) {
  const repeated = rows.find((row, index) => rows.findIndex(other => other.name === row.name) !== index)
  if (repeated) throw new Error(`there are two ${noun} named ${repeated.name}: rename or remove one`)
}

/** @returns {VariableDraft} */
export function variableDraft(source = 'env', name = '', value = '') {
  return { key: Symbol(), name, source, value: isWithheld(value) ? '' : value, isWithheld: isWithheld(value) }
}

/**
 * Returns how an action `exec` gives its code: the `kind`, the `code` as text, and the `args` of a script.
 * @param {Json} exec
 */
function codeOf({ command = [], shell, script, args }) {
  if (typeof script === 'string') return { kind: 'script', code: script, args: joinWords(args ?? []) }
  if (typeof shell === 'string') return { kind: 'shell', code: shell, args: '' }

  const isShellLine = command.length === 3 && command[0] === 'sh' && command[1] === '-c'
  if (isShellLine) return { kind: 'shell', code: command[2], args: '' }
  return { kind: 'command', code: joinWords(command), args: '' }
}

/** @param {Json} saved */
export function stageDraft(saved = { exec: {} }) {
  const exec = saved.exec ?? {}
  return {
    key: Symbol(),
    saved,
    name: saved.name ?? '',
    on: [saved.on ?? []].flat().join(','),
    parallel: String(saved.parallel || ''),
    tolerate: String(saved.tolerate || ''),
    timeout: saved.timeout ?? '',
    ...codeOf(exec),
    user: exec.user ?? '',
    cwd: exec.cwd ?? '',
    variables: VARIABLE_SOURCES.flatMap(source =>
      Object.entries(exec[source] ?? {}).map(([name, value]) => variableDraft(source, name, value))),
  }
}

/**
 * Returns the keys of a stage that the form keeps without showing them.
 * @param {StageDraft} stage
 * @returns {string[]}
 */
export function keptKeys({ saved }) {
  const shown = ['name', 'on', 'parallel', 'tolerate', 'timeout', 'exec', 'file', 'reboot', 'get', 'user', 'cwd']
  return Object.entries({ ...saved, ...saved.exec })
    .filter(([key, value]) => value !== null && ![...shown, ...CODE_KEYS, ...VARIABLE_SOURCES].includes(key))
    .map(([key]) => key.replace('_base64', ''))
}

/** @type {(exec: Json, stage: StageDraft) => void} */
function writeCode(exec, { kind, code, args }) {
  const scriptName = exec.script_name
  for (const key of CODE_KEYS) delete exec[key]

  exec[kind] = kind === 'command' ? splitWords(code, 'choose "Shell line", or put it in quotes') : code
  if (kind === 'script') {
    setOrRemove(exec, 'args', splitWords(args))
    setOrRemove(exec, 'script_name', scriptName ?? '')
  }
}

/** @type {(exec: Json, variables: VariableDraft[]) => void} */
function writeVariables(exec, variables) {
  requireUniqueNames(variables, 'variables')
  for (const source of VARIABLE_SOURCES) {
    const pairs = variables
      .filter(variable => variable.source === source)
      .map(({ name, value, isWithheld }) => [name, isWithheld && !value ? exec[source][name] : value])
    const values = Object.fromEntries(pairs)
    if (!isSame(values, exec[source] ?? {})) setOrRemove(exec, source, values)
  }
}

/** @param {StageDraft} stage */
function stageJson(stage) {
  const json = copyOf(stage.saved)
  const before = stageDraft(stage.saved)
  const edited = (...fields) => fields.filter(field => stage[field] !== before[field])

  for (const field of edited('name', 'on', 'timeout')) setOrRemove(json, field, stage[field])
  for (const field of edited('parallel', 'tolerate')) {
    setOrRemove(json, field, /^\d+$/.test(stage[field]) ? Number(stage[field]) : stage[field])
  }

  if (json.exec) {
    if (edited('kind', 'code', 'args').length) writeCode(json.exec, stage)
    for (const field of edited('user', 'cwd')) setOrRemove(json.exec, field, stage[field])
    writeVariables(json.exec, stage.variables)
  }

  return json
}

/**
 * Returns a parameter's declaration as a table. It may have been written as only a default.
 * @type {(declaration: any) => Json}
 */
const asTable = declaration =>
  declaration instanceof Object && !isWithheld(declaration) ? declaration : { default: declaration }

/**
 * @param {string} name
 * @param {any} saved The declaration.
 * @param {any} savedValue The value that the schedule has saved for the parameter, if any.
 */
export function parameterDraft(name = '', saved = {}, savedValue = undefined) {
  const table = asTable(saved)
  return {
    key: Symbol(),
    saved,
    name,
    description: table.description ?? '',
    default: isWithheld(table.default) ? '' : String(table.default ?? ''),
    isRequired: (table.default ?? null) === null,
    isDefaultWithheld: isWithheld(table.default),
    choices: (table.choices ?? []).join('\n'),
    pattern: table.pattern ?? '',
    secret: table.secret === true,
    savedName: name,
    hasValue: savedValue !== undefined,
    isValueWithheld: isWithheld(savedValue),
    value: isWithheld(savedValue) ? '' : savedValue ?? '',
  }
}

/** @param {ParameterDraft} parameter */
function parameterJson(parameter) {
  const before = parameterDraft(parameter.name, parameter.saved)
  const edited = (...fields) => fields.filter(field => parameter[field] !== before[field])
  const isNew = !parameter.savedName
  const isEdited = edited('description', 'default', 'isRequired', 'choices', 'pattern', 'secret').length > 0
  if (!isNew && !isEdited) return parameter.saved

  const json = copyOf(asTable(parameter.saved))
  for (const field of edited('description', 'pattern')) setOrRemove(json, field, parameter[field])
  // Without this key, the server would hide the values that reach a variable. The form has asked, so it says which.
  if (isNew || edited('secret').length) json.secret = parameter.secret
  if (edited('choices').length) {
    setOrRemove(json, 'choices', parameter.choices.split('\n').map(choice => choice.trim()).filter(Boolean))
  }

  // An empty default differs from none: it makes the parameter optional.
  if (parameter.isRequired) delete json.default
  else if (edited('default', 'isRequired').length) json.default = parameter.default
  return json
}

/**
 * Returns the names of a job's parameters in its author's order. Those that the order lacks follow alphabetically.
 * @type {(job: Json) => string[]}
 */
function parameterNames({ parameters = {}, parameter_order: order = [] }) {
  const names = Object.keys(parameters).sort()
  return [...new Set([...order.filter(name => names.includes(name)), ...names])]
}

/** @param {Json} saved The export of a schedule. */
export function scheduleDraft(saved) {
  // A job with parameters may be saved in its short form, which has a command in place of stages.
  const hasStages = Boolean(saved.job && !saved.job.command)
  const job = hasStages ? saved.job : {}
  const values = new Map(Object.entries(saved.values ?? {}))
  return {
    name: saved.name ?? '',
    timed: Boolean(saved.cron),
    cron: saved.cron ?? '',
    zone: saved.zone ?? Intl.DateTimeFormat().resolvedOptions().timeZone,
    catchUp: saved.catch_up ?? '',
    hasStages,
    /** The hosts of work that has no stages. */
    on: [(saved.patch ?? saved.sync ?? saved.job).on ?? []].flat().join(','),
    description: job.description ?? '',
    keepGoing: job.keep_going === true,
    parameters: parameterNames(job).map(name => parameterDraft(name, job.parameters[name], values.get(name))),
    /** @type {StageDraft[]} */
    stages: job.stage?.map(stage => stageDraft(stage)) ?? (hasStages ? [stageDraft()] : []),
  }
}

/** @type {(draft: ScheduleDraft, saved: Json) => Json} */
function jobJson({ description, keepGoing, parameters, stages }, saved) {
  const job = copyOf(saved.job)
  if (description !== (job.description ?? '')) setOrRemove(job, 'description', description)
  if (keepGoing !== (job.keep_going === true)) setOrRemove(job, 'keep_going', keepGoing)

  // Without the table `parameters`, `{{{{` would no longer stand for `{{`. So the table stays, even if it is empty.
  requireUniqueNames(parameters, 'parameters')
  if (parameters.length || job.parameters) {
    job.parameters = Object.fromEntries(parameters.map(parameter => [parameter.name, parameterJson(parameter)]))
  }
  const names = parameters.map(({ name }) => name)
  if (!isSame(names, parameterNames(job))) job.parameter_order = names

  job.stage = stages.map((stage, index) => {
    try {
      return stageJson(stage)
    } catch (error) {
      throw new Error(`Stage ${index + 1}: ${error.message}`)
    }
  })

  // A job without parameters needs the table too, if it has literal braces.
  if (!isSame(job, saved.job) && /\{{4}\s*[\w-]+\s*\}\}/.test(JSON.stringify(job))) job.parameters ??= {}
  return job
}

/**
 * Returns the saved values of parameters that have changed, with null for those that are removed. The server itself
 * drops the value of a parameter that is gone.
 * @type {(draft: ScheduleDraft, saved: Json) => Json}
 */
function changedValues({ parameters }, saved) {
  const before = new Map(Object.entries(saved.values ?? {}))
  const changes = new Map(parameters.filter(({ name }) => before.has(name)).map(({ name }) => [name, null]))

  for (const { name, savedName, value, hasValue, isValueWithheld } of parameters) {
    if (!hasValue) continue
    const isKept = isValueWithheld ? !value : value === before.get(name)
    if (isKept && isValueWithheld && name !== savedName) {
      throw new Error(`The saved value of ${savedName} cannot move to ${name}: enter it again.`)
    }

    if (isKept) changes.delete(name)
    else changes.set(name, value)
  }
  return Object.fromEntries(changes)
}

/**
 * Returns the part of a request that changes the work. It is empty if the work stays, and with it the owner. Throws an
 * error for a draft that cannot be written.
 * @type {(draft: ScheduleDraft, saved: Json) => Json}
 */
export function changedWork(draft, saved) {
  if (!draft.hasStages) return draft.on === scheduleDraft(saved).on ? {} : { on: draft.on }

  const job = jobJson(draft, saved)
  const body = isSame(job, saved.job) ? {} : { job }
  setOrRemove(body, 'values', changedValues(draft, saved))
  return body
}

/**
 * Returns the times for a request. They belong together, so all are sent if one has changed.
 * @type {(draft: ScheduleDraft, saved: Json) => Json}
 */
export function changedTimes(draft, saved) {
  const timesOf = ({ timed, cron, zone, catchUp }) =>
    timed ? { cron, zone, catch_up: catchUp || null } : { cron: null, catch_up: null }
  return isSame(timesOf(draft), timesOf(scheduleDraft(saved))) ? {} : timesOf(draft)
}
