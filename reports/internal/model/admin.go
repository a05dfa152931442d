package model

import (
	"maps"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file checks the responses to stream management requests: that a stream exists exactly when
// it should, has its last confirmed configuration, rejects what it must reject, and is available
// again after the faults.
//
// A call is one recorded request or publish. It is stable if no fault or election overlapped it, so that only one
// leader can have responded. A call takes effect at an unknown moment in its window, and a timed-out update may or may
// not have been applied. So several configurations may be possible at one time, and a rule is violated only if none of
// them explains the response.
//
// The type stream stands for one incarnation: the lifetime of a stream between deletions or permitted data losses. The
// audit is the last phase of a run, in which the clients read everything back after the faults.

// checkAdminCalls checks the responses to requests that modify or describe the stream.
func (s *stream) checkAdminCalls() {
	for _, c := range s.calls {
		aboutStreamOnly := c.config == nil && c.consumer == "" // it sends no configuration, and names no consumer
		if c.errCode == errNoStream && c.inStablePeriod && aboutStreamOnly {
			if !s.checkNotLost(c) {
				return // the stream is lost, and further violations would only follow from that
			}
		}
		switch c.api {
		case apiInfo:
			s.checkReportedConfig(c)
		case apiCreate, apiUpdate:
			s.checkAcceptedConfig(c)
		case apiPurge:
			s.checkDenial(c, fact{"purge", "purge"}, func(x *streamConfig) bool { return x.DenyPurge })
		case apiMsgDelete:
			s.checkDenial(c, fact{"deletion", "deletion of a message"}, func(x *streamConfig) bool { return x.DenyDelete })
			s.checkMessageDeletion(c)
		}
	}
}

// checkNotLost checks a response that says the stream does not exist, and reports whether that is
// allowed. A new stream has [semantics.MaxPropagationDelay] to become known on all nodes, except in the
// audit, when the cluster has already settled.
func (s *stream) checkNotLost(c *call) bool {
	mustBeKnown := s.existedThroughout(span(c.Invoke-semantics.MaxPropagationDelay, c.answeredAt)) ||
		c.Invoke >= s.auditStart && s.existedThroughout(span(s.auditStart, c.answeredAt))
	// require reports a violation if its condition is false, and returns the condition.
	return s.require(streamLost, !mustBeKnown, ops(c), "%v is gone, and nothing deleted it.", s)
}

// checkReportedConfig checks that a stream info from the leader shows a configuration that may have
// been active.
func (s *stream) checkReportedConfig(c *call) {
	info, _ := decodeResponse[streamInfo](c)
	if got := semantics.ParseConfig(info.Config); got != nil && info.fromLeader() && c.inStablePeriod {
		// After a cancelled move, the stream may be back at any replica count that it ever had.
		scalingUndone := s.moveCancelledBy(c.answeredAt) && s.configs.ever(wholeRun, func(x *streamConfig) bool {
			return x.Replicas == got.Replicas
		})
		// ComparisonKey omits the replica count. Only the configuration of an unanswered request can lack that count.
		s.require(configLost, s.configs.ever(c.window(), func(x *streamConfig) bool {
			countAllowed := x.Replicas == got.Replicas || scalingUndone || !x.NamesReplicas()
			// A request lacks the server's defaults, so only a configuration from a response is compared in full.
			sameOptions := s.isRequested(x) || maps.Equal(x.LastingSettings(), got.LastingSettings())
			return x.ComparisonKey() == got.ComparisonKey() && countAllowed && sameOptions
		}), ops(c), "%v reports a configuration that is not the last confirmed one.", s)
	}
}

// isRequested reports whether config, one of s.configs, comes from a request and not from the response to it.
func (s *stream) isRequested(config *streamConfig) bool {
	return slices.ContainsFunc(s.configs, func(v version[streamConfig]) bool { return v.setBy.config == config })
}

// moveCancelledBy reports whether an operator may have cancelled a move of the stream by time t.
// Cancelling also reverts a change of the replica count.
func (s *stream) moveCancelledBy(t int64) bool {
	return slices.ContainsFunc(s.model.calls, func(c *call) bool {
		subject := c.Key
		return c.applied.From <= t && strings.Contains(subject, ".CANCEL_MOVE.") && strings.HasSuffix(subject, "."+s.name)
	})
}

// hasInvalidConfig reports whether the call requests a stream configuration that no server may
// accept.
func (c *call) hasInvalidConfig() bool {
	return c.config != nil && (c.config.WhyInvalid() != "" || c.api == apiUpdate && c.config.Name != c.stream)
}

// checkAcceptedConfig checks that a successful create or update request was valid and did not
// change an immutable setting.
func (s *stream) checkAcceptedConfig(c *call) {
	if c.tookEffect != yes {
		return
	}
	if !s.require(wronglyAccepted.as("invalid-json"), c.config != nil, ops(c), "%v accepted invalid JSON.", s) {
		return
	}
	s.require(wronglyAccepted, c.config.WhyInvalid() == "", ops(c), "%v accepted %s.", s, c.config.WhyInvalid())
	// The update is wrong only if every configuration that it may have replaced forbids it. That cannot be known if
	// the stream may continue an earlier incarnation (mayHaveUnknownPast).
	others := slices.DeleteFunc(slices.Clone(s.configs), func(v version[streamConfig]) bool { return v.setBy == c })
	forbidden := others.always(c.window(), func(x *streamConfig) bool { return x.ForbidsUpdateTo(c.config) })
	s.require(wronglyAccepted.as("fixed-setting"), s.mayHaveUnknownPast || !forbidden, ops(c),
		"%v accepted a change of a setting that is fixed.", s)
	s.checkUpdateApplied(c)
}

// checkUpdateApplied checks that the response to a successful update shows the requested configuration. The other rules
// take the configuration from the response, so they would not notice an update that was confirmed and ignored.
func (s *stream) checkUpdateApplied(c *call) {
	info, _ := decodeResponse[streamInfo](c)
	got := semantics.ParseConfig(info.Config)
	if got == nil || c.api != apiUpdate || !c.inStablePeriod {
		return
	}
	// The response has the stream's latest configuration, which may be that of a concurrent request.
	requested := slices.ContainsFunc(s.configs, func(v version[streamConfig]) bool {
		return v.setBy.window().Overlaps(c.window()) && v.setBy.config.ComparisonKey() == got.ComparisonKey()
	})
	s.require(configLost.as("update-ignored"), requested, ops(c), "%v confirmed an update, but did not apply it.", s)
}

// checkDenial checks that the stream denies a purge or a message deletion if and only if it is
// configured to.
func (s *stream) checkDenial(c *call, what fact, denies func(*streamConfig) bool) {
	if c.tookEffect == yes {
		s.require(wronglyAccepted.as("denied-request"), !s.configs.always(c.window(), denies), ops(c),
			"%v accepted a %s that it must deny.", s, what)
	} else if c.inStablePeriod && (c.errCode == errSealed || strings.HasSuffix(c.errText, "not permitted")) {
		s.require(wrongRefusal.as("allowed-request"), s.configs.ever(c.window(), denies), ops(c),
			"%v denied a %s that it allows.", s, what)
	}
}

// checkMessageDeletion checks that a message deletion fails with "not found" only if the message
// may have been absent.
func (s *stream) checkMessageDeletion(c *call) {
	notFound := c.errCode == errNoSequence || c.errCode == errMsgDelete && strings.Contains(c.errText, "no message found")
	if e := s.deletionTarget(c); e != nil && c.inStablePeriod && notFound {
		s.require(ackedMissing.as("delete-missed"), !e.mustBePresent(c.window()), ops(e.publish, c),
			"%v did not find sequence %d to delete it.", s, e.seq)
	}
}

// checkStreamLists checks that responses name the streams that exist, and no others.
func (m *model) checkStreamLists() {
	for _, c := range m.calls {
		if !c.inStablePeriod || c.tookEffect != yes {
			continue
		}
		if names, complete := c.listedStreams(); names != nil {
			for _, name := range names {
				m.checkListedStream(c, name)
			}
			for _, s := range m.streams {
				if complete && s.account == c.account && !slices.Contains(names, s.name) {
					s.checkNotLost(c)
				}
			}
		}
	}
}

// listedStreams returns the streams that the response names, and whether it must name every stream
// of the account. names is nil for an API that does not name streams.
func (c *call) listedStreams() (names []string, complete bool) {
	q, understood := decodeRequest[struct {
		Subject string
		Offset  int
	}](c)
	unfiltered := understood && q.Subject == "" && q.Offset == 0
	switch c.api {
	case apiInfo:
		return []string{c.stream}, false
	case apiNames:
		a, ok := decodeResponse[struct{ Streams []string }](c)
		return append([]string{}, a.Streams...), ok && unfiltered // not nil, even if the list is empty
	case apiList:
		a, ok := decodeResponse[struct {
			Streams []struct{ Config struct{ Name string } }
			Missing []string
		}](c)
		names = append([]string{}, a.Missing...)
		for _, s := range a.Streams {
			names = append(names, s.Config.Name)
		}
		return names, ok && unfiltered
	}
	return nil, false
}

// checkListedStream checks that a stream named in the response to c may have existed at that time.
func (m *model) checkListedStream(c *call, name string) {
	// The stream must have an incarnation that overlaps c. If it has had none at all, that is a violation only if a
	// client tried to create it.
	if earlier := m.incarnations(c.account, name, span(0, c.answeredAt)); len(earlier) > 0 {
		m.requireForStream(name, streamCameBack.as("deleted"), len(m.incarnations(c.account, name, c.window())) > 0, ops(c),
			"%v exists although it was deleted.", earlier[len(earlier)-1])
	} else if slices.ContainsFunc(m.calls, func(o *call) bool { return o.api == apiCreate && o.stream == name }) {
		m.requireForStream(name, streamCameBack.as("refused"), false, ops(c),
			"Stream %s exists although its creation was refused.", name)
	}
}

// checkLiveness checks that the stream served the audit's last info request, get and publish.
// Earlier attempts may fail.
func (s *stream) checkLiveness() {
	last := map[string]*call{}
	for _, c := range s.calls {
		// Special publishes, such as counter increments and schedules, are exempt from the rules for plain publishes.
		if c.Invoke >= s.auditStart && c.inStablePeriod && !c.skipsPublishRules {
			last[c.api] = c
		}
	}
	if c := last[apiInfo]; c != nil {
		info, _ := decodeResponse[streamInfo](c)
		s.require(streamStalled.as("no-leader"), info.fromLeader() || c.errCode == errNoStream, ops(c),
			"%v has no leader that answers after the faults: %s.", s, quote(c.failureText()))
		if !info.fromLeader() {
			return
		}
	}
	if c := last[apiMsgGet]; c != nil {
		s.require(streamStalled.as("no-reads"), !c.stalled(), ops(c),
			"%v gives no message after the faults: %s.", s, quote(c.failureText()))
	}
	c := last[apiPublish]
	mustAck := func(x *streamConfig) bool { return x.ListensOn(c.Key) && !x.NoAck } // Key is the subject
	if c != nil && last[apiInfo] != nil && s.configs.always(c.window(), mustAck) {
		s.require(streamStalled.as("no-writes"), !c.stalled(), ops(c),
			"%v takes no message after the faults: %s.", s, quote(c.failureText()))
	}
}

// stalled reports whether the call got no response, or an error that means the stream is
// unavailable. A stream that is merely full has not stalled.
func (c *call) stalled() bool {
	unavailable := slices.Contains([]int{errUnavailable, errSequenceMismatch, errStreamOffline}, c.errCode)
	// The errors for a full stream begin with "maximum", as in "maximum messages exceeded".
	storeFailed := c.errCode == errStore && !strings.HasPrefix(c.errText, "maximum")
	return c.answeredAt == forever || unavailable || storeFailed
}

// failureText describes why the call failed, for the text of a violation.
func (c *call) failureText() string {
	switch {
	case c.errCode != 0:
		return c.errText
	case c.Err != "":
		return c.Err
	}
	return "no leader"
}
