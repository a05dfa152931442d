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

// This file chooses the test clients for an experiment file that has no 'load' section. Each [Load] is one workload,
// and f.Load[0] is the one that publishes to defaultStream.

const (
	defaultStream      = "CHAOS" // the stream that test clients write to if the file has no 'load'
	maxFullRateStreams = 10      // with more streams, each added client makes one operation per second
	minMessageBytes    = 128     // the size of a test message that has only its ID and headers
)

// addDefaultLoad completes the load of a file that has no 'load'. On entry, f.Load holds only the publishers of
// defaultStream. It appends writers for each of the user's streams and buckets, and adds a note for each that
// it has to skip. It adds no writers if the experiment has an application, which would receive the test
// messages.
func (f *File) addDefaultLoad(*Problems) {
	if f.App != nil || len(f.Apps) > 0 || f.Compose != nil {
		if len(f.Objects) > 0 {
			f.addNote("test clients write only to %s, because your application would get their messages; "+
				"'load' changes that", defaultStream)
		}
		return
	}
	hasWriter := map[string]bool{}
	// f.Objects holds the user's streams and consumers, with buckets as their backing streams.
	for i, o := range f.Objects {
		if !needsWriters(o) {
			continue
		}
		switch l, err := defaultWriters(o); {
		case err != nil:
			f.noteNoWriter(o.Stream, err)
		case hasWriter[o.Stream]:
			f.noteNoWriter("a second "+o.Stream, errors.New("the history identifies streams by name: rename one of them"))
		case len(f.Load) == plan.MaxWorkloads:
			f.noteNoWriter(o.Stream, errors.New("the run already has the maximum number of workloads"))
		default:
			l.Line = f.objectLines[i] // errors then point at the stream's line in the file
			hasWriter[o.Stream] = true
			f.Load = append(f.Load, l)
		}
	}
	if len(hasWriter) > maxFullRateStreams {
		for i := 1; i < len(f.Load); i++ { // the publishers of defaultStream keep their rate
			f.Load[i].Rate = 1
		}
	}
	f.dropInvalidWriters()
	if len(f.Load) > 1 && slices.ContainsFunc(f.Objects, f.conflictsWithDefaultStream) {
		f.Load = f.Load[1:] // do without defaultStream, since the user's streams have writers
	}
}

// needsWriters reports whether o is a stream that would otherwise get no test messages.
func needsWriters(o workload.Object) bool {
	if o.StreamConfig == nil || o.Stream == defaultStream {
		return false
	}
	fedOnlyByOrigins := len(o.Origins()) > 0 && len(o.Subjects) == 0 // a mirror, or a stream with only sources
	return !fedOnlyByOrigins
}

func (f *File) noteNoWriter(name string, why error) {
	f.addNote("no test client writes to %s: %v", name, why)
}

// defaultWriters returns the workload that suits stream o, or an error that says why test clients cannot write
// to it.
func defaultWriters(o workload.Object) (Load, error) {
	l := Load{Do: load.Publish, To: o.Stream, Account: o.Account, Clients: cluster.DefaultSize}
	limit := int(o.StreamConfig.MaxMsgSize)
	_, bucket, _ := strings.Cut(o.Stream, "_")
	isKeyValue := o.Stream == "KV_"+bucket && slices.Contains(o.Subjects, "$KV."+bucket+".>")
	isObjectStore := o.Stream == "OBJ_"+bucket && slices.Contains(o.Subjects, "$O."+bucket+".M.>")
	switch {
	case o.StreamConfig.Sealed:
		return l, errors.New("it is sealed")
	case limit > 0 && limit < minMessageBytes:
		return l, errors.New("a test message would exceed its max_msg_size")
	case isKeyValue:
		if len(o.Origins()) > 0 {
			return l, errors.New("its sources write the same keys")
		}
		l.Do, l.To = load.KeyValue, bucket
	case isObjectStore:
		l.Do, l.To = load.Objects, bucket
	case slices.ContainsFunc(o.Subjects, func(s string) bool { return strings.HasPrefix(s, "$") }):
		return l, errors.New("NATS reserves subjects that begin with $")
	case limit > 0 && limit < minMessageBytes+traffic.PayloadBytes:
		l.Size = 1 // the default payload would not fit
	}
	// Refuses returns an error if the stream's settings rule out test messages of this size.
	return l, o.Refuses(nil /* subjects */, l.Size, false /* ttl */)
}

// dropInvalidWriters removes the added writers that fail the plan's validation. The user did not ask for them,
// so they cause a note and not an error. It iterates backwards so that a deletion does not shift the remaining
// indexes.
func (f *File) dropInvalidWriters() {
	mistakes, _ := errors.AsType[plan.Mistakes](f.Plan().Check())
	for _, m := range slices.Backward(mistakes) {
		// For an error in a workload, m.Index is its index in f.Load. The first workload is never dropped here.
		if loadErr, ok := errors.AsType[*load.Error](m.Err); ok && 0 < m.Index && m.Index < len(f.Load) {
			f.noteNoWriter(loadErr.Spec.Stream(), loadErr.Err)
			f.Load = slices.Delete(f.Load, m.Index, m.Index+1)
		}
	}
}

// conflictsWithDefaultStream reports whether o's subjects overlap those of defaultStream in the same account
// and cluster, so that the server would refuse to create both. It returns false if the user defines a stream
// named defaultStream.
func (f *File) conflictsWithDefaultStream(o workload.Object) bool {
	return cmp.Or(o.Account, f.Account) == f.Account && o.Cluster == "" &&
		subject.Overlap(o.Subjects, []string{strings.ToLower(defaultStream) + ".>"}) &&
		!f.definesStream(defaultStream)
}
