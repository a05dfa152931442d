package checkup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

var messageChecks = []check{
	sampler{applies: hasReplicatedMessages, direct: true, read: contentDiffers, check: check{
		id: "content-differs", about: "the content",
		severity: Critical, problem: "Replicas answer the same read with different messages",
	}}.asCheck(),
	sampler{applies: hasOddHoles, read: messagesLost, check: check{
		id: "messages-lost", about: "the cause of the holes",
		severity: Warning, problem: "Servers have dropped messages from damaged files",
	}}.asCheck(),
	sampler{applies: hasTimers, read: timersOverdue, check: check{
		id: "timer-overdue", about: "the TTLs and schedules",
		severity: Warning, problem: "Messages have outlived their TTL, or schedules have not fired",
	}}.asCheck(),
	sampler{applies: hasIdleFilters, read: messagesOverlooked, check: check{
		id: "messages-overlooked", about: "the filtered consumers",
		severity: Warning, problem: "Consumers report nothing pending, and their stream has messages for them",
	}}.asCheck(),
	sampler{applies: hasMixedOrigins, read: newestNotCopied, check: check{
		id: "source-stale", about: "the newest copies",
		severity: Warning, problem: "Mirrors or sources report no lag, and lack the newest messages of their origin",
	}}.asCheck(),
}

// storedMessage is a message without its payload.
type storedMessage struct {
	Seq    uint64  `json:"seq"`
	Time   instant `json:"time"`
	Header []byte  `json:"hdrs"`
}

// getRequest asks for the first message from Seq on that Next selects, or the last that Last does.
type getRequest struct {
	Seq  uint64 `json:"seq,omitempty"`
	Next string `json:"next_by_subj,omitempty"`
	Last string `json:"last_by_subj,omitempty"`
}

func (r getRequest) String() string {
	b, _ := json.Marshal(r) // numbers and strings always encode
	return string(b)
}

// get asks the leader. The sequence is 0 if there is no such message.
func (st *stream) get(ctx context.Context, r getRequest) (storedMessage, error) {
	const noMessage = 10037
	var answer struct {
		Message storedMessage `json:"message"`
	}
	err := st.api.call(ctx, "STREAM.MSG.GET."+st.Config.Name, r.String(), &answer)
	if refusal, ok := errors.AsType[*apiError](err); ok && refusal.Code == noMessage {
		err = nil
	}
	return answer.Message, err
}

func hasReplicatedMessages(v streamView) bool {
	return v.Config.Replicas > 1 && v.was.State.Msgs > 0
}

// contentDiffers reads at evenly spaced sequences. A random replica answers a direct get and does
// not say its name. Ten reads miss one of three replicas in 2% of the cases.
func contentDiffers(ctx context.Context, v streamView) (out []violation, err error) {
	reads, st := 10, v.was.State
	if !v.s.provisional() {
		reads *= 3
	}
	places := min(samplesEach, excess(st.Last+1, st.First))
	for i := range places {
		seq := st.First + (st.Last-st.First)/max(places-1, 1)*i
		if i == places-1 {
			seq = st.Last
		}
		answers, err := v.readReplicas(ctx, seq, reads)
		if err != nil {
			return nil, err
		}
		if len(answers) > 1 {
			out = append(out, violated("copy the stream's directory on each server; `nats stream get STREAM SEQUENCE` "+
				"shows the leader's message, and a checkup with the system account compares the servers",
				"a read from sequence %d returns %s", seq, strings.Join(answers, " or "))...)
		}
	}
	return out, nil
}

// readReplicas returns the distinct answers. It ignores those of mirrors, which may answer too, and
// "not found", which does not say who sent it.
func (st *stream) readReplicas(ctx context.Context, seq uint64, reads int) (answers []string, err error) {
	for range reads {
		msg, err := st.api.request(ctx, "DIRECT.GET."+st.Config.Name, getRequest{Seq: seq, Next: ">"}.String())
		if err != nil {
			return nil, err
		}
		// the server's own headers follow those of a republished message
		last := func(key string) string {
			all := append([]string{""}, msg.Header.Values(key)...)
			return all[len(all)-1]
		}
		if last(nats.JSStream) == st.Config.Name {
			sum := sha256.Sum256(append([]byte(last(nats.JSSubject)+" "), msg.Data...))
			answers = append(answers, fmt.Sprintf("message %s (digest %x)", last(nats.JSSequence), sum[:4]))
		}
	}
	return sortedOnce(answers), nil
}

// hasOddHoles has a limit, because a server names its losses only in an answer that lists all holes.
func hasOddHoles(v streamView) bool {
	const maxHoles = 100_000
	return v.Config.Storage == "file" && !v.Config.makesHoles() && v.Mirror == nil &&
		v.State.holes() > 0 && v.State.holes() <= maxHoles
}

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
		return violated("check the disk of the leader (`nats stream info STREAM`); another replica or a backup may have them",
			"the leader found %s damaged, and lacks %d sequences", size(lost), v.State.holes()), err
	}
	return nil, err
}

func hasTimers(v streamView) bool {
	return (v.Config.AllowTTL || v.Config.AllowSchedules) && v.State.Msgs > 0 && !v.Config.Sealed
}

// timersOverdue reads the oldest messages, where those that should be gone collect.
func timersOverdue(ctx context.Context, v streamView) ([]violation, error) {
	from := v.State.First
	for range samplesEach {
		m, err := v.get(ctx, getRequest{Seq: from, Next: ">"})
		if err != nil || m.Seq == 0 {
			return nil, err
		}
		if what, due := v.Config.timer(m); due > 0 && v.now().since(due) > expiryGrace {
			return violated("restart the servers of STREAM one at a time; failing that, publish the message again",
				"message %d should have %s at %v", m.Seq, what, due), nil
		}
		from = m.Seq + 1
	}
	return nil, nil
}

// timer says how and when a message should leave the stream. The time is 0 if it may stay.
func (c *streamConfig) timer(m storedMessage) (what string, due instant) {
	var header nats.Header
	if len(m.Header) > 0 {
		header, _ = nats.DecodeHeadersMsg(m.Header) // a malformed header sets no timer
	}
	if at, ok := strings.CutPrefix(header.Get("Nats-Schedule"), "@at "); ok && c.AllowSchedules {
		if err := due.UnmarshalText([]byte(at)); err == nil {
			return "fired", max(due, m.Time)
		}
	}
	text := cmp.Or(header.Get("Nats-TTL"), c.MaxAge.String())
	ttl, err := time.ParseDuration(text)
	if err != nil {
		ttl, err = time.ParseDuration(text + "s")
	}
	if err != nil || ttl <= 0 || !c.AllowTTL {
		return "", 0
	}
	return "expired", m.Time + instant(max(ttl, c.MarkerTTL))
}

// idleFilter reports whether only a read can tell that a consumer has nothing to deliver.
func idleFilter(c consumerView) bool {
	if c.Pending != 0 || c.Config.Durable == "" || c.of.Config.selectedBy(c.Config.filters()) || c.paced() {
		return false
	}
	beforeEnd := c.of.State.Msgs > 0 && c.Delivered.Stream < c.of.State.Last
	startKnown := c.Delivered.Consumer > 0 || c.Config.DeliverPolicy == "all"
	return beforeEnd && c.Config.DeliverPolicy != "last_per_subject" && startKnown
}

func hasIdleFilters(v streamView) bool { return slices.ContainsFunc(v.consumers(), idleFilter) }

func messagesOverlooked(ctx context.Context, v streamView) (out []violation, err error) {
	reads := 0
	for _, c := range slices.DeleteFunc(v.consumers(), func(c consumerView) bool { return !idleFilter(c) }) {
		for _, filter := range c.Config.filters() {
			if reads++; reads > samplesEach {
				return out, errPartlyRead
			}
			m, err := v.get(ctx, getRequest{Seq: c.Delivered.Stream + 1, Next: filter})
			if err != nil {
				return nil, err
			}
			if m.Seq > 0 && m.Seq <= v.was.State.Last {
				out = append(out, violation{consumer: c.Name, fix: "unless it had another filter then, " + c.fixConsumer(),
					evidence: fmt.Sprintf("message %d matches %s, and was not delivered", m.Seq, filter)})
			}
		}
	}
	return out, nil
}

// mixed reports whether a filter or other sources keep the counters from telling what was copied.
func mixed(c copyView) bool {
	renames := slices.ContainsFunc(c.Transforms, func(t transform) bool { return t.To != "" && t.To != t.From })
	if !c.seen || c.from.api == nil {
		return false
	}
	oneToOne := c.sole() && c.whole()
	return !oneToOne && c.Lag == 0 && !c.resuming() && !renames
}

func hasMixedOrigins(v streamView) bool {
	return !v.Config.consumed() && !v.Config.Sealed && v.Config.Transform == nil &&
		slices.ContainsFunc(v.copies(nil), mixed)
}

func newestNotCopied(ctx context.Context, v streamView) (out []violation, err error) {
	all := slices.DeleteFunc(v.copies(nil), func(c copyView) bool { return !mixed(c) })
	slices.SortFunc(all, func(a, b copyView) int { return cmp.Compare(b.from.Created, a.from.Created) })
	for i, c := range all { // the youngest origins may have been created again
		if i == samplesEach {
			return out, errPartlyRead
		}
		subject := append(c.filters(), c.from.Config.stored()...)[0]
		newest, err1 := c.from.get(ctx, getRequest{Last: subject})
		copied, err2 := v.get(ctx, getRequest{Last: subject})
		if err := cmp.Or(err1, err2); err != nil {
			return nil, err
		}
		due := newest.Seq >= c.StartSeq && newest.Time >= c.StartTime && (copied.Seq > 0 || v.State.removed() == 0)
		if due && newest.Time.since(copied.Time) > clockGrace {
			out = append(out, violated(c.fixStalled(), "%s has newer messages on %s than its own last one (sequence %d)",
				c.Name, subject, copied.Seq)...)
		}
	}
	return out, nil
}
