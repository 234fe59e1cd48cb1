// The energy of the whole house.
export { Energy } from './consumption.js'
