package calls

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/store"
)

// This file keeps a request to evacuate or remove a peer from leaving a stream with too few replicas.
//
// nats-server refuses such a request if no other node can take the replica. But during a scale-down, until the stream
// leader has chosen the replicas that stay, the server's check (missingPeers) counts the current peers instead of the
// candidates for that choice. For example, num_replicas goes from 3 to 2 and back to 3, which the server still handles
// as a scale-down. It then accepts the evacuation of one of the three nodes, and the stream ends with two replicas.

// checkEvacuation rejects the evacuation of a peer that a pending scale-down needs as a candidate.
func (a *admission) checkEvacuation(c *seam.Call, stream string) *server.ApiError {
	return a.checkCandidatesRemain(c, stream, func(seam.Assignment) bool { return true })
}

// checkPeerRemoval is like checkEvacuation for a removal. A removed peer leaves the current peers at once, so the
// server's check fails only if an earlier request has left fewer candidates than peers. All other removals are left to
// the server, because a removal can be what a stream without a leader needs in order to finish its scale-down.
func (a *admission) checkPeerRemoval(c *seam.Call, stream string) *server.ApiError {
	return a.checkCandidatesRemain(c, stream, func(s seam.Assignment) bool { return len(s.Peers) > s.Config.Replicas })
}

func (a *admission) checkCandidatesRemain(c *seam.Call, stream string,
	serverAccepts func(seam.Assignment) bool) (apiErr *server.ApiError) {
	var request server.JSApiStreamRemovePeerRequest // an evacuation has the same field
	if json.Unmarshal(c.Body, &request) != nil {
		return nil //nolint:nilerr // the server responds to this request
	}
	a.js.WithAssignment(c.Account.Name, stream, func(s seam.Assignment) {
		candidates := s.ScaleDownCandidates()
		// The request has a node's name or its peer ID.
		isCandidate := slices.Contains(candidates, store.PeerID(request.Peer)) || slices.Contains(candidates, request.Peer)
		if isCandidate && len(candidates) <= s.Config.Replicas && serverAccepts(s) {
			apiErr = new(*server.NewJSPeerRemapError())
			apiErr.Description = fmt.Sprintf("stream %s is being scaled, and could be left with fewer than %d replicas; "+
				"try again when the scaling has finished", stream, s.Config.Replicas)
		}
	})
	return apiErr
}
