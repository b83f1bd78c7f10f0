package status

import (
	"fmt"
	"slices"
)

// ConfigDifference is a cluster-wide directive, user or session policy for which a node's
// configuration specifies another value than the cluster has. It never includes a value.
type ConfigDifference struct {
	Setting string `json:"setting"`
	// Waiting lists the nodes that must restart with the same value for it to take effect. It is
	// empty if restarts would not apply the value.
	Waiting []string `json:"waiting,omitempty"`
	// Command changes the cluster's value. It is "" if the value is fixed.
	Command string `json:"command,omitempty"`
}

// SecretDifference describes a configured secret that is not the cluster's. derived is true if the
// node has no cluster-secret directive.
func SecretDifference(derived bool) ConfigDifference {
	d := ConfigDifference{Setting: "cluster-secret", Command: "RAFT SECRET"}
	if derived {
		d.Setting += " (derived from masterauth or requirepass)"
	}
	return d
}

func (d *ConfigDifference) remedy(nodes string) string {
	correct := "correct the configuration of " + nodes
	switch {
	case len(d.Waiting) > 0:
		return fmt.Sprintf("To apply it, restart %s with the same configuration, or use %s; otherwise, %s.", joinNames(d.Waiting, "and"), d.Command, correct)
	case d.Command == "":
		return "The cluster's value cannot be changed, so " + correct + "."
	}
	return fmt.Sprintf("To apply it, use %s; otherwise, %s.", d.Command, correct)
}

// maxSettingsNamed limits the length of a warning.
const maxSettingsNamed = 5

// configWarnings returns one warning for each group of differences that have the same remedy.
func (c *Cluster) configWarnings() (list []Verdict) {
	nodes := map[string][]string{} // by setting
	var all []*ConfigDifference
	for i := range c.Nodes {
		n := &c.Nodes[i]
		for j := range n.Health.Config {
			d := &n.Health.Config[j]
			if nodes[d.Setting] = append(nodes[d.Setting], n.ID); len(nodes[d.Setting]) == 1 {
				all = append(all, d)
			}
		}
	}
	// The text before and after the settings identifies a group.
	var groups [][2]string
	settings := map[[2]string][]string{}
	for _, d := range all {
		ids := joinNames(nodes[d.Setting], "and")
		group := [2]string{ids, d.remedy(ids)}
		if settings[group] = append(settings[group], d.Setting); len(settings[group]) == 1 {
			groups = append(groups, group)
		}
	}
	for _, group := range groups {
		advice := fmt.Sprintf("The configuration of %s differs from the cluster's in %s. %s", group[0], nameSettings(settings[group]), group[1])
		list = append(list, Verdict{Healthy, printable(advice), "settings-mismatch"})
	}
	return list
}

// nodeSettingWarnings returns warnings about settings that await a restart or differ between nodes.
func (c *Cluster) nodeSettingWarnings() (list []Verdict) {
	// Nodes with the same list of settings share a warning.
	warn := func(settings func(*Node) []string, advise func(nodes, names string) string) {
		for i := range c.Nodes {
			names := settings(&c.Nodes[i])
			ids := c.nodeIDs(func(n *Node) bool { return slices.Equal(settings(n), names) })
			if len(names) > 0 && ids[0] == c.Nodes[i].ID {
				advice := advise(joinNames(ids, "and"), nameSettings(names))
				list = append(list, Verdict{Healthy, printable(advice), "settings-mismatch"})
			}
		}
	}

	warn(func(n *Node) []string { return n.Health.Unapplied }, func(nodes, names string) string {
		return fmt.Sprintf("The files of %s specify settings that are not in effect: %s. "+
			"Check the files, and then restart one node at a time to apply them.", nodes, names)
	})
	warn(func(n *Node) []string { return n.Health.Mismatched }, func(nodes, names string) string {
		return fmt.Sprintf("The settings of %s differ from those of %s in %s. "+
			"Use the same settings on all nodes.", nodes, c.ReportedBy, names)
	})
	return list
}

func nameSettings(names []string) string {
	if more := len(names) - maxSettingsNamed; more > 0 {
		names = append(slices.Clone(names[:maxSettingsNamed]), fmt.Sprint(more, " more"))
	}
	return joinNames(names, "and")
}
