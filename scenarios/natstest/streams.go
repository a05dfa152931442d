package natstest

import (
	"fmt"
	"maps"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// judge reports whether there was a stream to verify.
func (all *streams) judge(v *verdict) bool {
	for name, s := range all.byName {
		s.consumption = consumptionOf(name, v.history)
	}
	for _, name := range all.buckets {
		v.add(notExamined("the content of the bucket %s, unless Verify names it.", name))
	}
	for _, name := range all.names {
		s := all.byName[name]
		if s == nil {
			v.add(problem{text: fmt.Sprintf("the stream %s is gone, with %d acknowledged messages; if it was deleted on "+
				"purpose or is in another account, name the other streams in Verify", name, all.countAcked(name))})
			continue
		}
		if len(origins(s.Config)) > 0 {
			all.judgeCopy(v, s)
		}
		if len(all.acked[name]) > 0 {
			all.judgeContent(v, s)
		} else if len(origins(s.Config)) == 0 && all.named {
			v.add(problem{text: "cannot verify " + name + ": it has acknowledged no publish of the program"})
		}
		s.judgeReceived(v)
	}
	return len(all.names) > 0
}

func (all *streams) countAcked(name string) int {
	seqs := map[uint64]bool{}
	for _, x := range all.acked[name] {
		seqs[x.Seq] = true
	}
	return len(seqs)
}

// judgeContent demands every acknowledged message that no consumer or source has taken away.
func (all *streams) judgeContent(v *verdict, s *stream) {
	name, moved := s.Config.Name, all.movedFrom(s)
	if s.Config.AllowMsgCounter {
		v.add(notExamined("the counters of %s.", name))
		return
	}
	h := &history.History{Start: v.history.Start}
	all.describe(h, s, s.stored, history.Changes(v.history))
	all.addPublishes(h, s, func(x *history.Traffic) bool {
		return s.stored[x.Seq] != nil || !s.released(x) && !moved[x.Seq] && !all.details.expires(x)
	})
	if len(h.Ops) > 0 {
		r := check.Judge(check.StreamAccounting{Target: name, AsConfigured: true}, h)
		v.report("stream "+name, r, problem{mayPass: moved != nil})
	}
}

// movedFrom returns the messages that copies have taken out of a work queue; nil if none can.
func (all *streams) movedFrom(s *stream) (moved map[uint64]bool) {
	isOrigin := func(from *jetstream.StreamSource) bool { return from.Name == s.Config.Name }
	for name, to := range all.byName {
		if s.Config.Retention != jetstream.WorkQueuePolicy || !slices.ContainsFunc(origins(to.Config), isOrigin) {
			continue
		}
		if moved == nil {
			moved = map[uint64]bool{}
		}
		for seq := range to.arrived() {
			if from, _ := all.origin(place{name, seq}); from.stream == s.Config.Name {
				moved[from.seq] = true
			}
		}
	}
	return moved
}

// arrived returns the messages that the stream has, and those that were consumed from it.
func (s *stream) arrived() map[uint64]*history.Traffic {
	all := maps.Clone(s.stored)
	for seq, x := range s.delivered {
		if all[seq] == nil && s.released(x) {
			all[seq] = x
		}
	}
	return all
}

// judgeCopy demands every message that the origins still have.
func (all *streams) judgeCopy(v *verdict, s *stream) {
	name, arrived := s.Config.Name, s.arrived()
	if s.Config.Retention == jetstream.InterestPolicy && uint64(len(arrived)) < s.State.LastSeq {
		v.add(notExamined("whether %s has copied everything: it has removed messages that no consumer got.", name))
		return
	}
	h, changes := &history.History{Start: v.history.Start}, history.Changes(v.history)
	for _, other := range all.byName {
		content := other.stored
		if other == s {
			content = arrived
		}
		all.describe(h, other, content, changes)
		all.addPublishes(h, other, func(x *history.Traffic) bool { return other.stored[x.Seq] != nil })
	}
	if r := check.Judge(check.CatchUp{Target: name}, h); r.Code == check.CodeNotPromised {
		v.add(notExamined("%s", r.Reason))
	} else {
		v.report("copy "+name, r, problem{mayPass: true})
	}
}

// judgeReceived demands every stored message, if the program reports what it receives. The rest of
// a work queue may wait.
func (s *stream) judgeReceived(v *verdict) {
	missing, reports := maps.Clone(s.stored), false
	for _, d := range v.history.Deliveries {
		if d.Target == s.Config.Name {
			reports = true
			delete(missing, d.Seq)
		}
	}
	if reports && len(missing) > 0 && s.Config.Retention != jetstream.WorkQueuePolicy {
		first := missing[slices.Min(slices.Collect(maps.Keys(missing)))]
		v.add(problem{mayPass: true, text: fmt.Sprintf("%d of %d messages of %s were never received; the first is #%d on %s",
			len(missing), len(s.stored), s.Config.Name, first.Seq, first.Subject)})
	}
}
