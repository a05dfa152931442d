package model

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/internal/semantics"
)

// A milestone is something in the past of a stream that helps to explain a violation.
type milestone struct {
	at   int64 // negative if it did not happen
	what string
}

// brackets has the options of the stream at a time, and what had happened to it:
// "R3, file, max_msgs; after edit of max_msgs, purge with keep, restart". Known bugs are told by this.
func (s *stream) brackets(at int64) string {
	written := s.written()
	all := slices.Concat(s.edits(written), s.requests(written, nil))
	all = append(all, milestone{s.lastOutage(span(written, at), losesMemory), "restart"})
	for _, e := range s.returnable(at) {
		if e.crowded {
			all = append(all, milestone{e.limited, "room under a limit"})
		}
	}
	return withPast(s.configs.at(at).String(), all, at)
}

// brackets is the same for a consumer: "ack_explicit, filter_subject; after edit of filter, fault".
func (c *consumer) brackets(at int64) string {
	var all []milestone
	for i, v := range c.configs[1:] {
		if was := c.configs[i].value; !slices.Equal(was.Subjects(), v.value.Subjects()) {
			all = append(all, milestone{v.set.From, "edit of filter"})
		} else if was.Replicas != v.value.Replicas {
			all = append(all, milestone{v.set.From, "edit of num_replicas"})
		}
	}
	for _, s := range c.starts[1:] {
		all = append(all, milestone{s.Invoke, "second creation"})
	}
	for _, x := range c.calls[apiReset] {
		all = append(all, milestone{x.Invoke, "reset"})
	}
	for _, during := range c.trouble {
		if during.To >= c.starts[0].Invoke {
			all = append(all, milestone{max(during.From, 0), "fault"})
		}
	}
	return withPast(c.configs.at(at).String(), all, at)
}

func withPast(options string, all []milestone, at int64) string {
	slices.SortStableFunc(all, func(a, b milestone) int { return cmp.Compare(a.at, b.at) })
	var past []string
	for _, m := range all {
		if span(0, at).Has(m.at) && !slices.Contains(past, m.what) {
			past = append(past, m.what)
		}
	}
	if len(past) == 0 {
		return options
	}
	return fmt.Sprintf("%v; after %s", options, strings.Join(past, ", "))
}

// written returns when the stream may have got its first message.
func (s *stream) written() int64 {
	if s.inherits || s.configs.ever(since(0), (*streamConfig).Copies) {
		return s.alive.From
	}
	for _, c := range s.all() {
		if c.api == apiPublish {
			return c.Invoke
		}
	}
	return forever
}

// edits names each option that was changed while the stream may have had messages.
func (s *stream) edits(written int64) (all []milestone) {
	settings := func(c *streamConfig) map[string]string {
		on := c.Options()
		on["num_replicas"], on["retention"] = fmt.Sprint(c.Replicas), c.Retention
		return on
	}
	for i, v := range s.configs[1:] {
		was, is := settings(s.configs[i].value), settings(v.value)
		names := slices.AppendSeq(slices.Collect(maps.Keys(was)), maps.Keys(is))
		slices.Sort(names)
		for _, name := range names {
			if was[name] != is[name] && v.by.latest >= written {
				all = append(all, milestone{v.set.From, "edit of " + name})
			}
		}
	}
	return all
}

// requests names those that replicas may carry out in different ways: all, or those that touched an entry.
func (s *stream) requests(written int64, touched *entry) (all []milestone) {
	for _, c := range s.all() {
		what := ""
		switch {
		case touched != nil && !s.touches(c, touched):
		case c.api == apiMsgDelete && c.effect != yes:
			if e := s.named(c); e != nil && (c.Invoke < e.stored.From || strings.HasSuffix(c.reason, "EOF")) {
				what = "deletion ahead"
			}
		case c.effect == no:
		case c.api == apiRestore:
			what = "restore"
		case c.api == apiPeerRemove:
			what = "removal of a peer"
		case c.api == apiPurge:
			if r, _ := request[purge](c); r.Keep > 0 {
				what = "purge with keep"
			} else if r.Filter != "" {
				what = "filtered purge"
			} else {
				what = "purge"
			}
		case c.api == apiConsumerCreate, c.api == apiConsumerDelete:
			if c.latest >= written && s.configs.ever(since(c.Invoke), (*streamConfig).Consumes) {
				what = "change of consumers"
			}
		case strings.EqualFold(c.Wire.Get(headerTTL), "never") &&
			s.configs.ever(since(c.Invoke), func(x *streamConfig) bool { return x.MaxAge > 0 }):
			what = "TTL never"
		}
		if what != "" {
			all = append(all, milestone{c.Invoke, what})
		}
	}
	return all
}

// touches reports whether a request published an entry, named it, or may have met it in the stream.
func (s *stream) touches(c *call, e *entry) bool {
	switch c.api {
	case apiPublish:
		return c == e.by
	case apiMsgDelete:
		return s.named(c) == e
	case apiPurge:
		r, _ := request[purge](c)
		return e.stored.From <= c.latest && e.mayMatch(r.Filter)
	}
	return e.stored.From <= c.latest
}

// met ends a violation about a lost entry with what had touched it: " [the message; after purge, restart]".
// A known bug explains the loss only if its trigger is there.
func (s *stream) met(e *entry, at int64) string {
	all := slices.Concat(s.edits(e.stored.From), s.requests(e.stored.From, e))
	if e.by != nil && e.by.Wire.Get("Nats-Batch-Id") != "" {
		all = append(all, milestone{e.stored.From, "batch"})
	}
	unsynced := span(e.stored.From, min(at, s.trouble.FirstGap(e.stored.To, s.syncedWithin()).To))
	all = append(all, milestone{s.lastOutage(unsynced, losesCache), "power failure"},
		milestone{s.lastOutage(span(e.stored.From, at), losesMemory), "restart"})
	if past := withPast("", all, at); past != "" {
		return " [the message" + past + "]"
	}
	return ""
}

// forgotten ends a violation about messages of [stream.returnable].
const forgotten = " A limit had removed it before a restart, and has room for it again."

// returnable lists the entries that a limit may have removed before a restart, and that would fit
// into the stream again at a time. A file store forgets such removals unless it stops cleanly.
func (s *stream) returnable(at int64) (all []*entry) {
	restarted, now := s.lastOutage(span(0, at), losesMemory), span(min(at, forever-1), min(at, forever-1))
	var msgs, bytes int64
	subjects := map[string]int64{}
	for _, e := range slices.Backward(s.entries) {
		if e.must(now) && (e.limited == 0 || e.limited > at) {
			msgs, bytes = msgs+1, bytes+e.size.Least
			subjects[e.Subject]++
		} else if e.limited != 0 && e.limited <= restarted && msgs < s.loosest(semantics.MaxMsgs, now) &&
			bytes+e.size.Least <= s.loosest(semantics.MaxBytes, now) &&
			subjects[e.Subject] < s.loosest(semantics.MaxPerSubject, now) {
			all = append(all, e)
		}
	}
	return all
}

// returned is [forgotten] if that may explain why an entry is there at a time, or else "".
func (s *stream) returned(e *entry, at int64) string {
	if e.limited != 0 && slices.Contains(s.returnable(at), e) {
		return forgotten
	}
	return ""
}
