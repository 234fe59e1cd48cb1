// Line icons for devices and buttons. Each is one path on a grid of 24 by 24, in the colour of the text around it.
import { isVirtual, meaningOf } from './traits.js'

/** @typedef {import('./traits.js').Point} Point */

/** @param {number} x @param {number} y @param {number} radius */
const circle = (x, y, radius) =>
  `M${x - radius} ${y}a${radius} ${radius} 0 1 0 ${2 * radius} 0a${radius} ${radius} 0 1 0 ${-2 * radius} 0`

const PATHS = new Map(Object.entries({
  air: 'M3 9h11a2.5 2.5 0 1 0-2.5-3M3 13h15a2.7 2.7 0 1 1-2.6 3.4M3 17h7',
  battery: 'M3 8h15v8H3zM21 11v2M7 11v2M11 11v2',
  bell: 'M4 18h16l-2-3v-5a6 6 0 0 0-12 0v5zM10 21h4',
  blind: `M3 4h18M5 8h14M5 12h14M5 4v8M19 4v8M12 12v5${circle(12, 19, 1.5)}`,
  bolt: 'M14 3L6 13.5h5.5L10 21l8-10.5h-5.5z',
  bulb: 'M9 17v-2.3a6 6 0 1 1 6 0V17zM10 20.5h4',
  button: `${circle(12, 12, 9)}${circle(12, 12, 4)}`,
  chip: 'M7 7h10v10H7zM10 3v4M14 3v4M10 17v4M14 17v4M3 10h4M3 14h4M17 10h4M17 14h4',
  door: 'M3 21h18M6 21V3h12v18M14.5 11.5v2',
  down: 'M6 9l6 6 6-6',
  drop: 'M12 3l5.2 7.8a6.3 6.3 0 1 1-10.4 0z',
  fan: 'M12 12C6 8 9 3 12 3s4 4 0 9c6.5-3.2 9.3 1.9 7.8 4.5s-5.5 1.5-7.8-4.5' +
    'c-.5 7.2-6.3 7.1-7.8 4.5s1.5-5.5 7.8-4.5',
  flame: 'M11 3c1 5 7 6 7 12a6 6 0 0 1-12 0c0-2 1-3.5 2-4.5l2 2c1.5-3 0-6 1-9.5z',
  formula: 'M18 7V4H6l7 8-7 8h12v-3',
  gauge: 'M5 19a9 9 0 1 1 14 0zM12 14l4-5',
  leak: 'M12 3l3.3 5a4 4 0 1 1-6.6 0zM3 19q2.25-2.5 4.5 0t4.5 0 4.5 0 4.5 0',
  list: `M10 6h10M10 12h10M10 18h10M4 6h1M4 18h1${circle(4.5, 12, 1.5)}`,
  lock: 'M5 11h14v10H5zM8 11V7a4 4 0 0 1 8 0v4M12 15v2',
  minus: 'M6 12h12',
  person: `${circle(12, 7, 3.5)}M5 21v-1a7 6 0 0 1 14 0v1`,
  play: 'M8 5l11 7-11 7z',
  plug: 'M9 3v5M15 3v5M6 8h12v3a6 6 0 0 1-12 0zM12 17v4',
  plus: 'M6 12h12M12 6v12',
  radiator: 'M4 10h16v10H4zM8 10v10M12 10v10M16 10v10M8 7q-1.5-2 0-4M12.5 7q-1.5-2 0-4M17 7q-1.5-2 0-4',
  slider: `M3 8h10M19 8h2M3 16h2M11 16h10${circle(16, 8, 2.5)}${circle(8, 16, 2.5)}`,
  star: 'M12 3l2.7 6 6.5.7-4.9 4.4 1.4 6.4-5.7-3.3-5.7 3.3 1.4-6.4-4.9-4.4 6.5-.7z',
  stop: 'M7 7h10v10H7z',
  sun: `${circle(12, 12, 4)}M12 2v3M12 19v3M2 12h3M19 12h3M5 5l2 2M17 17l2 2M5 19l2-2M17 7l2-2`,
  thermometer: 'M10 13.5V5a2 2 0 0 1 4 0v8.5a4 4 0 1 1-4 0zM12 11v6M17 6h2M17 9.5h2',
  toggle: `M8 6h8a6 6 0 0 1 0 12H8A6 6 0 0 1 8 6z${circle(16, 12, 2.5)}`,
  up: 'M6 15l6-6 6 6',
  valve: 'M3 11v8l18-8v8zM12 15V6M8 6h8',
  warning: 'M12 4l9.5 16h-19zM12 10v4.5M12 17v.2',
  window: 'M4 4h16v16H4zM12 4v16M4 11h16',
}))

const ICON_OF_COMPONENT = new Map(Object.entries({
  light: 'bulb', climate: 'radiator', water_heater: 'flame', humidifier: 'drop', lock: 'lock', cover: 'blind',
  valve: 'valve', fan: 'fan', siren: 'bell', scene: 'play', button: 'button',
}))

const ICON_OF_CLASS = new Map(Object.entries({
  temperature: 'thermometer', heat: 'thermometer', cold: 'thermometer', humidity: 'drop', water: 'drop',
  moisture: 'leak', smoke: 'flame', gas: 'flame', carbon_monoxide: 'warning', safety: 'warning', problem: 'warning',
  motion: 'person', occupancy: 'person', presence: 'person', door: 'door', garage_door: 'door', opening: 'door',
  window: 'window', lock: 'lock', power: 'bolt', energy: 'bolt', current: 'bolt', voltage: 'bolt', outlet: 'plug',
  illuminance: 'sun', light: 'sun', carbon_dioxide: 'air', pm25: 'air', aqi: 'air', wind_speed: 'air',
  battery: 'battery',
}))

/**
 * Chooses the icon for a device by the first of the points on its card.
 * @param {Point[]} points
 */
export function iconOf([point, ...others]) {
  if (!point) return 'chip'
  if (point.type === 'event') return 'button'

  const known = ICON_OF_COMPONENT.get(point.component) ?? ICON_OF_CLASS.get(meaningOf(point))
  if (known) return known

  if (!point.writable) return isVirtual(point.device) ? 'formula' : 'gauge'
  if (point.type === 'number') return 'slider'
  if (point.type !== 'bool') return 'list'
  return others.some(other => other.class === 'power') ? 'plug' : 'toggle'
}

// An icon is decoration. The text or the label beside it says what it means.
export const Icon = {
  props: { name: String },
  setup: () => ({ PATHS }),
  template: `<svg class="icon" viewBox="0 0 24 24" aria-hidden="true"><path :d="PATHS.get(name)" /></svg>`,
}
