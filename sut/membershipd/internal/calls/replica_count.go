package calls

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file chooses the replica count for a request to create or update a stream that names none.
//
// nats-server takes a missing count as 1. A new stream would then be lost with one disk, and an update that only meant
// to add a subject would delete two of three replicas. Here, a new stream gets three replicas, or as many as can be
// placed, and an existing stream keeps its count. That includes a repeated create request, which would otherwise fail
// as a conflict when an application declares the single-replica stream that it created under an earlier release.
//
// During a rolling upgrade, a new stream gets one replica until no earlier release is running. A meta leader of such a
// release would otherwise reject the application's next declaration of the stream, or scale the stream down.

const (
	// defaultsSubject is in the system account, and is followed by a peer ID. Nothing is published on it: a node's
	// subscription tells the others that the node applies the rules of this file.
	defaultsSubject = "unibus.replica-defaults."

	defaultReplicas = 3
	// minDurableReplicas is the lowest count with which a stream survives the loss of a disk.
	minDurableReplicas = 2
)

// setReplicaCount adds num_replicas to a request that lacks it, or has the value 0.
func (a *admission) setReplicaCount(c *seam.Call, name string) {
	var config server.StreamConfig
	if json.Unmarshal(c.Body, &config) != nil || config.Name != name || config.Replicas != 0 {
		return
	}
	var count int
	a.js.WithAssignment(c.Account.Name, name, func(s seam.Assignment) { count = s.Config.Replicas })
	if count == 0 {
		count = a.defaultReplicaCount(&config)
	}
	// The last of several fields with the same name wins. Encoding the request again could reorder such fields, and so
	// change a configuration that the firewall has already checked.
	closingBrace := bytes.LastIndexByte(c.Body, '}')
	c.Body = fmt.Appendf(slices.Clone(c.Body[:closingBrace]), `,"num_replicas":%d}`, count)
}

// adaptOrderedConsumer gives an ordered consumer of a replicated interest stream the stream's replica count. Clients
// always ask for one replica, which the server refuses on such a stream. An application that names no count for its
// stream could then no longer read it.
func (a *admission) adaptOrderedConsumer(c *seam.Call, stream string) {
	var replicatedInterest bool
	a.js.WithAssignment(c.Account.Name, stream, func(s seam.Assignment) {
		replicatedInterest = s.Config.Retention == server.InterestPolicy && s.Config.Replicas > 1
	})
	var request server.CreateConsumerRequest
	if !replicatedInterest || json.Unmarshal(c.Body, &request) != nil {
		return
	}
	config := &request.Config
	ordered := config.Durable == "" && config.AckPolicy == server.AckNone && config.MemoryStorage && !config.Direct
	if ordered && config.Replicas == 1 {
		config.Replicas = 0 // as many as the stream has
		c.Body = mustMarshal(request)
	}
}

// defaultReplicaCount returns the replica count of a new stream that names none.
func (a *admission) defaultReplicaCount(config *server.StreamConfig) int {
	nodes, js := seam.Candidates(a.srv), a.srv.JetStreamConfig()
	if js == nil || slices.ContainsFunc(nodes, a.runsEarlierRelease) {
		return 1
	}
	return replicasForNewStream(config, nodes, js.UniqueTag)
}

// announceReplicaDefaults must run before the subscription to reportSubject, on the same connection. In that order, a
// node that is starting is never mistaken for an earlier release.
func announceReplicaDefaults(sys *nats.Conn, self string) error {
	_, err := sys.Subscribe(defaultsSubject+self, func(*nats.Msg) {})
	return err
}

// runsEarlierRelease reports whether a node is running, and takes a missing replica count as 1.
func (a *admission) runsEarlierRelease(node seam.Candidate) bool {
	sys := a.srv.SystemAccount()
	return sys.SubscriptionInterest(reportSubject+node.ID) && !sys.SubscriptionInterest(defaultsSubject+node.ID)
}

// replicasForNewStream returns the highest count up to defaultReplicas that the server can place. uniqueTag is the
// server's setting unique_tag: a prefix of tags, such as "zone:", in which the nodes of a stream must differ.
func replicasForNewStream(config *server.StreamConfig, nodes []seam.Candidate, uniqueTag string) int {
	if config.PersistMode == server.AsyncPersistMode || slices.Contains(config.Subjects, ">") {
		return 1 // the server refuses to replicate such a stream
	}
	var wanted []string
	if config.Placement != nil {
		wanted = config.Placement.Tags
	}
	hasUniquePrefix := func(tag string) bool { return uniqueTag != "" && strings.HasPrefix(tag, uniqueTag) }
	namesZone := slices.ContainsFunc(wanted, func(tag string) bool {
		return hasUniquePrefix(strings.TrimPrefix(tag, "!"))
	})
	// A zone can hold one replica. Unless unique_tag applies, each node is a zone.
	zones, onlineZones := map[string]bool{}, map[string]bool{}
	var connecting int
	for _, node := range nodes {
		if !node.Known && node.Online {
			connecting++
		}
		if !node.Known || !matchesTags(node, wanted) {
			continue
		}
		zone := node.ID
		if i := slices.IndexFunc(node.Tags, hasUniquePrefix); i >= 0 && !namesZone {
			zone = node.Tags[i]
		}
		zones[zone] = true
		if node.Online {
			onlineZones[zone] = true
		}
	}
	if len(onlineZones) >= minDurableReplicas { // a majority of two or three replicas, as the server requires
		return min(len(zones), defaultReplicas)
	}
	// A node that has just connected is known within moments. It is better that the request fails until then than that
	// the stream keeps one replica for good.
	return max(1, min(len(onlineZones)+connecting, minDurableReplicas))
}

// matchesTags reports whether a node has the tags of a placement, in which "!" precedes a tag that it must not have.
func matchesTags(node seam.Candidate, wanted []string) bool {
	return !slices.ContainsFunc(wanted, func(tag string) bool {
		tag, excluded := strings.CutPrefix(tag, "!")
		return node.Tags.Contains(tag) == excluded
	})
}
