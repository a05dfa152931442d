package load

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/workload"
)

// This file defines the workload that removes keys from a bucket, with the claim that they stay removed. A claim is a
// statement that a checker decides from the run's history.
//
// The workload normally creates its bucket. If the user declared the bucket instead, its settings may rule out some
// operations. The clients then skip those, and the report lists them.

// KeyRemoval is the name of the workload that deletes keys, purges them and lets them expire.
const KeyRemoval = "key-removal"

// RemovalOptions configures the [KeyRemoval] workload.
type RemovalOptions struct {
	Clients int             `json:"clients,omitempty" max:"200" doc:"the number of clients"`
	Rate    float64         `json:"rate,omitempty" max:"10000" doc:"operations per second for each client"`
	TTL     faults.Duration `json:"ttl,omitempty" max:"1m" doc:"the TTL of the keys that expire, in whole seconds"`
}

// expiryGraceSeconds is how late a key may expire. Only the stream leader removes an expired key,
// and two leaders may fail in a row.
const expiryGraceSeconds = 25

const (
	longestKeyTTL = time.Minute // the longest TTL that a run waits for
	keyBytes      = 128         // the maximum size of a test value, including headers
	lastingKeys   = 3           // keys that each client keeps in a user's bucket, so that a loss shows at the end
)

func keyRemoval() Definition {
	return define(Definition{
		Name: KeyRemoval, To: ToBucket, Default: "sessions", Traits: Optional, acceptsUserStream: true,
		Doc: "creates keys, deletes or purges some, and lets others expire; no key reappears or disappears early",
		Features: []Feature{feature("KV delete, purge and TTL", func(w *workload.Sessions) string { return w.Target },
			check.KeyRemoval{})},
		explorationSpecs: []Spec{NewSpec(KeyRemoval, "",
			RemovalOptions{Clients: 2, Rate: 60, TTL: faults.Duration(2 * time.Second)})},
	}, RemovalOptions{Clients: 3, Rate: 15, TTL: faults.Duration(6 * time.Second)}, buildKeyRemoval)
}

func buildKeyRemoval(o RemovalOptions, b *specBuilder) (Load, error) {
	ttl := time.Duration(o.TTL)
	if ttl%time.Second != 0 {
		return Load{}, fmt.Errorf("ttl is %v, but nats-server supports only whole seconds", ttl)
	}
	bucket := b.To
	w := &workload.Sessions{Target: bucket, Clients: o.Clients, Rate: o.Rate, TTL: ttl}
	var leftOut []string
	if declared := b.userStream(b.Stream()); declared != nil {
		if err := b.checkRemovable(*declared); err != nil {
			return Load{}, err
		}
		leftOut = adaptToBucket(w, *declared)
		w.Keeps = lastingKeys
	}
	return Load{Clients: clients(w), WriteTarget: bucket, LeftOut: leftOut, whyRemoves: b.whyKeysRemoved(),
		AfterFaults: b.awaitConfirmed(history.Delete), // without a delete, the claim would be inconclusive
		claims:      b.removalClaims(w.TTL)}, nil
}

// checkRemovable returns an error if the clients could not create and delete keys in the user's
// bucket.
func (b *specBuilder) checkRemovable(bucket workload.Object) error {
	switch config := bucket.StreamConfig; {
	case config.Sealed:
		return errors.New("the bucket is sealed and rejects writes: choose another bucket")
	case config.DiscardNewPerSubject && config.MaxMsgsPerSubject == 1:
		return errors.New("with discard_new_per_subject and a history of 1, the bucket refuses every delete: choose " +
			"another one")
	case config.MaxMsgSize > 0 && config.MaxMsgSize < keyBytes:
		return fmt.Errorf("a test value needs up to %d bytes with its headers, but max_value_size is %d: choose "+
			"another bucket", keyBytes, config.MaxMsgSize)
	}
	const size, withTTL = 0, false // the size was checked above, and adaptToBucket deals with TTLs
	return bucket.Refuses([]string{"$KV." + b.To + ".>"}, size, withTTL)
}

// adaptToBucket restricts w to the operations that the user's bucket supports, and returns a
// sentence for each operation that is skipped or altered.
func adaptToBucket(w *workload.Sessions, bucket workload.Object) (leftOut []string) {
	leave := func(what, why string) { leftOut = append(leftOut, leftOutOf(w.Target, what, why)) }
	config := bucket.StreamConfig
	asked := w.TTL
	// A marker is the message that the server leaves when a key expires. Unless the bucket keeps only one revision per
	// key, the server raises a shorter TTL to the markers' TTL.
	if config.MaxMsgsPerSubject != 1 {
		w.TTL = max(w.TTL, config.SubjectDeleteMarkerTTL.Truncate(time.Second))
	}
	raised := fmt.Sprintf("with a history, the server raises each TTL to the %v of the bucket's markers", w.TTL)
	switch {
	case !config.AllowMsgTTL:
		leave(keyTTLs, "the bucket does not allow them")
		w.TTL = 0
	case config.MaxAge > 0 && config.MaxAge <= w.TTL:
		leave(keyTTLs, fmt.Sprintf("the bucket's own ttl of %v comes first", config.MaxAge))
		w.TTL = 0
	case w.TTL > longestKeyTTL:
		leave(keyTTLs, raised)
		w.TTL = 0
	case w.TTL > asked:
		leave(fmt.Sprintf("TTLs of %v", asked), raised)
	}
	if !config.AllowRollup {
		leave("purges", "the bucket allows no roll-ups")
		w.NoPurge = true
	}
	if config.AllowDirect {
		leave("direct gets", "they may be stale, so the clients ask the leader")
	}
	return leftOut
}

const keyTTLs = "per-key TTLs"

// leftOutOf formats a sentence for Load.LeftOut.
func leftOutOf(bucket, what, why string) string {
	return fmt.Sprintf("%s leaves out %s in %s: %s", KeyRemoval, what, bucket, why)
}

// removalClaims returns the claim that removed keys stay removed. ttl is 0 if no key gets a TTL.
func (b *specBuilder) removalClaims(ttl time.Duration) func(*engine.Run) []reports.Claim {
	return func(r *engine.Run) []reports.Claim {
		checker := check.KeyRemoval{Target: b.To, GraceSeconds: expiryGraceSeconds, MinEach: b.minOps(10)}
		switch {
		case ttl == 0: // no key expires
		case b.serverLackedTTLs(r):
			r.NotExamined("The workload " + leftOutOf(b.To, keyTTLs, "they need nats-server 2.11") + ".")
		default:
			checker.Expiring = workload.ExpiringSession // the prefix of the keys that have a TTL
			checker.TTLSeconds = ttl.Seconds()
		}
		return []reports.Claim{engine.Claim("keys-stay-removed", "A deleted, purged or expired key never reappears, and no "+
			"key disappears early.", checker)}
	}
}

// serverLackedTTLs reports whether the clients found their server too old for TTLs.
func (b *specBuilder) serverLackedTTLs(r *engine.Run) (found bool) {
	r.Rec.Last(func(h *history.History) {
		found = slices.ContainsFunc(h.Events, func(e history.Event) bool { return e.Data[workload.NoKeyTTLs] == b.To })
	})
	return found
}
