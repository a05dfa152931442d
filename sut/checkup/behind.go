package checkup

import (
	"cmp"
	"fmt"
	"time"
)

// maxSilent is longer than a healthy member of a group, or the origin of a mirror, is ever silent.
const maxSilent = 30 * time.Second

const fixBehind = "look for a stopped server, or a slow disk or network, on SERVER"

// replicaBehind finds replicas that have not yet what the leader had at the earlier look.
func replicaBehind(v streamView) (out []violation) {
	for _, t := range v.tracks() {
		differs := t.still() && v.unchanged() && !v.Group.catchingUp(t.node) // replicasDiffer reports it
		if t.now.Last < v.was.State.Last && !differs {
			out = append(out, onServer(t.node, violated(fixBehind, "%s is %d messages behind", t.node,
				excess(v.State.Last, t.now.Last)))...)
		}
	}
	return out
}

// peerBehind takes the leader's word. With access to the servers, one that is down is a finding of
// its own.
func peerBehind(v streamView) []violation {
	if !v.reliable() {
		return nil
	}
	out := v.s.silentPeers(v.Group, v.was.Group, v.unchanged())
	if len(out) > 0 {
		return out
	}
	for _, c := range v.consumers() {
		for _, bad := range v.s.silentPeers(c.Group, c.was.Group, c.at(c.was)) {
			bad.consumer = c.Name
			out = append(out, bad)
		}
	}
	return out
}

func (s *snapshot) silentPeers(now, was *group, idle bool) (out []violation) {
	for _, p := range cmp.Or(now, &group{}).Peers {
		var why string
		switch old := was.peer(p.Name); {
		case old == nil || s.Access == serversAccess && s.gone(p):
			continue
		case p.Offline:
			why = "is offline"
		case p.Active > maxSilent:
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

// lagPersists reports whether a peer was far behind at both looks, or has made no progress in an idle group.
func lagPersists(was, now uint64, idle bool) bool {
	stuck := idle && was > 0 && now == was
	return stuck || min(was, now) > maxLag
}
