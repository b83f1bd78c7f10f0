package status_test

import (
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/ha/status"
)

func TestOwnerlessPolicyWarnsWithoutDegrading(t *testing.T) {
	for label, p := range map[string]status.Policy{
		"No owners":        {State: "ready", Keys: 2},
		"Indexing":         {State: "indexing", Keys: 2},
		"No matching keys": {State: "ready"},
		"Active":           {State: "capping", Keys: 2, Sessions: 1},
	} {
		c := cluster(3, func(c *status.Cluster) { c.Policies = []status.Policy{p} })
		o, warns := c.Overview(), label == "No owners"
		if o.Policies[p.Name].Label != label || o.Overall.State != status.OK || (len(o.Warnings) > 0) != warns {
			t.Errorf("%s: got %+v", label, o)
		}
		if text := c.Text(); strings.Contains(text, "Warning: ") != warns {
			t.Errorf("%s: got\n%s", label, text)
		}
	}
}
