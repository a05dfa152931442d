package seam

import (
	"slices"

	"github.com/nats-io/nats-server/v2/server"
)

// StreamCapturing returns the name and the subjects of the account's stream that captures a subject, or "" if there is
// none. It reads the assignments that this server has applied, so it needs neither a leader nor a local replica. The
// caller must not modify the subjects.
//
// A server that is still replaying the meta group's log does not know all streams. It then returns the name "*", which
// no stream can have, and all subjects.
func StreamCapturing(srv *server.Server, account, subject string) (name string, subjects []string) {
	j := JetStreamOf(srv)
	if j == nil {
		return "", nil
	}
	jsLock.of(j.js).RLock()
	defer jsLock.of(j.js).RUnlock()
	cluster := *jsCluster.of(j.js)
	if cluster == nil {
		return "", nil
	}
	captures := func(filter string) bool { return server.SubjectMatchesFilter(subject, filter) }
	for name, sa := range (*clusterStreams.of(cluster))[account] {
		if config := *saConfig.of(sa); config != nil && slices.ContainsFunc(config.Subjects, captures) {
			return name, config.Subjects // the subjects of streams do not overlap
		}
	}
	if *jsRecovering.of(j.js) {
		return "*", []string{">"}
	}
	return "", nil
}
