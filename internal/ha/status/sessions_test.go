package status_test

import (
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/ha/status"
)

func TestPolicyProblemsWarnWithoutDegrading(t *testing.T) {
	for label, p := range map[string]status.Policy{
		"No owners":          {State: "ready", Keys: 2},
		"Indexing":           {State: "indexing", Keys: 2},
		"No matching keys":   {State: "ready"},
		"Active":             {State: "capping", Keys: 1000, Sessions: 900, Unreadable: 50},
		"Unreadable keys":    {State: "ready", Keys: 1000, Sessions: 900, Unreadable: 51},
		"Logins discarded":   {State: "ready", Keys: 2, Sessions: 2, Lockout: true},
		"Tombstones missing": {State: "ready", Incomplete: true},
	} {
		c := cluster(3, func(c *status.Cluster) { c.Policies = []status.Policy{p} })
		o, warns := c.Overview(), label == "No owners" || label == "Unreadable keys" || p.Lockout || p.Incomplete
		if o.Policies[p.Name].Label != label || o.Overall.State != status.OK || (len(o.Warnings) > 0) != warns {
			t.Errorf("%s: got %+v", label, o)
		}
		if text := c.Text(); strings.Contains(text, "Warning: ") != warns {
			t.Errorf("%s: got\n%s", label, text)
		}
	}
}
