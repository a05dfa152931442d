package check

import (
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
	jsmodel "github.com/unibus/unibus/reports/internal/model"
)

const (
	// copyLag is how long an undisturbed mirror or source may take to copy a message.
	copyLag = int64(5 * time.Second)
	// copyRetry is how long it may take to connect again after a fault. nats-server backs off that
	// long.
	copyRetry = int64(2 * time.Minute)
	// copyHeader is more than the bytes that a source adds to a message.
	copyHeader = 512
)

// link is the mirror, or one source, of a stream.
type link struct {
	jsmodel.Source
	from   *streamModel // nil for a stream that the record lacks
	circle bool         // from copies this stream, too
	// Messages that the origin stored from the time lapses on need not be copied, for the reason why.
	lapses int64
	why    string
}

func originKey(src jsmodel.Source) string { return history.OriginKey(src.Name, src.External.API) }

// same reports whether a source copies the same messages as the link.
func (l *link) same(src jsmodel.Source) bool {
	return originKey(l.Source) == originKey(src) && l.Filter == src.Filter && slices.Equal(l.Transforms, src.Transforms)
}

// addCopied adds an entry for each message that a link may have copied.
func (s *streamModel) addCopied() error {
	for _, v := range s.configs {
		if v.config == nil {
			continue
		}
		for _, src := range v.config.Origins() {
			if !slices.ContainsFunc(s.links, func(l *link) bool { return l.same(src) }) {
				s.links = append(s.links, &link{Source: src, from: s.streams[s.Origins[originKey(src)]], lapses: forever})
			}
		}
	}
	for _, l := range s.links {
		if l.from == nil {
			l.why = fmt.Sprintf("the run has no stream %s where %s looks for it", l.Name, s.target)
			continue
		}
		l.circle = l.from.reaches(s, len(s.streams))
		if err := l.from.load(); err != nil {
			return err
		}
		l.findLapse(s.configs.latest().Mirror != nil)
		for rank, o := range slices.Clone(l.from.entries) {
			s.addCopy(l, o, rank)
		}
	}
	for _, same := range s.byValue {
		for i, e := range same { // deduplication may drop all but one, and no client can tell which
			if e.link != nil && len(same) > 1 {
				e.sure, e.rank = e.sure && i == 0, -1
			}
		}
	}
	return nil
}

// reaches reports whether the stream copies another one, over at most so many links.
func (s *streamModel) reaches(to *streamModel, hops int) bool {
	for _, src := range s.configs.latest().Origins() {
		if from := s.streams[s.Origins[originKey(src)]]; from == to || from != nil && hops > 0 && from.reaches(to, hops-1) {
			return true
		}
	}
	return false
}

// findLapse looks for a change of the origin that a copy cannot follow.
func (l *link) findLapse(mirror bool) {
	for _, c := range l.from.changes {
		switch {
		case c.Kind == history.ChangeRestored:
			l.why = "was restored, and gives out sequences that were copied before"
		case c.Kind != history.ChangeCreated:
			continue
		case mirror:
			l.why = "was created again, and a mirror cannot go back to its first sequence"
		case l.from.configs.latest().Retention == interest:
			l.why = "was created again, and drops messages until the source shows its interest"
		default:
			continue
		}
		l.lapses, l.why = c.From, l.from.target+" "+l.why
		return
	}
}

func (s *streamModel) addCopy(l *link, o *entry, rank int) {
	subject, copied := l.Selects(o.subject)
	if o.subject == "" { // a filter may or may not select it
		subject, copied = "", l.Filter == "" && len(l.Transforms) == 0
	} else if !copied {
		return
	}
	if !l.from.ordered(o) {
		rank = -1
	}
	_, restored := l.from.restoredAfter(o.From)
	s.add(&entry{Span: since(o.From), value: o.value, subject: s.stores(subject, since(o.From)), ttl: o.ttl, op: o.op,
		once: o.once && !restored && !l.circle, sure: copied && s.mustCopy(l, o), link: l, origin: o, rank: rank})
}

// owedFrom returns since when a link had to exist to get a message. One that names its start also
// gets what the origin had before an edit added the link.
func (s *streamModel) owedFrom(l *link, o *entry) int64 {
	from := o.From
	if l.StartSeq == 0 && l.StartTime == "" || !o.present {
		return from
	}
	for _, v := range s.configs {
		if v.config != nil && v.To < forever && !slices.ContainsFunc(v.config.Origins(), l.same) {
			from = max(from, v.To+1)
		}
	}
	return from
}

// mustCopy reports whether a link had to copy a message that its filters select.
func (s *streamModel) mustCopy(l *link, o *entry) bool {
	start, _ := time.Parse(time.RFC3339, l.StartTime) // it is zero for none
	if o.seq == 0 || o.seq < l.StartSeq || !s.after(o.From, start) || o.To >= l.lapses {
		return false
	}
	refuses := func(c *streamConfig) bool {
		return !slices.ContainsFunc(c.Origins(), l.same) ||
			c.MaxMsgSize > 0 && (o.op == nil || o.op.Bytes == 0 || int64(o.op.Bytes+copyHeader) > c.MaxMsgSize)
	}
	if s.configs.ever(since(s.owedFrom(l, o)), refuses) || l.circle && o.origin != nil {
		return false
	}
	if slices.ContainsFunc(s.resets(), func(c history.Change) bool { return s.effect(c).To >= o.From }) {
		return o.present && l.lapses == forever // the new stream begins with what the origin has then
	}
	return o.kept > s.rb.drain.At || o.kept-o.To > copyLag && !s.troubled(Span{o.From - copyRetry, o.To + copyLag})
}

// copiedAway reports whether another stream may copy a subject from this one.
func (s *streamModel) copiedAway(subject string) bool {
	for _, to := range s.streams {
		if to.configs.ever(since(0), func(c *streamConfig) bool {
			return slices.ContainsFunc(c.Origins(), func(src jsmodel.Source) bool {
				_, copied := src.Selects(subject)
				return to.Origins[originKey(src)] == s.target && (copied || subject == "")
			})
		}) {
			return true
		}
	}
	return false
}
