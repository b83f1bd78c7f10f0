'use strict';

// An ordinary Express application with Passport, which is unaware of session policies. The pages
// are documented in ../application_test.go.

const express = require('express');
const session = require('express-session');
const passport = require('passport');
const LocalStrategy = require('passport-local');

// Every numeric user ID exists and has the same password.
passport.use(new LocalStrategy({ usernameField: 'user' }, (user, password, done) => {
  done(null, password === 'secret' && { id: Number(user) });
}));
passport.serializeUser((user, done) => done(null, user.id));
passport.deserializeUser((id, done) => done(null, { id }));

function show(req, res) {
  res.json({ user: String(req.user.id), visits: req.session.visits });
}

function visit(req, res) {
  req.session.visits = (req.session.visits ?? 0) + 1;
  show(req, res);
}

// Waits for a slow backend, such as a payment provider.
const slow = (req, res, next) => fetch(process.env.WORK).then(() => next(), next);

// Returns an application that keeps its sessions in store. lifetime is their TTL in seconds.
function createApp(store, lifetime) {
  const app = express();
  app.use(session({
    store,
    secret: 'only for this demo',
    resave: false,
    saveUninitialized: false,
    cookie: { maxAge: lifetime * 1000 },
  }));
  app.use(passport.session());

  app.post('/login', passport.authenticate('local'), show);
  app.post('/slow-login', slow, passport.authenticate('local'), show);
  app.use((req, res, next) => (req.isAuthenticated() ? next() : res.sendStatus(401)));
  app.get('/', show);
  app.post('/visit', express.json(), visit);
  app.post('/slow', slow, visit);
  app.post('/slow-renew', slow, (req, res, next) => req.login(req.user, next), show);
  app.post('/logout', (req, res, next) => req.logout((err) => (err ? next(err) : res.json({}))));
  return app;
}

module.exports = { createApp };
