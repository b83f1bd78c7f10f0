package raftfsm

import (
	"bytes"
	"fmt"

	"github.com/holdfast/holdfast/internal/command"
)

// Redactor takes the contents of published messages out of log entries. It is for one goroutine.
type Redactor struct{ decoder *entryDecoder }

// NewBlanker returns a Blanker. lookup finds the commands, as in Config.
func NewBlanker(lookup func(name string) *command.Spec) *Redactor {
	return &Redactor{newEntryDecoder(lookup)}
}

// publishing is in the names of all commands that send messages.
const publishing = "publish"

// Blank returns an entry with zeros in the place of the messages. They have the same length, so that
// applying the entry costs the same. Messages of scripts stay. data is not changed, and is returned if
// it has no messages.
func (b *Redactor) Blank(data []byte) ([]byte, error) {
	if !bytes.Contains(data, []byte(publishing)) {
		return data, nil
	}
	data = bytes.Clone(data)
	_, units, err := b.decoder.decode(data)
	if err != nil {
		return nil, fmt.Errorf("entry for a backup: %w", err)
	}
	for i := range units { // their arguments are in data
		switch u := &units[i]; u.kind {
		case unitCommand:
			blank(&u.cmd)
		case unitExec:
			for j := range u.queue {
				blank(&u.queue[j])
			}
		default:
		}
	}
	b.decoder.release()
	return data, nil
}

func blank(c *command.Call) {
	if c.Spec.Publishes() {
		clear(c.Args[len(c.Args)-1])
	}
}
