package checkup

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Shares of a limit at which findings begin.
const (
	nearlyFull = 0.80
	full       = 0.95
)

// listUsage adds evidence if so many bytes are near their limit, and reports whether they are.
func (f *Finding) listUsage(who, what string, used uint64, limit int64) bool {
	share := float64(used) / float64(limit)
	if limit <= 0 || share < nearlyFull {
		return false
	}
	if share >= full {
		f.Severity = Critical
	}
	f.list(fmt.Sprintf("%s uses %.0f%% of its %s limit (%s of %s)", who, 100*share, what, size(used), size(uint64(limit))))
	return true
}

func storageFull(s *snapshot) []Finding {
	var f Finding
	for _, n := range s.Nodes {
		if n.JS != nil {
			f.listUsage(n.Name, "disk", n.JS.Storage, n.JS.Config.MaxStorage)
			f.listUsage(n.Name, "memory", n.JS.Memory, n.JS.Config.MaxMemory)
		}
	}
	if st := s.largestWithoutLimit(); st != nil && len(f.Evidence) > 0 {
		f.list(fmt.Sprintf("%s has %s, and no limit", s.label(st), size(st.State.Bytes)), st.asset())
	}
	return proven(f)
}

func accountFull(s *snapshot) []Finding {
	streams := map[streamKey][]*stream{}
	for i := range s.Streams {
		k := s.Streams[i].key()
		k.name = ""
		streams[k] = append(streams[k], &s.Streams[i])
	}
	f := Finding{Severity: Warning}
	for _, a := range s.Accounts {
		for _, name := range slices.Sorted(maps.Keys(a.Tiers)) {
			s.listTier(&f, a, name, streams[streamKey{realm: a.Realm, account: cmp.Or(a.ID, a.Name)}])
		}
	}
	return proven(f)
}

// listTier adds the limits of one tier that an account with these streams is near.
func (s *snapshot) listTier(f *Finding, a account, name string, streams []*stream) {
	t, who := a.Tiers[name], strings.TrimSpace("the account "+a.Name)
	copies := int64(1) // usage counts all replicas, and the limits of a tier count one
	if r, err := strconv.Atoi(strings.TrimPrefix(name, "R")); err == nil {
		who, copies = "tier "+name+" of "+who, int64(r)
		streams = slices.DeleteFunc(slices.Clone(streams), func(st *stream) bool { return st.Config.Replicas != r })
	}
	if f.listUsage(who, "disk", t.Storage, t.Limits.Storage*copies) {
		s.listLargest(f, streams, "file")
	}
	if f.listUsage(who, "memory", t.Memory, t.Limits.Memory*copies) {
		s.listLargest(f, streams, "memory")
	}
	if limit := t.Limits.Streams; limit > 0 && t.Streams >= limit {
		f.list(fmt.Sprintf("%s has %d of %d streams", who, t.Streams, limit))
	}
	for _, st := range streams { // max_consumers holds for each stream
		if limit := t.Limits.Consumers; limit > 0 && st.State.Consumers >= limit {
			f.list(fmt.Sprintf("%s has all the consumers that %s allows: %d", s.label(st), who, limit), st.asset())
		}
	}
}

func (s *snapshot) listLargest(f *Finding, streams []*stream, storage string) {
	streams = slices.DeleteFunc(slices.Clone(streams), func(st *stream) bool { return st.Config.Storage != storage })
	if len(streams) > 0 {
		st := slices.MaxFunc(streams, func(a, b *stream) int { return cmp.Compare(a.State.Bytes, b.State.Bytes) })
		f.list(fmt.Sprintf("its largest stream is %s, with %s", s.label(st), size(st.State.Bytes)), st.asset())
	}
}

func (s *snapshot) largestWithoutLimit() *stream {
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

func connectionsFull(s *snapshot) []Finding {
	var lines []string
	for _, n := range s.Nodes {
		if n.MaxConn > 0 && float64(n.Connections) >= nearlyFull*float64(n.MaxConn) {
			lines = append(lines, fmt.Sprintf("%s has %d of %d connections", n.Name, n.Connections, n.MaxConn))
		}
	}
	return found(lines)
}
