package faults

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/cluster"
)

// This file parses the target of a fault as users write it in an experiment or a test, such as "leader of ORDERS".

// ParseTarget parses the text form of a target. on is the kind of object that the fault acts on. It
// and the topology tell node names from stream names. ParseTarget does not check that streams and
// accounts exist. Empty input yields the zero Target. The accepted forms are:
//
//	n1 n2 | west                                 nodes, or all nodes of a cluster
//	random | majority | minority | all | each    [in CLUSTER]
//	meta | meta leader | meta follower[s]        [in CLUSTER]
//	[ROLE of] STREAM[/consumer]                  [in CLUSTER | in domain NAME] [in account NAME]
func ParseTarget(words string, on Object, top cluster.Topology) (Target, error) {
	var t Target
	fields := strings.Fields(words)
	if len(fields) == 0 {
		return t, nil
	}
	if on == OnApp {
		t.App = strings.Join(fields, " ")
		return t, nil
	}
	if on == OnAccount {
		t.Account = strings.TrimPrefix(strings.Join(fields, " "), "account ")
		return t, nil
	}
	fields, err := t.cutScopes(fields)
	if err == nil {
		err = t.parseSelection(fields, on, top)
	}
	if err == nil && t.Account != "" && t.Stream == "" {
		err = errors.New("only a stream can be in an account")
	}
	if err == nil {
		err = t.check(on, top)
	}
	if err != nil {
		return Target{}, fmt.Errorf("target %q: %w", words, err)
	}
	// Normalize the domain, so that one place has one spelling: a cluster implies its domain, and the domain of the
	// hubs, the clusters that are not leaf nodes, is always "".
	if t.Cluster != "" && (t.Stream != "" || t.Role.isRaftRole()) {
		t.Domain = leafDomain(top, t.Cluster)
	} else if t.Domain != "" && t.Domain == top.Hubs()[0].Domain {
		t.Domain = ""
	}
	return t, nil
}

// cutScopes parses trailing "in CLUSTER", "in domain NAME" and "in account NAME" clauses into t,
// and returns the remaining words.
//
// For example, "leader of ORDERS in west" sets t.Cluster and returns "leader of ORDERS".
func (t *Target) cutScopes(words []string) ([]string, error) {
	for {
		n := len(words)
		into := &t.Cluster // the field that the last clause sets
		length := 2        // the number of words in that clause
		switch {
		case n > 3 && words[n-3] == "in" && words[n-2] == "account":
			into, length = &t.Account, 3
		case n > 3 && words[n-3] == "in" && words[n-2] == "domain":
			into, length = &t.Domain, 3
		case n < 3 || words[n-2] != "in":
			return words, nil
		}
		if *into != "" {
			return nil, fmt.Errorf("cannot be in both %s and %s: remove one 'in'", words[n-1], *into)
		}
		*into, words = words[n-1], words[:n-length]
	}
}

// parseSelection parses the words before the "in" clauses: a role, a stream or consumer, or node
// names.
func (t *Target) parseSelection(words []string, on Object, top cluster.Topology) error {
	text := strings.Join(words, " ")
	role, object, ofObject := strings.Cut(text, " of ")
	metaRole, ofMeta := strings.CutPrefix(text, MetaGroup+" ")
	switch {
	case ofObject: // "leader of ORDERS", "leader of meta"
		if t.Role = Role(role); !slices.Contains(roles(), t.Role) {
			return fmt.Errorf("unknown role %q%s", role, suggestionSuffix(role, roleNames(), "the roles are"))
		}
		if object == MetaGroup && t.Role.isRaftRole() { // a Raft role without a stream refers to the meta group
			return nil
		}
		return t.parseObject(object)
	case on == OnStream || on == OnConsumer:
		return t.parseObject(text)
	case text == MetaGroup && on == OnGroup: // "meta", for a fault on a Raft group
		t.Role = RoleLeader
	case ofMeta && Role(metaRole).isRaftRole(): // "meta follower"
		t.Role = Role(metaRole)
	case on == OnGroup: // a stream's or consumer's Raft group
		return t.parseObject(text)
	case slices.Contains(roles(), Role(text)) && !Role(text).isRaftRole(): // "random", "majority"
		t.Role = Role(text)
	default:
		return t.parseNodes(words, top)
	}
	return nil
}

// parseObject parses "STREAM" or "STREAM/consumer".
func (t *Target) parseObject(text string) error {
	var slash bool
	t.Stream, t.Consumer, slash = strings.Cut(text, "/")
	nameMissing := t.Stream == "" || slash && t.Consumer == ""
	if nameMissing || strings.ContainsAny(t.Stream+t.Consumer, " /.*>") {
		return fmt.Errorf("%q is neither STREAM nor STREAM/consumer", text)
	}
	return nil
}

// parseNodes parses node and cluster names. If a name is both, it refers to the node.
func (t *Target) parseNodes(words []string, top cluster.Topology) error {
	if t.Cluster != "" || t.Domain != "" {
		return errors.New("only a role or a stream can be followed by 'in'")
	}
	for _, word := range words {
		word = strings.TrimSuffix(word, ",")
		_, isNode := top.Node(cluster.NodeID(word))
		site, isSite := top.Site(word)
		switch {
		case isNode:
			t.Nodes = append(t.Nodes, cluster.NodeID(word))
		case !isSite || word == "":
			return unknownWord(word, strings.Join(words, " "), top)
		case len(words) == 1: // a cluster alone stays a cluster; in a list it stands for its members
			t.Cluster = word
		default:
			t.Nodes = append(t.Nodes, site.Members()...)
		}
	}
	return nil
}

func unknownWord(word, text string, top cluster.Topology) error {
	names := slices.Concat(nodeNames(top), siteNames(top))
	known := []string{"meta leader", "meta follower", "meta followers", "random", "majority", "minority", "all", "each"}
	near := slices.Concat(spelling.Similar(text, known), spelling.Similar(word, names))
	hint := ""
	if len(near) > 0 {
		hint = fmt.Sprintf(" (did you mean %s?)", near[0])
	}
	return fmt.Errorf("there is no node %s%s; use %s, %s, or a role such as 'leader of STREAM'", word, hint,
		strings.Join(names, ", "), strings.Join(known, ", "))
}

// suggestionSuffix returns the suffix for an error about an unknown word, such as " (did you mean west?);
// the clusters are east, west".
func suggestionSuffix(word string, names []string, intro string) string {
	if len(names) == 0 {
		return ""
	}
	list := fmt.Sprintf("; %s %s", intro, strings.Join(names, ", "))
	if near := spelling.Similar(word, names); len(near) > 0 {
		return fmt.Sprintf(" (did you mean %s?)%s", near[0], list)
	}
	return list
}

func roleNames() (names []string) {
	for _, r := range roles() {
		names = append(names, string(r))
	}
	return names
}

func nodeNames(top cluster.Topology) []string {
	return cluster.Names(cluster.Site{Nodes: top.Nodes()}.IDs())
}

func siteNames(top cluster.Topology) (names []string) {
	for _, c := range top.Clusters {
		if c.Name != "" {
			names = append(names, c.Name)
		}
	}
	return names
}

func domainNames(top cluster.Topology) (names []string) {
	for _, c := range top.Clusters {
		if c.Domain != "" && !slices.Contains(names, c.Domain) {
			names = append(names, c.Domain)
		}
	}
	return names
}
