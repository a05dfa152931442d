package advice

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/ledger"
)

// This file ties a loss to faults: by their time, their nodes, and what their probes measured there.

// Suspects names the faults that destroyed data of the claim's streams while the loss happened.
func (f Failure) Suspects() (names []string) {
	if !f.Loss && f.Result.Code != check.CodeReplicaDamaged && f.Result.Code != check.CodeReplicasDiffer {
		return nil
	}
	for _, s := range f.streams() {
		for _, x := range s.faults {
			onReplica := slices.ContainsFunc(x.Nodes, func(n string) bool { return slices.Contains(s.nodes, n) })
			if onReplica && x.Traits.Has(s.destroyedBy()) && f.during(span{x.Decided, endOf(x)}) {
				names = append(names, x.Name)
			}
		}
	}
	return once(names)
}

// destroyedBy is the faults that can take messages from a replica.
func (s *stream) destroyedBy() history.FaultTraits {
	const onDisk = history.FaultLosesData | history.FaultLosesUnsynced
	switch {
	case s.Storage == "memory":
		return history.FaultEndsProcess
	case s.PersistMode == "async":
		return onDisk | history.FaultKills
	}
	return onDisk
}

// during reports whether the loss may have happened within a span: after the write, and before a client missed it.
func (f Failure) during(x span) bool {
	if there, ok := f.lastThere(); ok {
		return x.to >= there && x.from <= f.At
	}
	switch f.Result.Code {
	case check.CodeAckedMissing, check.CodeUnackedMissing, check.CodeHistoryLost, check.CodeSkipped,
		check.CodeNotDelivered: // their evidence has the time of the write
		missed, known := f.Result.Figure(ledger.FirstMissed)
		return x.to >= f.At && (!known || x.from <= int64(missed*1e9))
	}
	return x.from <= cmp.Or(f.At, never)
}

// lastThere is for evidence that has the time at which a read missed a key or an object. It returns when a client
// had last written or found that.
func (f Failure) lastThere() (at int64, ok bool) {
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

// causes has the advice for each thing that happened during a loss, and that the stream cannot survive.
func (f Failure) causes(s *stream) (all []string) {
	add := func(applies bool, trait history.FaultTraits, advice string) {
		if f.Loss && applies && slices.ContainsFunc(s.spans(with(trait), s.majority()), f.during) {
			all = append(all, advice)
		}
	}
	inFiles := s.Storage != "memory"
	add(!inFiles, history.FaultEndsProcess,
		fmt.Sprintf("%s is in memory, so it cannot survive a stop of %s. Give it file storage.", s.name, s.quorum()))
	add(inFiles && s.Replicas == 1, history.FaultLosesData,
		fmt.Sprintf("A step damaged the only copy of %s. Give it three replicas.", s.name))
	add(inFiles && s.Replicas > 1, history.FaultLosesData,
		fmt.Sprintf("%s cannot survive damage to %s. Keep a backup or a mirror.", s.name, s.quorum()))
	add(s.PersistMode == "async", history.FaultKills,
		fmt.Sprintf("%s has 'persist_mode: async', and its server was killed. Create it without that.", s.name))
	add(inFiles && f.Sync != "" && f.Sync != "always", history.FaultLosesUnsynced,
		"The power failed, and the servers acknowledge writes before they sync them. Set 'sync_interval: always'.")
	return all
}

// narrow takes from each fault the losses that its probes have ruled out for the stream: damage that hit other
// files, and a power failure that dropped nothing.
func (s *stream) narrow(h *history.History) {
	for _, e := range h.Events {
		if e.Stage != history.StageInForce {
			continue
		}
		i := slices.IndexFunc(s.faults, func(x history.FaultRun) bool { return x.Name == e.Name })
		if i < 0 {
			continue
		}
		own, _ := measured(e, filesOf+s.name, filesOf+"KV_"+s.name, filesOf+"OBJ_"+s.name)
		if own == 0 && countsFiles(e) {
			s.faults[i].Traits &^= history.FaultLosesData
		}
		if dropped, known := measured(e, "dropped_pages", "dropped_entries"); known && dropped == 0 {
			s.faults[i].Traits &^= history.FaultLosesUnsynced
		}
	}
}

// The figures in which a probe counts damaged files: those of each stream, and the others.
const (
	filesOf     = "files_of."
	sharedFiles = "shared_files"
)

// countsFiles reports whether a probe says whose files were damaged. Records up to 0.4.0 do not.
func countsFiles(e history.Event) bool {
	for _, node := range e.Nodes {
		for figure := range e.Data {
			if figure == node+"."+sharedFiles || strings.HasPrefix(figure, node+"."+filesOf) {
				return true
			}
		}
	}
	return false
}

// measured sums up figures of a probe over the fault's nodes.
func measured(e history.Event, figures ...string) (sum float64, known bool) {
	for _, node := range e.Nodes {
		for _, name := range figures {
			value, ok := e.Data[node+"."+name].(float64)
			sum, known = sum+value, known || ok
		}
	}
	return sum, known
}
