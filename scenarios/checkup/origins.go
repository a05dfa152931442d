package checkup

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// This file checks mirrors and sources against their origins, the streams from which they copy. The
// lag that a server reports is not enough: it is computed when a message arrives, so a mirror that
// receives nothing can report a lag of 0 indefinitely. Where the origin is in the snapshot too, the
// invariants compare the states of the two streams instead.
//
// A typical cause is an origin that was deleted and created again. Its sequences restart at 1,
// while a mirror that had reached 500 may wait for 501 and miss the first 500 new messages.
//
// An invariant is a function, such as aheadOfOrigin, that returns the violations of one mirror or source. It compares
// two snapshots of the cluster, taken secondLook (two seconds) apart. A check reports only the first of its invariants
// that is violated. A hole, or interior delete, is a sequence between a stream's first and last that has no message.

const (
	maxLag         = 1000        // messages or Raft entries that a healthy follower may lag by
	clockSkewGrace = time.Second // allowed difference between two servers' timestamps
)

// originChecks are this file's entries in the table of checks.
var originChecks = []check{
	{
		id: "source-incomplete", needs: accountAccess, mayBeTransient: true,
		judge:    forEachOrigin(aheadOfOrigin, copyingStalled, originRecreated, fewerThanOrigin),
		severity: Critical,
		problem:  "Mirrors or sources are missing messages from their origin stream, and are not fetching them",
	},
	{
		id: "source-behind", needs: accountAccess, mayBeTransient: true,
		judge:    forEachOrigin(sourceBehind),
		severity: Warning, problem: "Mirrors or sources are behind their origin stream",
	},
}

// originView is the link from an origin to a mirror, or to a stream that sources it, in two snapshots:
//
//	originStream ──link──> dest
//
// In a link's status, Seq is the last origin sequence copied (0 if the server does not report it), and SinceContact
// is negative if there has been no contact.
type originView struct {
	origin         // the link's current status, with the start position filled in from the configuration
	earlier origin // the link's status in the earlier snapshot

	originStream, dest streamView // each has its state from the earlier snapshot in the field was
	originKnown        bool       // originStream is valid, and both streams had a leader in both snapshots
}

// origins returns the status of the stream's mirror, or else of its sources.
func (st *stream) origins() []origin {
	if st.Mirror != nil {
		return []origin{*st.Mirror}
	}
	return st.Sources
}

// filters returns the subjects that are copied, or nothing if there is no filter.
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

// apiPrefix returns the API prefix of an origin in another account or domain, and "" for a local
// origin.
func (o originConfig) apiPrefix() string {
	if o.External == nil {
		return ""
	}
	return o.External.API
}

// id identifies a source within its stream. The index cannot be used, because servers list sources
// in any order.
func (o originConfig) id() string { return fmt.Sprint(o.Name, " ", o.apiPrefix(), o.filters()) }

// forEachOrigin is like [forEachStream] for every mirror and source. An origin behind an imported
// API is only a guess (see findOrigin), so its violations are warnings unless the server itself
// reports a lag or an error.
func forEachOrigin(invariants ...func(originView) []violation) func(*snapshot) []Finding {
	return func(s *snapshot) []Finding {
		externals := s.indexExternalOrigins()
		return forEachStream(func(v streamView) (out []violation) {
			for _, c := range v.originViews(externals) {
				name := c.Name
				if c.originStream.stream != nil {
					name = s.label(c.originStream.stream)
				} else if c.apiPrefix() != "" {
					s.recordSkipped(s.label(v.stream)+" compared with its origin "+name,
						"access to the origin stream's account or domain")
				}
				originGuessed := c.apiPrefix() != "" && !strings.HasPrefix(c.apiPrefix(), "$JS.")
				reportsHealthy := c.Lag == 0 && c.Error == nil
				for _, found := range demoteToWarningIf(originGuessed && reportsHealthy, firstViolated(c, invariants)) {
					found.evidence = "from " + name + ": " + found.evidence
					out = append(out, found)
				}
			}
			slices.SortFunc(out, func(a, b violation) int { return cmp.Compare(a.evidence, b.evidence) })
			return out
		})(s)
	}
}

// originViews returns a view of each mirror or source that the stream had in both snapshots.
// externals comes from indexExternalOrigins; if it is nil, only local origins are resolved.
func (v streamView) originViews(externals map[originKey][]*stream) (out []originView) {
	if len(v.origins()) == 0 || !v.hadLeaderInBoth() {
		return nil // only the stream leader runs mirrors and sources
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
		originStream, ok := v.snap.streamView(v.findOrigin(o, externals))
		out = append(out, originView{origin: o, earlier: old, originStream: originStream, dest: v,
			originKnown: ok && originStream.hadLeaderInBoth()})
	}
	return out
}

// An originKey is what a mirror's or source's configuration reveals about an external origin. domain and account
// are empty for an origin behind an imported API.
type originKey struct{ domain, account, name string }

// indexExternalOrigins indexes the streams for findOrigin. Each stream is listed under its name
// alone and, if it has a domain, under its full key.
func (s *snapshot) indexExternalOrigins() map[originKey][]*stream {
	index := map[originKey][]*stream{}
	for i := range s.Streams {
		st := &s.Streams[i]
		if st.Domain != "" {
			k := originKey{domain: st.Domain, account: st.key().account, name: st.Config.Name}
			index[k] = append(index[k], st)
		}
		k := originKey{name: st.Config.Name}
		index[k] = append(index[k], st)
	}
	return index
}

// findOrigin returns the stream that o copies from, or nil if it is not in the snapshot or is
// ambiguous. A prefix of the form $JS.<domain>.API names a domain. Any other prefix is an imported
// API, which does not reveal its account, so the origin is assumed to be the only other stream with
// that name.
func (v streamView) findOrigin(o origin, externals map[originKey][]*stream) *stream {
	k := v.key()
	k.name = o.Name
	if o.apiPrefix() == "" {
		return v.snap.find(k)
	}
	candidates := externals[originKey{name: o.Name}]
	if rest, ok := strings.CutPrefix(o.apiPrefix(), "$JS."); ok {
		candidates = externals[originKey{domain: strings.TrimSuffix(rest, ".API"), account: k.account, name: k.name}]
	}
	// An external origin cannot be k, the stream of that name in the copying stream's own account, so
	// remove k. Skip that with more than two candidates, because several would remain anyway.
	if len(candidates) <= 2 {
		candidates = slices.DeleteFunc(slices.Clone(candidates), func(st *stream) bool { return st.key() == k })
	}
	if len(candidates) != 1 {
		return nil
	}
	return candidates[0]
}

// copiesEverything reports whether the origin is known and every new message in it should be
// copied: no filter excludes any, the copying stream is not sealed, and the start position has been
// reached.
func (c originView) copiesEverything() bool {
	return c.originKnown && c.originStream.Config.coveredBy(c.filters()) && !c.dest.Config.Sealed &&
		c.StartSeq <= c.originStream.was.State.Last && c.StartTime <= c.originStream.was.State.LastTime
}

// isOnlyInput reports whether all of the copying stream's messages come from this origin.
func (c originView) isOnlyInput() bool {
	return len(c.dest.origins()) == 1 && len(c.dest.Config.Subjects) == 0
}

// lastCopiedSeq returns the origin sequence that was copied last, and whether it is known. A mirror
// keeps the origin's sequences; for a source, only newer servers report it.
func (c originView) lastCopiedSeq() (uint64, bool) {
	if c.dest.Mirror != nil {
		return c.dest.State.Last, true
	}
	return c.Seq, c.Seq > 0
}

// madeNoProgress reports whether nothing was copied between the snapshots.
func (c originView) madeNoProgress() bool {
	return c.dest.State.Last == c.dest.was.State.Last || c.Seq > 0 && c.Seq == c.earlier.Seq
}

// predatesOrigin reports whether the copying stream has messages from before its origin was
// created, which means that the origin was recreated. An origin that was restored from a backup
// does not count; it is recognised by being younger than its own messages.
func (c originView) predatesOrigin() bool {
	if !c.originKnown || !c.isOnlyInput() {
		return false
	}
	originCreated := c.originStream.Created
	copyIsOlder := c.dest.State.Msgs > 0 && c.dest.State.FirstTime < originCreated && c.dest.Created < originCreated
	originRestored := c.originStream.State.Msgs > 0 && c.originStream.State.FirstTime < originCreated
	return copyIsOlder && !originRestored
}

const fixRecreatedOrigin = "keep this stream and back it up (`nats stream backup STREAM DIR`), because it may have " +
	"the only copy of older messages; then mirror or source the origin into a new stream"

// aheadOfOrigin finds a mirror or source whose position was beyond the end of its origin in both
// snapshots, unless its configured start sequence explains that.
func aheadOfOrigin(c originView) []violation {
	if !c.originKnown {
		return nil
	}
	originEnd := c.originStream.State.Last
	// Taking the lower of the two snapshots ignores a copy that only seems ahead because it was read later.
	if seq := min(c.Seq, c.earlier.Seq); !c.mayBeResuming() && seq > max(originEnd, c.StartSeq) {
		return newViolations(fixRecreatedOrigin, "the source is at sequence %d, but the origin ends at %d", seq, originEnd)
	}
	if last := min(c.dest.State.Last, c.dest.was.State.Last); c.dest.Mirror != nil && last > originEnd &&
		last >= c.StartSeq {
		return newViolations(fixRecreatedOrigin, "the mirror is at sequence %d, but the origin ends at %d", last, originEnd)
	}
	return nil
}

// stallAdvice returns advice for the most likely cause of a stall.
func (c originView) stallAdvice() string {
	switch {
	case c.predatesOrigin():
		return "the origin stream was recreated; " + fixRecreatedOrigin
	// The link is alive and crosses an account or domain, so it probably waits for a flow control reply.
	case c.External != nil && c.SinceContact < secondLook:
		return "make sure that flow control replies reach the origin: export and import the service $JS.FC.>, and allow " +
			"that subject on leaf node connections"
	}
	return "look for the cause in `nats stream info STREAM` and in the server log; electing a new stream leader " +
		"restarts the mirror or source"
}

// mayBeResuming reports whether the link has had no contact yet, or lost it only recently. Both are
// normal for some seconds after a leader change.
func (c originView) mayBeResuming() bool {
	return c.SinceContact < 0 || c.SinceContact > secondLook && c.SinceContact < maxPeerSilence
}

// copyingStalled finds a mirror or source that made no progress although its origin already had
// newer messages in the previous snapshot. If the last copied sequence is unknown, it falls back on
// the reported lag and on the timestamps of the streams' last messages.
func copyingStalled(c originView) []violation {
	if !c.copiesEverything() || !c.madeNoProgress() || c.mayBeResuming() || c.originStream.State.Msgs == 0 {
		return nil
	}
	originBefore := c.originStream.was.State
	holes := c.originStream.State.interiorDeletes()
	seq, exact := c.lastCopiedSeq()
	var behind bool
	if exact {
		// Sequences that the origin has removed cannot be copied, and every hole may lie ahead.
		doneUpTo := max(seq, c.originStream.State.First-1)
		behind = originBefore.Last > doneUpTo+holes
	} else {
		lastStillStored := holes == 0 && originBefore.Last >= c.originStream.State.First
		laggedTwice := c.Lag > 0 && c.earlier.Lag > 0
		originIsNewer := originBefore.LastTime.since(c.dest.State.LastTime) > clockSkewGrace
		behind = lastStillStored && (laggedTwice || originIsNewer)
	}
	if !behind {
		return nil
	}
	// The gap may be harmless: a stream drops duplicates and rejects messages beyond its limits, and
	// timestamps from two servers can be skewed.
	originIsYounger := c.originStream.Created > c.dest.Created
	shownBySequences := c.isOnlyInput() && (exact || c.dest.State.Last < originBefore.Last || originIsYounger)
	copyIsFull := c.dest.Config.rejectingLimit(c.dest.State) != ""
	reportsHealthy := c.Lag == 0 && c.Error == nil
	mayBeHarmless := copyIsFull || !shownBySequences && reportsHealthy
	return demoteToWarningIf(mayBeHarmless,
		newViolations(c.stallAdvice(), "it reports a lag of %d and is stuck at its sequence %d; the origin has newer "+
			"messages up to sequence %d", c.Lag, c.dest.State.Last, c.originStream.State.Last))
}

// originRecreated finds a mirror or source that continued at its old sequence after the origin was
// recreated, and so skipped the origin's first messages. Sources that report their sequence are
// exempt, because the releases that report it also detect a recreated origin.
func originRecreated(c originView) []violation {
	if !c.predatesOrigin() || c.Seq > 0 {
		return nil
	}
	if c.originStream.State.Msgs == 0 || c.originStream.State.First > c.dest.State.Last {
		return nil // the origin holds none of the skipped sequences
	}
	// The loss is certain if the mirror's old messages have sequences that the new origin also holds,
	// or if a complete copy is level with the origin although some of its messages are old ones.
	mirrorOverlaps := c.dest.Mirror != nil && c.originStream.State.First <= c.dest.State.First
	sameEnd := c.dest.was.State.Last <= c.originStream.State.Last && c.dest.State.Last >= c.originStream.was.State.Last
	certain := mirrorOverlaps || c.copiesEverything() && c.Lag == 0 && sameEnd
	return demoteToWarningIf(!certain,
		newViolations(fixRecreatedOrigin, "the origin was recreated at %v; this stream has older messages, and skips the "+
			"new origin's messages up to the sequence that it had reached", c.originStream.Created))
}

// fewerThanOrigin finds a mirror or source that reports no lag but has fewer messages than it
// should. A mirror must have no more holes than its origin. A stream with sources must have stored
// at least as many messages, ever, as the origin holds.
func fewerThanOrigin(c originView) []violation {
	lagging := c.Lag+c.earlier.Lag > 0
	inContact := c.SinceContact >= 0 && c.SinceContact <= secondLook
	startsLate := c.StartSeq > 1 || c.StartTime > 0
	if !c.copiesEverything() || lagging || !inContact || startsLate {
		return nil
	}
	from, to := c.originStream.State, c.dest.State
	everStored := to.Last
	missing := subOrZero(min(c.originStream.was.State.Msgs, from.Msgs), everStored)
	if c.dest.Mirror != nil {
		// The counts of holes are comparable only if the mirror removes no inner messages itself, and the
		// origin still covers the mirror's whole range.
		if c.dest.Config.deletesInterior() || from.firstSeq() > c.dest.was.State.firstSeq() {
			return nil
		}
		missing = subOrZero(c.dest.was.State.interiorDeletes(), from.interiorDeletes())
	}
	if missing == 0 {
		return nil
	}
	// Always a warning, because the message lists legitimate causes that a snapshot cannot rule out.
	return asWarnings(newViolations(
		"unless the missing messages were deleted, duplicates or too large, "+fixRecreatedOrigin,
		"it reports no lag, but is missing at least %d of the origin's %s", missing,
		count(from.Msgs, "message", "messages")))
}

// sourceBehind finds a mirror or source that reports an error, has lost contact or lags, or whose
// filter matches none of the origin's subjects.
func sourceBehind(c originView) []violation {
	const fix = "check that the origin stream exists and is reachable: `nats stream info STREAM`"
	switch {
	case c.Error != nil:
		return newViolations(fix, "%s", c.Error.Description)
	case c.originMissing():
		return newViolations(fix, "none of the servers that responded has this stream")
	case c.SinceContact < 0 && c.earlier.SinceContact < 0:
		return newViolations(fix, "no contact yet")
	case c.SinceContact > maxPeerSilence:
		return newViolations(fix, "last contact %s", ago(c.SinceContact))
	case min(c.Lag, c.earlier.Lag) > maxLag:
		return newViolations(fix, "%s behind", count(c.Lag, "message", "messages"))
	// A stall that copyingStalled finds is reported there, and not a second time here.
	case len(copyingStalled(c)) == 0 && c.earlier.Lag > 0 && c.Lag >= c.earlier.Lag && c.madeNoProgress():
		return newViolations(c.stallAdvice(), "%s behind, and not catching up", count(c.Lag, "message", "messages"))
	case c.originKnown && len(c.originStream.Config.unmatchedFilters(c.filters())) > 0:
		return newViolations("correct the filter: `nats stream edit STREAM`",
			"no subject of the origin matches the filter %s",
			list(c.originStream.Config.unmatchedFilters(c.filters())))
	}
	return nil
}

// originMissing reports whether a local origin is absent from the snapshot, and no recent contact
// shows that it exists. The first (provisional) snapshot of a live cluster ignores the contact: it
// reports the origin as missing, so that a second snapshot is taken to confirm that.
func (c originView) originMissing() bool {
	if c.originStream.stream != nil || c.apiPrefix() != "" {
		return false
	}
	return c.SinceContact < 0 || c.SinceContact > secondLook || c.dest.snap.isProvisional()
}
