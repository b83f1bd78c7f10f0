// Helpers for building elements and formatting values.

export const byId = id => document.getElementById(id);

// el creates an element. Strings become text nodes, never HTML, and falsy children are skipped.
export function el(tag, properties, ...children) {
  const element = Object.assign(document.createElement(tag), properties);
  element.append(...children.filter(Boolean));
  return element;
}

// fill updates the children of parent. It keeps those that are unchanged, so that a refresh does
// not disturb their focus or text selection.
export function fill(parent, ...children) {
  children = children.filter(Boolean).map(c => (typeof c === 'string' ? new Text(c) : c));
  children.forEach((child, i) => {
    const old = parent.childNodes[i];
    if (!old) parent.append(child);
    else if (old.isEqualNode(child)) return;
    else if (old.cloneNode().isEqualNode(child.cloneNode())) fill(old, ...child.childNodes);
    else old.replaceWith(child);
  });
  while (parent.childNodes.length > children.length) parent.lastChild.remove();
}

// seriesColor returns the name of the CSS variable that holds the color of the ith node.
export const seriesColor = i => `--series-${i % 7}`;

export function swatch(i) {
  const element = el('span', { className: 'swatch' });
  element.style.background = `var(${seriesColor(i)})`;
  return element;
}

// scaled formats value with three significant digits, in the largest unit that keeps it above 1.
function scaled(value, step, units) {
  let i = 0;
  for (; value >= step && i < units.length - 1; i++) value /= step;
  return Number(value.toPrecision(3)) + units[i];
}

export const count = n => scaled(n, 1000, ['', 'k', 'M', 'G']);
export const bytes = n => scaled(n, 1024, [' B', ' KiB', ' MiB', ' GiB', ' TiB']);
export const diskBytes = n => scaled(n, 1000, [' B', ' kB', ' MB', ' GB', ' TB']); // as in the advice
export const nanos = n => scaled(n, 1000, [' ns', ' µs', ' ms', ' s']);
export const integer = n => n.toLocaleString('en-US');
export const entries = n => `${integer(n)} ${n === 1 ? 'entry' : 'entries'}`;

// duration formats ms in the largest unit that yields a value of at least 2.
export function duration(ms) {
  for (const [size, unit] of [[86400e3, 'days'], [3600e3, 'h'], [60e3, 'min']]) {
    if (ms >= 2 * size) return `${Math.floor(ms / size)} ${unit}`;
  }
  return ms < 1000 ? `${Math.round(ms)} ms` : `${Math.floor(ms / 1000)} s`;
}

// Times are shown in the browser's time zone.
const two = n => String(n).padStart(2, '0');
export const time = ms => new Date(ms).toTimeString().slice(0, 8);

export function dateTime(ms) {
  const d = new Date(ms);
  return `${d.getFullYear()}-${two(d.getMonth() + 1)}-${two(d.getDate())} ${time(ms)}`;
}
