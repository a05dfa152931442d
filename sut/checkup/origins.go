package checkup

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	maxLag     = 1000        // messages
	clockGrace = time.Second // between the timestamps of two servers
)

var originChecks = []check{
	{
		id: "source-incomplete", about: "copies against their origins", needs: accountAccess, passes: true,
		judge:    ofOrigins(copyAhead, copyStalled, originRecreated, copyLacks),
		severity: Critical, problem: "Mirrors or sources lack messages of their origin, and do not fetch them",
	},
	{
		id: "source-behind", about: "mirrors and sources", needs: accountAccess, passes: true, judge: ofOrigins(sourceBehind),
		severity: Warning, problem: "Mirrors or sources are behind their origin",
	},
}

// copyView is a mirror, or one source of a stream, at two looks.
type copyView struct {
	origin   // with the start from the configuration
	was      origin
	to, from streamView
	seen     bool // from is valid
}

func (st *stream) origins() []origin {
	if st.Mirror != nil {
		return []origin{*st.Mirror}
	}
	return st.Sources
}

// filters is empty if everything is copied.
func (o originConfig) filters() []string {
	if o.Filter != "" {
		return []string{o.Filter}
	}
	var all []string
	for _, t := range o.Transforms {
		all = append(all, cmp.Or(t.From, ">"))
	}
	return all
}

func (o originConfig) api() string {
	if o.External == nil {
		return ""
	}
	return o.External.API
}

// id tells the sources of a stream apart. Servers list them in any order.
func (o originConfig) id() string { return fmt.Sprint(o.Name, " ", o.api(), o.filters()) }

func ofOrigins(invariants ...func(copyView) []violation) func(*snapshot) []Finding {
	return func(s *snapshot) []Finding {
		abroad := s.externalOrigins()
		return ofStreams(func(v streamView) (out []violation) {
			for _, c := range v.copies(abroad) {
				name := c.Name
				if c.from.stream != nil {
					name = s.label(c.from.stream)
				} else if c.api() != "" {
					s.skip(s.label(v.stream)+" against its origin "+name, "access to the account or domain of the origin")
				}
				guessed := c.api() != "" && !strings.HasPrefix(c.api(), "$JS.") && c.Lag == 0 && c.Error == nil
				for _, bad := range doubtful(guessed, firstViolated(c, invariants)) {
					bad.evidence = "from " + name + ": " + bad.evidence
					out = append(out, bad)
				}
			}
			slices.SortFunc(out, func(a, b violation) int { return cmp.Compare(a.evidence, b.evidence) })
			return out
		})(s)
	}
}

func (v streamView) copies(abroad map[streamKey][]*stream) (out []copyView) {
	if len(v.origins()) == 0 || !v.s.led(v.Group) || !v.s.led(v.was.Group) {
		return nil // only a leader copies
	}
	was, configs := map[string]origin{}, map[string]originConfig{}
	for _, o := range v.was.origins() {
		was[o.id()] = o
	}
	for _, o := range v.Config.Sources {
		configs[o.id()] = o
	}
	for _, o := range v.origins() {
		old, ok := was[o.id()]
		if !ok {
			continue
		}
		if config, ok := configs[o.id()]; ok {
			o.originConfig = config
		} else if v.Config.Mirror != nil {
			o.originConfig = *v.Config.Mirror
		}
		from, ok := v.s.view(v.findOrigin(o, abroad))
		out = append(out, copyView{o, old, v, from, ok && from.reliable() && v.reliable()})
	}
	return out
}

// externalOrigins lists streams by domain, account and name, and by name alone.
func (s *snapshot) externalOrigins() map[streamKey][]*stream {
	all := map[streamKey][]*stream{}
	for i := range s.Streams {
		st := &s.Streams[i]
		if k := st.key(); st.Domain != "" {
			k.realm = st.Domain
			all[k] = append(all[k], st)
		}
		k := streamKey{name: st.Config.Name}
		all[k] = append(all[k], st)
	}
	return all
}

// findOrigin returns nil for an origin that was not seen. An imported API does not name its account,
// so the origin is taken to be the only other stream of that name.
func (v streamView) findOrigin(o origin, abroad map[streamKey][]*stream) *stream {
	k := v.key()
	if k.name = o.Name; o.api() == "" {
		return v.s.find(k)
	}
	candidates := abroad[streamKey{name: o.Name}]
	if rest, ok := strings.CutPrefix(o.api(), "$JS."); ok {
		candidates = abroad[streamKey{strings.TrimSuffix(rest, ".API"), k.account, k.name}]
	}
	if len(candidates) <= 2 {
		candidates = slices.DeleteFunc(slices.Clone(candidates), func(st *stream) bool { return st.key() == k })
	}
	if len(candidates) != 1 {
		return nil
	}
	return candidates[0]
}

// whole reports whether every message of the origin should be copied.
func (c copyView) whole() bool {
	return c.seen && c.from.Config.selectedBy(c.filters()) && !c.to.Config.Sealed &&
		c.StartSeq <= c.from.was.State.Last && c.StartTime <= c.from.was.State.LastTime
}

// sole reports whether all messages of the stream come from this origin.
func (c copyView) sole() bool { return len(c.to.origins()) == 1 && len(c.to.Config.Subjects) == 0 }

// reached is the last sequence of the origin that was copied, if the server tells.
func (c copyView) reached() (uint64, bool) {
	if c.to.Mirror != nil {
		return c.to.State.Last, true
	}
	return c.Seq, c.Seq > 0
}

func (c copyView) standing() bool {
	return c.to.State.Last == c.to.was.State.Last || c.Seq > 0 && c.Seq == c.was.Seq
}

// outlived reports whether the copy has messages from before its origin began. A restored origin is
// younger than its own messages.
func (c copyView) outlived() bool {
	if !c.seen || !c.sole() {
		return false
	}
	copyIsOlder := c.to.State.Msgs > 0 && c.to.State.FirstTime < c.from.Created && c.to.Created < c.from.Created
	originRestored := c.from.State.Msgs > 0 && c.from.State.FirstTime < c.from.Created
	return copyIsOlder && !originRestored
}

const fixRecreated = "keep this stream, which may have the only copy of older messages " +
	"(`nats stream backup STREAM DIR`), and copy the origin into a new one"

func copyAhead(c copyView) []violation {
	if seq := min(c.Seq, c.was.Seq); c.seen && !c.resuming() && seq > max(c.from.State.Last, c.StartSeq) {
		return violated(fixRecreated, "the source is at sequence %d, and the origin ends at %d", seq, c.from.State.Last)
	}
	if last := min(c.to.State.Last, c.to.was.State.Last); c.seen && c.to.Mirror != nil &&
		last > c.from.State.Last && last >= c.StartSeq {
		return violated(fixRecreated, "the mirror is at sequence %d, and the origin ends at %d", last, c.from.State.Last)
	}
	return nil
}

func (c copyView) fixStalled() string {
	switch {
	case c.outlived():
		return "the origin was created again; " + fixRecreated
	case c.External != nil && c.Active < secondLook:
		return "let answers to flow control reach the origin: export and import the service $JS.FC.>, " +
			"and allow it on leaf connections"
	}
	return "look for the cause in `nats stream info STREAM` and the log; a new leader starts the copy again"
}

// resuming reports whether the copy may be between two leaders, which takes some seconds.
func (c copyView) resuming() bool {
	return c.Active < 0 || c.Active > secondLook && c.Active < maxSilent
}

// copyStalled does not trust the reported lag, which is that of the last message that arrived.
func copyStalled(c copyView) []violation {
	if !c.whole() || !c.standing() || c.resuming() || c.from.State.Msgs == 0 {
		return nil
	}
	from, holes := c.from.was.State, c.from.State.holes()
	seq, exact := c.reached()
	behind := from.Last > max(seq, c.from.State.First-1)+holes
	if !exact {
		behind = holes == 0 && from.Last >= c.from.State.First &&
			(min(c.Lag, c.was.Lag) > 0 || from.LastTime.since(c.to.State.LastTime) > clockGrace)
	}
	if !behind {
		return nil
	}
	// A stream also drops duplicates, and refuses what exceeds its limits. Clocks may differ.
	counted := c.sole() && (exact || c.to.State.Last < from.Last || c.from.Created > c.to.Created)
	doubt := c.to.Config.refusesAt(c.to.State) != "" || !counted && c.Lag == 0 && c.Error == nil
	return doubtful(doubt, violated(c.fixStalled(), "it reports a lag of %d and stays at its sequence %d; "+
		"the origin has newer messages up to %d", c.Lag, c.to.State.Last, c.from.State.Last))
}

// originRecreated finds copies that went on at their old sequence. A source that tells its sequence
// is of a release that notices a new origin.
func originRecreated(c copyView) []violation {
	if !c.outlived() || c.Seq > 0 || c.from.State.Msgs == 0 || c.from.State.First > c.to.State.Last {
		return nil
	}
	mirrorOverlaps := c.to.Mirror != nil && c.from.State.First <= c.to.State.First
	sameEnd := c.to.was.State.Last <= c.from.State.Last && c.to.State.Last >= c.from.was.State.Last
	proven := mirrorOverlaps || c.whole() && c.Lag == 0 && sameEnd
	return doubtful(!proven, violated(fixRecreated, "the origin was created again at %v; the copy has older messages, "+
		"and skips new ones up to its old sequence", c.from.Created))
}

// copyLacks counts the messages of a copy that claims to be complete.
func copyLacks(c copyView) []violation {
	if !c.whole() || c.Lag+c.was.Lag > 0 || c.Active < 0 || c.Active > secondLook || c.StartSeq > 1 || c.StartTime > 0 {
		return nil
	}
	from, to := c.from.State, c.to.State
	lacks := excess(min(c.from.was.State.Msgs, from.Msgs), to.Last)
	if c.to.Mirror != nil {
		if c.to.Config.makesHoles() || from.oldest() > c.to.was.State.oldest() {
			return nil
		}
		lacks = excess(c.to.was.State.holes(), from.holes())
	}
	if lacks == 0 {
		return nil
	}
	return doubtful(true, violated("unless they were deleted, duplicates or too large, "+fixRecreated,
		"it reports no lag, and lacks at least %d of the origin's %d messages", lacks, from.Msgs))
}

func sourceBehind(c copyView) []violation {
	const fix = "check that the origin exists and can be reached: `nats stream info STREAM`"
	switch {
	case c.Error != nil:
		return violated(fix, "%s", c.Error.Description)
	case c.originMissing():
		return violated(fix, "no server that answered has this stream")
	case c.Active < 0 && c.was.Active < 0:
		return violated(fix, "no contact yet")
	case c.Active > maxSilent:
		return violated(fix, "last contact %s", ago(c.Active))
	case min(c.Lag, c.was.Lag) > maxLag:
		return violated(fix, "%d messages behind", c.Lag)
	case len(copyStalled(c)) == 0 && c.was.Lag > 0 && c.Lag >= c.was.Lag && c.standing():
		return violated(c.fixStalled(), "%d messages behind, and none arrives", c.Lag)
	case c.seen && len(c.from.Config.unmatched(c.filters())) > 0:
		return violated("correct the filter: `nats stream edit STREAM`", "the origin does not take %s",
			list(c.from.Config.unmatched(c.filters())))
	}
	return nil
}

// originMissing reports whether no server has listed the origin, and no recent contact shows that it exists.
func (c copyView) originMissing() bool {
	if c.from.stream != nil || c.api() != "" {
		return false
	}
	return c.Active < 0 || c.Active > secondLook || c.to.s.provisional()
}
