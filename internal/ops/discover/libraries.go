package discover

import (
	"regexp"
	"slices"
	"strings"
)

// unboundedRequests is the recommended TOMBSTONE, which must exceed the duration of any request.
// Hardly any web server limits that duration by default.
const unboundedRequests = 86400

// A library is what docs/reference/session-policies.md says about the sessions with a certain path.
type library struct {
	name      string
	pattern   *regexp.Regexp // matches the prefix, "|" and the path
	tombstone int            // 0 if the library keeps the session ID at login
	idLength  int            // 0 unless the library fixes the length and may share its prefix with other keys
}

var unknownLibrary = &library{tombstone: unboundedRequests}

var libraries = []*library{
	{"Express with Passport", regexp.MustCompile(`\|@json/passport/user(/|$)`), unboundedRequests, 0},
	{"Laravel", regexp.MustCompile(`\|@php/@(php|json)/login_\w+_[0-9a-f]{40}$`), unboundedRequests, 40},
	{"Symfony", regexp.MustCompile(`\|@phpsession/_sf2_attributes/_security_\w+/@php/`), unboundedRequests, 0},
	{"Django", regexp.MustCompile(`\|@\w+/_auth_user_id$`), unboundedRequests, 0},
	{"Flask-Login", regexp.MustCompile(`\|@(pickle|msgpack)/_user_id$`), 0, 0},
	{"Rails with Devise", regexp.MustCompile(`\|(@marshal/value|@rails/@marshal)/warden\.user\.\w+\.key(/|$)`), unboundedRequests, 0},
	{"Rack with Warden", regexp.MustCompile(`\|@\w+/warden\.user\.\w+\.key(/|$)`), unboundedRequests, 0},
	{"gorilla/sessions", regexp.MustCompile(`^session_\|@gob/(?i:user_?(id|name)?|uid)$`), 0, 0},
	{"Gitea", regexp.MustCompile(`\|@gob/(uid|uname)$`), unboundedRequests, 16},
	{"Fiber", regexp.MustCompile(`^\|@gob/(?i:user_?(id|name)?)$`), unboundedRequests, 36},
	{"Spring Security", regexp.MustCompile(`\|sessionAttr:SPRING_SECURITY_CONTEXT/@java/authentication/principal(/|$)`), unboundedRequests, 0},
}

func libraryOf(id leadID) *library {
	for _, l := range libraries {
		if l.pattern.MatchString(id.prefix + "|" + id.path) {
			return l
		}
	}
	return unknownLibrary
}

// railsForms lists the pairs of ways to reach the value of an entry in Rails' cache store. A policy
// needs both even if all current sessions have the same form.
var railsForms = [][2]string{
	// Format 6.1 compresses a value once it reaches 1 KiB, which a visitor can trigger.
	{"@marshal/value/", "@marshal/value/@zlib/@marshal/"},
	// Formats 7.1 and 7.0 coexist after an upgrade, and the path for 7.0 takes a session in format
	// 7.1 for an anonymous one.
	{"@rails/@marshal/", "@rails/@marshal/0/"},
}

// railsPaths returns path, or both of its forms if it leads into an entry of Rails' cache store.
func railsPaths(path string) []string {
	for _, forms := range railsForms {
		for _, start := range slices.Backward(forms[:]) { // the longer one first
			if rest, ok := strings.CutPrefix(path, start); ok {
				return []string{forms[0] + rest, forms[1] + rest}
			}
		}
	}
	return []string{path}
}

var (
	// userPath matches a path that ends in a name for a user, or in the ID of one.
	userPath = regexp.MustCompile(`(?i)(user|uid|uname|login|account|principal|identity|owner|email|\bsub\b)[^/]*(/_?id|/\d+|/@\w+)*$`)
	// inputPath matches a path through a member in which applications keep what a visitor sent.
	inputPath = regexp.MustCompile(`(?i)(^|[^a-z])(form|input|old|flash|cart|basket|query|param|search|request|draft|message|last)(e?s)?([^a-z]|$)`)
	camelCase = regexp.MustCompile(`([a-z])([A-Z])`)
)

func newLead(id leadID) *lead {
	l := &lead{leadID: id, library: libraryOf(id), sample: newEvidence()}
	l.input = inputPath.MatchString(camelCase.ReplaceAllString(id.path, "${1}_$2"))
	for _, sign := range []struct {
		present bool
		weight  int
	}{{l.library != unknownLibrary, 6}, {userPath.MatchString(id.path), 2}, {namesSessions(id.prefix), 2}, {l.input, -5}} {
		if sign.present {
			l.score += sign.weight
		}
	}
	return l
}
