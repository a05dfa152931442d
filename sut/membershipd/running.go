package membershipd

import (
	"strconv"
	"time"

	"github.com/unibus/unibus/sut/membershipd/api"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/compare"
	"github.com/unibus/unibus/sut/membershipd/internal/embedded"
	"github.com/unibus/unibus/sut/membershipd/internal/leave"
	"github.com/unibus/unibus/sut/membershipd/internal/space"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

// running holds what exists only while the embedded server runs. It does not change once other goroutines see it.
type running struct {
	server *embedded.Server
	embedded.Conns

	monitors
	boot    *streams.Bootstrap
	leave   *leave.Leaver
	budget  *space.Budget
	audit   *api.Trail
	compare *compare.Comparer // nil if replicas are not compared
}

// js uses the streams of the control plane.
func (r *running) js() streams.Client { return streams.Client{NC: r.Control} }

// probeAge is the time since the last write through a quorum. r may be nil.
func (r *running) probeAge() time.Duration {
	if r == nil {
		return health.Never
	}
	return r.probe.Age()
}

// scaleTo raises the replicas of the control plane.
func (r *running) scaleTo(replicas int) {
	r.boot.Raise(strconv.Itoa(replicas))
	// only a hint: every node also reads the setting
	_ = r.Control.Publish(streams.SubjectReplicaTarget, []byte(strconv.Itoa(replicas)))
}
