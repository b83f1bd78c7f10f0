'use strict';

// An ordinary Express application with Passport and connect-redis, which is unaware of session
// policies. The pages and environment variables are documented in ../application_test.go.

const { RedisStore } = require('connect-redis');
const express = require('express');
const session = require('express-session');
const Redis = require('ioredis');
const passport = require('passport');
const LocalStrategy = require('passport-local');

const {
  SENTINELS = '127.0.0.1:26379,127.0.0.1:26380,127.0.0.1:26381', DB = 0, LIFETIME = 1800, PORT,
} = process.env;

const redis = new Redis({
  name: 'mymaster',
  sentinels: SENTINELS.split(',').map((address) => {
    const [host, port] = address.split(':');
    return { host, port: Number(port) };
  }),
  db: Number(DB),
});

// Every numeric user ID exists and has the same password.
passport.use(new LocalStrategy({ usernameField: 'user' }, (user, password, done) => {
  done(null, password === 'secret' && { id: Number(user) });
}));
passport.serializeUser((user, done) => done(null, user.id));
passport.deserializeUser((id, done) => done(null, { id }));

const app = express();
app.use(session({
  store: new RedisStore({ client: redis }),
  secret: 'only for this demo',
  resave: false,
  saveUninitialized: false,
  cookie: { maxAge: LIFETIME * 1000 },
}));
app.use(passport.session());

function show(req, res) {
  res.json({ user: String(req.user.id), visits: req.session.visits });
}

function visit(req, res) {
  req.session.visits = (req.session.visits ?? 0) + 1;
  show(req, res);
}

// Waits for a slow backend, such as a payment provider.
const slow = (req, res, next) => fetch(process.env.WORK).then(() => next(), next);

app.post('/login', passport.authenticate('local'), show);
app.post('/slow-login', slow, passport.authenticate('local'), show);
app.use((req, res, next) => (req.isAuthenticated() ? next() : res.sendStatus(401)));
app.get('/', show);
app.post('/visit', express.json(), visit);
app.post('/slow', slow, visit);
app.post('/slow-renew', slow, (req, res, next) => req.login(req.user, next), show);
app.post('/logout', (req, res, next) => req.logout((err) => (err ? next(err) : res.json({}))));

if (require.main === module) app.listen(PORT, '127.0.0.1');

module.exports = { app, redis };
