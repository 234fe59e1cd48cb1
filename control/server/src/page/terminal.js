// Makes plain text of output that was written for a terminal. Strangers write it.

// Removes colours and other escape sequences. Characters that could hide or reorder text become visible.
export const clean = text => text
  .replace(/\x1b(\[[0-9;?]*[ -/]*[@-~]|\][^\x07\x1b]*(\x07|\x1b\\)|[@-Z\\^_])/g, '')
  .replace(/\r+\n?/g, '\n')
  .replace(/[\0-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]/g, '\ufffd')

// Returns the escape sequence or line break at the end of a text whose rest is still to come.
export const unfinished = text => /(\x1b(\[[0-9;?]*[ -/]*)?|\r+)$/.exec(text.slice(-256))?.[0] ?? ''
