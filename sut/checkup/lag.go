package checkup

import (
	"cmp"
	"fmt"
	"time"
)

// maxSilence is longer than a healthy Raft peer, or the origin of a mirror, ever goes without
// contact.
const maxSilence = 30 * time.Second

const fixBehind = "look for a stopped server, or a slow disk or network, on SERVER"

// replicaBehind finds replicas that still have not reached the last sequence that the leader had in
// the previous snapshot.
func replicaBehind(v streamView) (out []violation) {
	for _, r := range v.replicaViews() {
		differs := r.unchanged() && v.unchanged() && !v.Group.catchingUp(r.node) // left to replicasDiffer
		if r.now.Last < v.was.State.Last && !differs {
			out = append(out, onServer(r.node, violated(fixBehind, "%s is %d messages behind", r.node,
				subOrZero(v.State.Last, r.now.Last)))...)
		}
	}
	return out
}

// peerBehind finds lagging followers from what the stream leader reports about its peers, so it
// works with account access alone. The consumers' groups are examined only if the stream's group is
// healthy.
func peerBehind(v streamView) []violation {
	if !v.hadLeader() {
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
func (s *snapshot) laggingPeers(now, was *group, idle bool) (out []violation) {
	for _, p := range cmp.Or(now, &group{}).Peers {
		var why string
		switch old := was.peer(p.Name); {
		case old == nil || s.Access == serversAccess && s.gone(p):
			continue
		case p.Offline:
			why = "is offline"
		case p.Active > maxSilence:
			why = "was last heard of " + ago(p.Active)
		case !p.Current && lagPersists(old.Lag, p.Lag, idle):
			why = fmt.Sprintf("is %d operations behind", p.Lag)
		default:
			continue
		}
		out = append(out, onServer(p.Name, violated(fixBehind, "%s %s", p.Name, why))...)
	}
	return out
}

// lagPersists reports whether a peer was far behind in both snapshots, or has made no progress
// although its group is idle.
func lagPersists(was, now uint64, idle bool) bool {
	stuck := idle && was > 0 && now == was
	return stuck || min(was, now) > maxLag
}
