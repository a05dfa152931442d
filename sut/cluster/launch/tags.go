package launch

import (
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
)

// addTags gives the node those of the topology. Nodes that share one file would also share the value
// of its unique_tag, and no stream could have replicas. So each gets a value of its own. It comes
// first, because nats-server looks at the first tag with the prefix.
func (n Node) addTags(s settings) {
	spec, _ := n.Spec.Layout().Node(n.ID)
	if len(spec.Tags) > 0 {
		s["server_tags"] = spec.Tags
	}
	prefix := strings.ToLower(strings.TrimSpace(text(block(s["jetstream"])["unique_tag"])))
	if prefix == "" {
		return
	}
	configured := func(id cluster.NodeID) string { return tagWith(prefix, n.Spec.ConfigOf(id).Tags()) }
	if !slices.ContainsFunc(n.site().Nodes, func(o cluster.NodeSpec) bool {
		return tagWith(prefix, o.Tags) != "" || configured(o.ID) != configured(n.ID)
	}) {
		s["server_tags"] = append([]string{strings.TrimSuffix(prefix, ":") + ":" + string(n.ID)}, words(s["server_tags"])...)
	}
}

// tagWith returns the first tag with a prefix, or "".
func tagWith(prefix string, tags []string) string {
	for _, tag := range tags {
		if tag = strings.ToLower(tag); strings.HasPrefix(tag, prefix) {
			return tag
		}
	}
	return ""
}
