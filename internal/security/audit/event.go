// Package audit writes the audit trail: one log record for each administrative or destructive
// command, revocation, export and failed login. The command table determines which commands those
// are, and what may be shown of their arguments. docs/guides/audit.md describes the records.
package audit

import (
	"fmt"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
)

// Message is the message of every audit record.
const Message = "audit"

// Outcome says whether an action has taken effect.
type Outcome string

// Outcomes of an action.
const (
	OK      Outcome = "ok"
	Denied  Outcome = "denied"   // the caller lacked the credentials or the permission
	Failed  Outcome = "failed"   // the action was rejected for another reason
	Aborted Outcome = "aborted"  // its transaction or script was not executed or was rolled back
	InDoubt Outcome = "in-doubt" // the action may have taken effect, in whole or in part
)

// Values of Event.Via.
const (
	ViaData       = "data"     // a command on the data port
	ViaSentinel   = "sentinel" // a command on the Sentinel port
	ViaMetrics    = "metrics"  // a request on the metrics port
	ViaMulti      = "multi"    // a command in a transaction
	ViaScript     = "script"   // a command that a script or function has called
	ViaACLFile    = "acl-file" // a change that ACL LOAD has made
	ViaConfigFile = "config-file"
)

// The actions that are not the names of commands.
const (
	ActionPassword    = "auth"        // a failed login with a password
	ActionCertificate = "certificate" // a failed login with a certificate
	ActionBackup      = "backup"      // a scheduled backup
)

// Event is one entry of the audit trail. No field may contain a secret, a key name or key contents.
type Event struct {
	User    string // ACL user; "" if there is none
	Client  string // the client's address; "" if there is none
	Action  string
	Object  string
	Outcome Outcome
	Via     string // how the action reached the node
	Detail  string
	Code    string // the first word of the error reply, if any

	// Anonymous is set if the client has not proved that it is User.
	Anonymous bool
	// Minor is set if the event may be summarized although its outcome is OK or InDoubt.
	Minor bool
}

// ForCommand returns the event of a call for which r.Audited is true. The caller must add User,
// Client and Via.
func ForCommand(r *command.Result, d command.Description) Event {
	e := Event{Action: r.Spec.FullName(), Object: d.Object, Detail: d.Detail, Code: r.Code()}
	e.Minor = r.Spec.Audit.Always

	switch {
	case !r.Reply.IsError():
		e.Outcome = OK
	case r.InDoubt():
		e.Outcome = InDoubt
	case r.Denied():
		e.Outcome = Denied
	default:
		e.Outcome = Failed
	}
	return e
}

// limited reports whether the event is of a kind that a client without privileges can cause at
// will.
func (e *Event) limited() bool {
	return e.Anonymous || e.Minor || e.Outcome != OK && e.Outcome != InDoubt
}

// maxText is the length in bytes at which a field is truncated. A record then stays well below
// the 16 KiB at which container runtimes split lines.
const maxText = 2048

// printable truncates text and escapes all bytes other than printable ASCII, because the handler of
// an embedding program need not escape anything. The result does not retain a longer text.
func printable(text string) string {
	var b strings.Builder
	for _, c := range []byte(text) {
		switch {
		case b.Len() >= maxText:
			return b.String() + "..."
		case c < ' ' || c > '~':
			fmt.Fprintf(&b, `\x%02x`, c)
		default:
			b.WriteByte(c)
		}
	}
	return b.String()
}
