package checkup

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

// This file runs the checks on an archive made by 'nats audit gather'. It rebuilds each server's
// monitoring responses from the archive and feeds them to the code that reads a live cluster.
//
// A live checkup takes two snapshots of the cluster, secondLook (two seconds) apart, to tell lasting problems from
// transient ones. The command queries the servers one after another, so the replicas of a busy stream always differ
// within one pass. However, it records the streams twice: in each server's jsz response, and stream by stream at the
// end. If the passes are at least secondLook apart, they serve as the two snapshots. Everything else is recorded once,
// and is the same in both snapshots.

// RunArchive is like [Run], but reads an archive made by 'nats audit gather' and makes no network
// connections.
//
// With its default flags, that command records every stream twice. If the archive has only one
// record, or the two are too close in time, problems that may be transient are listed in
// [Report.Missing] as suspected instead of being reported as findings.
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
	// Comparing clocks needs the time at which each request was sent, which an archive lacks.
	const clockCheck = "clocks-apart"
	if !slices.Contains(ignore, clockCheck) {
		s.recordSkipped("clocks", needsLiveCluster) // the report lists what was skipped, and what it would need
	}
	if len(s.Streams) > 0 {
		s.recordSkipped("message samples", needsLiveCluster)
		s.recordSkipped("account limits other than untiered byte limits", needsLiveCluster)
	}
	findings, _ := judge(s, append(slices.Clone(ignore), clockCheck))
	if s.before == nil && len(s.Streams) > 0 { // there is no earlier snapshot to compare with
		findings = s.demoteUnconfirmed(findings)
	}
	r := s.report(findings, ignore)
	r.Gathered = s.At.UTC()
	return r, nil
}

const needsLiveCluster = "a connection to the cluster"

// demoteUnconfirmed removes the findings that only a second snapshot could confirm, and records
// their evidence as missing data. The findings of clusterChecks are kept, because an archive never
// has more than one record of routes, health and the meta group.
func (s *snapshot) demoteUnconfirmed(findings []Finding) []Finding {
	s.recordSkipped("whether replicas and consumers make progress",
		"an archive made by 'nats audit gather' with its default flags")
	return slices.DeleteFunc(findings, func(f Finding) bool {
		needsConfirmation := func(c check) bool { return c.id == f.ID && c.mayBeTransient }
		if !slices.ContainsFunc(checks, needsConfirmation) || slices.ContainsFunc(clusterChecks, needsConfirmation) {
			return false
		}
		for _, line := range f.Evidence {
			s.recordMissing("suspected "+f.ID+", which a single snapshot cannot confirm", line)
		}
		return true
	})
}

// snapshot returns the archive's last snapshot. Its before field is nil if the archive holds only
// one.
func (a *archive) snapshot(ctx context.Context) (*snapshot, error) {
	first := &archiveSource{archive: a}
	before, err := look(ctx, []Source{first})
	if err != nil {
		return nil, err
	}
	if first.singlePass {
		return before, ctx.Err()
	}
	s, err := look(ctx, []Source{&archiveSource{archive: a, secondPass: true}})
	if err != nil {
		return nil, err
	}
	s.before = before
	return s, ctx.Err()
}

// archiveSource is a [Source] that replays one of the two passes in an archive.
type archiveSource struct {
	*archive
	secondPass bool
	singlePass bool // set by look if some server has no usable second pass
}

// look adds every server's recorded responses to s. Data that the archive should have but lacks is noted with
// s.recordMissing, which makes the report incomplete.
func (src *archiveSource) look(ctx context.Context, s *snapshot) error {
	// askedAll says that every server was asked, so that a server without a response counts as down.
	s.askedAll = true
	for _, name := range slices.Sorted(maps.Keys(src.servers)) {
		reportProgress(ctx, "reading the responses of "+name)
		r := serverRecording{endpoints: jsonObject{}, secondStreams: map[string][]json.RawMessage{}}
		for _, art := range src.servers[name] {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if err := r.read(src.archive, art); err != nil {
				s.recordMissing(art.file, err.Error())
			}
		}
		src.singlePass = src.singlePass || !r.hasTwoPasses()
		// A gateway to a cluster that the archive lacks shows that the command did not reach all servers.
		s.askedAll = s.askedAll && !r.hasGatewayOutside(src.clusters)
		if err := s.addRecorded(r.responses(src.secondPass)); err != nil {
			s.recordMissing("the server "+name, err.Error())
			s.askedAll = false // otherwise the server would be reported as down
		}
		if have, want := r.streamCount(), jsonMember[int](r.jsz, "streams"); have < want {
			s.recordMissing("the streams of "+name, fmt.Sprintf("the archive has %d of %d", have, want))
		}
	}
	if len(s.Nodes) == 0 {
		return errors.New("the archive has no usable server data; " +
			"gather it again as a user of the system account, with --server-endpoints")
	}
	return nil
}

// jsonObject is a JSON object whose members can be read and replaced without decoding the others.
type jsonObject map[string]json.RawMessage

// jsonMember decodes one member of o. It returns the zero value if the member is missing or has
// another type.
func jsonMember[T any](o jsonObject, name string) (v T) {
	_ = json.Unmarshal(o[name], &v)
	return v
}

func toJSON[T any](v T) json.RawMessage {
	b, _ := json.Marshal(v) // cannot fail: v was decoded from JSON
	return b
}

// serverRecording holds one server's responses from an archive.
type serverRecording struct {
	endpoints      jsonObject                   // responses by monitoring endpoint, such as "varz"
	jsz            jsonObject                   // the last page of the jsz response
	accounts       []jsonObject                 // account details from all jsz pages
	secondStreams  map[string][]json.RawMessage // stream details of the second pass, by account
	secondAccounts []jsonObject                 // account details recorded before that pass, without streams
	secondAt       time.Time                    // the second pass began after this time
}

// read adds one artifact, a response stored in the archive, to the recording.
func (r *serverRecording) read(a *archive, art artifact) error {
	data, at, err := a.readResponse(art.file)
	if err != nil {
		return err
	}
	switch art.kind {
	case streamArtifact:
		r.secondStreams[art.account] = append(r.secondStreams[art.account], data)
	case accountArtifact:
		var account jsonObject
		err = json.Unmarshal(data, &account)
		r.secondAccounts = append(r.secondAccounts, account)
		if at.After(r.secondAt) {
			r.secondAt = at
		}
	case jszArtifact:
		r.jsz = nil
		err = json.Unmarshal(data, &r.jsz)
		r.accounts = append(r.accounts, jsonMember[[]jsonObject](r.jsz, "account_details")...)
	default:
		r.endpoints[endpointByKind[art.kind]] = data
	}
	return err
}

// streamCount returns the number of streams whose details are in the jsz pages.
func (r *serverRecording) streamCount() (n int) {
	for _, account := range r.accounts {
		n += len(jsonMember[[]struct{}](account, "stream_detail"))
	}
	return n
}

// hasTwoPasses reports whether the server's streams and consumers were recorded twice, at least
// secondLook apart. A server without streams needs no second pass.
func (r *serverRecording) hasTwoPasses() bool {
	if jsonMember[int](r.jsz, "streams") == 0 {
		return true
	}
	consumersRecorded := jsonMember[int](r.jsz, "consumers") == 0
	for _, streams := range r.secondStreams {
		consumersRecorded = consumersRecorded || slices.ContainsFunc(streams, func(detail json.RawMessage) bool {
			return bytes.Contains(detail, []byte(`consumer_detail"`))
		})
	}
	apart := r.secondAt.Sub(jsonMember[time.Time](r.jsz, "now"))
	return len(r.accounts) > 0 && len(r.secondStreams) > 0 && consumersRecorded && apart >= secondLook
}

// hasGatewayOutside reports whether the server has an outbound gateway to a cluster that is not in
// clusters.
func (r *serverRecording) hasGatewayOutside(clusters map[string]bool) bool {
	for name := range jsonMember[jsonObject](jsonMember[jsonObject](r.endpoints, "gatewayz"), "outbound_gateways") {
		if !clusters[name] {
			return true
		}
	}
	return false
}

// responses returns the server's responses by endpoint, as a live server would have sent them. It
// merges the jsz pages into one and, for the second pass, substitutes that pass's stream details.
// It modifies r.
func (r *serverRecording) responses(second bool) jsonObject {
	if r.jsz == nil {
		// The archive has no jsz response for a server without JetStream. That is not missing data.
		varz := jsonMember[jsonObject](r.endpoints, "varz")
		if jsonMember[jsonObject](varz, "jetstream")["config"] == nil {
			r.endpoints["jsz"] = []byte(`{"disabled":true}`)
		}
		return r.endpoints
	}
	if len(r.accounts) == 0 { // gathered with --no-details, so only the second pass has streams
		r.accounts = r.secondAccounts
		second = true
	}
	if second && len(r.secondStreams) > 0 {
		r.jsz["now"] = toJSON(r.secondAt)
		for _, account := range r.accounts {
			if account != nil {
				account["stream_detail"] = toJSON(r.secondStreams[jsonMember[string](account, "id")])
			}
		}
	}
	r.jsz["account_details"] = toJSON(r.accounts)
	r.endpoints["jsz"] = toJSON(r.jsz)
	return r.endpoints
}
