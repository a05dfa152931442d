package checkup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

// This file holds the checks that read stored messages, because the counters in stream and consumer
// info cannot reveal the problem. Each check is a sampler (see samples.go), made of a predicate
// that selects streams and a function that reads a few messages from each.
//
// A checkup takes snapshots of the cluster about two seconds apart, and reports only what two of them show. A
// streamView is a stream in the current snapshot, and its field was is the stream in the previous one. In the first,
// "provisional" snapshot the two are the same.

var messageChecks = []check{
	sampler{about: "the message contents",
		applies: hasReplicatedMessages, needsDirectGet: true, read: contentDiffers, check: check{
			id:       "content-differs",
			severity: Critical, problem: "Replicas return different messages for the same read",
		}}.asCheck(),
	sampler{about: "the cause of the sequence gaps",
		applies: hasUnexplainedHoles, read: messagesLost, check: check{
			id:       "messages-lost",
			severity: Warning, problem: "Servers have dropped messages from damaged files",
		}}.asCheck(),
	sampler{about: "the TTLs and schedules",
		applies: hasTimers, read: timersOverdue, check: check{
			id:       "timer-overdue",
			severity: Warning, problem: "Messages have not expired after their TTL, or schedules have not fired",
		}}.asCheck(),
	sampler{about: "the filtered consumers",
		applies: hasIdleFilteredConsumers, read: messagesOverlooked, check: check{
			id:       "messages-overlooked",
			severity: Warning, problem: "Consumers report no pending messages, but their stream has undelivered messages " +
				"that match their filter",
		}}.asCheck(),
	sampler{about: "the newest mirrored or sourced messages",
		applies: hasOriginsToSample, read: newestNotCopied, check: check{
			id:       "source-stale",
			severity: Warning,
			problem:  "Mirrors or sources report no lag, but are missing the newest messages of their origin stream",
		}}.asCheck(),
}

// storedMessage is a STREAM.MSG.GET result without its subject and payload.
type storedMessage struct {
	Seq    uint64    `json:"seq"`
	Time   timestamp `json:"time"`
	Header []byte    `json:"hdrs"`
}

// getRequest is the body of a STREAM.MSG.GET or DIRECT.GET request. It selects either the first
// message at or after Seq that matches Next, or the last message that matches Last.
type getRequest struct {
	Seq  uint64 `json:"seq,omitempty"`
	Next string `json:"next_by_subj,omitempty"`
	Last string `json:"last_by_subj,omitempty"`
}

func (r getRequest) String() string {
	b, _ := json.Marshal(r) // numbers and strings always encode
	return string(b)
}

// getMessage reads a message from the stream leader. If no message matches, it returns a zero
// message and no error.
func (st *stream) getMessage(ctx context.Context, r getRequest) (storedMessage, error) {
	var answer struct {
		Message storedMessage `json:"message"`
	}
	err := st.api.call(ctx, "STREAM.MSG.GET."+st.Config.Name, r.String(), &answer)
	if hasErrorCode(err, codeNoMessage) {
		err = nil
	}
	return answer.Message, err
}

func hasReplicatedMessages(v streamView) bool {
	return v.Config.Replicas > 1 && v.was.State.Msgs > 0
}

// contentDiffers reads a few evenly spaced sequences repeatedly, and reports those for which it
// gets different messages. A direct get is served by a random replica that does not identify
// itself, so repeating it is the only way to compare replicas. Ten reads miss a given one of three
// replicas 2% of the time. The second snapshot reads three times as often, because it has to see
// the same difference again to confirm it.
func contentDiffers(ctx context.Context, v streamView) (out []violation, err error) {
	st := v.was.State // the same range in both snapshots, so that the second reads the same sequences
	reads := 10
	if !v.snap.isProvisional() {
		reads *= 3
	}
	positions := min(samplesPerStream, subOrZero(st.Last+1, st.First))
	for i := range positions {
		// The positions run from the first sequence to the last. The division rounds down, so the last
		// position is set explicitly.
		seq := st.First + (st.Last-st.First)/max(positions-1, 1)*i
		if i == positions-1 {
			seq = st.Last
		}
		answers, err := v.distinctDirectGets(ctx, seq, reads)
		if len(answers) > 1 {
			out = append(out, newViolations("back up the stream's directory on each server; then read the leader's message "+
				"with `nats stream get STREAM SEQUENCE`, and run chaos check as a system account user to compare the servers",
				"a read from sequence %d returns %s", seq, strings.Join(answers, " or "))...)
		}
		if err != nil {
			return out, err
		}
	}
	return out, nil
}

// distinctDirectGets repeats a direct get for the first message at or after seq, and returns a
// description of each distinct result. It ignores responses from mirrors, which may also serve the
// request, and "not found" responses, which do not say which stream sent them. If a request fails, it
// returns the results so far along with the error.
func (st *stream) distinctDirectGets(ctx context.Context, seq uint64, reads int) (answers []string, err error) {
	for range reads {
		msg, err := st.api.request(ctx, "DIRECT.GET."+st.Config.Name, getRequest{Seq: seq, Next: ">"}.String())
		if err != nil {
			return sortedUnique(answers), err
		}
		// A republished message already has these headers. The responding server's values come last.
		lastHeader := func(key string) string {
			all := append([]string{""}, msg.Header.Values(key)...)
			return all[len(all)-1]
		}
		if lastHeader(nats.JSStream) == st.Config.Name {
			sum := sha256.Sum256(append([]byte(lastHeader(nats.JSSubject)+" "), msg.Data...))
			answers = append(answers, fmt.Sprintf("message %s (digest %x)", lastHeader(nats.JSSequence), sum[:4]))
		}
	}
	return sortedUnique(answers), nil
}

// hasUnexplainedHoles reports whether a file stream has holes that its configuration does not
// explain. Streams with very many holes are excluded, because the server reports lost data only in
// a response that also lists every hole. A hole is a sequence between the first and the last that
// has no message.
func hasUnexplainedHoles(v streamView) bool {
	const maxHoles = 100_000
	return v.Config.Storage == "file" && !v.Config.deletesInterior() && v.Mirror == nil &&
		v.State.interiorDeletes() > 0 && v.State.interiorDeletes() <= maxHoles
}

// messagesLost asks the stream leader whether it has dropped data from damaged files.
func messagesLost(ctx context.Context, v streamView) ([]violation, error) {
	var info struct {
		State struct {
			Lost struct {
				Bytes uint64 `json:"bytes"`
			} `json:"lost"`
		} `json:"state"`
	}
	err := v.api.call(ctx, "STREAM.INFO."+v.Config.Name, `{"deleted_details":true}`, &info)
	if lost := info.State.Lost.Bytes; lost > 0 {
		return newViolations(
			"check the disk of the stream leader (see `nats stream info STREAM`); another replica or a backup may still "+
				"have the lost messages",
			"the leader found %s of damaged data, and is missing %s", size(lost),
			count(v.State.interiorDeletes(), "sequence", "sequences")), err
	}
	return nil, err
}

func hasTimers(v streamView) bool {
	return (v.Config.AllowTTL || v.Config.AllowSchedules) && v.State.Msgs > 0 && !v.Config.Sealed
}

// timersOverdue looks for a message whose TTL or schedule is overdue. It reads the oldest messages,
// since that is where such messages accumulate.
func timersOverdue(ctx context.Context, v streamView) ([]violation, error) {
	from := v.State.First
	for range samplesPerStream {
		m, err := v.getMessage(ctx, getRequest{Seq: from, Next: ">"})
		if err != nil || m.Seq == 0 {
			return nil, err
		}
		if what, due := v.Config.messageDeadline(m); due > 0 && v.now().since(due) > expiryGrace {
			return newViolations("restart the servers of STREAM one at a time; if that does not help, "+
				"publish the message again",
				"message %d should have %s at %v", m.Seq, what, due), nil
		}
		from = m.Seq + 1
	}
	return nil, nil
}

// messageDeadline returns the time at which m should leave the stream, and "fired" or "expired" to
// say how. due is 0 if m has neither a one-time schedule nor a TTL.
func (c *streamConfig) messageDeadline(m storedMessage) (verb string, due timestamp) {
	var header nats.Header
	if len(m.Header) > 0 {
		header, _ = nats.DecodeHeadersMsg(m.Header) // a malformed header sets no timer
	}
	if at, ok := strings.CutPrefix(header.Get("Nats-Schedule"), "@at "); ok && c.AllowSchedules {
		if err := due.UnmarshalText([]byte(at)); err == nil {
			return "fired", max(due, m.Time) // a schedule cannot fire before it is stored
		}
	}
	text := cmp.Or(header.Get("Nats-TTL"), c.MaxAge.String())
	ttl, err := time.ParseDuration(text)
	if err != nil {
		ttl, err = time.ParseDuration(text + "s") // a bare number means seconds
	}
	if err != nil || ttl <= 0 || !c.AllowTTL {
		return "", 0
	}
	return "expired", m.Time + timestamp(max(ttl, c.MarkerTTL)) // the server may raise shorter TTLs to MarkerTTL
}

// isIdleFiltered reports whether c is a durable, filtered consumer that claims to have nothing
// pending although it has not reached the end of the stream. Only reading the stream can verify the
// claim.
func isIdleFiltered(c consumerView) bool {
	// coveredBy means that the filters exclude nothing. A throttled consumer holds messages back on purpose.
	if c.Pending != 0 || c.Config.Durable == "" || c.stream.Config.coveredBy(c.Config.filters()) || c.throttled() {
		return false
	}
	beforeEnd := c.stream.State.Msgs > 0 && c.Delivered.Stream < c.stream.State.Last
	// Before its first delivery, a consumer with another deliver policy may skip messages on purpose, and
	// last_per_subject always may.
	startKnown := c.Delivered.Consumer > 0 || c.Config.DeliverPolicy == "all"
	return beforeEnd && c.Config.DeliverPolicy != "last_per_subject" && startKnown
}

func hasIdleFilteredConsumers(v streamView) bool {
	return slices.ContainsFunc(v.consumers(), isIdleFiltered)
}

// messagesOverlooked looks for a message ahead of an idle consumer that matches its filter. The
// message must have been stored by the previous snapshot, or it could be newer than the consumer's
// pending count.
func messagesOverlooked(ctx context.Context, v streamView) (out []violation, err error) {
	reads := 0
	for _, c := range slices.DeleteFunc(v.consumers(), func(c consumerView) bool { return !isIdleFiltered(c) }) {
		for _, filter := range c.Config.filters() {
			if reads++; reads > samplesPerStream {
				return out, errPartlyRead // the stream's budget of reads is used up
			}
			m, err := v.getMessage(ctx, getRequest{Seq: c.Delivered.Stream + 1, Next: filter})
			if err != nil {
				return out, err
			}
			if m.Seq > 0 && m.Seq <= v.was.State.Last {
				out = append(out, violation{consumer: c.Name,
					fix:      "unless the filter was changed after that message arrived, " + c.reloadAdvice(),
					evidence: fmt.Sprintf("message %d matches %s, but was not delivered", m.Seq, filter)})
			}
		}
	}
	return out, nil
}

// needsSampling reports whether a mirror or source claims to be up to date, and a filter or other
// writers to its stream make it impossible to verify that from the counters. It excludes origins
// that cannot be read and transforms that change subjects, since the sample compares messages by
// subject.
func needsSampling(c originView) bool {
	renames := slices.ContainsFunc(c.Transforms, func(t transform) bool { return t.To != "" && t.To != t.From })
	// The origin's api is nil without a user in its account.
	if !c.originKnown || c.originStream.api == nil {
		return false
	}
	oneToOne := c.isOnlyInput() && c.copiesEverything()
	return !oneToOne && c.Lag == 0 && !c.mayBeResuming() && !renames
}

// hasOriginsToSample reports whether newestNotCopied applies. It excludes streams that may lack a copy for a good
// reason: acks remove it, the stream is sealed, or a transform stores it under another subject.
func hasOriginsToSample(v streamView) bool {
	return !v.Config.removesOnAck() && !v.Config.Sealed && v.Config.Transform == nil &&
		slices.ContainsFunc(v.originViews(nil), needsSampling)
}

// newestNotCopied compares the last message on one subject in each origin with the last message on
// that subject in the stream, and reports the origins whose message is newer.
func newestNotCopied(ctx context.Context, v streamView) (out []violation, err error) {
	origins := slices.DeleteFunc(v.originViews(nil), func(c originView) bool { return !needsSampling(c) })
	slices.SortFunc(origins, func(a, b originView) int {
		return cmp.Compare(b.originStream.Created, a.originStream.Created)
	})
	for i, c := range origins { // newest first: these are the most likely to have been recreated
		if i == samplesPerStream {
			return out, errPartlyRead
		}
		// Sample the first filter or, without a filter, the origin's first subject.
		subject := append(c.filters(), c.originStream.Config.storedSubjects()...)[0]
		newest, err := c.originStream.getMessage(ctx, getRequest{Last: subject})
		if err != nil {
			return out, err
		}
		copied, err := v.getMessage(ctx, getRequest{Last: subject})
		if err != nil {
			return out, err
		}
		afterStart := newest.Seq >= c.StartSeq && newest.Time >= c.StartTime
		copyMayBeRemoved := copied.Seq == 0 && v.State.removed() > 0
		if afterStart && !copyMayBeRemoved && newest.Time.since(copied.Time) > clockSkewGrace {
			out = append(out, newViolations(c.stallAdvice(),
				"%s has newer messages on %s than this stream's last message on that subject (sequence %d)",
				c.Name, subject, copied.Seq)...)
		}
	}
	return out, nil
}
