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
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// This file adapts a workload's claims to removals that its clients did not cause.
//
// Most checkers assume that only the workload's clients change the stream. If a step purges it, or
// a user's stream has max_msgs, acknowledged messages disappear legitimately, and the checker would
// report data loss. Such a claim is wrapped in [check.Trimmed], which treats the writes that may
// have been removed as having an unknown outcome. If that is not possible, the claim is withdrawn
// and reported as not checked.
//
// A claim is a statement about a run, such as "no acknowledged write is lost", that a checker decides from the
// recorded history.

// harmlessSettings are the stream and consumer settings that no checker depends on.
var harmlessSettings = []string{"description", "metadata", "num_replicas", "placement", "compression", "allow_direct",
	"republish", "consumer_limits", "subjects", "max_ack_pending", "max_waiting", "sample_freq"}

// trackedSettings lists, by checker, further consumer settings whose updates that checker handles
// itself.
var trackedSettings = map[string][]string{check.WorkQueue{}.Name(): {"ack_wait", "backoff", "pause_until"}}

// alwaysValid is the Load.staysValid function for workloads whose claims already allow for removals
// and operator actions.
func alwaysValid(reports.Claim) bool { return true }

// Claims returns the workload's claims for a finished run. Where the stream's limits or an operator
// action may have removed messages, a claim is either adapted with [check.Trimmed] or reported to r
// as not checked.
func (l Load) Claims(r *engine.Run) (kept []reports.Claim) {
	if l.claims == nil {
		return nil
	}
	// Operator actions on the workload's own stream are treated separately from those on its consumers and other
	// streams.
	changed, replaced := operatorChange(r, l.inScope, []string{l.Stream()})
	otherObjects := slices.DeleteFunc(slices.Clone(l.Creates), func(s string) bool { return s == l.Stream() })
	for _, c := range l.claims(r) {
		otherChanged, _ := operatorChange(r, l.inScope, otherObjects, trackedSettings[c.Spec.Checker]...)
		// why is the first reason that the claim cannot stay as it is, or "".
		why := cmp.Or(l.whyUnchecked, otherChanged, changed, l.whyRemoves, l.whyLossHidden(r, c))
		if why == "" || l.staysValid != nil && l.staysValid(c) {
			kept = append(kept, c)
			continue
		}
		trimmed := check.Trimmed{Stream: l.Stream(), Check: c.Spec}
		// Trimmed covers only removals from the workload's own stream. If that stream was replaced, it
		// is used only for the KV durability checker.
		onlyOwnStream := l.whyUnchecked == "" && otherChanged == ""
		applies := onlyOwnStream && (!replaced || c.Spec.Checker == check.KVDurable{}.Name())
		// Try the wrapped checker on the history. It returns CodeNotPromised if it cannot allow for these removals.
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

// whyLossHidden returns a reason to adapt a KV durability claim, or "". A bucket's final state does
// not show every loss, because a later revision can replace a lost one. The inventories (listings
// of the stream) taken during the run do show it, so the claim is adapted if the history has any.
func (l Load) whyLossHidden(r *engine.Run, c reports.Claim) (why string) {
	r.Rec.Last(func(h *history.History) {
		if c.Spec.Checker == (check.KVDurable{}).Name() && inventory.IsRecorded(h, l.Stream()) {
			why = "new revisions replace old ones"
		}
	})
	return why
}

// inScope reports whether a change was made in the workload's account and JetStream domain. A stream
// of the same name elsewhere is a different stream, and its changes must not relax the workload's
// claims.
//
// A step need not name its stream's domain. The domain therefore rules a change out only if the plan declares another
// stream of that name there. c is the workload's entry in the plan, and a home is the cluster that stores a stream.
func (c *specBuilder) inScope(change history.Change) bool {
	inChangedDomain := func(home cluster.Site) bool {
		return observe.Domain(c.topology(), home.Nodes[0].ID) == change.Domain
	}
	if c.accountName(change.Account) != c.account() {
		return false
	}
	return inChangedDomain(c.homeCluster()) || !slices.ContainsFunc(c.userStreamsNamed(change.Stream),
		func(o workload.Object) bool { return inChangedDomain(HomeCluster(c.topology(), c.placeOf(o))) })
}

// operatorChange describes an operator action that may have removed or redirected messages of the
// named streams or consumers (STREAM/consumer). It returns "" if there was none. replaced reports
// that a stream's sequence numbers restarted or went back. Updates to harmless or ignored settings
// do not count, and neither do the changes that inScope rejects.
func operatorChange(r *engine.Run, inScope func(history.Change) bool, names []string,
	ignored ...string) (what string, replaced bool) {
	var changes []history.Change
	r.Rec.Last(func(h *history.History) { changes = history.Changes(h) })
	for _, c := range changes {
		name := strings.TrimSuffix(c.Stream+"/"+c.Consumer, "/")
		consumerAdded := c.Kind == history.ChangeCreated && slices.ContainsFunc(names, func(n string) bool {
			return strings.HasPrefix(n, c.Stream+"/") // messages now wait for one more consumer
		})
		switch keys := changedSettings(c, slices.Concat(harmlessSettings, ignored)); {
		case !inScope(c), !slices.Contains(names, name) && !consumerAdded, c.Kind == history.ChangeMoved:
			// The change concerns another object, or only moved replicas, which removes no message.
		case c.Kind == history.ChangeEdited && len(keys) == 0: // only harmless or ignored settings changed
		case c.Kind == history.ChangeEdited:
			what = fmt.Sprintf("a step changed %s of %s", strings.Join(keys, " and "), name)
		case c.Kind == history.ChangePurged || c.Consumer != "":
			what = fmt.Sprintf("a step %s %s", c.Kind, name)
		default: // the stream itself was deleted, created or restored
			return fmt.Sprintf("a step %s %s", c.Kind, name), true
		}
	}
	return what, false
}

// changedSettings returns the sorted keys of the settings that c changed, except the ignored keys.
func changedSettings(c history.Change, ignored []string) (keys []string) {
	before, after := decodeLeniently[map[string]any](json.RawMessage(c.Before)),
		decodeLeniently[map[string]any](json.RawMessage(c.After))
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
