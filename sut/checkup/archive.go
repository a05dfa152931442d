package checkup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

// RunArchive is [Run] for a file of 'nats audit gather'. It connects to nothing.
//
// That command asks one server after the other, so the replicas of a busy stream always differ. It
// asks for the streams twice, though: with each server, and again at its end. These are two looks if
// enough time lies between them.
func RunArchive(ctx context.Context, file string, ignore []string) (*Report, error) {
	if err := knownChecks(ignore); err != nil {
		return nil, err
	}
	a, err := openArchive(file)
	if err != nil {
		return nil, fmt.Errorf("read the archive %s: %w", file, err)
	}
	defer func() { _ = a.Close() }() // read-only
	s, err := a.snapshot(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the archive %s: %w", file, err)
	}
	const clocks = "clocks-apart" // an archive does not tell when each question was sent
	if !slices.Contains(ignore, clocks) {
		s.skip("clocks", needsLive)
	}
	if len(s.Streams) > 0 {
		s.skip("samples of messages", needsLive)
		s.skip("the limits of accounts, except on bytes without tiers", needsLive)
	}
	findings, _ := judge(s, append(slices.Clone(ignore), clocks))
	if s.before == nil && len(s.Streams) > 0 {
		findings = s.withoutSuspicions(findings)
	}
	r := s.report(findings, ignore)
	r.Gathered = s.At.UTC()
	return r, nil
}

const needsLive = "a connection to the cluster"

// withoutSuspicions moves the findings that only a second look could decide to what is missing.
func (s *snapshot) withoutSuspicions(findings []Finding) []Finding {
	s.skip("whether replicas and consumers move on", "an archive of 'nats audit gather' with its default flags")
	return slices.DeleteFunc(findings, func(f Finding) bool {
		mayPass := func(c check) bool { return c.id == f.ID && c.passes }
		if !slices.ContainsFunc(checks, mayPass) || slices.ContainsFunc(clusterChecks, mayPass) {
			return false
		}
		for _, line := range f.Evidence {
			s.miss("suspected "+f.ID+", which one look cannot decide", line)
		}
		return true
	})
}

func (a *archive) snapshot(ctx context.Context) (*snapshot, error) {
	first := &archiveLook{archive: a}
	before, err := look(ctx, []Source{first})
	if err != nil || first.only {
		return before, cmp.Or(err, ctx.Err())
	}
	s, err := look(ctx, []Source{&archiveLook{archive: a, second: true}})
	if err != nil {
		return nil, err
	}
	s.before = before
	return s, ctx.Err()
}

// archiveLook is one of an archive's two looks.
type archiveLook struct {
	*archive
	second bool
	only   bool // the look has shown that there is no second one
}

func (l *archiveLook) look(ctx context.Context, s *snapshot) error {
	s.askedAll = true
	for _, name := range slices.Sorted(maps.Keys(l.servers)) {
		progress(ctx, "reading the answers of "+name)
		r := recording{endpoints: object{}, later: map[string][]json.RawMessage{}}
		for _, art := range l.servers[name] {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if err := r.read(l.archive, art); err != nil {
				s.miss(art.file, err.Error())
			}
		}
		l.only = l.only || !r.twoLooks()
		s.askedAll = s.askedAll && !r.linksBeyond(l.clusters)
		if err := s.addRecorded(r.answers(l.second)); err != nil {
			s.miss("the server "+name, err.Error())
			s.askedAll = false // it is not down
		}
		if have, want := r.streams(), member[int](r.jsz, "streams"); have < want {
			s.miss("the streams of "+name, fmt.Sprintf("the archive has %d of %d", have, want))
		}
	}
	if len(s.Nodes) == 0 {
		return errors.New("gather it again as a user of the system account, with --server-endpoints")
	}
	return nil
}

// object is JSON of which single members are replaced.
type object map[string]json.RawMessage

// member returns the zero value for a member that is missing or of another type.
func member[T any](o object, name string) (v T) {
	_ = json.Unmarshal(o[name], &v)
	return v
}

func encoded[T any](v T) json.RawMessage {
	b, _ := json.Marshal(v) // it was decoded from JSON
	return b
}

// recording is what an archive has of one server.
type recording struct {
	endpoints     object
	jsz           object
	accounts      []object                     // of all pages of jsz
	later         map[string][]json.RawMessage // the streams of the second look, by account
	laterAccounts []object                     // without their streams
	laterAt       time.Time                    // the second look began after this
}

func (r *recording) read(a *archive, art artifact) error {
	data, at, err := a.answer(art.file)
	if err != nil {
		return err
	}
	switch art.kind {
	case streamArtifact:
		r.later[art.account] = append(r.later[art.account], data)
	case accountArtifact:
		var account object
		err = json.Unmarshal(data, &account)
		r.laterAccounts = append(r.laterAccounts, account)
		if at.After(r.laterAt) {
			r.laterAt = at
		}
	case jszArtifact:
		r.jsz = nil
		err = json.Unmarshal(data, &r.jsz)
		r.accounts = append(r.accounts, member[[]object](r.jsz, "account_details")...)
	default:
		r.endpoints[serverEndpoints[art.kind]] = data
	}
	return err
}

// streams counts the streams in the answers.
func (r *recording) streams() (n int) {
	for _, account := range r.accounts {
		n += len(member[[]struct{}](account, "stream_detail"))
	}
	return n
}

// twoLooks reports whether the server's streams were gathered twice, alike and far enough apart.
func (r *recording) twoLooks() bool {
	if member[int](r.jsz, "streams") == 0 {
		return true
	}
	consumers := member[int](r.jsz, "consumers") == 0
	for _, streams := range r.later {
		consumers = consumers || slices.ContainsFunc(streams, func(st json.RawMessage) bool {
			return bytes.Contains(st, []byte(`consumer_detail"`))
		})
	}
	apart := r.laterAt.Sub(member[time.Time](r.jsz, "now"))
	return len(r.accounts) > 0 && len(r.later) > 0 && consumers && apart >= secondLook
}

// linksBeyond reports whether the server has a gateway to a cluster that was not gathered.
func (r *recording) linksBeyond(clusters map[string]bool) bool {
	for name := range member[object](member[object](r.endpoints, "gatewayz"), "outbound_gateways") {
		if !clusters[name] {
			return true
		}
	}
	return false
}

// answers returns what the server would have answered to a look.
func (r *recording) answers(second bool) object {
	if r.jsz == nil {
		if member[object](member[object](r.endpoints, "varz"), "jetstream")["config"] == nil { // so it was not asked
			r.endpoints["jsz"] = []byte(`{"disabled":true}`)
		}
		return r.endpoints
	}
	if len(r.accounts) == 0 { // gathered with --no-details
		r.accounts, second = r.laterAccounts, true
	}
	if second && len(r.later) > 0 {
		r.jsz["now"] = encoded(r.laterAt)
		for _, account := range r.accounts {
			if account != nil {
				account["stream_detail"] = encoded(r.later[member[string](account, "id")])
			}
		}
	}
	r.jsz["account_details"] = encoded(r.accounts)
	r.endpoints["jsz"] = encoded(r.jsz)
	return r.endpoints
}
