package calls

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file intercepts JetStream API requests before nats-server handles them. Each check is a workaround for one
// server bug. An operator can turn a workaround off, and its interventions are counted.

// admission checks JetStream API requests before the server handles them. It rejects requests that the
// meta leader would accept although they break a stream or a consumer. Requests that cannot be parsed
// are passed on, so that the client gets the server's usual error.
type admission struct {
	*Guard

	js *seam.Assigner // reads the meta group's record of streams and consumers
	// checkMu is held from a check until the server has handled the request, so that each check sees
	// the assignments proposed for all earlier requests.
	checkMu sync.Mutex
}

// check returns the error with which to reject a request for a stream, or nil to let the request proceed.
type check func(c *seam.Call, stream string) *server.ApiError

// intercept installs the handlers for all API subjects that need a check.
func (a *admission) intercept() error {
	return errors.Join(
		a.interceptWith(server.JSApiStreamCreate, a.checkStream),
		a.interceptWith(server.JSApiStreamUpdate, a.checkUpdate),
		a.interceptWith(server.JSApiConsumerCreate, a.checkConsumer),
		a.interceptWith(server.JSApiConsumerCreateEx, a.checkConsumer),
		a.interceptWith(server.JSApiDurableCreate, a.checkConsumer),
		a.interceptWith(server.JSApiStreamEvacuatePeer, a.checkEvacuation),
		a.interceptWith(server.JSApiStreamRemovePeer, a.checkPeerRemoval),
		seam.Intercept(a.srv, server.JSApiStreamInfo, a.limitDeletedDetails),
		seam.Intercept(a.srv, server.JSApiStreamPurge, a.handlePurge),
		seam.Intercept(a.srv, server.JSApiStreamRestore, func(c *seam.Call) {
			// The assignment monitor, which cleans up after a failed restore, scans a healthy node only every few
			// ticks. Make it scan on every tick for a while.
			a.forcedScans.Store(2 * ticksPerIdleScan)
			// Mark the stream as being restored until its replica runs, unless this node already has a replica of that
			// name.
			if name := (streamName{c.Account.Name, c.Stream()}); a.streamFor(name) == nil {
				a.restoring.Store(name, true)
			}
			c.Proceed()
		}))
}

// interceptWith installs a check for an API subject whose first wildcard is the stream name. Every
// node receives each request, but only the meta leader runs the check.
func (a *admission) interceptWith(subject string, checkRequest check) error {
	nameOffset := strings.Index(subject, "*")
	return seam.Intercept(a.srv, subject, func(c *seam.Call) {
		stream, _, _ := strings.Cut(c.Subject[nameOffset:], ".")
		// Every replica prepares for a consumer with a start time; see start_time.go.
		if s := a.streamFor(streamName{c.Account.Name, stream}); s != nil && subject != server.JSApiStreamUpdate {
			s.prepareCreateRequest(c)
		}
		if a.srv.JetStreamIsLeader() {
			a.checkMu.Lock()
			defer a.checkMu.Unlock()
			if apiErr := checkRequest(c, stream); apiErr != nil {
				c.Refuse(apiErr)
				return
			}
		}
		c.Proceed()
	})
}

// handlePurge passes the purge of an object store to the bucket that package objects keeps for it, and lets any other
// purge proceed.
func (a *admission) handlePurge(c *seam.Call) {
	s := a.streamFor(streamName{c.Account.Name, c.Stream()})
	if s == nil || s.bucket == nil {
		c.Proceed()
		return
	}
	s.bucket.Purge(c)
}

// checkUpdate is like checkStream, but also rejects an update after which the stream would copy messages from a source
// a second time.
func (a *admission) checkUpdate(c *seam.Call, name string) *server.ApiError {
	if apiErr := a.checkStream(c, name); apiErr != nil {
		return apiErr
	}
	var next server.StreamConfig
	if !a.workarounds.On(workaround.SourceDuplicates) || json.Unmarshal(c.Body, &next) != nil {
		return nil //nolint:nilerr // the server responds to this request
	}
	if err := checkSourceUpdate(a.sourcesOf(streamName{c.Account.Name, name}), next.Sources); err != nil {
		a.workarounds.Count(workaround.SourceDuplicates)
		return server.NewJSStreamInvalidConfigError(err)
	}
	return nil
}

// sourcesOf returns a stream's sources, including the effect of updates that are proposed but not yet applied.
func (a *admission) sourcesOf(name streamName) (sources []*server.StreamSource) {
	a.js.WithAssignment(name.Account, name.Stream, func(s seam.Assignment) { sources = s.Config.Sources })
	return sources
}

// checkStream rejects a configuration with which the stream, or a stream that mirrors or sources it,
// would fail at its next start, and one that can lose data (unsafe_settings.go). If the request seals
// a stream that has delete markers, checkStream rewrites the request to turn the markers off. It also
// adds a missing replica count (replica_count.go).
func (a *admission) checkStream(c *seam.Call, name string) *server.ApiError {
	a.setReplicaCount(c, name)
	var config server.StreamConfig
	var fields map[string]json.RawMessage
	if json.Unmarshal(c.Body, &config) != nil || json.Unmarshal(c.Body, &fields) != nil || config.Name != name {
		return nil //nolint:nilerr // the server responds to this request
	}
	// The workaround SourceFilter covers invalid filters. SealedInvalid covers the checks of sealing and of
	// max_msg_size.
	if err := checkSources(&config); err != nil && a.workarounds.On(workaround.SourceFilter) {
		a.workarounds.Count(workaround.SourceFilter)
		return server.NewJSStreamInvalidConfigError(err)
	}
	err := checkSeal(&config)
	if err == nil {
		err = a.checkDownstreamMsgSize(c.Account.Name, &config)
	}
	if err != nil && a.workarounds.On(workaround.SealedInvalid) {
		a.workarounds.Count(workaround.SealedInvalid)
		return server.NewJSStreamInvalidConfigError(err)
	}
	if apiErr := a.checkUnsafeSettings(c, &config); apiErr != nil {
		return apiErr
	}
	if sealedWithMarkers(&config) && a.workarounds.On(workaround.SealedInvalid) {
		a.workarounds.Count(workaround.SealedInvalid)
		a.log.Info("sealing turns off subject_delete_marker_ttl", "account", c.Account.Name, "stream", name)
		delete(fields, "subject_delete_marker_ttl")
		fields["allow_msg_ttl"] = json.RawMessage("true") // the marker TTL implied this setting
		c.Body, _ = json.Marshal(fields)                  // cannot fail
	}
	return nil
}

// sealedWithMarkers reports whether a stream is sealed and has subject delete markers. The two
// conflict, because markers need the purges that sealing denies.
func sealedWithMarkers(c *server.StreamConfig) bool { return c.Sealed && c.SubjectDeleteMarkerTTL > 0 }

// checkSeal rejects sealing a stream that allows schedules or counters. Both are incompatible with
// "discard: new", which the server sets on a sealed stream only after the meta leader has validated
// the request.
func checkSeal(c *server.StreamConfig) error {
	if c.Sealed && (c.AllowMsgSchedules || c.AllowMsgCounter) {
		return errors.New("a stream with schedules or counters cannot be sealed, it would not start again; " +
			"copy it into a stream that has it as its source, and seal that one")
	}
	return nil
}

// checkSources rejects a source whose filter is not a valid subject.
func checkSources(c *server.StreamConfig) error {
	for _, s := range c.Sources {
		if s != nil && s.FilterSubject != "" && !server.IsValidSubject(s.FilterSubject) {
			return fmt.Errorf("the filter %q of the source %s is not a valid subject", s.FilterSubject, s.Name)
		}
	}
	return nil
}

// checkDownstreamMsgSize rejects a max_msg_size that exceeds the limit of a stream that mirrors or sources origin.
func (a *admission) checkDownstreamMsgSize(account string, origin *server.StreamConfig) error {
	if origin.MaxMsgSize <= 0 {
		return nil
	}
	readsOrigin := func(s *server.StreamSource) bool { return s != nil && s.External == nil && s.Name == origin.Name }
	for _, c := range a.js.Streams(account) {
		hasLowerLimit := c.MaxMsgSize > 0 && c.MaxMsgSize < origin.MaxMsgSize
		if c.Name != origin.Name && hasLowerLimit &&
			(readsOrigin(c.Mirror) || slices.ContainsFunc(c.Sources, readsOrigin)) {
			return fmt.Errorf("the stream %s mirrors or sources this one and would not start again; first raise its "+
				"max_msg_size from %d to %d", c.Name, c.MaxMsgSize, origin.MaxMsgSize)
		}
	}
	return nil
}

// checkConsumer rejects a work queue consumer whose filters overlap another consumer's filters. A
// standalone server rejects such a consumer itself, but a cluster can accept it. checkConsumer
// also adapts the replica count of an ordered consumer (replica_count.go).
func (a *admission) checkConsumer(c *seam.Call, stream string) *server.ApiError {
	a.adaptOrderedConsumer(c, stream)
	var isWorkQueue bool
	a.js.WithAssignment(c.Account.Name, stream, func(s seam.Assignment) {
		isWorkQueue = s.Config.Retention == server.WorkQueuePolicy
	})
	var request server.CreateConsumerRequest
	if !isWorkQueue || !a.workarounds.On(workaround.QueueRefiltered) || json.Unmarshal(c.Body, &request) != nil {
		return nil //nolint:nilerr // the server responds to this request
	}
	name := cmp.Or(request.Config.Name, request.Config.Durable)
	wanted := exclusiveFilters(request.Config)
	others := a.js.Consumers(c.Account.Name, stream)
	existing, exists := others[name]
	if exists && (request.Action == server.ActionCreate || slices.Equal(exclusiveFilters(existing), wanted)) {
		return nil // the request cannot change the existing consumer's filters
	}
	if !exists && (request.Action == server.ActionUpdate || unfiltered(&request.Config)) {
		return nil // the server itself rejects the update of a missing consumer, and checks a new one without filters
	}
	delete(others, name)
	for _, other := range others {
		for _, taken := range exclusiveFilters(other) {
			if slices.ContainsFunc(wanted, func(f string) bool { return server.SubjectsCollide(f, taken) }) {
				a.workarounds.Count(workaround.QueueRefiltered)
				return server.NewJSConsumerWQConsumerNotUniqueError()
			}
		}
	}
	return nil
}

// exclusiveFilters returns the filters that a work queue consumer must not share with another
// consumer. The internal consumers of mirrors and sources have none.
func exclusiveFilters(c server.ConsumerConfig) []string {
	if c.Direct || c.Sourcing {
		return nil
	}
	return seam.FiltersOf(&c)
}
