package seam

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// This file lists the assignments that this server has applied. An assignment is the meta group's decision about which
// servers hold a stream or a consumer. The server keeps one as a streamAssignment (sa) or a consumerAssignment (ca),
// under the JetStream lock. An expression such as *saGroup.of(sa) is a private field of the server (layout.go).

// An Asset is a stream or a consumer, as the meta group has assigned it.
type Asset struct {
	Account, Stream string
	Consumer        *server.ConsumerConfig // nil for a stream; must not be modified
	ConsumerName    string
	Group           string   // name of the Raft group, which is set even for a single replica
	Peers           []string // Raft peer IDs of the servers: see [JetStream.NodeName]
	Created         time.Time
	Err             error // why this server could not create its replica
}

// Name returns the asset's name for log messages, such as "stream ACCOUNT/ORDERS".
func (a Asset) Name() string {
	if a.Consumer != nil {
		return "consumer " + a.Account + "/" + a.Stream + "/" + a.ConsumerName
	}
	return "stream " + a.Account + "/" + a.Stream
}

// Assets returns the assets of all accounts on all servers, in sorted order and with streams before consumers.
//
// The caller must not modify the result. The same slice is returned until an assignment changes, because rebuilding it
// for each call would cause most of an idle node's allocations.
func (j *JetStream) Assets() []Asset {
	if last := j.assets.Load(); last != nil && j.stillAssigned(*last) {
		return *last
	}
	assets := j.assignments()
	slices.SortFunc(assets, func(a, b Asset) int {
		switch {
		case (a.Consumer == nil) != (b.Consumer == nil):
			return strings.Compare(a.ConsumerName, b.ConsumerName) // empty for a stream, which therefore sorts first
		case a.Account != b.Account:
			return strings.Compare(a.Account, b.Account)
		default:
			return cmp.Or(strings.Compare(a.Stream, b.Stream), strings.Compare(a.ConsumerName, b.ConsumerName))
		}
	})
	j.assets.Store(&assets)
	return assets
}

// stillAssigned reports whether assets matches the current assignments. Errors cannot be compared reliably, so an
// assignment with an error always counts as changed.
func (j *JetStream) stillAssigned(assets []Asset) bool {
	jsLock.of(j.js).RLock()
	defer jsLock.of(j.js).RUnlock()
	return len(assets) == countAssignments(j.js) && !slices.ContainsFunc(assets, func(a Asset) bool {
		if a.Consumer == nil {
			sa := appliedStream(j.js, a.Account, a.Stream)
			return sa == nil || !a.equal(sa.asset(a.Account, a.Stream))
		}
		ca := appliedConsumer(j.js, a.Account, a.Stream, a.ConsumerName)
		return ca == nil || !a.equal(ca.asset(a.Account, a.Stream, a.ConsumerName))
	})
}

// equal reports whether two Assets of the same name describe the same assignment. It compares a consumer's
// configuration by pointer.
func (a Asset) equal(b Asset) bool {
	return a.Err == nil && b.Err == nil && a.Consumer == b.Consumer && a.Group == b.Group &&
		a.Created.Equal(b.Created) && slices.Equal(a.Peers, b.Peers)
}

func countAssignments(js *jetStream) (n int) {
	cluster := *jsCluster.of(js)
	if cluster == nil {
		return 0
	}
	for _, byName := range *clusterStreams.of(cluster) {
		for _, sa := range byName {
			n += 1 + len(*saConsumers.of(sa))
		}
	}
	return n
}

func (j *JetStream) assignments() []Asset {
	jsLock.of(j.js).RLock()
	defer jsLock.of(j.js).RUnlock()
	cluster := *jsCluster.of(j.js)
	if cluster == nil {
		return nil
	}
	assets := make([]Asset, 0, countAssignments(j.js))
	for account, byName := range *clusterStreams.of(cluster) {
		for stream, sa := range byName {
			assets = append(assets, sa.asset(account, stream).clone())
			for name, ca := range *saConsumers.of(sa) {
				assets = append(assets, ca.asset(account, stream, name).clone())
			}
		}
	}
	return assets
}

// asset returns the assignment as an Asset whose Peers slice is shared with the server. To use the result after
// releasing the JetStream lock, call clone first.
func (sa *streamAssignment) asset(account, stream string) Asset {
	return Asset{Account: account, Stream: stream, Created: *saCreated.of(sa),
		Err: *saErr.of(sa)}.withGroup(*saGroup.of(sa))
}

// noConsumerConfig stands in for a missing configuration. It is shared so that equal finds the same pointer.
var noConsumerConfig server.ConsumerConfig

// asset is like streamAssignment.asset. Consumer is never nil in the result, because nil would mean a stream.
func (ca *consumerAssignment) asset(account, stream, name string) Asset {
	return Asset{Account: account, Stream: stream, ConsumerName: name, Created: *caCreated.of(ca), Err: *caErr.of(ca),
		Consumer: cmp.Or(*caConfig.of(ca), &noConsumerConfig)}.withGroup(*caGroup.of(ca))
}

func (a Asset) withGroup(group *raftGroup) Asset {
	if group != nil {
		a.Group, a.Peers = *groupName.of(group), *groupPeers.of(group)
	}
	return a
}

func (a Asset) clone() Asset {
	a.Peers = slices.Clone(a.Peers)
	return a
}

// appliedStream returns the stream assignment that this server has applied, or nil. The caller must hold js's lock.
func appliedStream(js *jetStream, account, stream string) *streamAssignment {
	if cluster := *jsCluster.of(js); cluster != nil {
		return (*clusterStreams.of(cluster))[account][stream]
	}
	return nil
}

// appliedConsumer is like appliedStream for a consumer.
func appliedConsumer(js *jetStream, account, stream, name string) *consumerAssignment {
	if sa := appliedStream(js, account, stream); sa != nil {
		return (*saConsumers.of(sa))[name]
	}
	return nil
}

// Consumer returns the named consumer's assignment, on whichever servers. It returns false if there is none.
func (j *JetStream) Consumer(account, stream, name string) (Asset, bool) {
	jsLock.of(j.js).RLock()
	defer jsLock.of(j.js).RUnlock()
	ca := appliedConsumer(j.js, account, stream, name)
	if ca == nil || *caConfig.of(ca) == nil {
		return Asset{}, false
	}
	return ca.asset(account, stream, name).clone(), true
}

// ConsumerNames returns the sorted names of a stream's consumers on all servers.
func (j *JetStream) ConsumerNames(account, stream string) (names []string) {
	jsLock.of(j.js).RLock()
	defer jsLock.of(j.js).RUnlock()
	if sa := appliedStream(j.js, account, stream); sa != nil {
		names = slices.Sorted(maps.Keys(*saConsumers.of(sa)))
	}
	return names
}
