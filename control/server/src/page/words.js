// Converts between the words of a command and one line of text, which has the quotes of a shell and nothing else of it.

/** A parameter's placeholder needs no quotes, although it has braces and may have spaces. */
const PLACEHOLDER = /\{\{\s*[\w-]+\s*\}\}/.source

const PLAIN_WORD = new RegExp(`^(?:[\\w@%+=:,./-]|${PLACEHOLDER})+$`)

/** One piece of a line: spaces, a quoted text, an escaped character, a placeholder, or any other character. */
const PIECE = new RegExp(`(\\s+)|'([^']*)'|"((?:[^"\\\\]|\\\\.)*)"|\\\\(.)|${PLACEHOLDER}|.`, 'gs')

/** What people write when they expect a shell. The program would get it as plain text. */
const SHELL_SYNTAX = /^[|&;<>$`*]$/

/**
 * @param {string[]} words
 * @returns {string}
 */
export const joinWords = words =>
  words.map(word => PLAIN_WORD.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`).join(' ')

/**
 * Throws an error for an open quote, and for the syntax of a shell outside quotes.
 * @param {string} line
 * @param {string} remedy What to do about the syntax of a shell.
 * @returns {string[]}
 */
export function splitWords(line, remedy = 'put it in quotes') {
  const words = []
  let isInWord = false

  for (const match of line.matchAll(PIECE)) {
    const [piece, spaces, singleQuoted, doubleQuoted, escaped] = match
    if (piece === "'" || piece === '"') throw new Error(`the quote ${piece} is not closed`)
    // A pasted command of several lines has lost its line breaks, and kept the backslashes before them.
    if (piece === '\\' || escaped === ' ' && /^\s*-/.test(line.slice(match.index + 2))) {
      throw new Error('a line ends with \\: remove that, or put it in quotes')
    }
    if (SHELL_SYNTAX.test(piece)) throw new Error(`no shell reads the ${piece} here: ${remedy} to pass it as text`)

    if (!spaces) {
      const text = singleQuoted ?? doubleQuoted?.replace(/\\(["\\$`])/g, '$1') ?? escaped ?? piece
      words.push(isInWord ? words.pop() + text : text)
    }
    isInWord = !spaces
  }
  return words
}
