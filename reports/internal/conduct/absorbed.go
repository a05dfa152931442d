package conduct

import (
	"slices"

	"github.com/unibus/unibus/reports/history"
)

// This file finds evidence that the copies of a message did no harm.

func (r *Report) absorbed(fix string) *Finding {
	return r.hint("duplicate-absorbed", "Messages stored twice, whose second copy the consumer recognised", fix)
}

// followedOnce goes by a rule: the only consumer acknowledged all copies of m, and began their effect once.
func (r *Run) followedOnce(m *message) bool {
	consumers, done := r.consumersOf(m, m.twins.seqs, func(w *work) bool { return w.said(history.SaidAck) })
	return consumers == 1 && done && r.effectsOf(m) == 1
}

// verifiedOnce goes by the user's commands: they found each request of m once, after all copies were consumed. A
// command is taken to show the effects of one consumer.
func (r *Run) verifiedOnce(m *message, copies sequences) bool {
	if len(m.Values) == 0 {
		return false
	}
	for _, value := range m.Values {
		commands := r.foundOnce(value)
		if len(commands) == 0 {
			return false
		}
		consumers, done := r.consumersOf(m, copies, func(w *work) bool { return r.finishedBy(w, commands[0].At) })
		if !done || consumers > len(commands) {
			return false
		}
	}
	return true
}

// foundOnce returns the ends of the successful commands that printed a value, or nil if any has it twice.
func (r *Run) foundOnce(value string) (commands []*traffic) {
	printed := map[string]bool{}
	for _, x := range r.of(history.AppEffect) {
		if !slices.Contains(x.Values, value) {
			continue
		}
		if x.Count > 1 {
			return nil
		}
		printed[x.Subject] = x.Count == 1
	}
	for _, x := range r.of(history.AppVerified) {
		if printed[x.Subject] && x.Outcome == history.OK {
			commands = append(commands, x)
		}
	}
	return commands
}

func (r *Run) finishedBy(w *work, at int64) bool {
	state := r.consumers[consumerOf(w.traffic)]
	needsNoAck := state != nil && state.AckWait == 0
	return w.heard < at && (needsNoAck || w.said(history.SaidAck) || w.said(history.SaidTerm))
}

// consumersOf counts the consumers that got a copy of m, or still have to. It reports whether there are some, and
// each has finished every copy.
func (r *Run) consumersOf(m *message, copies sequences, finished func(*work) bool) (n int, done bool) {
	var got groups[consumer, sequences]
	for c, state := range r.consumers {
		if c.stream == m.stream && state.Durable && matchesAny(state.Subjects, m.Subject) {
			got.at(c)
		}
	}
	for _, w := range r.work {
		if w.Stream != m.stream || !slices.Contains(copies, w.Seq) {
			continue
		}
		if seqs := got.at(consumerOf(w.traffic)); finished(w) {
			seqs.add(w.Seq)
		}
	}
	lacksOne := func(c consumer) bool { return len(*got.by[c]) < len(copies) }
	return len(got.keys), len(got.keys) > 0 && !slices.ContainsFunc(got.keys, lacksOne)
}

// effectsOf counts the later messages on other subjects that have the key of m.
func (r *Run) effectsOf(m *message) (n int) {
	if len(m.Keys) == 0 {
		return 0
	}
	for _, x := range r.of(history.AppPublish) {
		if x.Subject != m.Subject && x.At > m.At && len(x.Keys) > 0 && x.Keys[0].Value == m.Keys[0].Value && confirmed(x) {
			n++
		}
	}
	return n
}
