package membershipd

import (
	"strconv"
	"time"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/api"
	"github.com/unibus/unibus/sut/membershipd/internal/compare"
	"github.com/unibus/unibus/sut/membershipd/internal/embedded"
	"github.com/unibus/unibus/sut/membershipd/internal/leave"
	"github.com/unibus/unibus/sut/membershipd/internal/space"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// runningParts holds the components that exist only while the embedded server runs. Its fields do not change after it
// has been published to other goroutines.
type runningParts struct {
	server *embedded.Server
	embedded.Conns

	monitors
	bootstrap *streams.Bootstrap // creates and scales the daemon's own streams and buckets
	leaver    *leave.Leaver      // handles this node's removal from the cluster
	budget    *space.Budget      // refuses writes that would fill a disk
	audit     *api.Trail         // the audit trail
	comparer  *compare.Comparer  // nil if replicas are not compared
}

// js returns a JetStream client for the control plane's streams.
func (r *runningParts) js() streams.Client { return streams.Client{NC: r.Control} }

// probeAge returns the time since the quorum probe's last successful write, or health.Never if r is nil.
func (r *runningParts) probeAge() time.Duration {
	if r == nil {
		return health.Never
	}
	return r.probe.Age()
}

// scaleTo raises the replica count of the control plane's streams.
func (r *runningParts) scaleTo(replicas int) {
	r.bootstrap.Raise(strconv.Itoa(replicas))
	// The error can be ignored: the message only speeds things up, because every node also reads the stored setting.
	_ = r.Control.Publish(streams.SubjectReplicaTarget, []byte(strconv.Itoa(replicas)))
}
