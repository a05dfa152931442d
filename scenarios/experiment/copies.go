package experiment

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
)

// headerRoom is more than the bytes that clients and servers add to a message.
const headerRoom = 1024

// origin is a stream that another one mirrors or sources, and how.
type origin struct {
	name                     string
	remote, filtered, starts bool
}

func origins(o workload.Object) (all []origin) {
	if o.StreamConfig == nil {
		return nil
	}
	for _, s := range append(slices.Clone(o.StreamConfig.Sources), o.StreamConfig.Mirror) {
		if s != nil {
			all = append(all, origin{name: s.Name, remote: s.External != nil || s.Domain != "",
				filtered: s.FilterSubject != "" || len(s.SubjectTransforms) > 0,
				starts:   s.OptStartSeq > 0 || s.OptStartTime != nil})
		}
	}
	return all
}

func originNames(o workload.Object) (names []string) {
	for _, s := range origins(o) {
		names = append(names, s.name)
	}
	return names
}

// incomparable tells why a copy need not have exactly the messages that test clients read back from
// its origins, or returns "".
func (f *File) incomparable(o workload.Object) string {
	own := *o.StreamConfig
	own.Mirror, own.Sources = nil, nil
	for _, s := range origins(o) {
		at := slices.IndexFunc(f.Load, func(l Load) bool { return l.Do == doPublish && l.To == s.name })
		switch {
		case s.remote:
			return s.name + " is in another account or domain"
		case at < 0:
			return "no test client of the kind 'publish' writes to " + s.name
		case s.filtered || own.SubjectTransform != nil:
			return "it filters or transforms subjects"
		case s.starts || own.FirstSeq > 0:
			return "it has a start of its own"
		case own.MaxMsgSize > 0 && int(own.MaxMsgSize) < cmp.Or(f.Load[at].Size, traffic.PayloadBytes)+headerRoom:
			return "it limits the size of messages"
		}
	}
	switch {
	case len(own.Subjects) > 0:
		return "it also has subjects of its own"
	case f.Checks.LostMessages == anyLoss:
		return "the file says 'lost_messages: any'"
	}
	return workload.Deletes(own)
}

// copies are the mirrors and sourcing streams that can be compared with their origins.
func (f *File) copies() (all []workload.Object) {
	for _, o := range f.Objects {
		if len(origins(o)) > 0 && f.incomparable(o) == "" {
			all = append(all, o)
		}
	}
	return all
}

func copied(o workload.Object) reports.Claim {
	return engine.Claim("copy-"+strings.ToLower(o.Stream),
		fmt.Sprintf("%s has every message of %s, once and in order.", o.Stream, strings.Join(originNames(o), " and ")),
		check.StreamCopy{Target: o.Stream, Origins: originNames(o), Mirror: o.StreamConfig.Mirror != nil})
}

// copyReader reads back a copy that [workload.Objects] has created with the user's settings.
type copyReader struct{ workload.Copy }

func readerOf(o workload.Object) *copyReader {
	if m := o.StreamConfig.Mirror; m != nil {
		return &copyReader{workload.Copy{Target: o.Stream, Mirror: m.Name}}
	}
	return &copyReader{workload.Copy{Target: o.Stream, Sources: originNames(o)}}
}

// Setup implements workload.Workload.
func (w *copyReader) Setup(ctx context.Context, e *workload.Env) error {
	return w.Connect(ctx, e, "copy", 1)
}
