package membershipd

import (
	"crypto/sha256"
	"encoding/hex"
	"io"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/health"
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

// status describes the node to people and tools.
func (d *Daemon) status() health.Status {
	s := d.eval.View()
	out := health.Status{
		Node: d.cfg.Name, Version: d.cfg.Version, Digest: binaryDigest(),
		Ready: s.Ready, Reasons: emptyNotNil(s.Reasons),
		ClusterSize: s.Facts.ClusterSize, Quorum: s.Quorum, MetaLeader: s.Facts.Meta.Leader,
		Peers: emptyNotNil(slices.Clone(s.Peers)), Buckets: emptyNotNil(s.Buckets), Audit: s.Audit, Posture: s.Posture,
		ProbeSeconds: secondsOrNever(d.probeAge()), AgeSeconds: time.Since(s.At).Seconds(),
		UptimeSeconds: time.Since(d.started).Seconds(), Data: s.Data, Serves: s.Serves,
	}
	if n := d.running.Load(); n != nil {
		out.Limits = n.space.Limits()
		out.Replicas = n.compare.Status()
	}
	for i := range out.Peers {
		out.Peers[i].ClockAheadSeconds = d.clocks.Ahead(out.Peers[i].Name)
	}
	out.Access, out.Store = d.access(), d.guard.Status()
	for _, list := range []*[]string{&out.Store.Damaged, &out.Store.Repaired, &out.Store.Lost} {
		*list = emptyNotNil(*list)
	}
	out.Store.Rebuilt = out.Store.Repaired
	out.TLS = d.tls.Status(time.Now())
	out.Posture.TLS = out.TLS.Clients.Enabled && out.TLS.Routes.Enabled && !d.cfg.plainWebsocket()
	if l, ok := out.TLS.Expired(time.Now()); ok {
		degrade(&out.Posture, "the certificate of "+l+" has expired: broken connections cannot be replaced")
	}
	if len(out.Store.Damaged) > 0 {
		degrade(&out.Posture, "the store of "+d.cfg.Name+" is damaged")
	}
	if out.Replicas.Differ.Count > 0 {
		degrade(&out.Posture, "a replica on "+d.cfg.Name+" differs from the others")
	}
	if len(d.foreign) > 0 {
		degrade(&out.Posture, "not served and not replicated: "+nameForeign(d.foreign)+" of a plain nats-server")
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
func (d *Daemon) freshStatus() health.Status {
	s := d.status()
	if n := d.running.Load(); n != nil && s.Data.Examined {
		s.Data = n.data.Fresh()
		n.compare.Amend(&s.Data)
	}
	return s
}

// degrade puts one more reason before those of a posture.
func degrade(p *health.Posture, why string) {
	if p.Why != "" {
		why += "; " + p.Why
	}
	p.State, p.Why = health.PostureDegraded, why
}

const quarantinesShown = 20

func (d *Daemon) access() health.Access {
	stats, quarantined := d.users.Index().Stats(), d.users.Index().Quarantined()
	revisions, _ := d.users.Index().Revisions()
	out := health.Access{
		Loaded: d.users.Loaded(), Users: stats.Users, Roles: stats.Roles, Rooms: stats.Rooms, Members: stats.Members,
		Quarantined: []health.Quarantined{}, Quarantines: len(quarantined), Applied: map[string]uint64{},
		AgeSeconds: secondsOrNever(d.users.Age()), Stale: d.users.Stale(), Sessions: d.users.Sessions(),
		Rewinds: d.users.Rewinds(),
	}
	for _, q := range quarantined[:min(len(quarantined), quarantinesShown)] {
		out.Quarantined = append(out.Quarantined, health.Quarantined{Bucket: q.Bucket.String(), Key: printable(q.Key),
			Revision: q.Revision, Why: q.Why})
	}
	for b := range access.Bucket(access.NumBuckets) {
		out.Applied[b.String()] = revisions[b]
	}
	if s := d.seed.Load(); s != nil {
		out.Seed = s.Outcome()
	}
	return out
}

// printable escapes what others wrote into a bucket, so that it cannot control a terminal.
func printable(s string) string {
	q := strconv.QuoteToASCII(s)
	return q[1 : len(q)-1]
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

func printables(all []string) (out []string) {
	for _, s := range all {
		out = append(out, printable(s))
	}
	return out
}
