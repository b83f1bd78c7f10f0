'use strict';

// Logs users in to the application in app.js, repeatedly requests pages with each user's cookie,
// and checks the responses. It prints one JSON line per second and a final one on exit (after
// --seconds, or on SIGTERM or SIGINT):
//
//   node integration/clients/node/job.js --seconds 60
//
// If the master is killed during the run, no user should be logged out, and requests should fail
// for well under two seconds. The output includes:
//   loggedOut  requests whose session was lost
//   wrongUser  responses that belonged to a different user
//   lostVisits acknowledged session changes missing from later responses
//   outages    durations in ms of gaps over 100 ms without a successful request
//   revived    sessions that were usable again after an acknowledged logout
//
// With --logout N, each user logs out and in again after every N requests. --client names a script
// that defines the variable "client", to use instead of a Sentinel client.

const fs = require('node:fs');
const http = require('node:http');
const { dirname } = require('node:path');
const vm = require('node:vm');
const Redis = require('ioredis');
const { createApp, createClient } = require('./app');
const { parse, report, sentinels } = require('./options');

const outageThreshold = 100; // ms without a successful request

class Stats {
  constructor() {
    this.pages = 0;
    this.failed = 0;
    this.loggedOut = 0;
    this.wrongUser = 0;
    this.lostVisits = 0;
    this.slowest = 0;
    this.outages = [];
    this.errors = {};
    this.lastGood = performance.now();
  }

  // Records an outage if the last successful request was too long ago.
  mark() {
    const now = performance.now();
    if (now - this.lastGood > outageThreshold) this.outages.push(Math.round(now - this.lastGood));
    this.lastGood = now;
    return now;
  }

  good(started) {
    const now = this.mark();
    this.slowest = Math.max(this.slowest, Math.round(now - started));
    this.pages += 1;
  }

  bad(text) {
    this.failed += 1;
    this.errors[text] = (this.errors[text] || 0) + 1;
  }

  totals() {
    const { pages, failed, loggedOut, wrongUser, lostVisits, slowest, outages, errors } = this;
    return { pages, failed, loggedOut, wrongUser, lostVisits, slowest, outages, errors };
  }
}

const pause = (ms) => new Promise((resolve) => { setTimeout(resolve, ms); });

class User {
  constructor(name, base, agent, stats) {
    Object.assign(this, { name, base, agent, stats, cookie: '', visits: 0, turn: 0, ended: [] });
  }

  request(method, path) {
    return new Promise((resolve, reject) => {
      const headers = this.cookie ? { cookie: this.cookie } : {};
      const req = http.request(this.base + path, { method, headers, agent: this.agent }, (res) => {
        const chunks = [];
        res.on('data', (chunk) => chunks.push(chunk));
        res.on('error', reject);
        res.on('end', () => {
          const cookies = res.headers['set-cookie'];
          if (cookies && res.statusCode === 200) this.cookie = cookies[0].split(';')[0];
          resolve({ status: res.statusCode, page: JSON.parse(Buffer.concat(chunks)) });
        });
      });
      req.on('error', reject);
      req.end();
    });
  }

  // Retries for a few seconds, because the master can also fail during login.
  async logIn() {
    for (let tries = 0; ; tries += 1) {
      const { status } = await this.request('POST', `/login?user=${this.name}`);
      if (status === 200) return;
      if (tries === 20) throw new Error(`login of ${this.name}: HTTP ${status}`);
      await pause(250);
    }
  }

  async logOutAndIn() {
    const { cookie } = this;
    const { status, page } = await this.request('POST', '/logout');
    if (status === 200) this.ended.push(cookie);
    else if (status === 401) this.stats.loggedOut += 1;
    else this.stats.bad(page.error);
    Object.assign(this, { cookie: '', visits: 0 });
    await this.logIn();
  }

  // Tries the cookies of the sessions that have ended, and returns how many are not rejected.
  async countRevived() {
    let revived = 0;
    for (const cookie of this.ended) {
      this.cookie = cookie;
      if ((await this.request('GET', '/')).status !== 401) revived += 1;
    }
    return revived;
  }

  // Every third request modifies the session.
  async visit() {
    this.turn += 1;
    const changing = this.turn % 3 === 0;
    const started = performance.now();
    const { status, page } = await this.request(changing ? 'POST' : 'GET', changing ? '/visit' : '/');
    if (status === 401) {
      this.stats.loggedOut += 1;
    } else if (status !== 200) {
      this.stats.bad(page.error);
    } else {
      this.stats.good(started);
      this.check(page, changing);
    }
  }

  check(page, changing) {
    if (page.user !== this.name) this.stats.wrongUser += 1;
    if (page.visits < this.visits + (changing ? 1 : 0)) this.stats.lostVisits += 1;
    this.visits = Math.max(this.visits, page.visits);
  }
}

// Reports whether a user is still logged in. It retries because requests can fail during elections.
async function stillLoggedIn(user) {
  for (let tries = 0; tries < 5; tries += 1) {
    if (tries > 0) await pause(500);
    const status = await user.request('GET', '/').then((response) => response.status, () => 0);
    if (status === 200) return true;
    if (status === 401) {
      user.stats.loggedOut += 1;
      return false;
    }
  }
  return false;
}

async function keepVisiting(user, { every, logout }, running) {
  while (running()) {
    await user.visit().catch((err) => user.stats.bad(err.message));
    if (logout > 0 && user.turn % logout === 0) await user.logOutAndIn();
    await pause(every * (0.5 + Math.random()));
  }
}

// Runs a script in its own directory, and returns its client.
function loadClient(file) {
  const script = fs.readFileSync(file, 'utf8');
  process.chdir(dirname(file));
  return vm.compileFunction(`${script}\nreturn client;`, ['Redis', 'fs'])(Redis, fs);
}

const sum = (numbers) => numbers.reduce((a, b) => a + b, 0);

async function main() {
  const options = parse(process.argv.slice(2), { users: 200, every: 300, seconds: 0, logout: 0, client: '', sentinels, name: 'mymaster' });
  const redis = options.client ? loadClient(options.client) : createClient(options);
  const server = createApp(redis).listen(0, '127.0.0.1');
  server.keepAliveTimeout = 0; // closing an idle connection would race with its next request
  await new Promise((resolve) => { server.once('listening', resolve); });
  const base = `http://127.0.0.1:${server.address().port}`;
  const agent = new http.Agent({ keepAlive: true, maxSockets: options.users });

  const stats = new Stats();
  const users = Array.from({ length: options.users }, (_, i) => new User(`user${i}`, base, agent, stats));
  for (const user of users) await user.logIn();

  let running = true;
  let end = () => {};
  const ended = new Promise((resolve) => { end = resolve; });
  for (const signal of ['SIGTERM', 'SIGINT']) process.on(signal, end);
  report('loggedIn', { users: users.length, url: base }); // a test may send SIGTERM as soon as it sees this
  if (options.seconds > 0) setTimeout(end, options.seconds * 1000);
  const ticker = setInterval(() => report('second', stats.totals()), 1000);
  stats.lastGood = performance.now();
  const loops = users.map((user) => keepVisiting(user, options, () => running));
  await ended;

  running = false;
  clearInterval(ticker);
  stats.mark();
  await Promise.all(loops);
  const stillIn = await Promise.all(users.map(stillLoggedIn));
  const logouts = sum(users.map((user) => user.ended.length));
  const revived = sum(await Promise.all(users.map((user) => user.countRevived())));
  report('done', { ...stats.totals(), logouts, revived, users: users.length, stillLoggedIn: stillIn.filter(Boolean).length });
  agent.destroy();
  server.close();
  redis.disconnect();
}

main().catch((err) => {
  report('fatal', { error: err.stack });
  process.exit(1);
});
