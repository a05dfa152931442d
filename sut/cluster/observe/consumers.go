package observe

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// Consumer is one node's own view of one durable consumer.
type Consumer struct {
	Target string // "ACCOUNT/STREAM/CONSUMER"; see also [InDomain]
	State  string // in words: what was delivered and what was acknowledged

	Replicas int // the members of its group, as the node sees it
}

// consumerDetail is a part of nats-server's /jsz?consumers=true.
type consumerDetail struct {
	Name   string `json:"name"`
	Config struct {
		Durable     string `json:"durable_name"`
		Description string `json:"description"`
		PauseUntil  string `json:"pause_until"`
	} `json:"config"`
	Cluster     *raftGroup `json:"cluster"`
	Delivered   position   `json:"delivered"`
	AckFloor    position   `json:"ack_floor"`
	Pending     uint64     `json:"num_ack_pending"`
	Redelivered uint64     `json:"num_redelivered"`
}

type position struct {
	Consumer uint64 `json:"consumer_seq"`
	Stream   uint64 `json:"stream_seq"`
}

// SettledConsumers returns each node's view of the durable consumers. Followers hear of the last
// acks a moment later, so it asks until all nodes agree, a node does not answer, or ctx ends. The
// clients must be gone.
func SettledConsumers(ctx context.Context, c cluster.Cluster) map[cluster.NodeID][]Consumer {
	t := time.NewTicker(pollInterval)
	defer t.Stop()
	for {
		views, complete := consumers(ctx, c)
		if !complete || agree(views) {
			return views
		}
		select {
		case <-ctx.Done():
			return views
		case <-t.C:
		}
	}
}

// consumers asks all nodes once, and returns whether all answered.
func consumers(ctx context.Context, c cluster.Cluster) (views map[cluster.NodeID][]Consumer, complete bool) {
	views, complete = map[cluster.NodeID][]Consumer{}, true
	for _, n := range c.Nodes() {
		// The context may have ended. The last answers count all the same.
		j, err := askJsz(context.WithoutCancel(ctx), n, withConsumers, requestTimeout)
		if err != nil {
			complete = false
			continue
		}
		views[n.ID()] = durables(j, Domain(c.Spec().Topology, n.ID()))
	}
	return views, complete
}

func durables(j *jsz, domain string) (cs []Consumer) {
	for _, a := range j.Accounts {
		for _, s := range a.Streams {
			for _, d := range s.Consumers {
				if d.Config.Durable == "" {
					continue
				}
				replicas := 1 + len(cmp.Or(d.Cluster, &raftGroup{}).Replicas)
				cs = append(cs, Consumer{InDomain(cmp.Or(a.ID, a.Name)+"/"+s.Name+"/"+d.Name, domain), d.state(), replicas})
			}
		}
	}
	return cs
}

// state ends with the description, by which a client can tell configurations apart.
func (d consumerDetail) state() string {
	state := fmt.Sprintf("delivered up to %d/%d, acknowledged up to %d/%d, %d unacknowledged, %d redelivered",
		d.Delivered.Stream, d.Delivered.Consumer, d.AckFloor.Stream, d.AckFloor.Consumer, d.Pending, d.Redelivered)
	if until, err := time.Parse(time.RFC3339, d.Config.PauseUntil); err == nil && !until.IsZero() {
		state += ", paused until " + until.UTC().Format(time.RFC3339Nano)
	}
	if d.Config.Description != "" {
		state += ", described as " + d.Config.Description
	}
	return state
}

// agree reports whether no two nodes have a different state of a consumer.
func agree(views map[cluster.NodeID][]Consumer) bool {
	first := map[string]string{}
	for _, cs := range views {
		for _, c := range cs {
			if state, ok := first[c.Target]; ok && state != c.State {
				return false
			}
			first[c.Target] = c.State
		}
	}
	return true
}
