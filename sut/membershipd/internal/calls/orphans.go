package calls

import "github.com/unibus/unibus/sut/membershipd/internal/seam"

// dropOrphans deletes the consumers that clients have deleted while this node was away, once after its start.
//
// The node misses a deletion if it gets a log of the meta group in which that is compacted. The server would keep
// the consumer for 30 s, and an interest stream the messages for it.
func (m *mender) dropOrphans() {
	if meta := seam.MetaNode(m.srv); m.swept || meta == nil || !m.current() || !meta.Healthy() {
		return
	}
	m.swept = true
	for _, a := range m.js.Assets() {
		name := streamName{a.Account, a.Stream}
		if _, restoring := m.restoring.Load(name); restoring || a.Consumer != nil {
			continue
		}
		s := m.watch(name)
		if s == nil {
			continue
		}
		if names, err := m.js.DiscardOrphans(s.replica, a.Account, a.Stream); len(names) > 0 {
			m.log.Info("consumers that were deleted while this node was away are dropped", "account", a.Account,
				"stream", a.Stream, "consumers", names, "error", err)
		}
	}
}
