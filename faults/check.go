package faults

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/unibus/unibus/sut/cluster"
)

// This file validates a step of an experiment before any node starts, so that the user learns of a mistake at once. A
// step is a fault or an operator action (a Definition) with a target. The target names a stream, a consumer, a Raft
// group or nodes. Nodes are given by name or by a role such as "leader of ORDERS", and those that are selected when
// the step runs are its victims.

// Check validates a step against a topology and returns an error if the step cannot run there. It
// starts no nodes, so it cannot tell whether the target's stream exists.
func (d Definition) Check(target Target, args json.RawMessage, top cluster.Topology) error {
	if err := target.check(d.On, top); err != nil { // d.On is the kind of target that the step needs
		return fmt.Errorf("%s on %q: %w", d.Name, target, err)
	}
	if n := target.maxVictims(top); d.On == OnNodes && n < d.MinVictims {
		return fmt.Errorf("%s needs %d nodes, but its target selects %d: use 'all', or names such as 'n1 n2'", d.Name,
			d.MinVictims, n)
	}
	if err := d.checkStore(target, top); err != nil {
		return err
	}
	// Make validates the arguments. It does not inject the fault.
	f, err := d.Make(Call{Target: target, Args: args})
	if err != nil {
		return err
	}
	if f, ok := f.(topologyChecker); ok {
		if err := f.fits(target, top); err != nil {
			return fmt.Errorf("%s: %w", d.Name, err)
		}
	}
	return nil
}

// checkStore rejects a disk fault whose target may select a leaf node without JetStream storage.
func (d Definition) checkStore(target Target, top cluster.Topology) error {
	if d.Group != "disk" || d.Name == "power-failure" { // any host can lose its power
		return nil
	}
	for _, id := range target.candidates(top) {
		if site, _ := top.SiteOf(id); !site.HasJetStream() {
			return fmt.Errorf("%s needs a JetStream store, but %s has none: it is a leaf node without a domain", d.Name, id)
		}
	}
	return nil
}

// topologyChecker is implemented by faults that, depending on their parameters, are impossible in
// some topologies. fits returns an error that explains why.
type topologyChecker interface {
	fits(Target, cluster.Topology) error
}

// check returns an error unless t is a valid target of the given kind in the topology.
func (t Target) check(on Object, top cluster.Topology) error {
	if err := t.checkNames(top); err != nil {
		return err
	}
	switch {
	case on == OnStream && (t.Stream == "" || t.Consumer != ""):
		return errors.New("the step needs a stream as its target, such as ORDERS")
	case on == OnConsumer && (t.Stream == "" || t.Consumer == ""):
		return errors.New("the step needs a consumer as its target, such as ORDERS/ship")
	case (on == OnStream || on == OnConsumer) && t.Role != "":
		return fmt.Errorf("the step takes no role: write %s", t.objectName())
	case on == OnGroup && (len(t.Nodes) > 0 || t.Role != "" && t.Role != RoleLeader):
		return errors.New("the step needs a Raft group as its target: meta, STREAM or STREAM/consumer")
	case on == OnNodes && t.Stream != "" && t.Role == "" && len(t.Nodes) == 0:
		return fmt.Errorf("the step needs nodes as its target, such as 'leader of %s'", t.objectName())
	case on == OnNodes && t.maxVictims(top) == 0 && t.Role == RoleMinority:
		return errors.New("fewer than three nodes have no minority")
	}
	return nil
}

// checkNames verifies that the nodes, cluster, domain and role in t exist and are consistent.
func (t Target) checkNames(top cluster.Topology) error {
	for i, id := range t.Nodes {
		if _, ok := top.Node(id); !ok {
			return fmt.Errorf("there is no node %s%s", id, suggestionSuffix(string(id), nodeNames(top), "the nodes are"))
		}
		if slices.Contains(t.Nodes[:i], id) {
			return fmt.Errorf("the target names %s twice", id)
		}
	}
	switch clusters, domains := siteNames(top), domainNames(top); {
	case t.Cluster != "" && !slices.Contains(clusters, t.Cluster):
		return fmt.Errorf("there is no cluster %s%s", t.Cluster, suggestionSuffix(t.Cluster, clusters, "the clusters are"))
	case t.Domain != "" && !slices.Contains(domains, t.Domain):
		return fmt.Errorf("there is no domain %s%s", t.Domain, suggestionSuffix(t.Domain, domains, "the domains are"))
	case t.Cluster != "" && t.Domain != "" && t.Domain != leafDomain(top, t.Cluster):
		return fmt.Errorf("name either the cluster %s or the domain %s, not both", t.Cluster, t.Domain)
	case t.Role != "" && !slices.Contains(roles(), t.Role):
		return fmt.Errorf("unknown role %q%s", t.Role, suggestionSuffix(string(t.Role), roleNames(), "the roles are"))
	}
	return nil
}

// candidates returns the nodes that the target may select. Spare nodes are included, because they
// may have joined by the time the step runs.
func (t Target) candidates(top cluster.Topology) (ids []cluster.NodeID) {
	if len(t.Nodes) > 0 {
		return t.Nodes
	}
	sites := t.candidateSites(top) // a site is one cluster of the topology
	// A stream's replicas, and the meta leader, can be in any cluster of the JetStream domain.
	if t.Stream != "" || t.Role == RoleLeader {
		sites = t.metaGroupSites(top)
	}
	for _, s := range sites {
		ids = append(ids, s.IDs()...)
	}
	return ids
}

// maxVictims returns the largest number of nodes that the target can select at the same time.
func (t Target) maxVictims(top cluster.Topology) int {
	switch {
	case len(t.Nodes) > 0:
		return len(t.Nodes)
	case t.Role == RoleEach: // one node after another
		return 1
	}
	return t.role().count(len(t.candidates(top)))
}
