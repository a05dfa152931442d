package experiment

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/unibus/unibus/scenarios/internal/base/subject"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	ownStream   = "CHAOS" // of a file without 'load'
	manyStreams = 10      // with more, each client makes one operation a second
	leastBytes  = 128     // of a test message that has only its id and its headers
)

// addDefaultLoad adds writers of each stream and bucket to those of ownStream, and names the others.
func (f *File) addDefaultLoad(*Problems) {
	if f.App != nil || len(f.Apps) > 0 || f.Compose != nil {
		if len(f.Objects) > 0 {
			f.remark("test clients write only to %s, because your application would get their messages; "+
				"'load' changes that", ownStream)
		}
		return
	}
	written := map[string]bool{}
	for i, o := range f.Objects {
		if o.StreamConfig == nil || o.Stream == ownStream || len(o.Origins()) > 0 && len(o.Subjects) == 0 {
			continue // a copy gets the messages of its origins
		}
		switch l, err := writersOf(o); {
		case err != nil:
			f.unwritten(o.Stream, err)
		case written[o.Stream]:
			f.unwritten("a second "+o.Stream, errors.New("the record could not tell them apart: rename one"))
		case len(f.Load) == plan.MaxWorkloads:
			f.unwritten(o.Stream, errors.New("the run has as many workloads as it can take"))
		default:
			l.Line, written[o.Stream] = f.lines[i], true
			f.Load = append(f.Load, l)
		}
	}
	for i := 1; i < len(f.Load) && len(written) > manyStreams; i++ {
		f.Load[i].Rate = 1
	}
	f.dropRefusedLoad()
	if len(f.Load) > 1 && slices.ContainsFunc(f.Objects, f.displacesOwnStream) {
		f.Load = f.Load[1:]
	}
}

func (f *File) unwritten(name string, why error) {
	f.remark("no test client writes to %s: %v", name, why)
}

// writersOf returns the clients that suit a stream, or why none do.
func writersOf(o workload.Object) (Load, error) {
	l := Load{Do: load.Publish, To: o.Stream, Account: o.Account, Clients: cluster.DefaultSize}
	limit := int(o.StreamConfig.MaxMsgSize)
	switch _, bucket, _ := strings.Cut(o.Stream, "_"); {
	case o.StreamConfig.Sealed:
		return l, errors.New("it is sealed")
	case limit > 0 && limit < leastBytes:
		return l, errors.New("a test message would exceed its limit of size")
	case o.Stream == "KV_"+bucket && slices.Contains(o.Subjects, "$KV."+bucket+".>"):
		if len(o.Origins()) > 0 {
			return l, errors.New("its sources write the same keys")
		}
		l.Do, l.To = load.KeyValue, bucket
	case o.Stream == "OBJ_"+bucket && slices.Contains(o.Subjects, "$O."+bucket+".M.>"):
		l.Do, l.To = load.Objects, bucket
	case slices.ContainsFunc(o.Subjects, func(s string) bool { return strings.HasPrefix(s, "$") }):
		return l, errors.New("NATS reserves subjects that begin with $")
	case limit > 0 && limit < leastBytes+traffic.PayloadBytes:
		l.Size = 1
	}
	return l, o.Refuses(nil, l.Size, false)
}

// dropRefusedLoad removes the added writers that the plan cannot take: they are no mistake of the user's.
func (f *File) dropRefusedLoad() {
	mistakes, _ := errors.AsType[plan.Mistakes](f.Plan().Check())
	for _, m := range slices.Backward(mistakes) {
		if refusal, ok := errors.AsType[*load.Error](m.Err); ok && 0 < m.Index && m.Index < len(f.Load) {
			f.unwritten(refusal.Spec.Stream(), refusal.Err)
			f.Load = slices.Delete(f.Load, m.Index, m.Index+1)
		}
	}
}

// displacesOwnStream reports whether ownStream cannot be created beside an object.
func (f *File) displacesOwnStream(o workload.Object) bool {
	return cmp.Or(o.Account, f.Account) == f.Account && o.Cluster == "" &&
		subject.Overlap(o.Subjects, []string{strings.ToLower(ownStream) + ".>"}) &&
		f.streamNamed(ownStream, "", "").StreamConfig == nil
}
