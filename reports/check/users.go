package check

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// Users accounts for every attempt to add a user. A confirmed user exists, complete and once, and
// its key logs in at every node. A name belongs to one key. A repeated add changes nothing, and a
// refused one leaves nothing behind. The final list settles attempts without an answer.
type Users struct {
	Prefix       string   `json:"prefix"`                                // of the judged names
	Logins       Window   `json:"logins"`                                // of the logins after the list was read
	Nodes        []string `json:"nodes"`                                 // where every confirmed user logged in
	MinConfirmed int      `json:"min_confirmed,omitempty" sparse:"true"` // names with a confirmed add; 0 means 1
	MinConflicts int      `json:"min_conflicts,omitempty" sparse:"true"` // adds refused because the name had another key
	MinAgain     int      `json:"min_again,omitempty" sparse:"true"`     // confirmed adds of existing users
}

// errConflict is Op.Err of an operation that another client overtook: an add whose name has another
// key, or a compare-and-set.
const errConflict = "conflict"

// userCase is the record of one name.
type userCase struct {
	name   string
	adds   []*history.Op
	first  *history.Op   // the first confirmed add; nil for none
	stored *history.Item // nil for none
}

// usersResult is the result of judging all names.
type usersResult struct {
	attempts, confirmed, again, conflicts, unknown, settled, logins, refusedLogins int

	missing, twoOwners, wrongKey, incomplete, never, failed, changed, refused, blocked, leaked *violation
}

// Name implements Checker.
func (Users) Name() string { return "users" }

func (c Users) judge(h *history.History) (judgement, error) {
	rb, err := drained(h, TargetUsers)
	if err != nil {
		return judgement{}, err
	}
	w, err := c.Logins.Span(h)
	if err != nil {
		return judgement{}, err
	}
	cases, err := c.cases(h, rb)
	if err != nil {
		return judgement{}, err
	}
	n := usersResult{
		missing:   newViolation(CodeAckedMissing, promiseUsers, "confirmed {user|users} {is|are} missing"),
		twoOwners: newViolation(CodeTwoOwners, promiseUsers, "{name|names} {was|were} confirmed for two keys"),
		wrongKey: newViolation(CodeWrongValue, promiseUsers,
			"{user|users} {is|are} stored with another key than was confirmed"),
		incomplete: newViolation(CodeHalfWritten, promiseUsers, "{user|users} {is|are} incomplete"),
		never:      newViolation(CodeNeverSent, promiseUsers, "{user|users} {exists|exist} that no client added"),
		failed: newViolation(CodeFailedPresent, promiseOutcome,
			"{user|users} {exists|exist} although every add was refused"),
		changed: newViolation(CodeNotIdempotent, promiseUsers, "retried {add|adds} changed the user"),
		refused: newViolation(CodeRefused, promiseUsers,
			"{add|adds} {was|were} refused as {a conflict|conflicts} without a reason"),
		leaked:  newViolation(CodeForbidden, promiseAccess, "{login|logins} with a wrong key succeeded"),
		blocked: newViolation(CodeWronglyRefused, promiseAccess, "{login|logins} of stored users {was|were} refused"),
	}
	for _, name := range sortedKeys(cases) {
		n.judgeAdds(cases[name])
		n.judgeStored(cases[name])
	}
	untried := c.judgeLogins(h, w, cases, &n)
	j := judgement{
		figures: []Figure{count("names", len(cases)), count("attempts", n.attempts), count("confirmed", n.confirmed),
			count("again", n.again), count("conflicts", n.conflicts), count("unknown", n.unknown),
			count("unknown_settled", n.settled), count("logins", n.logins), count("logins_refused", n.refusedLogins)},
		violations: []*violation{n.missing, n.twoOwners, n.wrongKey, n.incomplete, n.never, n.failed, n.changed, n.refused,
			n.leaked, n.blocked},
		whyInconclusive: cmp.Or(
			tooFew(CodeTooFewOps, n.confirmed, max(c.MinConfirmed, 1), "names were confirmed"),
			tooFew(CodeTooFewOps, n.conflicts, c.MinConflicts, "adds were refused because of another key"),
			tooFew(CodeTooFewOps, n.again, c.MinAgain, "retried adds were confirmed"),
			tooFew(CodeTooFewTries, n.logins, 1, "logins succeeded")),
		passReason: text.Sprintf("%d {name|names} in %d {attempt|attempts}: %d confirmed, %d retried, %d "+
			"{conflict|conflicts}, %d without an answer. All confirmed users exist, and their %d {login|logins} at %s "+
			"succeeded.%s", len(cases), n.attempts, n.confirmed, n.again,
			n.conflicts, n.unknown, n.logins, text.Count(len(c.Nodes), "{node|nodes}"), bound(n.confirmed)),
	}
	if untried > 0 {
		j.whyInconclusive = cmp.Or(j.whyInconclusive,
			inconclusive(CodeTooFewTries, "%s of confirmed users had no answer.", text.Count(untried, "{login|logins}")))
	}
	return j, nil
}

// cases groups the adds and the final list by name.
func (c Users) cases(h *history.History, rb readback) (map[string]*userCase, error) {
	cases := map[string]*userCase{}
	of := func(name string) *userCase {
		if cases[name] == nil {
			cases[name] = &userCase{name: name}
		}
		return cases[name]
	}
	for op := range operations(h, TargetUsers, history.Create) {
		if !hasPrefix(op.Key, []string{c.Prefix}) {
			continue
		}
		if err := rb.inFlight(op); err != nil {
			return nil, err
		}
		u := of(op.Key)
		u.adds = append(u.adds, op)
		if op.Outcome == history.OK && u.first == nil {
			u.first = op
		}
	}
	for i := range rb.items {
		if it := &rb.items[i]; hasPrefix(it.Key, []string{c.Prefix}) {
			of(it.Key).stored = it
		}
	}
	return cases, nil
}

func (n *usersResult) judgeAdds(u *userCase) {
	for _, op := range u.adds {
		n.attempts++
		switch {
		case op.Outcome == history.Unknown:
			n.unknown++
			if u.stored == nil || u.stored.Value == op.Value {
				n.settled++
			}
		case op.Outcome == history.Failed && op.Err == errConflict:
			n.conflicts++
			// the name may have had another key before the refusal
			if !slices.ContainsFunc(u.adds, func(o *history.Op) bool {
				return keyOf(o.Value) != keyOf(op.Value) && o.Invoke < op.Complete && o.Outcome != history.Failed
			}) {
				n.refused.add(atOps(op), "adding %s was refused as a conflict, but no client had added it with another key",
					u.name)
			}
		case op == u.first:
			n.confirmed++
		case op.Outcome == history.OK && keyOf(u.first.Value) != keyOf(op.Value):
			n.twoOwners.add(atOps(u.first, op), "%s was confirmed for two keys", op.Key)
		case op.Outcome == history.OK:
			n.again++
			if op.Seq != u.first.Seq {
				n.changed.add(atOps(u.first, op), "adding %s again answered revision %d instead of %d", op.Key, op.Seq,
					u.first.Seq)
			}
		}
	}
}

// judgeStored judges the final record.
func (n *usersResult) judgeStored(u *userCase) {
	if u.stored == nil {
		if u.first != nil {
			n.missing.add(atOps(u.first), "%s was confirmed at revision %d and does not exist", u.name, u.first.Seq)
		}
		return
	}
	value := u.stored.Value
	user := decodeUser(value)
	sent := func(fits func(op *history.Op) bool) bool { return slices.ContainsFunc(u.adds, fits) }
	switch {
	case user.Key == "" || user.Role == "":
		n.incomplete.add(moment{}, "%s is stored as %q, which is incomplete", u.name, value)
	case u.first != nil && keyOf(u.first.Value) != user.Key:
		n.wrongKey.add(atOps(u.first), "%s was confirmed for one key and is stored with another", u.name)
	case !sent(func(op *history.Op) bool { return keyOf(op.Value) == user.Key }):
		n.never.add(moment{}, "%s is stored with a key that no client sent", u.name)
	case !sent(func(op *history.Op) bool { return op.Value == value }):
		n.incomplete.add(moment{}, "%s is stored with the key of one request and the role of another: %s", u.name, value)
	case !sent(func(op *history.Op) bool { return op.Value == value && op.Outcome != history.Failed }):
		n.failed.add(moment{}, "every add of what is stored as %s was refused", u.name)
	}
}

// decodeUser returns an empty record for a value that is none.
func decodeUser(value string) UserRecord {
	var u UserRecord
	if history.DecodeJSON([]byte(value), &u) != nil {
		return UserRecord{}
	}
	return u
}

func keyOf(value string) string { return decodeUser(value).Key }

// judgeLogins judges the logins after the list was read, and counts those of confirmed users that
// are missing or had no answer.
func (c Users) judgeLogins(h *history.History, w Span, cases map[string]*userCase, n *usersResult) (untried int) {
	tried := map[[2]string]bool{} // user and node
	for op := range operations(h, "", history.Access) {
		if !c.isLogin(op, w) || op.Outcome == history.Unknown {
			continue
		}
		u := cases[op.Target] // nil for one that was never added
		owner := u != nil && u.stored != nil && keyOf(u.stored.Value) == op.Value
		if owner {
			tried[[2]string{op.Target, op.Node}] = true
		}
		switch {
		case op.Outcome == history.OK && !owner:
			n.leaked.add(atOps(op), "a login at %s as %s succeeded with another key", op.Node, op.Target)
		case op.Outcome == history.OK:
			n.logins++
		case owner:
			n.blocked.add(atOps(op), "%s could not log in at %s (%s)", op.Target, op.Node, orDash(op.Err))
		default:
			n.refusedLogins++
		}
	}
	for name, u := range cases {
		for _, node := range c.Nodes {
			if u.first != nil && u.stored != nil && !tried[[2]string{name, node}] {
				untried++
			}
		}
	}
	return untried
}

func (c Users) isLogin(op *history.Op, w Span) bool {
	return op.Kind == history.Access && op.Key == ActLogin && hasPrefix(op.Target, []string{c.Prefix}) && w.Has(op.Invoke)
}

func (c Users) corruptions() []Corruption {
	const needs = "a confirmed user in the list"
	return []Corruption{
		{"drop-user", Fail, CodeAckedMissing, needs, c.dropUser},
		{"change-key", Fail, CodeWrongValue, needs, c.changeStored(func(u *UserRecord) { u.Key = neverSent })},
		{"mix-role", Fail, CodeHalfWritten, needs, c.changeStored(func(u *UserRecord) { u.Role = neverSent })},
		{"lose-role", Fail, CodeHalfWritten, needs, c.changeStored(func(u *UserRecord) { u.Role = "" })},
		{"insert-never-sent", Fail, CodeNeverSent, "", c.insertUser},
		{"second-owner", Fail, CodeTwoOwners, "an add that was refused because of another key", c.secondOwner},
		{"again-changes", Fail, CodeNotIdempotent, "a user that was added twice", c.againChanges},
		{"refuse-adds", Fail, CodeFailedPresent, "a user in the list", c.refuseAdds},
		{"refuse-login", Fail, CodeWronglyRefused, "a successful login", c.invertLogin(history.OK)},
		{"allow-login", Fail, CodeForbidden, "a refused login", c.invertLogin(history.Failed)},
	}
}

func (c Users) isAdd(op *history.Op) bool {
	return about(op, TargetUsers, history.Create) && hasPrefix(op.Key, []string{c.Prefix})
}

func (c Users) isItem(it *history.Item) bool {
	return it.Target == TargetUsers && hasPrefix(it.Key, []string{c.Prefix})
}

// confirmed returns the confirmed adds, by name.
func (c Users) confirmed(h *history.History) map[string][]*history.Op {
	adds := map[string][]*history.Op{}
	for op := range operations(h, "") {
		if c.isAdd(op) && op.Outcome == history.OK {
			adds[op.Key] = append(adds[op.Key], op)
		}
	}
	return adds
}

func (c Users) dropUser(h *history.History, rng *rand.Rand) string {
	confirmed := c.confirmed(h)
	it, ok := removeItem(h, rng, func(it *history.Item) bool { return c.isItem(it) && confirmed[it.Key] != nil })
	if !ok {
		return ""
	}
	return "removed the confirmed user " + it.Key
}

// changeStored changes the stored record of a confirmed user.
func (c Users) changeStored(f func(u *UserRecord)) corruptFunc {
	return func(h *history.History, rng *rand.Rand) string {
		confirmed := c.confirmed(h)
		return change(rng, &h.Items, func(it *history.Item) bool { return c.isItem(it) && confirmed[it.Key] != nil },
			func(it *history.Item) string {
				u := decodeUser(it.Value)
				f(&u)
				it.Value = Encode(u)
				return fmt.Sprintf("changed the stored record of %s to %s", it.Key, it.Value)
			})
	}
}

func (c Users) insertUser(h *history.History, _ *rand.Rand) string {
	appendItem(h, TargetUsers, history.Item{Key: c.Prefix + "never-added",
		Value: Encode(UserRecord{Key: neverSent, Role: neverSent})})
	return "added a user to the list"
}

// secondOwner confirms an add that was refused because the name had another key.
func (c Users) secondOwner(h *history.History, rng *rand.Rand) string {
	confirmed := c.confirmed(h)
	return change(rng, &h.Ops, func(op *history.Op) bool {
		return c.isAdd(op) && op.Outcome == history.Failed && op.Err == errConflict && confirmed[op.Key] != nil &&
			keyOf(confirmed[op.Key][0].Value) != keyOf(op.Value)
	}, func(op *history.Op) string {
		op.Outcome, op.Err, op.Seq = history.OK, "", 1
		return fmt.Sprintf("confirmed add %d of %s, which has another key", op.ID, op.Key)
	})
}

// againChanges makes a repeated add write something.
func (c Users) againChanges(h *history.History, rng *rand.Rand) string {
	confirmed := c.confirmed(h)
	return change(rng, &h.Ops, func(op *history.Op) bool {
		return c.isAdd(op) && op.Outcome == history.OK && len(confirmed[op.Key]) > 1
	}, func(op *history.Op) string {
		op.Seq++
		return fmt.Sprintf("gave add %d of %s another revision", op.ID, op.Key)
	})
}

// refuseAdds makes every add of a stored user fail.
func (c Users) refuseAdds(h *history.History, rng *rand.Rand) string {
	i := pick(rng, h.Items, c.isItem)
	if i < 0 {
		return ""
	}
	name := h.Items[i].Key
	changeAll(&h.Ops, func(op *history.Op) bool { return c.isAdd(op) && op.Key == name }, failCertainly)
	return "made every add of " + name + " fail, which is stored"
}

// invertLogin inverts the answer to a login.
func (c Users) invertLogin(was history.Outcome) corruptFunc {
	return func(h *history.History, rng *rand.Rand) string {
		w, _ := c.Logins.Span(h)
		return change(rng, &h.Ops, func(op *history.Op) bool { return c.isLogin(op, w) && op.Outcome == was }, invertAnswer)
	}
}

// invertAnswer turns an allowed attempt into a refused one, or the other way.
func invertAnswer(op *history.Op) string {
	if op.Outcome == history.OK {
		op.Outcome, op.Err = history.Failed, "denied"
	} else {
		op.Outcome, op.Err = history.OK, ""
	}
	return fmt.Sprintf("inverted the answer to %q of %s at %s", op.Key, op.Target, op.Node)
}
