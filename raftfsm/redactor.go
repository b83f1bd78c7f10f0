package raftfsm

import (
	"bytes"
	"fmt"

	"github.com/holdfast/holdfast/internal/command"
)

// Redactor removes Pub/Sub message payloads from log entries. It is not safe for concurrent use.
type Redactor struct{ decoder *entryDecoder }

// NewRedactor returns a Redactor that uses lookup to find commands by canonical name.
func NewRedactor(lookup func(name string) *command.Spec) *Redactor {
	return &Redactor{newEntryDecoder(lookup)}
}

// publishMarker is a substring of the name of every command that publishes a message.
const publishMarker = "publish"

// Redact returns the entry with its message payloads zeroed. Lengths are preserved, so the entry
// takes the same amount of work to apply. Messages published by scripts are not redacted. The input
// is never modified; it is returned as is if it contains no messages.
func (b *Redactor) Redact(data []byte) ([]byte, error) {
	if !bytes.Contains(data, []byte(publishMarker)) {
		return data, nil
	}
	data = bytes.Clone(data)
	_, units, err := b.decoder.decode(data)
	if err != nil {
		return nil, fmt.Errorf("redacting log entry: %w", err)
	}
	for i := range units { // the arguments point into data, so it is redacted in place
		switch u := &units[i]; u.kind {
		case unitCommand:
			redact(&u.cmd)
		case unitExec:
			for j := range u.queue {
				redact(&u.queue[j])
			}
		default:
		}
	}
	b.decoder.release()
	return data, nil
}

func redact(c *command.Call) {
	if c.Spec.Publishes() {
		clear(c.Args[len(c.Args)-1])
	}
}
