// The charts. Each has one line per node, drawn from the samples that the node took itself.

import { byId, bytes, count, el, fill, integer, nanos, seriesColor, swatch, time } from './format.js';

const height = 140;
const wholeSteps = [1, 10, 100, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10].flatMap(n => [n, 2 * n, 5 * n]);
const binarySteps = Array.from({ length: 44 }, (_, i) => 2 ** i);

// field and limit name the fields of a sample, and floor is the smallest range of the y axis.
const charts = [
  { title: 'Operations', unit: 'commands per second', field: 'ops', format: count, floor: 10 },
  { title: 'p99 latency', unit: 'per command, on the server', field: 'p99', format: nanos, floor: 1e4 },
  { title: 'Replication lag', unit: 'log entries', field: 'lag', format: count, exact: integer, floor: 10 },
  { title: 'Keys', unit: 'all databases', field: 'keys', format: count, exact: integer, floor: 10 },
  { title: 'Dataset size', field: 'data', limit: 'maxmemory', format: bytes, steps: binarySteps, floor: 1024 },
  { title: 'Process memory', field: 'memory', limit: 'memory-limit', format: bytes, steps: binarySteps, floor: 1024 },
];

const samples = new Map(); // by node ID, then by time; kept while a node is unreachable
let latest = null; // the last history.json
let ids = []; // the members, in the order of their cards
let failovers = []; // Unix seconds
let range = 300; // seconds

const color = name => getComputedStyle(document.documentElement).getPropertyValue(name);

// axisRange returns a range from zero to a round number, in at most four steps.
function axisRange(chart, max) {
  const top = Math.max(max ?? 0, chart.floor);
  const step = (chart.steps ?? wholeSteps).find(s => 4 * s >= top) ?? top;
  return [0, Math.ceil(top / step) * step];
}

// markFailovers draws a vertical line at each change of master.
function markFailovers({ ctx, bbox, scales, valToPos }) {
  ctx.save();
  ctx.strokeStyle = color('--muted');
  ctx.lineWidth = devicePixelRatio;
  ctx.setLineDash([2 * devicePixelRatio, 3 * devicePixelRatio]);
  ctx.beginPath();
  for (const at of failovers.filter(t => t >= scales.x.min && t <= scales.x.max)) {
    const x = Math.round(valToPos(at, 'x', true)) + 0.5;
    ctx.moveTo(x, bbox.top);
    ctx.lineTo(x, bbox.top + bbox.height);
  }
  ctx.stroke();
  ctx.restore();
}

function createPlot(chart, data) {
  const axis = { stroke: color('--muted'), font: '11px system-ui, sans-serif', ticks: { show: false } };
  const lines = ids.map((_, i) => {
    const stroke = color(seriesColor(i));
    // A sample without neighbors has no line, so draw it as a dot.
    const isolated = (plot, s) => plot.data[s].flatMap((v, j, all) =>
      (v !== null && (all[j - 1] ?? null) === null && (all[j + 1] ?? null) === null ? [j] : []));
    return { stroke, fill: stroke + '10', width: 1.75, points: { show: false, filter: isolated, size: 5, fill: stroke } };
  });
  const limit = { stroke: color('--critical'), width: 1.25, dash: [6, 4], points: { show: false } };
  return new uPlot({
    width: chart.box.clientWidth,
    height,
    padding: [10, 17, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false }, sync: { key: 'charts' } },
    scales: { y: { range: (_, min, max) => axisRange(chart, max) } },
    series: [{}, ...lines, limit],
    axes: [
      {
        ...axis, size: 24, space: 46, grid: { show: false }, incrs: [60, 120, 300, 600, 900, 1800],
        values: (_, ticks) => ticks.map(t => time(1000 * t).slice(0, 5)),
      },
      {
        ...axis, size: (_, labels) => 12 + 6.5 * Math.max(3, ...(labels ?? []).map(l => l.length)), space: 20,
        grid: { stroke: color('--grid'), width: 1 }, incrs: chart.steps ?? wholeSteps,
        values: (_, ticks) => ticks.map(v => (v ? chart.format(v) : '0')),
      },
    ],
    hooks: { draw: [markFailovers], setCursor: [plot => showLegend(chart, plot.cursor.idx)] },
  }, data, chart.box);
}

// showLegend lists the values under the cursor or, if index is null, the current ones.
function showLegend(chart, index) {
  const [times, ...columns] = chart.data;
  const hovering = Number.isInteger(index);
  // The last slot may not have been sampled yet.
  const current = (id, column) => (!latest.nodes[id] ? null : column.at(samples.get(id).has(times.at(-1)) ? -1 : -2));
  const items = ids.map((id, i) => {
    const value = hovering ? columns[i][index] : current(id, columns[i]);
    const text = value === null ? '–' : (chart.exact ?? chart.format)(value);
    return el('li', {}, swatch(i), el('span', { className: 'muted' }, id), el('b', {}, text));
  });
  fill(chart.legend, ...items);
  fill(chart.note, hovering ? `at ${time(1000 * times[index])}` : chart.unit ?? limitText(chart, columns.at(-1)));
}

function limitText(chart, limits) {
  const limit = limits.at(-1) ?? limits.at(-2);
  return limit ? `${chart.limit} ${bytes(limit)} (dashed)` : `no ${chart.limit} set`;
}

// columnsOf returns uPlot's data: the times, one column per node, and the nodes' lowest limit.
function columnsOf(chart, times) {
  const read = (id, at, field) => samples.get(id)?.get(at)?.[field] ?? null;
  const lowestLimit = at => {
    const limits = ids.map(id => read(id, at, chart.limit)).filter(Boolean);
    return limits.length ? Math.min(...limits) : null;
  };
  return [times, ...ids.map(id => times.map(at => read(id, at, chart.field))), times.map(lowestLimit)];
}

function draw() {
  if (!latest) return;
  const { now, interval, nodes } = latest;
  // A node's first sample may be rounded up to the next slot.
  const end = Math.max(now - (now % interval), ...ids.map(id => nodes[id]?.at(-1)?.at ?? 0).filter(at => at <= now + interval));
  const times = Array.from({ length: range / interval + 1 }, (_, i) => end - range + i * interval);
  for (const chart of charts) {
    chart.data = columnsOf(chart, times);
    if (chart.plot) chart.plot.setData(chart.data);
    else chart.plot = createPlot(chart, chart.data);
    showLegend(chart, chart.plot.cursor.idx);
  }
  const missing = ids.filter(id => !nodes[id]);
  fill(byId('scope'), 'One line per node. Dotted lines mark failovers.', missing.length && ` No current data from ${missing.join(', ')}.`);
}

function rebuild() {
  for (const chart of charts) {
    chart.plot?.destroy();
    chart.plot = null;
  }
  draw();
}

// setCluster sets the members and the failovers to show.
export function setCluster(cluster) {
  failovers = cluster.masters.map(change => change.at / 1000);
  const members = cluster.nodes.map(node => node.id);
  if (members.join() !== ids.join()) {
    ids = members;
    rebuild();
  }
}

// setHistory adds the samples of a history.json response and discards those older than an hour.
export function setHistory(history) {
  latest = history;
  for (const [id, points] of Object.entries(history.nodes)) {
    const all = [...(samples.get(id) ?? []), ...points.map(point => [point.at, point])];
    samples.set(id, new Map(all.filter(([at]) => at > history.now - 3600)));
  }
  draw();
}

for (const chart of charts) {
  chart.note = el('span', { className: 'muted' }, chart.unit);
  chart.box = el('div', { className: 'plot', role: 'img', ariaLabel: `Chart: ${chart.title}` });
  chart.legend = el('ul', { className: 'legend' });
  const header = el('header', {}, el('h3', {}, chart.title), chart.note);
  byId('charts').append(el('div', { className: 'card chart', id: `chart-${chart.field}` }, header, chart.box, chart.legend));
}

new ResizeObserver(() => {
  for (const { plot, box } of charts) {
    if (plot && plot.width !== box.clientWidth) plot.setSize({ width: box.clientWidth, height });
  }
}).observe(byId('charts'));

addEventListener('themechange', rebuild);

for (const button of byId('ranges').children) {
  button.addEventListener('click', () => {
    range = Number(button.dataset.seconds);
    for (const other of byId('ranges').children) other.ariaPressed = other === button;
    draw();
  });
}
