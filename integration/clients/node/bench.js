'use strict';

// The application in app.js, as integration/bench measures it. It connects directly to a master,
// because the benchmark runs Redis without Sentinel.

const Redis = require('ioredis');
const { createApp } = require('./app');
const { parse, addresses, report } = require('./options');

const options = parse(process.argv.slice(2), { port: 3000, server: '127.0.0.1:6379' });
const app = createApp(new Redis(addresses(options.server)[0]));

// Unlike /visit, this page lets express-session save the session, which takes one write, not two.
app.post('/change', (req, res) => {
  req.session.visits += 1;
  res.json({ user: req.session.user, visits: req.session.visits });
});

const server = app.listen(options.port, '127.0.0.1', () => report('listening', { port: options.port }));
server.keepAliveTimeout = 0; // closing an idle connection could race with a request
