package check

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// ruleChange is an attempted change of a record.
type ruleChange struct {
	op          *history.Op
	value       string          // the record, "" for none
	confirmedBy map[string]bool // nodes
	at          int64           // when they did; 0 for never
	before      string          // the value of the last confirmed change before it
}

// recordKey names a record.
type recordKey struct{ target, key string }

// ruleHistory knows, for every record and moment, which values may be in force at a node.
//
//	     invoke            confirmed by n1, n3
//	───────┬───────────────────┬──────────────────────────> at n1 and n3
//	 old   │   old or new      │  new
//	───────┬───────────────────────────────┬──────────────> at n2, until it confirms a later write
//	 old   │   old or new                  │  new
type ruleHistory struct {
	changes map[recordKey][]ruleChange
	rooms   []string
	nodes   []string // all that ever confirmed something
	wrong   string
	decoded map[string]any // records by their text: most are asked for thousands of times
}

var (
	recordTargets = []string{TargetUsers, TargetRoles, TargetRooms, TargetMembers}
	recordChanges = []history.Kind{history.Put, history.Create, history.Update}
	// controlActions are calls of the control API.
	controlActions = []string{ActRead, ActWrite, ActStatus, ActShowRoom, ActGrant}
)

func newRuleHistory(h *history.History, wrong string) (*ruleHistory, error) {
	if !slices.Contains(wrongRules, wrong) {
		return nil, inconclusive(CodeBadParams, "There is no wrong rule %q.", wrong)
	}
	r := &ruleHistory{changes: map[recordKey][]ruleChange{}, wrong: wrong, decoded: map[string]any{}}
	for op := range operations(h, "", recordChanges...) {
		if !slices.Contains(recordTargets, op.Target) || op.Outcome == history.Failed {
			continue
		}
		if err := checkRecord(op); err != nil {
			return nil, inconclusive(CodeBadRecord, "Operation %d changes the rules to a record that cannot be read: %v.",
				op.ID, err)
		}
		c := ruleChange{op: op, value: op.Value, confirmedBy: map[string]bool{}}
		if op.Outcome == history.OK {
			c.at = op.Complete
			for n := range strings.SplitSeq(op.Applied, ",") {
				if n == "" {
					continue
				}
				c.confirmedBy[n] = true
				if !slices.Contains(r.nodes, n) {
					r.nodes = append(r.nodes, n)
				}
			}
		}
		k := recordKey{op.Target, op.Key}
		r.changes[k] = append(r.changes[k], c)
	}
	for k, cs := range r.changes {
		slices.SortFunc(cs, func(a, b ruleChange) int { return int(a.op.ID - b.op.ID) })
		before := ""
		for i := range cs {
			cs[i].before = before
			if cs[i].op.Outcome == history.OK {
				before = cs[i].value
			}
		}
		if k.target == TargetRooms {
			r.rooms = append(r.rooms, k.key)
		}
	}
	slices.Sort(r.rooms)
	return r, nil
}

// checkRecord returns an error if the value is no record of its target.
func checkRecord(op *history.Op) error {
	into := map[string]any{TargetUsers: &UserRecord{}, TargetRoles: &RoleRecord{}, TargetRooms: &RoomRecord{},
		TargetMembers: &MemberRecord{}}
	return history.DecodeJSON([]byte(op.Value), into[op.Target])
}

// decode reads a value that checkRecord has accepted; nil for none.
func decode[T any](r *ruleHistory, value string) *T {
	if value == "" {
		return nil
	}
	if x, ok := r.decoded[value].(*T); ok {
		return x
	}
	var x T
	if err := json.Unmarshal([]byte(value), &x); err != nil {
		return nil
	}
	r.decoded[value] = &x
	return &x
}

// replaces reports whether a can no longer be in force after b was confirmed.
func (b ruleChange) replaces(a ruleChange) bool {
	switch {
	case a.op.Outcome == history.OK:
		return b.op.Invoke >= a.op.Complete // each record has one writer, so the order is known
	case a.op.Kind == history.Put:
		return a.value == b.value // an unconditional write without an answer may take effect at any time
	}
	return true // a compare-and-set or a create fails once the record has changed
}

// inForce returns the values that a record may have at a node between two moments.
func (r *ruleHistory) inForce(k recordKey, node string, from, to int64) []string {
	cs := r.changes[k]
	confirmed := func(c ruleChange) bool { return c.confirmedBy[node] && c.at <= from }
	var values []string
	if !slices.ContainsFunc(cs, confirmed) {
		values = append(values, "")
	}
	for i, c := range cs {
		if c.op.Invoke <= to && !slices.Contains(values, c.value) &&
			!slices.ContainsFunc(cs[i+1:], func(later ruleChange) bool { return confirmed(later) && later.replaces(c) }) {
			values = append(values, c.value)
		}
	}
	return values
}

// answers returns the possible correct answers to an attempt at a node. with, when it is not nil,
// fixes the values of some records.
//
// Two nodes must allow a call of the control API: the one that the user is connected to, and the
// one that answers, which may be any. A client that names the subject of an answer must be allowed
// to ask, and to publish there.
func (r *ruleHistory) answers(a attempt, node string, from, to int64, with map[recordKey]string) answers {
	at := func(a attempt, node string) answers {
		return r.answersAt(a, func(k recordKey) []string {
			if v, ok := with[k]; ok {
				return []string{v}
			}
			return r.inForce(k, node, from, to)
		})
	}
	if a.action == ActReply {
		service, subject, _ := strings.Cut(a.object, " ")
		ask, reply := a, a
		ask.action, ask.object = ActRequest, service
		reply.action, reply.object = ActPublish, subject
		if r.wrong == WrongAnyReply {
			return at(ask, node)
		}
		return at(ask, node).and(at(reply, node))
	}
	own := at(a, node)
	if len(r.nodes) == 0 || !slices.Contains(controlActions, a.action) {
		return own
	}
	var served answers
	for _, n := range r.nodes {
		x := at(a, n)
		served.yes, served.no = served.yes || x.yes, served.no || x.no
	}
	if strings.HasPrefix(a.object, "users.show ") || a.action == ActShowRoom || a.action == ActGrant {
		return served // the user's node lets such a call pass without a look at the name in it
	}
	return own.and(served)
}

// answersAt returns the possible correct answers where the records have one of the given values.
func (r *ruleHistory) answersAt(a attempt, values func(recordKey) []string) answers {
	room := r.roomsAllow(a, values)
	var may answers
	for _, v := range values(recordKey{TargetUsers, a.user}) {
		u := decode[UserRecord](r, v)
		if !mayUser(u, a.key, r.wrong) {
			may.add(false)
			continue
		}
		roles := []string{""} // a built-in role has no record
		if k := (recordKey{TargetRoles, u.Role}); len(r.changes[k]) > 0 {
			roles = values(k)
		}
		for _, v := range roles {
			var role RoleRecord
			if x := decode[RoleRecord](r, v); x != nil {
				role = *x
			}
			gives, denies := mayRole(u.Role, role, a, r.wrong)
			if room.yes {
				may.add(!denies)
			}
			if room.no {
				may.add(gives && !denies)
			}
		}
	}
	return may
}

// roomsAllow reports whether a room may allow the attempt, and whether none may.
func (r *ruleHistory) roomsAllow(a attempt, values func(recordKey) []string) answers {
	all := answers{no: true}
	for _, name := range r.rooms {
		var one answers
		for _, rv := range values(recordKey{TargetRooms, name}) {
			for _, mv := range values(recordKey{TargetMembers, name + "." + a.user}) {
				room, member := decode[RoomRecord](r, rv), decode[MemberRecord](r, mv)
				one.add(room != nil && member != nil && mayRoom(name, room.Subjects, member.Level, a, r.wrong))
			}
		}
		all.yes, all.no = all.yes || one.yes, all.no && one.no
	}
	return all
}

// answers is the set of possible correct answers to an attempt.
type answers struct{ yes, no bool }

func (s *answers) add(yes bool) { s.yes, s.no = s.yes || yes, s.no || !yes }

// and combines the answers of two that must both say yes.
func (s answers) and(t answers) answers { return answers{yes: s.yes && t.yes, no: s.no || t.no} }
