package load

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/inventory"
)

// harmless are the settings of streams and consumers that no checker depends on.
var harmless = []string{"description", "metadata", "num_replicas", "placement", "compression", "allow_direct",
	"republish", "consumer_limits", "subjects", "max_ack_pending", "max_waiting", "sample_freq"}

// followed are the further settings of consumers whose edits a checker takes into account.
var followed = map[string][]string{check.WorkQueue{}.Name(): {"ack_wait", "backoff", "pause_until"}}

// ownRules is for a workload whose claims know of removals and operator actions themselves.
func ownRules(reports.Claim) bool { return true }

// Claims returns the claims about the workload, after the run. Most checkers take it that only the
// clients change their stream. Where its limits or an operator action may have too, [check.Trimmed] tells
// them which messages. A claim that needs those is withdrawn, and the run names it as not examined.
func (l Load) Claims(r *engine.Run) (kept []reports.Claim) {
	if l.claims == nil {
		return nil
	}
	changed, replaced := disturbance(r, []string{l.Stream()})
	beside := slices.DeleteFunc(slices.Clone(l.Creates), func(s string) bool { return s == l.Stream() })
	for _, c := range l.claims(r) {
		others, _ := disturbance(r, beside, followed[c.Spec.Checker]...)
		why := cmp.Or(l.unjudged, others, changed, l.removes, l.replaces(r, c))
		if why == "" || l.survives != nil && l.survives(c) {
			kept = append(kept, c)
			continue
		}
		trimmed := check.Trimmed{Stream: l.Stream(), Check: c.Spec}
		applies := l.unjudged+others == "" && (!replaced || c.Spec.Checker == check.KVDurable{}.Name())
		r.Rec.Last(func(h *history.History) { applies = applies && check.Judge(trimmed, h).Code != check.CodeNotPromised })
		if applies {
			c.Spec = check.Of(trimmed)
			kept = append(kept, c)
		} else {
			r.NotExamined(fmt.Sprintf("The claim %s about %s: %s.", c.ID, l.To, why))
		}
	}
	return kept
}

// replaces returns why the end of a bucket does not show each loss, or "". The inventories of a user's bucket do.
func (l Load) replaces(r *engine.Run, c reports.Claim) (why string) {
	r.Rec.Last(func(h *history.History) {
		if c.Spec.Checker == (check.KVDurable{}).Name() && inventory.Taken(h, l.Stream()) {
			why = "new revisions replace old ones"
		}
	})
	return why
}

// disturbance describes an operator action that removed or redirected messages of these streams, or of
// these STREAM/consumer. replaced tells that a stream's sequences began again or went back. Edits of
// the ignored settings do not count.
func disturbance(r *engine.Run, names []string, ignored ...string) (what string, replaced bool) {
	var changes []history.Change
	r.Rec.Last(func(h *history.History) { changes = history.Changes(h) })
	for _, c := range changes {
		name := strings.TrimSuffix(c.Stream+"/"+c.Consumer, "/")
		added := c.Kind == history.ChangeCreated && slices.ContainsFunc(names, func(n string) bool {
			return strings.HasPrefix(n, c.Stream+"/") // messages now wait for one more consumer
		})
		switch keys := edits(c, slices.Concat(harmless, ignored)); {
		case !slices.Contains(names, name) && !added, c.Kind == history.ChangeMoved:
		case c.Kind == history.ChangeEdited && len(keys) == 0:
		case c.Kind == history.ChangeEdited:
			what = fmt.Sprintf("a step changed %s of %s", strings.Join(keys, " and "), name)
		case c.Kind == history.ChangePurged || c.Consumer != "":
			what = fmt.Sprintf("a step %s %s", c.Kind, name)
		default:
			return fmt.Sprintf("a step %s %s", c.Kind, name), true
		}
	}
	return what, false
}

// edits lists the settings that a change gave other values, but for the ignored ones.
func edits(c history.Change, ignored []string) (keys []string) {
	before, after := peek[map[string]any](json.RawMessage(c.Before)), peek[map[string]any](json.RawMessage(c.After))
	both := map[string]any{}
	maps.Copy(both, before)
	maps.Copy(both, after)
	for _, key := range slices.Sorted(maps.Keys(both)) {
		if !slices.Contains(ignored, key) && !reflect.DeepEqual(before[key], after[key]) {
			keys = append(keys, key)
		}
	}
	return keys
}
