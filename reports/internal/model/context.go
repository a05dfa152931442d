package model

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file builds the context in the text of a violation: the options of the stream or consumer,
// what had happened to it, and hints about the likely cause.
//
// The list of known bugs matches on the terms in the brackets, to tell a known bug from a new one. So these terms
// are an interface, and an event should appear only where it may have played a part. Otherwise a
// known bug could hide a new bug that has the same symptom.
//
// A call is one recorded request or publish, and an entry is what the model knows about one stream sequence.

// A pastEvent is something that happened to a stream or a consumer and may explain a violation.
type pastEvent struct {
	at   int64 // negative if it did not happen
	what string
}

// describe returns the stream's options at the given time, and its past events: "R3, file,
// max_msgs; after edit of max_msgs, purge with keep, restart".
func (s *stream) describe(at int64) string {
	firstWrite := s.firstWriteTime()
	events := slices.Concat(s.configEvents(firstWrite), s.requestEvents(firstWrite, nil /* any entry */))
	// lastOutage returns -1 if no node lost that kind of state within the span, and withPastEvents then omits the
	// event.
	events = append(events, pastEvent{s.lastOutage(span(firstWrite, at), losesMemory), "restart"})
	for _, e := range s.reappearableEntries(at) {
		if e.limitReached {
			events = append(events, pastEvent{e.evictableSince, "room under a limit"})
		}
	}
	return withPastEvents(s.configs.at(at).String(), events, at)
}

// describe returns the consumer's options at the given time, and its past events: "ack_explicit,
// filter_subject; after edit of filter, fault".
func (c *consumer) describe(at int64) string {
	var events []pastEvent
	for i, v := range c.configs[1:] { // c.configs[i] is the version before v
		if was := c.configs[i].value; !slices.Equal(was.Subjects(), v.value.Subjects()) {
			events = append(events, pastEvent{v.applied.From, "edit of filter"})
		} else if was.Replicas != v.value.Replicas {
			events = append(events, pastEvent{v.applied.From, "edit of num_replicas"})
		}
	}
	for _, s := range c.creations[1:] {
		events = append(events, pastEvent{s.Invoke, "second creation"})
	}
	for _, x := range c.calls[apiReset] {
		events = append(events, pastEvent{x.Invoke, "reset"})
	}
	for _, during := range c.unstablePeriods {
		if during.To >= c.creations[0].Invoke {
			events = append(events, pastEvent{max(during.From, 0), "fault"})
		}
	}
	return withPastEvents(c.configs.at(at).String(), events, at)
}

// withPastEvents appends to options the distinct events up to the given time, in chronological
// order.
func withPastEvents(options string, events []pastEvent, at int64) string {
	slices.SortStableFunc(events, func(a, b pastEvent) int { return cmp.Compare(a.at, b.at) })
	var past []string
	for _, event := range events {
		if span(0, at).Has(event.at) && !slices.Contains(past, event.what) {
			past = append(past, event.what)
		}
	}
	if len(past) == 0 {
		return options
	}
	return fmt.Sprintf("%v; after %s", options, strings.Join(past, ", "))
}

// firstWriteTime returns the earliest time at which the stream may have had a message, or forever.
func (s *stream) firstWriteTime() int64 {
	// These streams can have messages without any publish.
	if s.mayHaveUnknownPast || s.configs.ever(wholeRun, (*streamConfig).HasMirrorOrSources) {
		return s.alive.From
	}
	for _, c := range s.allCalls() {
		if c.api == apiPublish {
			return c.Invoke
		}
	}
	return forever
}

// configEvents returns an event for each option that an update may have changed at or after time
// from.
func (s *stream) configEvents(from int64) (events []pastEvent) {
	settings := func(c *streamConfig) map[string]string {
		on := c.Options()
		on["num_replicas"] = fmt.Sprint(c.Replicas)
		on["retention"] = c.Retention
		return on
	}
	for i, v := range s.configs[1:] {
		before := settings(s.configs[i].value)
		after := settings(v.value)
		names := slices.AppendSeq(slices.Collect(maps.Keys(before)), maps.Keys(after))
		slices.Sort(names)
		for _, name := range names {
			if before[name] != after[name] && v.setBy.effectDeadline >= from {
				events = append(events, pastEvent{v.applied.From, "edit of " + name})
			}
		}
	}
	return events
}

// requestEvents returns an event for each request that replicas may apply differently. If touched
// is not nil, only the requests that may have affected that entry count. Consumer changes before
// time from are left out.
func (s *stream) requestEvents(from int64, touched *entry) (events []pastEvent) {
	for _, c := range s.allCalls() {
		if touched != nil && !s.mayAffect(c, touched) {
			continue
		}
		if what := s.requestEventName(c, from); what != "" {
			events = append(events, pastEvent{c.Invoke, what})
		}
	}
	return events
}

// requestEventName returns the words for call c in a list of past events, or "" if c is not listed.
func (s *stream) requestEventName(c *call, from int64) string {
	switch {
	case c.api == apiMsgDelete && c.tookEffect != yes: // the deletion failed or timed out
		if e := s.deletionTarget(c); e != nil && (c.Invoke < e.stored.From || strings.HasSuffix(c.errText, "EOF")) {
			return "deletion ahead" // the sequence had not been stored yet
		}
	case c.tookEffect == no:
		return ""
	case c.api == apiRestore:
		return "restore"
	case c.api == apiPeerRemove:
		return "removal of a peer"
	case c.api == apiPurge:
		switch r, _ := decodeRequest[purgeRequest](c); {
		case r.Keep > 0:
			return "purge with keep"
		case r.Filter != "":
			return "filtered purge"
		}
		return "purge"
	case c.api == apiConsumerCreate, c.api == apiConsumerDelete:
		if c.effectDeadline >= from && s.configs.ever(since(c.Invoke), (*streamConfig).RemovesOnAck) {
			return "change of consumers"
		}
	case strings.EqualFold(c.Wire.Get(headerTTL), "never"):
		if s.configs.ever(since(c.Invoke), func(x *streamConfig) bool { return x.MaxAge > 0 }) {
			return "TTL never"
		}
	}
	return ""
}

// mayAffect reports whether call c published e, named it, or may have run while e was in the
// stream.
func (s *stream) mayAffect(c *call, e *entry) bool {
	switch c.api {
	case apiPublish:
		return c == e.publish
	case apiMsgDelete:
		return s.deletionTarget(c) == e
	case apiPurge:
		r, _ := decodeRequest[purgeRequest](c)
		return e.stored.From <= c.effectDeadline && e.mayMatch(r.Filter)
	}
	return e.stored.From <= c.effectDeadline
}

// describeEntry returns the suffix of a violation about a lost message, which lists the events that
// may have affected that message: " [the message; after purge, restart]". It returns "" if there
// are none. A known bug explains the loss only if its trigger is in this list.
func (s *stream) describeEntry(e *entry, at int64) string {
	events := slices.Concat(s.configEvents(e.stored.From), s.requestEvents(e.stored.From, e))
	if e.publish != nil && e.publish.Wire.Get("Nats-Batch-Id") != "" {
		events = append(events, pastEvent{e.stored.From, "batch"})
	}
	// A power failure matters only until the message must have been synced to disk.
	unsynced := span(e.stored.From, min(at, s.afterStableTime(e.stored.To, s.maxSyncDelay())))
	events = append(events, pastEvent{s.lastOutage(unsynced, losesUnsynced), "power failure"},
		pastEvent{s.lastOutage(span(e.stored.From, at), losesMemory), "restart"})
	if past := withPastEvents("", events, at); past != "" {
		return " [the message" + past + "]"
	}
	return ""
}

// forgottenEvictionHint is appended to a violation about an entry in [stream.reappearableEntries].
var forgottenEvictionHint = fact{"room-again", " A limit had removed it before a restart, and has room for it again."}

// reappearableEntries returns the entries that a limit may have evicted before a restart, and that fit
// within the limits again at the given time. A file store forgets such evictions unless it stops
// cleanly. Their return is still a violation; this list only classifies it.
func (s *stream) reappearableEntries(at int64) (entries []*entry) {
	restarted := s.lastOutage(span(0, at), losesMemory)
	moment := min(at, forever-1) // nothing is certainly present at forever itself
	now := span(moment, moment)
	// The usage of the newer messages that are certainly present.
	var msgs, bytes int64
	subjects := map[string]int64{}
	for _, e := range slices.Backward(s.entries) {
		if e.mustBePresent(now) && !e.mayBeEvictedBy(at) {
			msgs++
			bytes += e.size.Least
			subjects[e.Subject]++
			continue
		}
		if !e.mayBeEvictedBy(restarted) {
			continue
		}
		fits := msgs < s.highestLimit(semantics.MaxMsgs, now) &&
			bytes+e.size.Least <= s.highestLimit(semantics.MaxBytes, now) &&
			subjects[e.Subject] < s.highestLimit(semantics.MaxPerSubject, now)
		if fits {
			entries = append(entries, e)
		}
	}
	return entries
}

// mayBeEvictedBy reports whether a limit may have evicted e by time t.
func (e *entry) mayBeEvictedBy(t int64) bool { return e.evictableSince != 0 && e.evictableSince <= t }

// reappearanceHint returns [forgottenEvictionHint] if that may explain why e is present at the
// given time, and the zero fact otherwise.
func (s *stream) reappearanceHint(e *entry, at int64) fact {
	if e.mayBeEvictedBy(forever) && slices.Contains(s.reappearableEntries(at), e) {
		return forgottenEvictionHint
	}
	return fact{}
}
