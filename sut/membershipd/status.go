package membershipd

import (
	"crypto/sha256"
	"encoding/hex"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/certs"
	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/metrics"
)

// binaryDigest hashes the running binary, even if its file was replaced. The first request computes
// it.
var binaryDigest = sync.OnceValue(func() string {
	path := "/proc/self/exe"
	f, err := os.Open(path)
	if err != nil {
		if path, err = os.Executable(); err != nil {
			return ""
		}
		if f, err = os.Open(path); err != nil {
			return ""
		}
	}
	defer f.Close() //nolint:errcheck // only read
	h := sha256.New()
	if _, err := io.Copy(h, f); err != nil {
		return ""
	}
	return "sha256:" + hex.EncodeToString(h.Sum(nil))
})

// reporter describes the node to people and tools. It only reads.
type reporter struct {
	cfg     Config
	started time.Time
	build   serverBuild
	eval    *nodeHealth
	store   *storage
	access  *accessPlane
	tls     *certs.Set
	running func() *runningParts // returns nil until the server runs
}

func (p *reporter) status() health.Status {
	s := p.eval.View()
	out := health.Status{
		Node: p.cfg.Name, Version: p.cfg.Version, Digest: binaryDigest(),
		Ready: s.Ready, Reasons: emptyNotNil(s.Reasons),
		ClusterSize: s.Facts.ClusterSize, Quorum: s.Quorum, MetaLeader: s.Facts.Meta.Leader,
		Peers: emptyNotNil(slices.Clone(s.Peers)), Buckets: emptyNotNil(s.Buckets), Audit: s.Audit, Posture: s.Posture,
		ProbeSeconds: secondsOrNever(p.running().probeAge()), AgeSeconds: time.Since(s.At).Seconds(),
		UptimeSeconds: time.Since(p.started).Seconds(), Data: s.Data, Serves: s.Serves, Server: p.build.status(),
	}
	if r := p.running(); r != nil {
		out.Limits = r.space.Limits()
		out.Replicas = r.comparer.Status()
	}
	for i := range out.Peers {
		out.Peers[i].ClockAheadSeconds = p.store.clocks.Ahead(out.Peers[i].Name)
	}
	out.Access, out.Store = p.access.status(), p.store.guard.Status()
	for _, list := range []*[]string{&out.Store.Damaged, &out.Store.Repaired, &out.Store.Lost} {
		*list = emptyNotNil(*list)
	}
	out.Store.Rebuilt = out.Store.Repaired
	out.Store.Encrypted = p.cfg.Encryption.Key != ""
	out.TLS = p.tls.Status(time.Now())
	out.Posture.TLS = out.TLS.Clients.Enabled && out.TLS.Routes.Enabled && !p.cfg.plainWebsocket()
	if l, ok := out.TLS.Expired(time.Now()); ok {
		degrade(&out.Posture, "the certificate of "+l+" has expired: broken connections cannot be replaced")
	}
	if len(out.Store.Damaged) > 0 {
		degrade(&out.Posture, "the store of "+p.cfg.Name+" is damaged")
	}
	if out.Replicas.Differ.Count > 0 {
		degrade(&out.Posture, "a replica on "+p.cfg.Name+" differs from the others")
	}
	if len(p.store.unservedStreams) > 0 {
		degrade(&out.Posture,
			"not served and not replicated: "+nameForeign(p.store.unservedStreams)+" of a plain nats-server")
	}
	if s.At.IsZero() {
		out.AgeSeconds = -1
	}
	if len(s.Reasons) > 0 {
		out.Reason = s.Reasons[0]
	}
	return out
}

// freshStatus is status with the streams and consumers as they are now.
func (p *reporter) freshStatus() health.Status {
	s := p.status()
	if r := p.running(); r != nil && s.Data.Examined {
		s.Data = r.census.Fresh()
		r.comparer.AmendHealth(&s.Data)
	}
	return s
}

func (p *reporter) metricSources() metrics.Sources {
	return metrics.Sources{Status: p.status, Store: p.store.guard.Status, Counts: p.counts, LedStreams: p.led,
		LeaderMoves: p.moves, TLS: p.tls, FailoverAfter: p.cfg.failoverAfter()}
}

func (p *reporter) counts() metrics.Counts {
	c := metrics.Counts{SessionsClosed: p.access.users.Disconnected()}
	if r := p.running(); r != nil {
		c.Routes, c.Clients = r.server.NATS.NumRoutes(), r.server.NATS.NumClients()
		c.ProbeFailures, c.LastBackup = r.probe.Failures(), r.backup.Load()
	}
	return c
}

func (p *reporter) moves() map[leadership.Reason]uint64 {
	var owner *leadership.Owner
	if r := p.running(); r != nil {
		owner = r.server.Leadership
	}
	return owner.MoveCounts()
}

func (p *reporter) led() []server.StreamDetail {
	if r := p.running(); r != nil {
		return r.server.LedStreams()
	}
	return nil
}

// degrade puts one more reason before those of a posture.
func degrade(p *health.Posture, why string) {
	if p.Why != "" {
		why += "; " + p.Why
	}
	p.State, p.Why = health.PostureDegraded, why
}

const quarantinesShown = 20

func (a *accessPlane) status() health.Access {
	stats, quarantined := a.users.Index().Stats(), a.users.Index().Quarantined()
	revisions, _ := a.users.Index().Revisions()
	out := health.Access{
		Loaded: a.users.Loaded(), Users: stats.Users, Roles: stats.Roles, Rooms: stats.Rooms, Members: stats.Members,
		Quarantined: []health.Quarantined{}, Quarantines: len(quarantined), Applied: map[string]uint64{},
		AgeSeconds: secondsOrNever(a.users.Age()), Stale: a.users.Stale(), Sessions: a.users.Sessions(),
		Rewinds: a.users.Rewinds(),
	}
	for _, q := range quarantined[:min(len(quarantined), quarantinesShown)] {
		out.Quarantined = append(out.Quarantined, health.Quarantined{Bucket: q.Bucket.String(), Key: printable(q.Key),
			Revision: q.Revision, Why: q.Why})
	}
	for b := range access.Bucket(access.NumBuckets) {
		out.Applied[b.String()] = revisions[b]
	}
	if s := a.seeder.Load(); s != nil {
		out.Seed = s.Outcome()
	}
	return out
}

func secondsOrNever(age time.Duration) float64 {
	if age < 0 {
		return -1
	}
	return age.Seconds()
}

// emptyNotNil makes an empty list [] instead of null in JSON.
func emptyNotNil[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}
