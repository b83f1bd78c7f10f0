// Polls the node and renders its assessment of the cluster. All judgments are made by the node;
// this file only decides whether they are too old to be trusted.

import { setCluster, setHistory } from './charts.js';
import { byId, dateTime, diskBytes, duration, el, entries, fill, integer, swatch, time } from './format.js';

const pollInterval = 2000; // ms
const pollsPerHistory = 3;
const requestTimeout = 4000; // ms
const maxAge = 10000; // ms; polling is suspended while a device sleeps
const unknown = { state: 'unknown', label: 'Unknown' };

let page = null; // the last status.json
let received = 0; // when it arrived
let failure = ''; // why the data is stale, or ''

const muted = (tag, ...children) => el(tag, { className: 'muted' }, ...children);
const link = (path, text) => el('a', { href: `docs/${path}` }, text);
const pill = ({ state, label }) => el('span', { className: `pill ${state}` }, label);

// current hides a condition that is no longer known to hold.
const current = condition => (failure ? unknown : condition);

// facts builds a definition list from [term, value] pairs, skipping those without a value.
function facts(className, ...pairs) {
  const rows = pairs.filter(([, value]) => value);
  return el('dl', { className }, ...rows.map(([term, value]) => el('div', {}, el('dt', {}, term), el('dd', {}, value))));
}

// withCode sets the quoted commands in a message as code.
const withCode = text => text.split(/"(holdfast [^"]+)"/).map((part, i) => (i % 2 ? el('code', {}, part) : part));

const withRunbook = ({ advice, runbook }) =>
  [...withCode(advice), ' ', link(`runbook#${runbook}`, `Runbook: ${runbook.replaceAll('-', ' ')}`)];

function renderNotice() {
  const c = page?.cluster;
  let notice = [];
  if (failure) {
    const age = page ? `The figures below are from ${time(received)}. ` : '';
    notice = ['This page is out of date.', ` ${failure} ${age}Open the status page of another node.`];
  } else if (c.cluster && !c.quorum) {
    notice = [`${c['reported-by']} cannot reach a majority of the nodes, so this view may be out of date.`,
      ' If the network is partitioned, the others may still be serving clients. Check their status pages.'];
  }
  fill(byId('notice'), notice[0] && el('strong', {}, notice[0]), notice[1]);
  document.body.classList.toggle('stale', Boolean(failure));
}

function renderVerdict() {
  const overall = failure ? { state: 'unknown', label: 'Status unknown' } : page.overall;
  let items;
  if (failure) {
    items = [[page ? `Last known status: ${page.overall.label}.` : 'No status has been received.']];
  } else if (page.problems.length) {
    items = page.problems.map(withRunbook);
  } else {
    items = [withCode(page.cluster.verdict.advice.replace(/^Healthy: /, ''))];
  }
  if (!failure) items.push(...page.warnings.map(w => [el('strong', {}, 'Warning: '), ...withRunbook(w)]));
  byId('verdict').className = `verdict ${overall.state}`;
  fill(byId('overall'), overall.label);
  fill(byId('problems'), ...items.map(parts => el('li', {}, ...parts)));
  document.title = [overall.label, page?.name, 'Holdfast'].filter(Boolean).join(' · ');
}

function roleOf(node) {
  if (!node.responding && !node.starting) return 'Down';
  if (node.role === 'master') return 'Master';
  if (!node.voter) return 'Learner';
  return page.cluster.master ? 'Replica' : 'Voter';
}

function nodeFacts(node) {
  if (!node.responding) {
    return facts('',
      ['Last seen', `${duration(node['last-contact-ms'])} ago`],
      ['Last index', node.applied && integer(node.applied)],
      ['Member type', node.voter ? 'Voter' : 'Learner']);
  }
  const { 'disk-free-bytes': free, 'clock-skew-ms': clock, 'certificate-expiry-s': certificate } = node;
  return facts('',
    ['Log index', integer(node.applied)],
    ['Lag', node.role === 'master' || !page.cluster.master ? '–' : entries(node.behind)],
    ['Disk free', free === null ? '–' : diskBytes(free)],
    ['Clock skew', clock === null ? '–' : (clock < 0 ? '−' : '') + duration(Math.abs(clock))],
    ['Certificate', certificate !== null && (certificate > 0 ? duration(1000 * certificate) : 'expired')]);
}

function nodeCard(node, i) {
  const condition = current(page.nodes[node.id]);
  const role = roleOf(node);
  const details = [node.address, node.version && `version ${node.version}`, node.id === page.cluster['reported-by'] && 'this node'];
  return el('article', { className: `card node ${condition.state}`, id: `node-${node.id}` },
    el('header', {}, swatch(i), el('h3', {}, node.id), el('span', { className: `role ${role.toLowerCase()}` }, role), pill(condition)),
    el('p', { className: 'muted address' }, details.filter(Boolean).join(' · ') || 'address unknown'),
    nodeFacts(node));
}

function renderPanel(id, title, condition, ...body) {
  fill(byId(id), el('header', {}, el('h2', {}, title), condition && pill(current(condition))), ...body);
}

function renderFailovers({ at: now }) {
  const items = page.failovers.map(({ master, at, reason, term }) => el('li', {},
    el('span', {}, el('strong', {}, master), ' became master'),
    el('time', { className: 'muted', title: dateTime(at) }, now ? `${duration(Math.max(1000, now - at))} ago` : dateTime(at)),
    muted('p', `Term ${term}`, reason && `: ${reason}`)));
  renderPanel('failovers', 'Recent failovers', null,
    items.length ? el('ol', { className: 'failovers' }, ...items) : muted('p', 'None since the nodes started.'));
}

const onlyMasterKnows = () => muted('p', 'No current report from the master is available.');

function renderBackup(master) {
  const { backup, 'restorable-ms': local = null } = master ?? {};
  const until = backup?.['restorable-until'];
  renderPanel('backup', 'Backups', page.backup,
    page.backup.state === 'unknown' && onlyMasterKnows(),
    page.backup.state === 'off' && muted('p', 'Set ', el('code', {}, 'backup-to'), ' to back up continuously to a directory or an S3 bucket.'),
    backup && facts('facts',
      ['Restorable up to', until ? dateTime(until) : 'no backup yet'],
      ['Backup age', until && duration(backup['age-ms'])],
      ['Gap', backup.gap && `${dateTime(backup.gap.from)} to ${dateTime(backup.gap.to)}`],
      ['Local recovery window', local !== null && duration(local)]),
    link('guides/backup', 'Backup guide'));
}

function renderPeer({ primacy, nodes }) {
  const peer = primacy?.peer.kind ? primacy.peer : null;
  const redis = peer?.kind === 'redis';
  const lag = primacy?.['behind-ms'] ?? null;
  const standbys = nodes.flatMap(node => node.standbys ?? []);
  renderPanel('peer', peer ? (redis ? 'Import from Redis' : 'Standby pair') : 'Standby and import', page.peer,
    page.peer.state === 'unknown' && onlyMasterKnows(),
    page.peer.state === 'off' && muted('p', 'This cluster is not paired with a standby and is not importing from Redis.'),
    facts('facts',
      [redis ? 'Redis server' : 'Other cluster', peer?.address],
      ['Phase', peer && primacy.phase],
      ['Replication lag', lag !== null && duration(lag)],
      ...standbys.map(s => [`Standby at ${s.host}`, `${diskBytes(s['behind-bytes'])} behind`])),
    redis ? link('guides/migrate', 'Migration guide') : link('guides/disaster-recovery', 'Disaster recovery guide'));
}

function policyCard(policy) {
  return el('article', { className: 'card' },
    el('header', {}, el('h2', {}, `Session policy ${policy.name}`), pill(current(page.policies[policy.name]))),
    facts('facts',
      ['Matching keys', integer(policy.keys)],
      ['Sessions', integer(policy.sessions)],
      ['Owners', integer(policy.owners)],
      ['Unreadable keys', integer(policy.unreadable)],
      ['Tombstones', integer(policy.tombstones)],
      ['Writes blocked', integer(policy.blocked)],
      ['Tombstones dropped early', integer(policy.dropped)]));
}

function shardCard(shard) {
  const own = shard.id === page.cluster.sharding.shard;
  return el('article', { className: 'card' },
    el('header', {}, el('h2', {}, `Shard ${shard.id}`), own && muted('span', 'this cluster'), pill(current(shard.condition))),
    facts('facts',
      ['Slots', integer(shard.slots)],
      ['Master', shard.master],
      ['Nodes up', shard.nodes && `${shard['nodes-up']} of ${shard.nodes}`]));
}

function render() {
  renderNotice();
  renderVerdict();
  if (!page) return;
  const c = page.cluster;
  fill(byId('name'), page.name);
  fill(byId('freshness'), `${failure ? 'Last updated' : 'Live · updated'} ${time(received)}`);
  fill(byId('nodes'), ...c.nodes.map(nodeCard));
  fill(byId('shards'), ...(c.sharding?.shards ?? []).map(shardCard));
  renderFailovers(c);
  renderBackup(c.nodes.find(node => node.id === c.master));
  renderPeer(c);
  fill(byId('policies'), ...(c['session-policies'] ?? []).map(policyCard));
  const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
  fill(byId('footer'), [`Reported by ${c['reported-by']}`, c.cluster && `Cluster ID ${c.cluster}`, `Time zone ${zone}`].filter(Boolean).join(' · '));
  setCluster(c);
}

async function get(name) {
  // fetch rejects URLs with credentials. The browser still sends those that opened the page.
  const url = Object.assign(new URL(name, location.href), { username: '', password: '' });
  const response = await fetch(url, { signal: AbortSignal.timeout(requestTimeout) }).catch(() => null);
  if (!response) throw new Error(`${page?.cluster['reported-by'] ?? 'The node'} is not responding.`);
  if (!response.ok) throw new Error(`The last request failed with HTTP status ${response.status}.`);
  return response.json().catch(() => {
    throw new Error('The last response was incomplete or invalid.');
  });
}

async function poll(turn) {
  let history = null;
  try {
    const withHistory = failure || turn % pollsPerHistory === 0;
    [page, history] = await Promise.all([get('status.json'), withHistory && get('history.json')]);
    [received, failure] = [Date.now(), ''];
  } catch (error) {
    failure = error.message;
  }
  setTimeout(poll, pollInterval, turn + 1);
  render();
  if (history) setHistory(history);
}

document.addEventListener('visibilitychange', () => {
  if (page && !failure && Date.now() - received > maxAge) {
    failure = 'The browser paused updates.';
    render();
  }
});

poll(0);
