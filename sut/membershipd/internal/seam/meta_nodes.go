package seam

import (
	"reflect"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats-server/v2/server"
)

// This file reports what the meta leader knows when it chooses the nodes for a new stream (selectPeerGroup).

// A Candidate is a member of the meta group, which may get replicas.
type Candidate struct {
	ID string // Raft peer ID
	// Online reports whether the node is connected, as far as this server knows.
	Online bool
	// Known reports whether the node has sent its statistics since this server started. The server places replicas only
	// on such nodes, and does so even while they are down.
	Known bool
	Tags  jwt.TagList // valid only if Known
}

// Candidates returns the members of the meta group, including this server.
func Candidates(srv *server.Server) (candidates []Candidate) {
	meta := MetaNode(srv)
	if meta == nil {
		return nil
	}
	for _, peer := range meta.Peers() {
		candidate := Candidate{ID: peer.ID}
		if value, _ := serverNodes.of(srv).Load(peer.ID); value != nil {
			addressable := reflect.New(reflect.TypeOf(value)) // the map holds a nodeInfo, not a pointer to one
			addressable.Elem().Set(reflect.ValueOf(value))
			info := pointerIn[nodeInfo](addressable.Interface())
			candidate.Online = !*nodeInfoOffline.of(info)
			candidate.Known = *nodeInfoConfig.of(info) != nil && *nodeInfoStats.of(info) != nil
			candidate.Tags = *nodeInfoTags.of(info)
		}
		candidates = append(candidates, candidate)
	}
	return candidates
}
