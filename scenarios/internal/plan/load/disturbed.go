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

// This file adapts a workload's claims to removals that its clients did not cause. A claim is a statement that a
// checker decides from the run's history, and a [Load] is a workload that has been built for one run.
//
// Most checkers assume that only the workload's clients change the stream. If a step purges it, or
// a user's stream has max_msgs, acknowledged messages disappear legitimately, and the checker would
// report data loss. Such a claim is wrapped in [check.Trimmed], which treats the writes that may
// have been removed as having an unknown outcome. If that is not possible, the claim is withdrawn
// and reported as not checked.

// harmlessSettings are the stream and consumer settings that no checker depends on.
var harmlessSettings = []string{"description", "metadata", "num_replicas", "placement", "compression", "allow_direct",
	"republish", "consumer_limits", "subjects", "max_ack_pending", "max_waiting", "sample_freq"}

// trackedSettings lists, by checker, further consumer settings whose updates that checker handles
// itself.
var trackedSettings = map[string][]string{check.WorkQueue{}.Name(): {"ack_wait", "backoff", "pause_until"}}

// everyClaim is the Load.needsNoAdapting function of workloads whose claims all allow for removals
// and operator actions.
func everyClaim(reports.Claim) bool { return true }

// Claims returns the workload's claims for a finished run. Each claim is treated in one of three ways:
//
//   - It stays as it is if nothing else can have removed messages, or if it allows for that itself.
//   - It is wrapped in [check.Trimmed] if messages may have been removed only from the workload's own stream, and
//     Trimmed can allow for those removals. A KV durability claim may be wrapped for another reason too; see
//     whyLossHidden.
//   - Otherwise it is withdrawn, and reported to r as not checked.
func (l Load) Claims(r *engine.Run) (claims []reports.Claim) {
	if l.claims == nil {
		return nil
	}
	stream := l.Stream()
	// The workload's consumers, and any further streams.
	otherObjects := slices.DeleteFunc(slices.Clone(l.Creates), func(name string) bool { return name == stream })
	streamChange := findOperatorChange(r, l.isInScope, []string{stream})
	for _, claim := range l.claims(r) {
		otherChange := findOperatorChange(r, l.isInScope, otherObjects, trackedSettings[claim.Spec.Checker]...)
		// Each of these strings is a reason for the report, or "" if it does not apply. l.whyRemoves names a way in which
		// the stream itself removes messages, and l.whyUncheckable rules out all of the workload's claims.
		whyWithdraw := cmp.Or(l.whyUncheckable, otherChange.description)
		reason := cmp.Or(whyWithdraw, streamChange.description, l.whyRemoves, l.whyLossHidden(r, claim))
		if reason == "" || l.needsNoAdapting != nil && l.needsNoAdapting(claim) {
			claims = append(claims, claim)
			continue
		}
		// If a step replaced the stream, Trimmed is used only for the KV durability checker.
		mayWrap := whyWithdraw == "" && (!streamChange.replacedStream || isKVDurable(claim))
		trimmed := check.Trimmed{Stream: stream, Check: claim.Spec}
		if !mayWrap || !allowsForRemovals(r, trimmed) {
			r.NotExamined(fmt.Sprintf("The claim %s about %s: %s.", claim.ID, l.To, reason))
			continue
		}
		claim.Spec = check.Of(trimmed)
		claims = append(claims, claim)
	}
	return claims
}

func isKVDurable(claim reports.Claim) bool { return claim.Spec.Checker == check.KVDurable{}.Name() }

// allowsForRemovals runs the wrapped checker on r's history, and reports whether it can cope with the removals there.
func allowsForRemovals(r *engine.Run, trimmed check.Trimmed) (ok bool) {
	r.Rec.Last(func(h *history.History) { ok = check.Judge(trimmed, h).Code != check.CodeNotPromised })
	return ok
}

// whyLossHidden returns a reason to adapt a KV durability claim, or "". A bucket's final state does
// not show every loss, because a later revision can replace a lost one. The inventories (listings
// of the stream) taken during the run do show it, so the claim is adapted if the history has any.
func (l Load) whyLossHidden(r *engine.Run, claim reports.Claim) (why string) {
	r.Rec.Last(func(h *history.History) {
		if isKVDurable(claim) && inventory.IsRecorded(h, l.Stream()) {
			why = "new revisions replace old ones"
		}
	})
	return why
}

// isInScope reports whether a change was made in the workload's account and JetStream domain. A stream
// of the same name elsewhere is a different stream, and its changes must not relax the workload's
// claims.
func (b *specBuilder) isInScope(change history.Change) bool {
	if b.accountName(change.Account) != b.account() {
		return false
	}
	inChangedDomain := func(site cluster.Site) bool {
		return observe.Domain(b.topology(), site.Nodes[0].ID) == change.Domain
	}
	if inChangedDomain(b.homeCluster()) {
		return true
	}
	// A step need not name its stream's domain. A different domain therefore rules the change out only if the plan
	// declares another stream of that name there.
	return !slices.ContainsFunc(b.userStreamsNamed(change.Stream), func(stream workload.Object) bool {
		return inChangedDomain(HomeCluster(b.topology(), b.placeOf(stream)))
	})
}

// An operatorChange is an operator action that may have removed or redirected messages. The zero value means that
// there was no such action.
type operatorChange struct {
	description    string // such as "a step purged ORDERS"
	replacedStream bool   // the stream was deleted, created or restored, so its sequences restarted or went back
}

// findOperatorChange searches r's history for operator actions on the named streams or consumers (STREAM/consumer). It
// returns the first action that replaced a stream, or else the last action. Updates to harmlessSettings and
// ignoredSettings do not count, and neither do the changes that isInScope rejects.
func findOperatorChange(r *engine.Run, isInScope func(history.Change) bool, names []string,
	ignoredSettings ...string) (found operatorChange) {
	var changes []history.Change
	r.Rec.Last(func(h *history.History) { changes = history.Changes(h) })
	for _, change := range changes {
		// Moving replicas removes no message.
		if !isInScope(change) || !affectsAny(change, names) || change.Kind == history.ChangeMoved {
			continue
		}
		name := changedObject(change)
		if change.Kind == history.ChangeEdited {
			if keys := changedSettings(change, slices.Concat(harmlessSettings, ignoredSettings)); len(keys) > 0 {
				found.description = fmt.Sprintf("a step changed %s of %s", strings.Join(keys, " and "), name)
			}
			continue
		}
		found.description = fmt.Sprintf("a step %s %s", change.Kind, name)
		if change.Consumer == "" && change.Kind != history.ChangePurged {
			found.replacedStream = true
			return found
		}
	}
	return found
}

// changedObject returns the name of the stream or consumer (STREAM/consumer) that was changed.
func changedObject(change history.Change) string {
	return strings.TrimSuffix(change.Stream+"/"+change.Consumer, "/")
}

// affectsAny reports whether a change affects one of the named streams or consumers. A new consumer affects the other
// consumers of its stream, because messages now wait for one more ack.
func affectsAny(change history.Change, names []string) bool {
	isOnSameStream := func(name string) bool { return strings.HasPrefix(name, change.Stream+"/") }
	return slices.Contains(names, changedObject(change)) ||
		change.Kind == history.ChangeCreated && slices.ContainsFunc(names, isOnSameStream)
}

// changedSettings returns the sorted keys of the settings that an update changed, except the ignored keys.
func changedSettings(update history.Change, ignored []string) (keys []string) {
	before := decodeLeniently[map[string]any](json.RawMessage(update.Before))
	after := decodeLeniently[map[string]any](json.RawMessage(update.After))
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
