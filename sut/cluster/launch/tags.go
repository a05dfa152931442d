package launch

import (
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
)

// addTags sets server_tags to the node's tags in the topology, if it has any.
//
// With jetstream.unique_tag, a stream's replicas must be on nodes that differ in that tag. Nodes that share one
// configuration file would all have the same value, so no stream could be replicated. In that case each node gets
// its ID as the value. The new tag goes first, because nats-server uses the first tag that has the prefix.
func (n Node) addTags(s settings) {
	spec, _ := n.Spec.Layout().Node(n.ID)
	if len(spec.Tags) > 0 {
		s["server_tags"] = spec.Tags
	}
	prefix := strings.ToLower(strings.TrimSpace(asString(cloneBlock(s["jetstream"])["unique_tag"])))
	if prefix == "" {
		return
	}
	configured := func(id cluster.NodeID) string { return firstTagWithPrefix(prefix, n.Spec.ConfigOf(id).Tags()) }
	userSetTags := slices.ContainsFunc(n.site().Nodes, func(o cluster.NodeSpec) bool {
		return firstTagWithPrefix(prefix, o.Tags) != "" || configured(o.ID) != configured(n.ID)
	})
	if !userSetTags {
		uniqueTag := strings.TrimSuffix(prefix, ":") + ":" + string(n.ID)
		s["server_tags"] = append([]string{uniqueTag}, stringList(s["server_tags"])...)
	}
}

// firstTagWithPrefix returns the first tag that starts with prefix, in lower case, or "" if there is none.
func firstTagWithPrefix(prefix string, tags []string) string {
	for _, tag := range tags {
		if tag = strings.ToLower(tag); strings.HasPrefix(tag, prefix) {
			return tag
		}
	}
	return ""
}
