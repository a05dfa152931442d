package advice

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/ledger"
)

// This file attributes a data loss to faults. A fault is a possible cause if it can destroy the stream's kind of
// storage, hit a node with a replica, and was active between the write and the moment at which the data was found
// missing. The fault's probe, which measures its actual effect, can rule it out.
//
// A [Failure] is a failed claim together with the history of its run. The functions here only produce advice for the
// report, and do not affect the verdict.

// Suspects returns the names of the faults that may have destroyed data in the claim's streams at the time of the
// loss. It returns nil unless the failure is a loss, or a damaged or diverged replica.
func (f Failure) Suspects() (names []string) {
	if !f.Loss && f.Result.Code != check.CodeReplicaDamaged && f.Result.Code != check.CodeReplicasDiffer {
		return nil
	}
	for _, s := range f.streams() {
		for _, fault := range s.faults {
			active := span{fault.Decided, faultEnd(fault)} // Decided is when the injection began
			onReplica := slices.ContainsFunc(fault.Nodes, func(n string) bool { return slices.Contains(s.nodes, n) })
			if onReplica && fault.Traits.Has(s.destructiveTraits()) && f.lossOverlaps(active) {
				names = append(names, fault.Name)
			}
		}
	}
	return sortedUnique(names)
}

// Unavoidable reports whether the failure is a loss that the stream's configuration cannot survive on any server, such
// as that of a memory stream whose nodes were all killed.
func (f Failure) Unavoidable() bool {
	if !f.Loss {
		return false
	}
	var model check.JetStream
	if f.Spec.Checker != model.Name() {
		return !slices.ContainsFunc(f.Result.OtherCodes, isIndependentOfLoss) && f.hasLossCause() &&
			f.atLastWitness().hasLossCause()
	}
	_ = json.Unmarshal(f.Spec.Params, &model) // the checker has already validated them
	if !model.NoLoss {                        // the model has allowed the unavoidable losses already
		return false
	}
	model.NoLoss = false
	return check.Judge(model, f.History).Verdict != check.Fail
}

func (f Failure) hasLossCause() bool {
	return slices.ContainsFunc(f.streams(), func(s *stream) bool { return len(f.lossCauses(s)) > 0 })
}

// atLastWitness returns the failure with only its latest evidence. A fault does not explain a message that was written
// and lost after that fault.
func (f Failure) atLastWitness() Failure {
	for _, w := range slices.Concat(f.Result.Witnesses, f.Result.Further) {
		if w.At > f.At {
			f.At, f.Result.Witnesses = w.At, []check.Witness{w}
		}
	}
	return f
}

// isIndependentOfLoss reports whether a failure code needs another cause than a loss. A stream that has lost its
// messages also uses their sequences again.
func isIndependentOfLoss(code string) bool {
	reusesSequences := []string{check.CodeWrongSequence, check.CodeReordered, check.CodeRevReused, check.CodeRevOrder}
	return check.Spec{}.Harm(check.Result{Code: code}) != check.HarmLost && !slices.Contains(reusesSequences, code)
}

// destructiveTraits returns the fault traits that can make a replica of the stream lose messages.
func (s *stream) destructiveTraits() history.FaultTraits {
	const onDisk = history.FaultLosesData | history.FaultLosesUnsynced
	switch {
	case s.Storage == "memory":
		return history.FaultEndsProcess
	case s.PersistMode == "async":
		return onDisk | history.FaultKills
	}
	return onDisk
}

// lossOverlaps reports whether the loss may have happened within period. The loss happened after the write, and before
// a client found the data missing.
//
// f.At is the time of the failure's first evidence, or 0 if that is unknown. The bounds depend on that evidence:
//
//	evidence                    the loss is after            and before
//	a read that missed a key    the key's last sighting      f.At
//	the lost message's write    f.At                         the first miss, if the result has that figure
//	anything else               -                            f.At, if it is known
func (f Failure) lossOverlaps(period span) bool {
	if seenAt, ok := f.lastSeenAt(); ok {
		return period.to >= seenAt && period.from <= f.At
	}
	switch f.Result.Code {
	case check.CodeAckedMissing, check.CodeUnackedMissing, check.CodeHistoryLost, check.CodeSkipped,
		check.CodeNotDelivered: // for these codes, f.At is the time of the write
		firstMissSeconds, known := f.Result.Figure(ledger.FirstMissedKey)
		return period.to >= f.At && (!known || period.from <= int64(firstMissSeconds*1e9))
	}
	return period.from <= cmp.Or(f.At, forever)
}

// lastSeenAt returns when a client last wrote or read the key or object that went missing. ok is false unless f.At
// is the time of the read that missed it, rather than the time of the write.
//
// It looks for the create operation that the first witness (the first piece of evidence) refers to. If that had
// completed before f.At, then f.At belongs to a later read.
func (f Failure) lastSeenAt() (at int64, ok bool) {
	evidence, ops := f.Result.Witnesses, f.History.Ops
	if f.Result.Code != check.CodeAckedMissing || len(evidence) == 0 {
		return 0, false
	}
	i := slices.IndexFunc(ops, func(op history.Op) bool {
		return op.Kind == history.Create && slices.Contains(evidence[0].Ops, op.ID)
	})
	if i < 0 || ops[i].Complete >= f.At {
		return 0, false
	}
	for _, op := range ops[i:] {
		same := op.Target == ops[i].Target && op.Key == ops[i].Key && op.Value == ops[i].Value
		if same && op.Outcome == history.OK && op.Complete < f.At {
			at = max(at, op.Invoke)
		}
	}
	return at, true
}

// lossCauses returns one piece of advice for each kind of fault that the stream's configuration cannot survive and
// that affected a majority of its replicas at the time of the loss.
func (f Failure) lossCauses(s *stream) (causes []string) {
	add := func(applies bool, trait history.FaultTraits, advice string) {
		if f.Loss && applies && slices.ContainsFunc(s.affectedIntervals(hasTrait(trait), s.majority()), f.lossOverlaps) {
			causes = append(causes, advice)
		}
	}
	fileStorage := s.Storage != "memory"
	add(!fileStorage, history.FaultEndsProcess,
		fmt.Sprintf("%s is in memory, so it cannot survive a stop of %s. Give it file storage.", s.name, s.describeQuorum()))
	add(fileStorage && s.Replicas == 1, history.FaultLosesData,
		fmt.Sprintf("A step damaged the only replica of %s. Give it three replicas.", s.name))
	add(fileStorage && s.Replicas > 1, history.FaultLosesData,
		fmt.Sprintf("%s cannot survive damage to %s. Keep a backup or a mirror.", s.name, s.describeQuorum()))
	add(s.PersistMode == "async", history.FaultKills,
		fmt.Sprintf("%s has 'persist_mode: async', and its server was killed. Create it without that setting.", s.name))
	add(fileStorage && f.Sync != "" && f.Sync != "always", history.FaultLosesUnsynced,
		"The power failed, and the servers acknowledge writes before they sync them. Set 'sync_interval: always'.")
	return causes
}

// ruleOutHarmlessFaults clears the data-loss traits of faults whose probes show that the stream lost nothing:
// damage that hit only other files, and a power failure that dropped no unsynced data.
func (s *stream) ruleOutHarmlessFaults(h *history.History) {
	for _, e := range h.Events {
		if e.Stage != history.StageInForce { // only this stage has the probe's figures
			continue
		}
		i := slices.IndexFunc(s.faults, func(x history.FaultRun) bool { return x.Name == e.Name })
		if i < 0 {
			continue
		}
		streamFiles, _ := sumProbeFigures(e, filesOfPrefix+s.name, filesOfPrefix+"KV_"+s.name, filesOfPrefix+"OBJ_"+s.name)
		if streamFiles == 0 && attributesDamage(e) {
			s.faults[i].Traits &^= history.FaultLosesData
		}
		if dropped, known := sumProbeFigures(e, "dropped_pages", "dropped_entries"); known && dropped == 0 {
			s.faults[i].Traits &^= history.FaultLosesUnsynced
		}
	}
}

// Names of the probe figures that count damaged files. filesOfPrefix is followed by a stream name, and sharedFiles
// counts the files that belong to no stream.
const (
	filesOfPrefix = "files_of."
	sharedFiles   = "shared_files"
)

// attributesDamage reports whether the probe in e says which stream the damaged files belong to. Histories from
// releases up to 0.4.0 lack that information.
func attributesDamage(e history.Event) bool {
	for _, node := range e.Nodes {
		for figure := range e.Data {
			if figure == node+"."+sharedFiles || strings.HasPrefix(figure, node+"."+filesOfPrefix) {
				return true
			}
		}
	}
	return false
}

// sumProbeFigures adds up the named probe figures over the fault's nodes. They are in e.Data, under keys such as
// "n1.dropped_pages". known is false if e has none of them.
func sumProbeFigures(e history.Event, figures ...string) (sum float64, known bool) {
	for _, node := range e.Nodes {
		for _, name := range figures {
			value, ok := e.Data[node+"."+name].(float64)
			sum += value
			known = known || ok
		}
	}
	return sum, known
}
