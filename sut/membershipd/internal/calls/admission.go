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

// admission has the checks that the meta leader lacks. It leaves malformed requests to the server.
type admission struct {
	*Guard

	js   *seam.Assigner
	turn sync.Mutex // a check sees the proposals of all calls before it
}

// check returns why a call for a stream is refused, or nil.
type check func(c *seam.Call, stream string) *server.ApiError

func (a *admission) intercept() error {
	return errors.Join(
		a.before(server.JSApiStreamCreate, a.stream), a.before(server.JSApiStreamUpdate, a.stream),
		a.before(server.JSApiConsumerCreate, a.consumer), a.before(server.JSApiConsumerCreateEx, a.consumer),
		a.before(server.JSApiDurableCreate, a.consumer),
		seam.Intercept(a.srv, server.JSApiStreamInfo, a.limitDeleted),
		seam.Intercept(a.srv, server.JSApiStreamPurge, a.purge),
		seam.Intercept(a.srv, server.JSApiStreamRestore, func(c *seam.Call) {
			a.hurry.Store(2 * idleTicks)
			if name := (streamName{c.Account.Name, c.Stream()}); a.watch(name) == nil {
				a.restoring.Store(name, true)
			}
			c.Proceed()
		}))
}

func (a *admission) before(subject string, refusal check) error {
	nameAt := strings.Index(subject, "*")
	return seam.Intercept(a.srv, subject, func(c *seam.Call) {
		stream, _, _ := strings.Cut(c.Subject[nameAt:], ".")
		if s := a.watch(streamName{c.Account.Name, stream}); s != nil && subject != server.JSApiStreamUpdate {
			s.prepareStart(c)
		}
		if a.srv.JetStreamIsLeader() {
			a.turn.Lock()
			defer a.turn.Unlock()
			if why := refusal(c, stream); why != nil {
				c.Refuse(why)
				return
			}
		}
		c.Proceed()
	})
}

// purge leaves the decision to the guard of an object store.
func (a *admission) purge(c *seam.Call) {
	s := a.watch(streamName{c.Account.Name, c.Stream()})
	if s == nil || s.bucket == nil {
		c.Proceed()
		return
	}
	s.bucket.Purge(c)
}

// stream refuses settings with which this stream, or a copy of it, would not start again.
func (a *admission) stream(c *seam.Call, name string) *server.ApiError {
	var config server.StreamConfig
	var fields map[string]json.RawMessage
	if json.Unmarshal(c.Body, &config) != nil || json.Unmarshal(c.Body, &fields) != nil || config.Name != name {
		return nil //nolint:nilerr // the server answers it
	}
	if err := checkSources(&config); err != nil && a.set.On(workaround.SourceFilter) {
		a.set.Count(workaround.SourceFilter)
		return server.NewJSStreamInvalidConfigError(err)
	}
	err := cmp.Or(checkSeal(&config), a.checkCopies(c.Account.Name, &config))
	if err != nil && a.set.On(workaround.SealedInvalid) {
		a.set.Count(workaround.SealedInvalid)
		return server.NewJSStreamInvalidConfigError(err)
	}
	if sealsMarkers(&config) && a.set.On(workaround.SealedInvalid) {
		a.set.Count(workaround.SealedInvalid)
		a.log.Info("a seal ends subject_delete_marker_ttl, as it ends max_age", "account", c.Account.Name, "stream", name)
		delete(fields, "subject_delete_marker_ttl")
		fields["allow_msg_ttl"] = json.RawMessage("true") // the markers implied it
		c.Body, _ = json.Marshal(fields)                  // cannot fail
	}
	return nil
}

// sealsMarkers reports settings that contradict each other: markers need the purges that a seal denies.
func sealsMarkers(c *server.StreamConfig) bool { return c.Sealed && c.SubjectDeleteMarkerTTL > 0 }

// checkSeal knows the settings that exclude "discard: new". A seal sets that after the leader's checks.
func checkSeal(c *server.StreamConfig) error {
	if c.Sealed && (c.AllowMsgSchedules || c.AllowMsgCounter) {
		return errors.New("a stream with schedules or counters cannot be sealed, it would not start again; " +
			"copy it into a stream that has it as its source, and seal that one")
	}
	return nil
}

func checkSources(c *server.StreamConfig) error {
	for _, s := range c.Sources {
		if s != nil && s.FilterSubject != "" && !server.IsValidSubject(s.FilterSubject) {
			return fmt.Errorf("the filter %q of the source %s is not a valid subject", s.FilterSubject, s.Name)
		}
	}
	return nil
}

func (a *admission) checkCopies(account string, origin *server.StreamConfig) error {
	if origin.MaxMsgSize <= 0 {
		return nil
	}
	copies := func(s *server.StreamSource) bool { return s != nil && s.External == nil && s.Name == origin.Name }
	for _, c := range a.js.Streams(account) {
		takesLess := c.MaxMsgSize > 0 && c.MaxMsgSize < origin.MaxMsgSize
		if c.Name != origin.Name && takesLess && (copies(c.Mirror) || slices.ContainsFunc(c.Sources, copies)) {
			return fmt.Errorf("the stream %s copies this one and would not start again; first raise its max_msg_size "+
				"from %d to %d", c.Name, c.MaxMsgSize, origin.MaxMsgSize)
		}
	}
	return nil
}

// consumer refuses a filter that shares jobs with another consumer of a work queue, as a single server does.
func (a *admission) consumer(c *seam.Call, stream string) *server.ApiError {
	var queue bool
	a.js.With(c.Account.Name, stream, func(s seam.Assignment) {
		queue = s.Config.Retention == server.WorkQueuePolicy
	})
	var request server.CreateConsumerRequest
	if !queue || !a.set.On(workaround.QueueRefiltered) || json.Unmarshal(c.Body, &request) != nil {
		return nil //nolint:nilerr // the server answers it
	}
	name, wanted := cmp.Or(request.Config.Name, request.Config.Durable), jobsOf(request.Config)
	others := a.js.Consumers(c.Account.Name, stream)
	present, exists := others[name]
	switch {
	case exists && (request.Action == server.ActionCreate || slices.Equal(jobsOf(present), wanted)),
		!exists && (request.Action == server.ActionUpdate || unfiltered(&request.Config)):
		return nil // the server's own answer is right
	}
	delete(others, name)
	for _, other := range others {
		for _, taken := range jobsOf(other) {
			if slices.ContainsFunc(wanted, func(f string) bool { return server.SubjectsCollide(f, taken) }) {
				a.set.Count(workaround.QueueRefiltered)
				return server.NewJSConsumerWQConsumerNotUniqueError()
			}
		}
	}
	return nil
}

// jobsOf returns the subjects that a consumer of a work queue must have to itself.
func jobsOf(c server.ConsumerConfig) []string {
	if c.Direct || c.Sourcing {
		return nil
	}
	return seam.FiltersOf(&c)
}
