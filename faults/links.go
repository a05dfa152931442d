package faults

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/unibus/unibus/sut/cluster"
)

// This file implements the "link" parameter of a step, which restricts a network fault to one kind of connection, such
// as routes or gateways. A networkFault (network.go) consists of rules, each of which affects the packets between a
// node and some peers, so restricting the fault means removing peers from its rules. The victims are the nodes that
// the step targets.

// Values of the "link" parameter in addition to the link kinds of package cluster.
const (
	linkNodes cluster.Link = "nodes" // routes, gateways and leaf links
	linkAll   cluster.Link = "all"   // links between nodes, plus client connections
)

// linkParams are the parameters of a network fault whose only parameter is "link".
type linkParams struct {
	Link cluster.Link `json:"link" doc:"nodes, route, gateway, leaf, client, or all"`
}

// nodeLinkParams replaces linkParams for faults that cannot affect client connections.
type nodeLinkParams struct {
	Link cluster.Link `json:"link" doc:"nodes, route, gateway or leaf"`
}

// onAnyLink adds a "link" parameter to a fault. The constructor nodes is used for links between
// nodes, and clients for client connections.
func onAnyLink(nodes, clients Constructor) paramSet {
	return params(linkParams{linkNodes}, func(name string, p linkParams, _ Call) (Constructor, error) {
		return onLink(name, p.Link, nodes, clients)
	})
}

// onNodeLinks adds a "link" parameter that accepts only links between nodes.
func onNodeLinks(nodes Constructor) paramSet {
	return params(nodeLinkParams{linkNodes}, func(name string, p nodeLinkParams, _ Call) (Constructor, error) {
		return onLink(name, p.Link, nodes, nil)
	})
}

// onLink returns the constructor that applies a network fault to the given kind of link. clients is
// nil if the fault cannot affect client connections.
func onLink(name string, kind cluster.Link, nodes, clients Constructor) (Constructor, error) {
	allowed := []string{string(linkNodes), string(cluster.LinkRoute), string(cluster.LinkGateway),
		string(cluster.LinkLeaf)}
	if clients != nil {
		allowed = append(allowed, string(cluster.LinkClient), string(linkAll))
	}
	switch {
	case !slices.Contains(allowed, string(kind)):
		return nil, fmt.Errorf("link cannot be %q%s", kind, suggestionSuffix(string(kind), allowed, "use one of"))
	case kind == cluster.LinkClient:
		return restrictToLink(clients, name, ""), nil // this fault already affects only client connections
	case kind == linkAll:
		return func(victims ...cluster.NodeID) Fault {
			return Group(newTarget(name, victims).Name(), restrictToLink(nodes, name, "")(victims...),
				restrictToLink(clients, name, "")(victims...))
		}, nil
	case kind == linkNodes:
		kind = "" // every kind of link between nodes
	}
	return restrictToLink(nodes, name, kind), nil
}

// restrictToLink renames a network fault and restricts it to one kind of link between nodes. If
// only is "", it just renames the fault.
func restrictToLink(network Constructor, name string, only cluster.Link) Constructor {
	return func(victims ...cluster.NodeID) Fault {
		made := network(victims...)
		if f, ok := made.(*networkFault); ok {
			f.fault = name
			f.only = only
		}
		return made
	}
}

// cutAll defines a fault that cuts all links of one kind that the victims have.
func cutAll(name, doc string, kind cluster.Link) Definition {
	d := Definition{Name: name, Group: "network", Doc: doc, Mechanism: byNftables, MinVictims: 1}
	return d.withParamSet(noParams(restrictToLink(Isolate(), name, kind)))
}

// linkOf returns the kind of link between two nodes, or "" if they are not linked. A node that is
// not in the topology is assumed to be connected by routes.
func linkOf(top cluster.Topology, a, b cluster.NodeID) cluster.Link {
	_, knowsA := top.Node(a)
	_, knowsB := top.Node(b)
	if a != b && (!knowsA || !knowsB) {
		return cluster.LinkRoute
	}
	return top.Between(a, b)
}

// rulesIn returns the fault's rules, restricted to the links that exist in the topology and match
// f.only. Two nodes share at most one kind of link, so filtering by peer is enough and no ports are
// needed.
func (f *networkFault) rulesIn(top cluster.Topology, all, victims []cluster.NodeID) []rule {
	rules := f.rules(all, victims)
	if f.ownPort { // the rules block a port of the victims, and name no peers
		return rules
	}
	for i, r := range rules {
		rules[i].peers = slices.DeleteFunc(slices.Clone(r.peers), func(p cluster.NodeID) bool {
			kind := linkOf(top, r.node, p)
			return kind == "" || f.only != "" && kind != f.only
		})
	}
	return slices.DeleteFunc(rules, func(r rule) bool { return len(r.peers) == 0 })
}

func (f *networkFault) linkName() string {
	if f.only == "" {
		return "link"
	}
	return string(f.only) + " link"
}

// fits returns an error if the fault would have no link to affect. It runs before the victims are known, so it looks at
// the candidates: the nodes that the target t may select.
//
//   - If the victims are hit together, as with "n1 n2" or "all", the candidates together must have such a link.
//   - If any candidate may be the victim ("each", or "random" without a stream), every candidate must have one.
//   - For other roles, such as "leader of ORDERS", one candidate with such a link is enough.
func (f *networkFault) fits(t Target, top cluster.Topology) error {
	all := cluster.Site{Nodes: top.Nodes()}.IDs()
	candidates := t.candidates(top)
	blocksDNS := slices.Contains(f.params.PeerPorts, dnsPort)
	if blocksDNS && len(all) == 1 {
		return errors.New("a single node has no names to look up in DNS: use two or more nodes")
	}
	hits := func(victims ...cluster.NodeID) bool { return len(f.rulesIn(top, all, victims)) > 0 }
	misses := func(id cluster.NodeID) bool { return !hits(id) }
	var ok bool
	switch { // t.role() is t.Role, or a default if that is empty
	case len(t.Nodes) > 0 || t.role() == RoleAll || f.minVictims > 1: // the victims are hit together
		ok = hits(candidates...)
	case t.Role == RoleEach || t.role() == RoleRandom && t.Stream == "":
		if i := slices.IndexFunc(candidates, misses); i >= 0 {
			return fmt.Errorf("%s has no %s, and the target %s may choose it", candidates[i], f.linkName(),
				cmp.Or(t.String(), string(RoleRandom)))
		}
		ok = true
	default:
		ok = slices.ContainsFunc(candidates, func(id cluster.NodeID) bool { return hits(id) })
	}
	if !ok {
		return fmt.Errorf("the target %s has no %s that this fault would hit", t, f.linkName())
	}
	return nil
}
