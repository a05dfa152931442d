package engine

import (
	"errors"
	"fmt"

	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/sut/cluster"
)

// TwoSites returns the topology for a scenario with [Cluster.SecondSite]: three members and three spare nodes.
func TwoSites() cluster.Topology { return cluster.Single(cluster.DefaultSize, len(SecondSite())) }

// SecondSite lists the spare nodes of [TwoSites]. [Plan.Nodes] are the first site.
func SecondSite() []cluster.NodeID { return []cluster.NodeID{"n4", "n5", "n6"} }

// NewUserKey creates the nkey of a user for a program that needs its seed, such as another node.
func NewUserKey() (seed []byte, public string, err error) {
	pair, err := nkeys.CreateUser()
	if err == nil {
		seed, err = pair.Seed()
	}
	if err == nil {
		public, err = pair.PublicKey()
	}
	if err != nil {
		return nil, "", fmt.Errorf("create nkey: %w", err)
	}
	return seed, public, nil
}

// SetMembers says which nodes the next steps and new clients use, see [cluster.Resizable].
func (r *Run) SetMembers(ids ...cluster.NodeID) error {
	c, ok := r.Cluster.(cluster.Resizable)
	if !ok {
		return errors.New("the cluster cannot have other members")
	}
	c.SetMembers(ids...)
	r.watchMembers()
	return nil
}
