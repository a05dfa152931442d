package checkup

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// This file checks how close servers and accounts are to their limits. Each check takes a snapshot
// of what the cluster reported, and returns a Finding with one line of evidence for each limit that
// is nearly reached, or no Finding if there is none.

// Fractions of a limit at which usage becomes a warning, and critical.
const (
	warningUsage  = 0.80
	criticalUsage = 0.95
)

// addUsage adds evidence to f if used is near limit, and reports whether it did. Both are in bytes;
// a limit of 0 or less means unlimited. At criticalUsage, f becomes critical.
func (f *Finding) addUsage(owner, resource string, used uint64, limit int64) bool {
	share := float64(used) / float64(limit)
	if limit <= 0 || share < warningUsage {
		return false
	}
	if share >= criticalUsage {
		f.Severity = Critical
	}
	f.addEvidence(fmt.Sprintf("%s uses %.0f%% of its %s limit (%s of %s)", owner, 100*share, resource,
		size(used), size(uint64(limit))))
	return true
}

// storageFull finds servers that are near their JetStream disk or memory limit. It also names the
// largest unlimited stream, as a candidate for a limit.
func storageFull(s *snapshot) []Finding {
	var f Finding
	for _, n := range s.Nodes {
		if n.JS != nil { // the jsz response; nil without JetStream
			f.addUsage(n.Name, "disk", n.JS.Storage, n.JS.Config.MaxStorage)
			f.addUsage(n.Name, "memory", n.JS.Memory, n.JS.Config.MaxMemory)
		}
	}
	if st := s.largestUnlimitedStream(); st != nil && len(f.Evidence) > 0 {
		f.addEvidence(fmt.Sprintf("%s holds %s and has no limit", s.label(st), size(st.State.Bytes)), st.asset())
	}
	return withEvidence(f)
}

// accountFull finds accounts that are at or near their JetStream limits.
func accountFull(s *snapshot) []Finding {
	streamsByAccount := map[streamKey][]*stream{}
	for i := range s.Streams {
		k := s.Streams[i].key()
		k.name = "" // the rest of the key identifies the account
		streamsByAccount[k] = append(streamsByAccount[k], &s.Streams[i])
	}
	f := Finding{Severity: Warning}
	for _, a := range s.Accounts {
		for _, name := range slices.Sorted(maps.Keys(a.Tiers)) {
			s.addTierUsage(&f, a, name, streamsByAccount[streamKey{realm: a.Realm, account: cmp.Or(a.ID, a.Name)}])
		}
	}
	return withEvidence(f)
}

// addTierUsage adds evidence for each limit of one account tier that is reached or nearly reached.
// tierName is "R1", "R3" and so on, or "" for an account without tiers. streams holds all of the
// account's streams.
func (s *snapshot) addTierUsage(f *Finding, a account, tierName string, streams []*stream) {
	t := a.Tiers[tierName]
	who := a.title()
	replicas := int64(1) // a tier's usage counts all replicas, but its byte limits are per replica
	if r, err := strconv.Atoi(strings.TrimPrefix(tierName, "R")); err == nil {
		who = "tier " + tierName + " of " + who
		replicas = int64(r)
		streams = slices.DeleteFunc(slices.Clone(streams), func(st *stream) bool { return st.Config.Replicas != r })
	}
	if f.addUsage(who, "disk", t.Storage, t.Limits.Storage*replicas) {
		s.addLargestStream(f, streams, "file")
	}
	if f.addUsage(who, "memory", t.Memory, t.Limits.Memory*replicas) {
		s.addLargestStream(f, streams, "memory")
	}
	if limit := t.Limits.Streams; limit > 0 && t.Streams >= limit {
		f.addEvidence(fmt.Sprintf("%s has %d of the %s that it is allowed", who, t.Streams,
			count(limit, "stream", "streams")))
	}
	for _, st := range streams { // max_consumers is a limit per stream
		if limit := t.Limits.Consumers; limit > 0 && st.State.Consumers >= limit {
			f.addEvidence(fmt.Sprintf("%s has reached the consumer limit of %s (%d)", s.label(st), who, limit), st.asset())
		}
	}
}

// addLargestStream adds evidence that names the largest of the streams with the given storage type.
func (s *snapshot) addLargestStream(f *Finding, streams []*stream, storage string) {
	streams = slices.DeleteFunc(slices.Clone(streams), func(st *stream) bool { return st.Config.Storage != storage })
	if len(streams) > 0 {
		st := slices.MaxFunc(streams, func(a, b *stream) int { return cmp.Compare(a.State.Bytes, b.State.Bytes) })
		f.addEvidence(fmt.Sprintf("its largest stream is %s, with %s", s.label(st), size(st.State.Bytes)), st.asset())
	}
}

func (s *snapshot) largestUnlimitedStream() *stream {
	var largest *stream
	for i := range s.Streams {
		st := &s.Streams[i]
		limited := st.Config.MaxBytes > 0 || st.Config.MaxMsgs > 0 || st.Config.MaxAge > 0
		if !limited && (largest == nil || st.State.Bytes > largest.State.Bytes) {
			largest = st
		}
	}
	return largest
}

// connectionsFull finds servers that are near max_connections.
func connectionsFull(s *snapshot) []Finding {
	var lines []string
	for _, n := range s.Nodes {
		if n.MaxConn > 0 && float64(n.Connections) >= warningUsage*float64(n.MaxConn) {
			lines = append(lines, fmt.Sprintf("%s uses %d of its %s", n.Name, n.Connections,
				count(n.MaxConn, "allowed connection", "allowed connections")))
		}
	}
	return findingFrom(lines)
}
