package model

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// A milestone is something in the past of a stream that helps to explain a violation.
type milestone struct {
	at   int64
	what string
}

// brackets has the options of the stream at a time, and what had happened to it:
// "R3, file, max_msgs; after edit of max_msgs, purge with keep, restart". Known bugs are told by this.
func (s *stream) brackets(at int64) string {
	written := s.written()
	all := slices.Concat(s.edits(written), s.requests(written))
	for _, e := range s.events(Span{written, at}, losesMemory) {
		all = append(all, milestone{e.At, "restart"})
	}
	for _, e := range s.returnable(at) {
		all = append(all, milestone{e.limited, "room under a limit"})
	}
	return withPast(s.configs.at(at), all, at)
}

// brackets is the same for a consumer: "ack_explicit, filter_subject; after edit of filter, fault".
func (c *consumer) brackets(at int64) string {
	var all []milestone
	for i, v := range c.configs[1:] {
		if was := c.configs[i].value; !slices.Equal(was.filters(), v.value.filters()) {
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
			all = append(all, milestone{during.From, "fault"})
		}
	}
	return withPast(c.configs.at(at), all, at)
}

func withPast(options fmt.Stringer, all []milestone, at int64) string {
	slices.SortStableFunc(all, func(a, b milestone) int { return cmp.Compare(a.at, b.at) })
	var past []string
	for _, m := range all {
		if m.what == "restart" && m.at <= at { // the last one counts, and the first of all others
			past = slices.DeleteFunc(past, func(what string) bool { return what == m.what })
		}
		if m.at <= at && !slices.Contains(past, m.what) {
			past = append(past, m.what)
		}
	}
	if len(past) == 0 {
		return options.String()
	}
	return fmt.Sprintf("%v; after %s", options, strings.Join(past, ", "))
}

// written returns when the stream may have got its first message.
func (s *stream) written() int64 {
	if s.inherits || s.configs.ever(since(0), (*streamConfig).copies) {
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
		on := c.options()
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

// requests names those that replicas may carry out in different ways.
func (s *stream) requests(written int64) (all []milestone) {
	for _, c := range s.all() {
		what := ""
		switch {
		case c.api == apiMsgDelete && c.effect != yes:
			if e := s.named(c); e != nil && (c.Invoke < e.stored.From || strings.HasSuffix(c.reason, "EOF")) {
				what = "deletion ahead"
			}
		case c.effect == no:
		case c.api == apiRestore:
			what = "restore"
		case c.api == apiPurge:
			if r, _ := request[purge](c); r.Keep > 0 {
				what = "purge with keep"
			} else if r.Filter != "" {
				what = "filtered purge"
			} else {
				what = "purge"
			}
		case c.api == apiConsumerCreate, c.api == apiConsumerDelete:
			if c.latest >= written && s.configs.ever(since(c.Invoke), (*streamConfig).consumes) {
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

// forgotten ends a violation about messages of [stream.returnable].
const forgotten = " A limit had removed it before a restart, and has room for it again."

// returnable lists the entries that a limit may have removed before a restart, and that would fit
// into the stream again at a time. A file store forgets such removals unless it stops cleanly.
func (s *stream) returnable(at int64) (all []*entry) {
	restarted, now := int64(-1), Span{min(at, forever-1), min(at, forever-1)}
	for _, e := range s.events(Span{0, at}, losesMemory) {
		restarted = max(restarted, e.At)
	}
	var msgs, bytes int64
	subjects := map[string]int64{}
	for _, e := range slices.Backward(s.entries) {
		if e.must(now) && (e.limited == 0 || e.limited > at) {
			msgs, bytes = msgs+1, bytes+e.size.least
			subjects[e.Subject]++
		} else if e.limited != 0 && e.limited <= restarted && msgs < s.loosest(maxMsgs, now) &&
			bytes+e.size.least <= s.loosest(maxBytes, now) && subjects[e.Subject] < s.loosest(maxPerSubject, now) {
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
