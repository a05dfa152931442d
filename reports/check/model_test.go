package check_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// story is a run of 100 s with the stream S. A client publishes m1 to m10, one a second from second
// 1 on: the odd ones to s.odd, the even ones to s.even. Methods add what else happened.
type story struct {
	h       history.History
	streams []*history.Metadata
}

const storyEnd = 100 * sec

func newStory(config string) *story {
	s := (&story{}).stream("S", `"subjects":["s.>"],`+config)
	for n := range 10 {
		s.publish(n+1, uint64(n+1), int64(n+1)*sec)
	}
	return s
}

func subjectOf(n int) string { return []string{"s.even", "s.odd"}[n%2] }

func object(fields string) string { return `{` + fields + `"name":"x"}` }

// stream adds a stream. Each field of a configuration ends with a comma.
func (s *story) stream(name, config string) *story {
	s.streams = append(s.streams, &history.Metadata{Target: name, Status: history.StreamFound,
		Config: object(`"num_replicas":3,"duplicate_window":120000000000,` + config), Last: 10,
		Use: &history.Use{Name: name, Usual: true, Origins: map[string]string{history.OriginKey("S", ""): "S"}}})
	return s
}

func (s *story) op(op history.Op, at int64) *story {
	op.ID, op.Target, op.Invoke, op.Complete = int64(len(s.h.Ops)+1), "S", at, at+ms
	s.h.Ops = append(s.h.Ops, op)
	return s
}

// publish has an unknown outcome for the sequence 0.
func (s *story) publish(n int, seq uint64, at int64) *story {
	op := history.Op{Kind: history.Publish, Key: subjectOf(n), Value: fmt.Sprint("m", n), Seq: seq, Bytes: 60}
	if op.Err = "timeout"; seq > 0 {
		op.Outcome, op.Err = history.OK, ""
	}
	return s.op(op, at)
}

func (s *story) ttl(d int64) *story {
	for i := range s.h.Ops {
		s.h.Ops[i].TTL = d
	}
	return s
}

// lookup finds the oldest message of S; 0 for none.
func (s *story) lookup(at int64, n int) *story {
	return s.op(history.Op{Kind: history.Lookup, Outcome: history.OK, Prev: 1, Seq: uint64(n), Value: fmt.Sprint("m",
		n)}, at)
}

// holds reads messages back from S at their own sequences.
func (s *story) holds(ns ...int) *story {
	return s.readBack("S", ns, func(_, n int) history.Item { return history.Item{Seq: uint64(n), Key: subjectOf(n)} })
}

// holdsFrom1 reads messages back at the sequences 1, 2 and so on. Their subjects get a prefix.
func (s *story) holdsFrom1(target, prefix string, ns ...int) *story {
	return s.readBack(target, ns, func(i, n int) history.Item {
		return history.Item{Seq: uint64(i + 1), Key: prefix + subjectOf(n)}
	})
}

func (s *story) readBack(target string, ns []int, item func(i, n int) history.Item) *story {
	for i, n := range ns {
		it := item(i, n)
		it.Target, it.Value = target, fmt.Sprint("m", n)
		s.h.Items = append(s.h.Items, it)
	}
	s.h.Drains = append(s.h.Drains, history.Drain{Target: target, At: storyEnd + sec, Complete: true, Items: len(ns),
		Last: 10})
	return s
}

// consumer adds the consumer c to S. It gets each message a moment after its publish, and acks it.
func (s *story) consumer(config string, ns ...int) *story {
	s.streams[0].Use.Read = []string{"c"}
	s.streams[0].Consumers = []history.ConsumerState{{Name: "c", Config: consumerConfig(config)}}
	for _, n := range ns {
		s.deliver(n, int64(n)*sec+2*ms, 1)
	}
	return s
}

func consumerConfig(fields string) string {
	return object(`"deliver_policy":"all","ack_policy":"explicit",` + fields)
}

func (s *story) deliver(n int, at int64, count uint64) *story {
	s.h.Deliveries = append(s.h.Deliveries, history.Delivery{Target: "S", Consumer: "c", Key: subjectOf(n),
		Value: fmt.Sprint("m", n), Seq: uint64(n), Count: count, Asked: at - ms, At: at, Acked: at + ms, Ack: history.OK})
	return s
}

// pushed turns the deliveries into those of a push consumer.
func (s *story) pushed() *story {
	for i := range s.h.Deliveries {
		d := &s.h.Deliveries[i]
		d.Kind, d.Asked = "push", d.At
	}
	return s
}

// fault lasts a second, and the cluster converges at once.
func (s *story) fault(name string, at int64) *story {
	converged := history.ConvergedEvent("after", history.Convergence{OK: true})
	converged.At = at + sec
	s.h.Events = append(s.h.Events, history.Event{Kind: "fault", Name: name, Stage: history.StageDecided, At: at},
		history.Event{Kind: "fault", Name: name, Stage: history.StageHealed, At: at + sec}, converged)
	return s
}

// killAll is a step that the record does not have as a fault.
func (s *story) killAll(at int64) *story {
	converged := history.ConvergedEvent("after", history.Convergence{OK: true})
	converged.At = at + sec
	s.h.Events = append(s.h.Events, history.Event{Kind: "node", Name: "stopped with SIGKILL", At: at}, converged)
	return s
}

// change is of S, and takes effect shortly after a publish of that second.
func (s *story) change(second int64, c history.Change) *story {
	c.Stream, c.From, c.To, c.Seen = "S", second*sec+100*ms, second*sec+200*ms, true
	s.h.Events = append(s.h.Events, c.Event())
	return s
}

// recreated deletes and creates S after m5. The sequences of m6 to m10 are 1 to 5.
func (s *story) recreated() *story {
	for i := 5; i < 10; i++ {
		s.h.Ops[i].Seq -= 5
	}
	return s.change(5, history.Change{Kind: history.ChangeDeleted}).
		change(5, history.Change{Kind: history.ChangeCreated, After: s.streams[0].Config})
}

// end describes the streams at the start and at the end. atEnd changes the last description of S.
func (s *story) end(atEnd ...func(*history.Metadata)) history.History {
	for i, m := range s.streams {
		first := history.MetadataEvent("first", *m)
		for _, f := range atEnd {
			if i == 0 {
				f(m)
			}
		}
		last := history.MetadataEvent("last", *m)
		first.At, last.At = ms, storyEnd
		s.h.Events = append(s.h.Events, first, last)
	}
	return s.h
}

// upTo lists the numbers from 1 to n, but some.
func upTo(n int, but ...int) (ns []int) {
	for i := 1; i <= n; i++ {
		if !slices.Contains(but, i) {
			ns = append(ns, i)
		}
	}
	return ns
}

const (
	maxMsgs3   = `"max_msgs":3,`
	perSubject = `"max_msgs_per_subject":2,`
	maxAge5s   = `"max_age":5000000000,`
	isInterest = `"retention":"interest",`
	isQueue    = `"retention":"workqueue",`
	onlyOdd    = `"filter_subject":"s.odd",`
)

func purgedTo(seq uint64) history.Change {
	return history.Change{Kind: history.ChangePurged, FirstSeq: 1, LastSeq: seq, SureSeq: seq}
}

// restored replaces S after m10 by a backup of m1 to m3.
func restored() *story {
	return newStory("").change(10, history.Change{Kind: history.ChangeDeleted}).
		change(10, history.Change{Kind: history.ChangeRestored, After: object(""), BackupAt: 3*sec + 500*ms, LastSeq: 3})
}

func consumerDeleted() history.Change {
	return history.Change{Kind: history.ChangeDeleted, Consumer: "c"}
}

func noConsumers(m *history.Metadata) { m.Consumers = nil }

func paused(m *history.Metadata) { m.Consumers[0].Paused = true }

// configured gives the consumer a configuration for its last description.
func configured(fields string) func(*history.Metadata) {
	return func(m *history.Metadata) {
		m.Consumers = []history.ConsumerState{{Name: "c", Config: consumerConfig(fields)}}
	}
}

func edited(consumer, config string) history.Change {
	return history.Change{Kind: history.ChangeEdited, Consumer: consumer, After: config}
}

func (example) StreamAsConfigured() (check.Checker, history.History) {
	return check.StreamAccounting{Target: "S", AsConfigured: true}, newStory(maxMsgs3).holds(8, 9, 10).end()
}

func TestStreamKeepsWhatItsConfigurationPromises(t *testing.T) {
	t.Parallel()
	c, lost := check.StreamAccounting{Target: "S", AsConfigured: true}, fail(check.CodeAckedMissing)
	const byWildcard = `"subject_transform":{"src":"s.*","dest":"t.s.{{wildcard(1)}}"},`
	abandoned := func() *story { return newStory(isQueue).consumer("", 1).change(20, consumerDeleted()) }
	raised := func() *story { return newStory(maxMsgs3).change(5, edited("", object(`"max_msgs":100,`))) }
	runTable(t, []tableCase{
		{"no limit, one lost", c, newStory("").holds(upTo(10, 1)...).end(), lost},
		{"max_msgs, one too few", c, newStory(maxMsgs3).holds(9, 10).end(), lost},
		{"discard new keeps the oldest", c, newStory(`"max_msgs":5,"discard":"new",`).holds(upTo(10, 1)...).end(), lost},
		{"max_bytes", c, newStory(`"max_bytes":300,`).holds(8, 9, 10).end(), pass},
		{"max_bytes, one too few", c, newStory(`"max_bytes":300,`).holds(9, 10).end(), lost},
		{"per subject", c, newStory(perSubject).holds(7, 8, 9, 10).end(), pass},
		{"per subject, one too few", c, newStory(perSubject).holds(8, 9, 10).end(), lost},
		{"a raised limit", c, raised().holds(upTo(10, 1, 2)...).end(), pass},
		{"a raised limit is ignored", c, raised().holds(8, 9, 10).end(), lost},
		{"expired", c, newStory(maxAge5s).holds().end(), pass},
		{"too young to expire", c, newStory(`"max_age":95500000000,`).holds(7, 8, 9, 10).end(), lost},
		{"a clock explains it", c, newStory(`"max_age":95500000000,`).fault("clock-forward", 20*sec).holds().end(), pass},
		{"a TTL of never", c, newStory(maxAge5s + `"allow_msg_ttl":true,`).ttl(-1).holds().end(), lost},
		{"purged", c, newStory("").change(5, purgedTo(5)).holds(6, 7, 8, 9, 10).end(), pass},
		{"purged too far", c, newStory("").change(5, purgedTo(5)).holds(7, 8, 9, 10).end(), lost},
		{"deleted", c, newStory("").change(10, history.Change{Kind: history.ChangeDeleted}).end(absent), pass},
		{"gone without a deletion", c, newStory("").end(absent), lost},
		{"gone after it was created again", c, newStory("").recreated().end(absent), lost},
		{"gone after it was restored", c, restored().end(absent), lost},
		{"created again", c, newStory("").recreated().holdsFrom1("S", "", 6, 7, 8, 9, 10).end(), pass},
		{"created again, one lost", c, newStory("").recreated().holdsFrom1("S", "", 6, 7, 8, 9).end(), lost},
		{"restored", c, restored().holds(1, 2, 3).end(), pass},
		{"restored without a message of the backup", c, restored().holds(1, 2).end(), lost},
		{"a queue keeps what no consumer selects", c,
			newStory(isQueue).consumer(onlyOdd, 1, 3, 5, 7, 9).holds(2, 4, 6, 8, 10).end(), pass},
		{"a queue loses it", c, newStory(isQueue).consumer(onlyOdd, 1, 3, 5, 7, 9).holds(2, 4, 6, 8).end(), lost},
		{"a queue keeps the messages of a deleted consumer", c, abandoned().holds(upTo(10, 1)...).end(noConsumers), pass},
		{"it loses one", c, abandoned().holds(upTo(10, 1, 2)...).end(noConsumers), lost},
		{"a queue loses one that max_deliver gave up", c, newStory(isQueue).consumer(`"max_deliver":1,`, upTo(10, 4)...).
			fault("kill", 4*sec).holds().end(), lost},
		{"interest keeps them for a paused consumer", c,
			newStory(isInterest).consumer("", 1).holds(upTo(10, 1)...).end(paused), pass},
		{"it loses one for it", c, newStory(isInterest).consumer("", 1).holds(upTo(10, 1, 2)...).end(paused), lost},
		{"a deleted consumer has no interest", c, newStory(isInterest).consumer("", 1).
			change(20, consumerDeleted()).holds().end(noConsumers), pass},
		{"wildcard", c, newStory(byWildcard).holdsFrom1("S", "t.", upTo(10)...).end(), pass},
		{"wildcard is ignored", c, newStory(byWildcard).holds(upTo(10)...).end(), fail(check.CodeWrongSubject)},
		{"twice", c, newStory("").holdsFrom1("S", "", append(upTo(10), 3)...).end(), fail(check.CodeDuplicated)},
		{"out of order", c, newStory("").holdsFrom1("S", "", append(upTo(8), 10, 9)...).end(),
			fail(check.CodeWrongSequence)},
		{"no interest", c, newStory(isInterest).consumer(onlyOdd, 1, 3, 5, 7, 9).holds().end(), pass},
		{"removed despite interest", c, newStory(isInterest).consumer(onlyOdd, 1, 3, 5, 7).holds().end(), lost},
		{"transformed", c, newStory(`"subject_transform":{"dest":"t.>"},`).holdsFrom1("S", "t.", upTo(10)...).end(), pass},
		{"not transformed", c, newStory(`"subject_transform":{"dest":"t.>"},`).holds(upTo(10)...).end(),
			fail(check.CodeWrongSubject)},
		{"a message from nowhere", c, newStory("").holds(upTo(11)...).end(), fail(check.CodeNeverSent)},
	})
}

func (example) RetentionOfLimits() (check.Checker, history.History) {
	return check.Retention{Target: "S"}, newStory(maxMsgs3).change(2, purgedTo(2)).holds(8, 9, 10).end()
}

func (example) RetentionOfAge() (check.Checker, history.History) {
	return check.Retention{Target: "S"}, newStory(maxAge5s).lookup(7*sec+500*ms, 3).lookup(90*sec, 0).holds().end()
}

func (example) RetentionOfQueue() (check.Checker, history.History) {
	return check.Retention{Target: "S"}, newStory(isQueue).consumer("", upTo(10)...).holds().end()
}

func (example) RetentionOfDeletion() (check.Checker, history.History) {
	return check.Retention{Target: "S"}, newStory("").change(10, history.Change{Kind: history.ChangeDeleted}).
		change(10, history.Change{Kind: history.ChangeCreated, After: object("")}).holds().end()
}

func TestRetention(t *testing.T) {
	t.Parallel()
	c, kept := check.Retention{Target: "S"}, fail(check.CodeNotRemoved)
	namesake := func() history.History {
		s := newStory("").change(50, purgedTo(10)).holds().stream("S in shop", `"mirror":{"name":"S"},`)
		hub, leaf := s.streams[0].Use, s.streams[1].Use
		hub.Domain, leaf.Name, leaf.Domain, leaf.OnLeaf = "hub", "S", "shop", true
		return s.holdsFrom1("S in shop", "", upTo(10)...).end()
	}
	withTTL := func() *story { return newStory(`"allow_msg_ttl":true,`).ttl(5 * sec) }
	runTable(t, []tableCase{
		{"nothing is due", c, newStory(`"max_msgs":50,`).holds(upTo(10)...).end(), open(check.CodeNotPromised)},
		{"a full stream refuses more", c, newStory(`"max_msgs":10,"discard":"new",`).holds(upTo(10)...).end(), pass},
		{"a purge in the hub is not one of its namesake on a leaf", check.Retention{Target: "S in shop"}, namesake(),
			open(check.CodeNotPromised)},
		{"over max_msgs", c, newStory(maxMsgs3).holds(7, 8, 9, 10).end(), fail(check.CodeOverLimit)},
		{"over the limit of a subject", c, newStory(perSubject).holds(5, 7, 9, 10).end(), fail(check.CodeOverLimit)},
		{"over max_bytes", c, newStory(`"max_bytes":300,`).holds(10).end(func(m *history.Metadata) { m.Bytes = 301 }),
			fail(check.CodeOverLimit)},
		{"a TTL ends early", c, withTTL().lookup(7*sec+500*ms, 4).holds().end(), fail(check.CodeExpiredEarly)},
		{"a TTL ends late", c, withTTL().lookup(30*sec, 10).holds().end(), fail(check.CodeExpiredLate)},
		{"a TTL never ends", c, withTTL().holds(10).end(), fail(check.CodeExpiredLate)},
		{"a deposed leader answers", c, withTTL().fault("pause", 7*sec).lookup(7*sec+500*ms, 0).holds().end(), pass},
		{"a clock was behind", c, withTTL().fault("clock-back", 7*sec).holds(10).end(), pass},
		{"restored", c, restored().holds(1, 2, 3).end(), pass},
		{"restored with a message from after the backup", c, restored().holds(1, 2, 3, 7).end(), fail(check.CodeCameBack)},
		{"a purge leaves one", c, newStory("").change(5, purgedTo(5)).holds(5, 6).end(), kept},
		{"a queue keeps an acked one", c, newStory(isQueue).consumer("", upTo(10)...).holds(4).end(), kept},
		{"interest keeps an unacked one", c, newStory(isInterest).consumer("", upTo(9)...).holds(10).end(), pass},
		{"interest keeps one without interest", c, newStory(isInterest).consumer(onlyOdd, 1).holds(2).end(), kept},
		{"interest keeps one for a deleted consumer", c, newStory(isInterest).consumer("", 1).change(20, consumerDeleted()).
			holds(2).end(noConsumers), kept},
	})
}

func (example) ConsumerDelivery() (check.Checker, history.History) {
	return check.ConsumerDelivery{Target: "S", Consumer: "c"},
		newStory("").consumer(onlyOdd+`"max_deliver":3,"headers_only":true,`, 1, 3, 5, 7, 9).holds(upTo(10)...).end()
}

func TestConsumerDelivery(t *testing.T) {
	t.Parallel()
	c, missed := check.ConsumerDelivery{Target: "S", Consumer: "c"}, fail(check.CodeNotDelivered)
	gets := func(config string, ns ...int) *story { return newStory("").consumer(config, ns...).holds(upTo(10)...) }
	const noAcks = `"ack_policy":"none",`
	widened, narrowed := edited("c", consumerConfig("")), edited("c", consumerConfig(onlyOdd))
	deleted, gone := consumerDeleted(), noConsumers
	// late creates the consumer after m5. It gets its messages after m10.
	late := func(config string, ns ...int) history.History {
		s := gets("").change(5, history.Change{Kind: history.ChangeCreated, Consumer: "c", After: consumerConfig(config)})
		s.streams[0].Consumers = nil
		for _, n := range ns {
			s.deliver(n, 11*sec, 1)
		}
		return s.end(configured(config))
	}
	const onlyNew, from4 = `"deliver_policy":"new",`, `"deliver_policy":"by_start_sequence","opt_start_seq":4,`
	pushedAgain := func(at int64) *story { return gets("", upTo(10)...).deliver(3, at, 2).pushed() }
	runTable(t, []tableCase{
		{"one is missing", c, gets("", upTo(10, 4)...).end(), missed},
		{"a fault is no excuse with acks", c, gets("", upTo(10, 4)...).fault("kill", 4*sec).end(), missed},
		{"it is one without acks", c, gets(noAcks, upTo(10, 4)...).fault("kill", 4*sec).end(), pass},
		{"so is kill-all", c, gets(noAcks, upTo(10, 4)...).killAll(4 * sec).end(), pass},
		{"and with one attempt", c, gets(`"max_deliver":1,`, upTo(10, 4)...).fault("kill", 4*sec).end(), pass},
		{"but not a later fault", c, gets(noAcks, upTo(10, 4)...).fault("kill", 40*sec).end(), missed},
		{"an unknown outcome that was stored", c, newStory("").publish(11, 0, 11*sec).consumer("", upTo(10)...).
			holds(upTo(11)...).end(func(m *history.Metadata) { m.Last = 11 }), missed},
		{"one that was not", c, gets("", upTo(10)...).publish(11, 0, 11*sec).end(), pass},
		{"skipped while a limit still kept it", c, newStory(maxMsgs3).consumer("", upTo(10, 4)...).holds(8, 9, 10).end(),
			missed},
		{"a limit came first", c, newStory(maxMsgs3).consumer("").deliver(8, 50*sec, 1).deliver(9, 50*sec, 1).
			deliver(10, 50*sec, 1).holds(8, 9, 10).end(), pass},
		{"before its start", c, gets(`"opt_start_seq":9,`, 9, 10).end(), pass},
		{"outside its filter", c, gets(onlyOdd, 1, 2, 3, 5, 7, 9).end(), fail(check.CodeOutsideFilter)},
		{"a wider filter", c, gets(onlyOdd, upTo(10, 2, 4)...).change(5, widened).end(configured("")), pass},
		{"a wider filter is ignored", c, gets(onlyOdd, 1, 3, 5, 7, 9).change(5, widened).end(configured("")), missed},
		{"a narrower filter", c, gets("", upTo(10, 6, 8, 10)...).change(5, narrowed).end(configured(onlyOdd)), pass},
		{"an edit is undone", c, gets("", upTo(10, 6, 8, 10)...).change(5, narrowed).end(), fail(check.CodeConfigChanged)},
		{"only new ones", c, late(onlyNew, 6, 7, 8, 9, 10), pass},
		{"an old one too", c, late(onlyNew, 5, 6, 7, 8, 9, 10), fail(check.CodeOutsideFilter)},
		{"from a sequence", c, late(from4, upTo(10, 1, 2, 3)...), pass},
		{"from an earlier one", c, late(from4, upTo(10, 1, 2)...), fail(check.CodeOutsideFilter)},
		{"from a later one", c, late(from4, upTo(10, 1, 2, 3, 4)...), missed},
		{"pushed again after its ack", c, pushedAgain(20 * sec).end(), fail(check.CodeRedelivered)},
		{"pushed again by a new leader", c, pushedAgain(20*sec).fault("kill", 18*sec).end(), fail(check.CodeRedelivered)},
		{"a push crosses the ack", c, pushedAgain(4 * sec).end(), pass},
		{"a fault holds it up", c, pushedAgain(10*sec).fault("pause", 4*sec).end(), pass},
		{"too often, and not counted", c, gets(noAcks+`"max_deliver":1,`, upTo(10)...).deliver(3, 20*sec, 1).end(),
			fail(check.CodeTooOften)},
		{"a narrower filter is ignored", c, gets("", upTo(10)...).change(5, narrowed).end(configured(onlyOdd)),
			fail(check.CodeOutsideFilter)},
		{"deleted", c, gets("", upTo(5)...).change(5, deleted).end(gone), pass},
		{"deleted, and back", c, gets("", upTo(5)...).change(5, deleted).end(), fail(check.CodeCameBack)},
		{"gone", c, gets("", upTo(10)...).end(gone), fail(check.CodeConsumerGone)},
		{"inactive", c, gets(`"inactive_threshold":5,`).end(gone), open(check.CodeNotPromised)},
		{"paused", c, gets("", 1).end(paused), open(check.CodeNotPromised)},
		{"again after its ack", c, gets("", upTo(10)...).deliver(3, 20*sec, 2).end(), fail(check.CodeRedelivered)},
		{"never sent", c, gets("", upTo(11)...).end(), fail(check.CodeDelivDiffers)},
	})
}

// copyOf adds the stream C with a source or a mirror of S.
func (s *story) copyOf(source string) *story {
	return s.stream("C", `"sources":[{`+source+`"name":"S"}],`)
}
func (s *story) mirrored() *story { return s.stream("C", `"mirror":{"name":"S"},`) }

func (example) CatchUp() (check.Checker, history.History) {
	return check.CatchUp{Target: "C"}, newStory("").holds(upTo(10)...).mirrored().holdsFrom1("C", "", upTo(10)...).end()
}

func TestCatchUp(t *testing.T) {
	t.Parallel()
	c, skipped := check.CatchUp{Target: "C"}, fail(check.CodeSkipped)
	all := func() *story { return newStory("").holds(upTo(10)...) }
	again := func() *story { return newStory("").recreated().holdsFrom1("S", "", 6, 7, 8, 9, 10) }
	const renames = `"subject_transforms":[{"src":"s.odd","dest":"t.s.odd"}],`
	runTable(t, []tableCase{
		{"it stops", c, all().copyOf("").holdsFrom1("C", "", upTo(7)...).end(), fail(check.CodeBehind)},
		{"it never begins", c, all().copyOf("").holdsFrom1("C", "").end(), fail(check.CodeBehind)},
		{"a filter", c, all().copyOf(onlyOdd).holdsFrom1("C", "", 1, 3, 5, 7, 9).end(), pass},
		{"outside the filter", c, all().copyOf(onlyOdd).holdsFrom1("C", "", 1, 2, 3, 5, 7, 9).end(),
			fail(check.CodeNeverSent)},
		{"a transform", c, all().copyOf(renames).holdsFrom1("C", "t.", 1, 3, 5, 7, 9).end(), pass},
		{"no transform", c, all().copyOf(renames).holdsFrom1("C", "", 1, 3, 5, 7, 9).end(), fail(check.CodeWrongSubject)},
		{"a start", c, all().copyOf(`"opt_start_seq":9,`).holdsFrom1("C", "", 9, 10).end(), pass},
		{"another order", c, all().copyOf("").holdsFrom1("C", "", 1, 3, 2, 4, 5, 6, 7, 8, 9, 10).end(),
			fail(check.CodeReordered)},
		{"a mirror with other sequences", c, newStory(maxMsgs3).holds(8, 9, 10).mirrored().holdsFrom1("C", "", 8, 9,
			10).end(),
			fail(check.CodeWrongSequence)},
		{"from a queue", c, newStory(isQueue).holds().copyOf("").holdsFrom1("C", "", upTo(10)...).end(), pass},
		{"from a queue, one lost", c, newStory(isQueue).holds().copyOf("").holdsFrom1("C", "", upTo(10, 4)...).end(),
			skipped},
		{"purged long after", c, newStory("").change(50, purgedTo(10)).holds().copyOf("").
			holdsFrom1("C", "", upTo(10, 4)...).end(), skipped},
		{"purged during a fault", c, newStory("").fault("kill", 3*sec).change(50, purgedTo(10)).holds().copyOf("").
			holdsFrom1("C", "", 1, 2).end(), pass},
		{"a new origin", c, again().copyOf("").holdsFrom1("C", "", upTo(10, 5)...).end(), pass},
		{"a new origin's first ones", c, again().copyOf("").holdsFrom1("C", "", upTo(10, 6, 7)...).end(), skipped},
		{"a mirror of a new origin", c, again().mirrored().holdsFrom1("C", "", upTo(5)...).end(),
			open(check.CodeNotPromised)},
		{"an origin that the run lacks", c, all().stream("C", `"mirror":{"name":"X"},`).holdsFrom1("C", "").end(),
			open(check.CodeNotPromised)},
	})
}

// probe fails with an error, or succeeds for "".
func (s *story) probe(at int64, err string) *story {
	op := history.Op{Kind: history.Probe, Key: "s.probe", Err: err}
	if err == "" {
		op.Outcome = history.OK
	}
	return s.op(op, at)
}

func (example) Subjects() (check.Checker, history.History) {
	return check.Subjects{Target: "S"}, newStory("").probe(storyEnd, "").end()
}

func TestSubjects(t *testing.T) {
	t.Parallel()
	c := check.Subjects{Target: "S"}
	deaf := func() *story {
		return newStory("").probe(20*sec, "no-responders").probe(40*sec, "timeout").probe(storyEnd, "")
	}
	runTable(t, []tableCase{
		{"deaf for a time", c, deaf().end(), fail(check.CodeDeafSubject)},
		{"a fault in between", c, deaf().fault("kill", 25*sec).end(), pass},
		{"no longer its subject", c, deaf().change(15, edited("", object(`"sources":[{"name":"X"}],`))).end(), pass},
		{"not allowed to publish", c, newStory("").probe(storyEnd, "permissions violation").end(),
			open(check.CodeNotPromised)},
	})
}

func (example) FailedPublishes() (check.Checker, history.History) {
	return check.FailedPublishes{Max: new(int)}, newStory("").end()
}

func TestFailedPublishes(t *testing.T) {
	t.Parallel()
	h, one := newStory("").publish(11, 0, 11*sec).publish(11, 11, 12*sec).end(), 1
	runTable(t, []tableCase{
		{"an attempt counts although the next one succeeds", check.FailedPublishes{Max: new(int)}, h,
			fail(check.CodeOpsFailed)},
		{"within the bound", check.FailedPublishes{Max: &one}, h, pass},
	})
	spec := check.Of(check.FailedPublishes{})
	r, _ := spec.Run(&h)
	if got := spec.Headline(r); got != (check.Headline{Publishes: 12, Failed: 1, Errors: "1 timeout"}) {
		t.Errorf("the headline is %+v", got)
	}
}

func TestMetadataAfterOperatorActions(t *testing.T) {
	t.Parallel()
	c := check.StreamMetadata{Target: "S"}
	limited, deleted := object(maxMsgs3), history.Change{Kind: history.ChangeDeleted}
	renewed := func(m *history.Metadata) { m.Created, m.Last = "later", 5 }
	runTable(t, []tableCase{
		{"edited", c, newStory("").change(5, edited("", limited)).
			end(func(m *history.Metadata) { m.Config = object(maxMsgs3 + `"sealed":false,`) }), pass},
		{"the edit is undone", c, newStory("").change(5, edited("", limited)).end(), fail(check.CodeConfigChanged)},
		{"created again", c, newStory("").recreated().end(renewed), pass},
		{"created again, and gone", c, newStory("").recreated().end(absent), fail(check.CodeStreamGone)},
		{"a purge explains no other stream", c, newStory("").change(5, purgedTo(5)).end(renewed),
			fail(check.CodeStreamReset)},
		{"deleted", c, newStory("").change(5, deleted).end(absent), pass},
		{"deleted, and back", c, newStory("").change(5, deleted).end(), fail(check.CodeCameBack)},
	})
}
