package controlapi

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// maxCandidates bounds the search for one answer. Each change without an answer can double it.
const maxCandidates = 20_000

// ErrTooOpen means that too many changes have no answer.
var ErrTooOpen = errors.New("too many changes have no answer")

// A Step is a recorded call. If its outcome is unknown, it is a change that may take effect at any time
// after its invocation. If it has failed, Op.Err is the code of the refusal.
type Step struct {
	Op *history.Op
	history.ControlCall
}

// A Mismatch is the first answer that no order of the calls explains.
type Mismatch struct {
	Step
	Want string // what the model answers in one of the possible states
}

func (m *Mismatch) Error() string {
	got := encode(m.Answer)
	if m.Op.Outcome == history.Failed {
		got = m.Op.Err
	}
	return fmt.Sprintf("%s answers %s %s with %s; the model answers %s", m.Op.Node, m.Method, encode(m.Request), got,
		m.Want)
}

// A candidate is a state that the records may be in.
type candidate struct {
	state
	taken map[int64]bool // steps that have taken effect and are not answered yet, by id
}

func (c candidate) key() string { return encode(c.state) + encode(c.taken) }

// Search looks for an order of the steps in which the model gives their answers. All records must be
// made by these steps. It returns nil, a [*Mismatch] or [ErrTooOpen].
//
// It goes from answer to answer, and keeps all states that explain the answers so far.
func Search(steps []Step) error {
	open := slices.Clone(steps)
	answered := slices.DeleteFunc(slices.Clone(steps), func(s Step) bool { return s.Op.Outcome == history.Unknown })
	slices.SortStableFunc(answered, func(a, b Step) int { return cmp.Compare(a.Op.Complete, b.Op.Complete) })
	candidates := []candidate{{state{}, map[int64]bool{}}}
	for _, s := range answered {
		open = slices.DeleteFunc(open, func(o Step) bool { return o.Op == s.Op })
		begun := slices.DeleteFunc(slices.Clone(open), func(o Step) bool { return o.Op.Invoke > s.Op.Complete })
		next, err := advance(candidates, s, begun)
		if err != nil {
			return err
		}
		if len(next) == 0 {
			return &Mismatch{s, s.decide(candidates[0].state).describe()}
		}
		candidates = next
	}
	return nil
}

// advance returns the candidates in which s has taken effect. Any of the others may come before it.
func advance(todo []candidate, s Step, others []Step) (next []candidate, err error) {
	seen, kept := map[string]bool{}, map[string]bool{}
	add := func(list *[]candidate, set map[string]bool, c candidate) {
		if key := c.key(); !set[key] {
			*list, set[key] = append(*list, c), true
		}
	}
	for ; len(todo) > 0; todo = todo[1:] {
		if len(seen) > maxCandidates {
			return nil, ErrTooOpen
		}
		c := todo[0]
		if c.taken[s.Op.ID] {
			c.taken = maps.Clone(c.taken)
			delete(c.taken, s.Op.ID)
			add(&next, kept, c)
			continue
		}
		for _, after := range s.apply(c.state) {
			add(&next, kept, candidate{after, c.taken})
		}
		for _, o := range others {
			if c.taken[o.Op.ID] {
				continue
			}
			for _, after := range o.apply(c.state) {
				taken := maps.Clone(c.taken)
				taken[o.Op.ID] = true
				add(&todo, seen, candidate{after, taken})
			}
		}
	}
	return next, nil
}

func (s Step) decide(before state) *decision {
	d := &decision{ControlCall: s.ControlCall, state: before, late: s.Op.Outcome == history.Unknown}
	methods[s.Method](d)
	return d
}

// apply returns the states after a step, and none if the step cannot happen in that state.
func (s Step) apply(before state) []state {
	switch d := s.decide(before); {
	case s.Op.Outcome == history.Failed && slices.Contains(d.refusals, s.Op.Err):
		return []state{before}
	case s.Op.Outcome == history.Failed || d.certain:
		return nil
	case d.late && d.want.Changed && s.Request.Owner != "":
		// The owner may have been deleted and added again since the daemon looked.
		gone, room := maps.Clone(d.state), d.state[history.ControlRooms+"/"+s.Request.Name]
		room.OwnerGone = true
		gone[history.ControlRooms+"/"+room.Name] = room
		return []state{d.state, gone}
	case d.late && d.want.Changed, !d.late && d.answers():
		return []state{d.state}
	}
	return nil
}

// answers reports whether the model gives the recorded answer. A revision that it does not know fits
// any.
func (d *decision) answers() bool {
	got, want := d.Answer, d.want
	if d.Method == "users.import" && !want.Changed {
		want.Revision = 0 // it answers with that of the bucket
	}
	want.Revision, want.Records = cmp.Or(want.Revision, got.Revision), slices.Clone(want.Records)
	for i := range min(len(want.Records), len(got.Records)) {
		want.Records[i].Revision = cmp.Or(want.Records[i].Revision, got.Records[i].Revision)
	}
	return encode(want) == encode(got)
}

func (d *decision) describe() string {
	if d.certain {
		return strings.Join(slices.Compact(d.refusals), " or ")
	}
	if !d.Reads() && !d.want.Changed {
		return fmt.Sprintf("that nothing changes, at revision %d", d.want.Revision)
	}
	return encode(d.want)
}

func encode(v any) string {
	b, _ := json.Marshal(v) // plain values always encode
	return string(b)
}
