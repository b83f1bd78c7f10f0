package discover

import (
	"regexp"
	"slices"
	"strings"
)

// tombstoneSeconds is the proposed TOMBSTONE. It equals the lifetime of a revocation's tombstone,
// so that the guarantee has one time limit.
const tombstoneSeconds = 86400

// An idAtLogin says what happens to the session ID when a user logs in.
type idAtLogin int

const (
	idUnknown idAtLogin = iota // the application decides
	idChanged
	idKept
)

// A library is what docs/reference/session-policies.md says about the sessions with a certain path.
type library struct {
	name     string
	pattern  *regexp.Regexp // matches the prefix, "|" and the path
	login    idAtLogin
	idLength int // 0 unless the library fixes the length and may share its prefix with other keys
}

var unknownLibrary = &library{}

var libraries = []*library{
	{"Express with Passport", regexp.MustCompile(`\|@json/passport/user(/|$)`), idChanged, 0},
	{"Laravel", regexp.MustCompile(`\|@php/@(php|json)/login_\w+_[0-9a-f]{40}$`), idChanged, 40},
	{"Symfony", regexp.MustCompile(`\|@phpsession/_sf2_attributes/_security_\w+/@php/`), idChanged, 0},
	{"Django", regexp.MustCompile(`\|@\w+/_auth_user_id$`), idChanged, 0},
	{"Flask-Login", regexp.MustCompile(`\|@(pickle|msgpack)/_user_id$`), idKept, 0},
	{"fastapi-users", regexp.MustCompile(`fastapi_users_token:\|@text$`), idChanged, 0},
	{"Rails with Devise", regexp.MustCompile(`\|(@marshal/value|@rails/@marshal)/warden\.user\.\w+\.key(/|$)`), idChanged, 0},
	{"Rack with Warden", regexp.MustCompile(`\|@\w+/warden\.user\.\w+\.key(/|$)`), idChanged, 0},
	{"gorilla/sessions", regexp.MustCompile(`^session_\|@gob/(?i:user_?(id|name)?|uid)$`), idKept, 0},
	{"Gitea", regexp.MustCompile(`\|@gob/(uid|uname)$`), idChanged, 16},
	{"Fiber", regexp.MustCompile(`^\|@gob/(?i:user_?(id|name)?)$`), idUnknown, 36},
	{"Spring Security", regexp.MustCompile(`\|sessionAttr:SPRING_SECURITY_CONTEXT/@(java|json)/authentication/principal(/|$)`), idChanged, 0},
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
	// userName matches a name for a user anywhere in a path.
	userName = regexp.MustCompile(`(?i)(user|uid|uname|login|account|principal|identity|owner|email|\bsub\b)`)
	// userPath matches a path that ends in a name for a user, or in the ID of one.
	userPath = regexp.MustCompile(userName.String() + `[^/]*(/_?id|/\d+|/@\w+)*$`)
	// inputPath matches a path through a member in which applications keep what a visitor sent.
	inputPath = regexp.MustCompile(`(?i)(^|[^a-z])(form|input|old|flash|cart|basket|query|param|search|request|draft|message|last|hint|attempt)(e?s)?([^a-z]|$)`)
	camelCase = regexp.MustCompile(`([a-z])([A-Z])`)
)

// suggestsLogin reports whether the names in the path suggest that a login sets its value.
func (l *lead) suggestsLogin() bool {
	return !l.input && (l.library != unknownLibrary || userName.MatchString(l.path))
}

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
