'use strict';

const fs = require('node:fs');

// Parses "--name value" pairs, rejecting names that are not in defaults.
function parse(argv, defaults) {
  const options = { ...defaults };
  for (let i = 0; i < argv.length; i += 2) {
    const name = argv[i].replace(/^--/, '');
    if (!(name in defaults) || argv[i + 1] === undefined) {
      throw new Error(`unknown or incomplete option ${argv[i]}; valid options: ${Object.keys(defaults).map((n) => `--${n}`).join(' ')}`);
    }
    options[name] = typeof defaults[name] === 'number' ? Number(argv[i + 1]) : argv[i + 1];
  }
  return options;
}

// Parses "host:port,host:port" into the address list that client libraries accept.
function addresses(text) {
  return text.split(',').map((address) => {
    const colon = address.lastIndexOf(':');
    return { host: address.slice(0, colon), port: Number(address.slice(colon + 1)) };
  });
}

// Writes one event as a line of JSON.
function report(event, fields = {}) {
  process.stdout.write(`${JSON.stringify({ event, ...fields })}\n`);
}

// Returns ioredis options for the credentials and TLS settings in the environment. The variables
// are the same as for the test drivers.
function security() {
  const { REDIS_USER, REDIS_PASSWORD, SENTINEL_USER, SENTINEL_PASSWORD, TLS_CA, TLS_CERT, TLS_KEY } = process.env;
  const options = {
    username: REDIS_USER || undefined,
    password: REDIS_PASSWORD || undefined,
    sentinelUsername: SENTINEL_USER || undefined,
    sentinelPassword: SENTINEL_PASSWORD || undefined,
  };
  if (!TLS_CA) return options;
  const tls = { ca: fs.readFileSync(TLS_CA) };
  if (TLS_CERT) Object.assign(tls, { cert: fs.readFileSync(TLS_CERT), key: fs.readFileSync(TLS_KEY) });
  // Data connections use TLS only if enableTLSForSentinelMode is set.
  return { ...options, tls, sentinelTLS: tls, enableTLSForSentinelMode: true };
}

module.exports = { parse, addresses, report, security, sentinels: '127.0.0.1:26379,127.0.0.1:26380,127.0.0.1:26381' };
