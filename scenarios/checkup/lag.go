package checkup

import (
	"cmp"
	"fmt"
	"time"
)

// This file has the checks that find replicas which lag behind their leader. A replica of a busy
// stream is always slightly behind, so the checks compare two snapshots of the cluster, taken about
// two seconds apart. Throughout, "was" is the earlier snapshot.

// maxPeerSilence is longer than a healthy Raft peer, or the origin of a mirror, ever goes without
// contact.
const maxPeerSilence = 30 * time.Second

// fixLaggingReplica is the advice for a lagging replica. withServer replaces SERVER with its server's name.
const fixLaggingReplica = "check whether SERVER is down, or has a slow disk or network"

// replicaBehind finds replicas that still have not reached the last sequence that the leader had in
// the previous snapshot.
func replicaBehind(v streamView) (out []violation) {
	for _, r := range v.replicaViews() {
		// If nothing is moving and the leader sees no lag, the replica has diverged instead of
		// fallen behind. replicasDiffer reports that.
		differs := r.unchanged() && v.unchanged() && !v.Group.catchingUp(r.node)
		if r.now.Last < v.was.State.Last && !differs {
			out = append(out, withServer(r.node, newViolations(fixLaggingReplica, "%s is %s behind", r.node,
				count(subOrZero(v.State.Last, r.now.Last), "message", "messages")))...)
		}
	}
	return out
}

// peerBehind finds lagging followers from what the stream leader reports about its peers, so it
// works with account access alone. The consumers' groups are examined only if the stream's group is
// healthy.
func peerBehind(v streamView) []violation {
	if !v.hadLeaderInBoth() {
		return nil
	}
	out := v.snap.laggingPeers(v.Group, v.was.Group, v.unchanged())
	if len(out) > 0 {
		return out
	}
	for _, c := range v.consumers() {
		for _, found := range v.snap.laggingPeers(c.Group, c.was.Group, c.sameProgress(c.was)) {
			found.consumer = c.Name
			out = append(out, found)
		}
	}
	return out
}

// laggingPeers returns a violation for each peer that is offline, out of contact or persistently
// behind. now and was are the same Raft group in the two snapshots, and idle says that its stream
// or consumer did not change in between. With access to the servers, peers that are down are left
// to the server-down check.
func (s *snapshot) laggingPeers(now, was *raftGroup, idle bool) (out []violation) {
	for _, p := range cmp.Or(now, &raftGroup{}).Peers {
		var why string
		sinceContact := p.Active
		switch old := was.peer(p.Name); {
		case old == nil || s.Access == serversAccess && s.gone(p):
			continue // a new peer, or a server that is down
		case p.Offline:
			why = "is offline"
		case sinceContact > maxPeerSilence:
			why = "was last seen " + ago(sinceContact)
		case !p.Current && lagPersists(old.Lag, p.Lag, idle):
			why = fmt.Sprintf("is %s behind", count(p.Lag, "operation", "operations"))
		default:
			continue
		}
		out = append(out, withServer(p.Name, newViolations(fixLaggingReplica, "%s %s", p.Name, why))...)
	}
	return out
}

// lagPersists reports whether a peer was far behind in both snapshots, or has made no progress
// although its group is idle.
func lagPersists(was, now uint64, idle bool) bool {
	stuck := idle && was > 0 && now == was
	return stuck || min(was, now) > maxLag
}
