package seam

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// Asset is the assignment of a stream or a consumer.
type Asset struct {
	Account, Stream string
	Consumer        *server.ConsumerConfig // nil for a stream; do not change it
	ConsumerName    string
	Group           string   // name of the Raft group; also an asset with one replica has one
	Peers           []string // ids of the nodes, as in Server.NodeName
	Created         time.Time
	Err             error // why this server could not create it
}

// Name is what logs call the asset.
func (a Asset) Name() string {
	if a.Consumer != nil {
		return "consumer " + a.Account + "/" + a.Stream + "/" + a.ConsumerName
	}
	return "stream " + a.Account + "/" + a.Stream
}

// Assets returns the assignments to all nodes in all accounts, by name and with the streams first. Do not change
// the list: it is returned again while it is true, or it would be most of an idle node's garbage.
func (j *JetStream) Assets() []Asset {
	if last := j.assets.Load(); last != nil && j.stillAssigned(*last) {
		return *last
	}
	all := j.assignments()
	slices.SortFunc(all, func(a, b Asset) int {
		switch {
		case (a.Consumer == nil) != (b.Consumer == nil):
			return strings.Compare(a.ConsumerName, b.ConsumerName) // a stream has none
		case a.Account != b.Account:
			return strings.Compare(a.Account, b.Account)
		default:
			return cmp.Or(strings.Compare(a.Stream, b.Stream), strings.Compare(a.ConsumerName, b.ConsumerName))
		}
	})
	j.assets.Store(&all)
	return all
}

// stillAssigned reports whether assignments would return these. Errors cannot be compared, so any counts as a change.
func (j *JetStream) stillAssigned(assets []Asset) bool {
	jsLock.of(j.js).RLock()
	defer jsLock.of(j.js).RUnlock()
	return len(assets) == countAssignments(j.js) && !slices.ContainsFunc(assets, func(a Asset) bool {
		if a.Consumer == nil {
			sa := appliedStream(j.js, a.Account, a.Stream)
			return sa == nil || !a.equal(sa.view(a.Account, a.Stream))
		}
		ca := appliedConsumer(j.js, a.Account, a.Stream, a.ConsumerName)
		return ca == nil || !a.equal(ca.view(a.Account, a.Stream, a.ConsumerName))
	})
}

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
	all := make([]Asset, 0, countAssignments(j.js))
	for account, byName := range *clusterStreams.of(cluster) {
		for stream, sa := range byName {
			all = append(all, sa.view(account, stream).detached())
			for name, ca := range *saConsumers.of(sa) {
				all = append(all, ca.view(account, stream, name).detached())
			}
		}
	}
	return all
}

// view shares its peers with the server. Detach it before the lock of JetStream is released.
func (sa *streamAssignment) view(account, stream string) Asset {
	return Asset{Account: account, Stream: stream, Created: *saCreated.of(sa), Err: *saErr.of(sa)}.in(*saGroup.of(sa))
}

var noConsumerConfig server.ConsumerConfig

func (ca *consumerAssignment) view(account, stream, name string) Asset {
	return Asset{Account: account, Stream: stream, ConsumerName: name, Created: *caCreated.of(ca), Err: *caErr.of(ca),
		Consumer: cmp.Or(*caConfig.of(ca), &noConsumerConfig)}.in(*caGroup.of(ca))
}

func (a Asset) in(group *raftGroup) Asset {
	if group != nil {
		a.Group, a.Peers = *groupName.of(group), *groupPeers.of(group)
	}
	return a
}

func (a Asset) detached() Asset {
	a.Peers = slices.Clone(a.Peers)
	return a
}

// appliedStream needs the lock of js. It returns nil if there is no such assignment, like appliedConsumer.
func appliedStream(js *jetStream, account, stream string) *streamAssignment {
	if cluster := *jsCluster.of(js); cluster != nil {
		return (*clusterStreams.of(cluster))[account][stream]
	}
	return nil
}

func appliedConsumer(js *jetStream, account, stream, name string) *consumerAssignment {
	if sa := appliedStream(js, account, stream); sa != nil {
		return (*saConsumers.of(sa))[name]
	}
	return nil
}

// Consumer returns false if the meta group has not assigned that consumer to any node.
func (j *JetStream) Consumer(account, stream, name string) (Asset, bool) {
	jsLock.of(j.js).RLock()
	defer jsLock.of(j.js).RUnlock()
	ca := appliedConsumer(j.js, account, stream, name)
	if ca == nil || *caConfig.of(ca) == nil {
		return Asset{}, false
	}
	return ca.view(account, stream, name).detached(), true
}

// ConsumerNames lists the consumers of a stream on all nodes.
func (j *JetStream) ConsumerNames(account, stream string) (names []string) {
	jsLock.of(j.js).RLock()
	defer jsLock.of(j.js).RUnlock()
	if sa := appliedStream(j.js, account, stream); sa != nil {
		names = slices.Sorted(maps.Keys(*saConsumers.of(sa)))
	}
	return names
}
